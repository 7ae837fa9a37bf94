//! Project 4B: snapshot reads.

use proto::kvrpcpb::{Context, GetRequest, IsolationLevel};
use storage::mvcc::LockCheck::{Blocked, Clear, Committed};
use storage::mvcc::{Lock, LockCheck, LockKind, View, WriteKind};
use storage::txn::commands::read_key;

use super::txn_fixture::{Fixture, at_ms, locked, long};
use super::{START, get, lock, reads};

/// Checks a primary's lock of every kind. `result` is for the kinds that change the value.
#[track_caller]
fn checks_lock(view: &View, min_commit_ts: u64, result: LockCheck) {
    for kind in [LockKind::Put, LockKind::Delete, LockKind::Lock, LockKind::Pessimistic] {
        assert_eq!(
            view.check_lock(b"a", &Lock { min_commit_ts, ttl: 1, ..lock(kind, START) }),
            if matches!(kind, LockKind::Put | LockKind::Delete) { result } else { Clear },
            "a primary's {kind:?} lock with start_ts {START} and min_commit_ts {min_commit_ts}, for {view:?}"
        );
    }
}

#[test]
fn check_lock_4b() {
    for (ts, result) in [(START - 1, Clear), (START, Blocked), (at_ms(9), Blocked)] {
        checks_lock(&View::new(ts), 0, result);
    }
}

#[test]
fn check_lock_exceptions_4b() {
    let unknown = Context::default();
    let resolved = Context { resolved_locks: vec![START], ..Default::default() };
    let committed = Context { committed_locks: vec![START], ..Default::default() };
    let weak = Context { isolation_level: IsolationLevel::Rc as i32, ..Default::default() };
    // The reader's context and timestamp, the lock's min_commit_ts, and the result if the lock changes the value.
    let cases = [
        (&unknown, 200, 200, Blocked),
        (&unknown, 200, 201, Clear),
        (&unknown, u64::MAX, 0, Clear),
        (&resolved, 200, 0, Clear),
        (&committed, 200, 0, Committed),
        (&committed, 200, 201, Committed),
        (&committed, START - 1, 0, Clear),
        (&weak, 200, 0, Clear),
    ];
    for (context, ts, min_commit_ts, result) in cases {
        checks_lock(&View::of(context, ts), min_commit_ts, result);
    }
}

#[test]
fn get_value_4b() {
    let fixture = Fixture::new();
    fixture.committed("a", "v", 50, 54);
    reads(&fixture, "a", &[(u64::MAX, Some("v"))]);
}

#[test]
fn get_value_ts_4b() {
    let fixture = Fixture::new();
    fixture.committed("a", "v", 50, 54);
    reads(&fixture, "a", &[(100, Some("v")), (54, Some("v")), (53, None), (50, None), (0, None)]);
}

#[test]
fn get_empty_4b() {
    reads(&Fixture::new(), "a", &[(u64::MAX, None)]);
}

#[test]
fn get_none_4b() {
    let fixture = Fixture::new();
    fixture.committed("a", "v", 50, 54);
    fixture.committed("c", "v", 50, 54);
    reads(&fixture, "b", &[(u64::MAX, None)]);
}

#[test]
fn get_versions_4b() {
    let fixture = Fixture::new();
    fixture.committed("a", "1", 50, 54);
    fixture.committed("a", "2", 60, 64);
    fixture.committed("a", "3", 66, 70);
    let versions = [
        (53, None),
        (54, Some("1")),
        (63, Some("1")),
        (64, Some("2")),
        (69, Some("2")),
        (70, Some("3")),
        (200, Some("3")),
    ];
    reads(&fixture, "a", &versions);
}

#[test]
fn get_deleted_4b() {
    let fixture = Fixture::new();
    fixture.committed("a", "1", 50, 54);
    fixture.record("a", WriteKind::Delete, 60, 64);
    fixture.committed("a", "2", 66, 70);
    reads(&fixture, "a", &[(54, Some("1")), (63, Some("1")), (64, None), (69, None), (70, Some("2"))]);
}

#[test]
fn get_locked_4b() {
    let fixture = Fixture::new();
    fixture.committed("a", "1", 50, 54);
    fixture.prewritten("a", "2", 200, 3000);
    reads(&fixture, "a", &[(55, Some("1")), (199, Some("1"))]);
    for version in [200, 300] {
        let answer = get(&fixture, "a", version);
        let lock = locked(answer.error.clone());
        assert_eq!((&lock.key[..], &lock.primary_lock[..], lock.lock_version), (&b"a"[..], &b"a"[..], 200));
        assert!(answer.value.is_empty() && !answer.not_found, "it is not known yet");
    }
    fixture.prewritten("b", "1", 200, 3000);
    assert_eq!(locked(get(&fixture, "b", 300).error).key, "b", "a lock also blocks a key without a version");
}

#[test]
fn get_lock_kinds_4b() {
    let fixture = Fixture::new();
    fixture.committed("a", "old", 50, 54);
    fixture.locked("a", &lock(LockKind::Delete, START));
    let is_blocked = get(&fixture, "a", 200).error.is_some_and(|error| error.locked.is_some());
    assert!(is_blocked, "a get passed the lock of a delete, which may still commit before the get's timestamp");
    for kind in [LockKind::Lock, LockKind::Pessimistic] {
        fixture.locked("a", &lock(kind, START));
        assert_eq!(
            get(&fixture, "a", 200).value,
            long("old"),
            "a {kind:?} lock changes no value, so a get must pass it"
        );
    }
}

#[test]
fn get_known_outcome_4b() {
    let fixture = Fixture::new();
    fixture.committed("a", "old", 50, 54);
    fixture.prewritten("a", "new", START, 1000);
    let get = |context| {
        fixture.run(GetRequest { context: Some(context), key: "a".into(), version: 200, ..Default::default() })
    };
    let resolved = get(Context { resolved_locks: vec![START], ..Default::default() });
    assert_eq!(resolved.value, long("old"), "a get must pass the lock of a transaction in `resolved`");
    let committed = || get(Context { committed_locks: vec![START], ..Default::default() });
    assert_eq!(committed().value, long("new"), "a get must return the value of a transaction in `committed`");
    fixture.locked("a", &lock(LockKind::Delete, START));
    assert!(committed().not_found, "a get must see the delete of a transaction in `committed`");
    fixture.locked("a", &Lock { short_value: Some("short".into()), ..lock(LockKind::Put, START) });
    let view = View::of(&Context { committed_locks: vec![START], ..Default::default() }, 200);
    let found = read_key(&fixture.engine, &view, &"a".into());
    assert_eq!(found, Ok(Some((0, "short".into()))), "a committed lock gives its short value and the commit_ts 0");
}

#[test]
fn get_passes_lock_4b() {
    let fixture = Fixture::new();
    let passes = |key, version| get(&fixture, key, version).value == long("old");
    for key in ["a", "b"] {
        fixture.committed(key, "old", 50, 54);
        fixture.locked(key, &Lock { min_commit_ts: 200, ..lock(LockKind::Delete, START) });
    }
    assert!(passes("b", 150) && passes("b", 199), "a get must pass a lock whose min_commit_ts is above its timestamp");
    assert!(
        !passes("a", 200) && !passes("a", 201),
        "a get passed a lock whose min_commit_ts allows a commit at or before the get's timestamp"
    );
    assert!(passes("a", u64::MAX), "a get at u64::MAX must pass the lock of a primary, which is not committed yet");
    assert!(!passes("b", u64::MAX), "a get at u64::MAX passed the lock of a secondary, whose primary may be committed");
    let context = Some(Context { isolation_level: IsolationLevel::Rc as i32, ..Default::default() });
    let response = fixture.run(GetRequest { context, key: "b".into(), version: 300, ..Default::default() });
    assert_eq!(response.value, long("old"), "a get whose view `ignores_locks` must pass every lock");
}

#[test]
fn get_commit_ts_4b() {
    let fixture = Fixture::new();
    fixture.committed("a", "v", 50, 54);
    let request = GetRequest { key: "a".into(), version: START, need_commit_ts: true, ..Default::default() };
    let found = fixture.run(request).commit_ts;
    assert!(found == 54, "a get reported the commit_ts {found} for a version that was committed at 54");
}
