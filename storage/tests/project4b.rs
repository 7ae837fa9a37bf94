//! Project 4B: reading at a timestamp, and the two phases of a commit.

#[path = "project4b/gets.rs"]
mod gets;
#[path = "support/histories.rs"]
mod histories;
#[path = "support/histories_4b.rs"]
mod histories_4b;
#[path = "support/txn_fixture.rs"]
mod txn_fixture;

use bytes::Bytes;
use histories_4b::Workload;
use proto::kvrpcpb::prewrite_request::PessimisticAction;
use proto::kvrpcpb::write_conflict::Reason;
use proto::kvrpcpb::{CommitRequest, CommitResponse, GetRequest, GetResponse, KeyError, Mutation, Op, PrewriteRequest};
use storage::mvcc::{Lock, LockKind, Write, WriteKind};
use txn_fixture::{Fixture, at_ms, keys, locked, long, mutation};

const START: u64 = 100;
const COMMIT: u64 = 110;

fn get(fixture: &Fixture, key: &str, version: u64) -> GetResponse {
    fixture.run(GetRequest { key: key.to_owned().into(), version, ..Default::default() })
}

#[track_caller]
fn reads(fixture: &Fixture, key: &str, versions: &[(u64, Option<&str>)]) {
    for (version, expected) in versions {
        let value = expected.map(long).unwrap_or_default();
        let answer = GetResponse { not_found: expected.is_none(), value, ..Default::default() };
        assert_eq!(get(fixture, key, *version), answer, "{key} at {version}");
    }
}

fn prewrite(mutations: Vec<Mutation>) -> PrewriteRequest {
    let primary_lock = mutations.first().map(|mutation| mutation.key.clone()).unwrap_or_default();
    PrewriteRequest { mutations, primary_lock, start_version: START, lock_ttl: 1000, ..Default::default() }
}

#[track_caller]
fn prewritten(fixture: &Fixture, request: PrewriteRequest) {
    assert_eq!(fixture.run(request).errors, []);
}

#[track_caller]
fn refused(fixture: &Fixture, request: PrewriteRequest) -> KeyError {
    let before = fixture.records();
    let errors = fixture.run(request).errors;
    assert!(
        !errors.is_empty(),
        "the prewrite was accepted, although the key has a lock or write record that conflicts"
    );
    let [error] = errors.try_into().expect("one key has one error");
    assert_eq!(fixture.records(), before, "nothing is written");
    error
}

#[test]
fn empty_prewrite_4b() {
    let fixture = Fixture::new();
    prewritten(&fixture, prewrite(Vec::new()));
    assert_eq!(fixture.records(), (0, 0, 0));
    prewritten(&fixture, prewrite(vec![mutation(Op::Put, "a", "v")]));
    prewritten(&fixture, prewrite(Vec::new()));
    assert_eq!(fixture.records(), (1, 1, 0));
}

#[test]
fn single_prewrite_4b() {
    let fixture = Fixture::new();
    prewritten(&fixture, prewrite(vec![mutation(Op::Put, "a", "v")]));
    assert_eq!(fixture.records(), (1, 1, 0));
    let lock =
        Lock { kind: LockKind::Put as i32, primary: "a".into(), start_ts: START, ttl: 1000, ..Default::default() };
    assert_eq!((fixture.lock_on("a"), fixture.value_at("a", START)), (Some(lock.clone()), Some(long("v"))));
    // A short value stands in the lock.
    let short = Mutation { op: Op::Put as i32, key: "b".into(), value: "s".into(), ..Default::default() };
    prewritten(&fixture, prewrite(vec![short]));
    assert_eq!(fixture.lock_on("b"), Some(Lock { primary: "b".into(), short_value: Some("s".into()), ..lock }));
    assert_eq!(fixture.records(), (1, 2, 0));
}

#[test]
fn prewrite_locked_4b() {
    let fixture = Fixture::new();
    prewritten(&fixture, prewrite(vec![mutation(Op::Put, "a", "v")]));
    let other = PrewriteRequest { start_version: START + 1, ..prewrite(vec![mutation(Op::Put, "a", "w")]) };
    let lock = locked(Some(refused(&fixture, other)));
    assert_eq!((lock.lock_version, lock.lock_ttl), (START, 1000));
    assert_eq!(fixture.value_at("a", START), Some(long("v")));
    // The same request once more is no conflict with itself.
    prewritten(&fixture, prewrite(vec![mutation(Op::Put, "a", "v")]));
    assert_eq!(fixture.records(), (1, 1, 0));
}

#[test]
fn prewrite_foreign_lock_4b() {
    let fixture = Fixture::new();
    for kind in [LockKind::Put, LockKind::Delete, LockKind::Lock, LockKind::Pessimistic] {
        for theirs in [lock(kind, START - 1), lock(kind, START + 1)] {
            fixture.locked("a", &theirs);
            let errors = fixture.run(prewrite(vec![mutation(Op::Put, "a", "v")])).errors;
            let found = errors.into_iter().find_map(|error| error.locked);
            assert_eq!(found, Some(theirs.info("a".into())), "transaction {START} must report a foreign {kind:?} lock");
        }
    }
}

#[test]
fn prewrite_written_4b() {
    let fixture = Fixture::new();
    fixture.committed("a", "v", 80, 101);
    let request = PrewriteRequest { primary_lock: "p".into(), ..prewrite(vec![mutation(Op::Put, "a", "w")]) };
    let error = refused(&fixture, request);
    let conflict = error.conflict.expect("somebody was faster");
    assert_eq!((conflict.start_ts, conflict.conflict_ts, conflict.conflict_commit_ts), (START, 80, 101));
    assert_eq!([conflict.key, conflict.primary], ["a", "p"], "a conflict names the user key and the primary");
    assert_eq!(fixture.records(), (1, 0, 1));
    // The transaction was rolled back before its prewrite arrived.
    let fixture = Fixture::new();
    fixture.record("a", WriteKind::Rollback, START, START);
    let errors = fixture.run(prewrite(vec![mutation(Op::Put, "a", "w")])).errors;
    let is_conflict = errors.iter().any(|error| error.conflict.is_some());
    assert!(is_conflict, "a prewrite after its own rollback is a write conflict, but gave {errors:?}");
    assert_eq!(fixture.records(), (0, 0, 1), "nothing is written");
}

#[test]
fn prewrite_written_no_conflict_4b() {
    let fixture = Fixture::new();
    fixture.committed("a", "v", 80, 90);
    prewritten(&fixture, prewrite(vec![mutation(Op::Put, "a", "w")]));
    assert_eq!(fixture.records(), (2, 1, 1));
}

#[test]
fn multiple_prewrites_4b() {
    let fixture = Fixture::new();
    prewritten(&fixture, prewrite(vec![mutation(Op::Put, "a", "1")]));
    prewritten(&fixture, prewrite(vec![mutation(Op::Put, "b", "2")]));
    assert_eq!(fixture.records(), (2, 2, 0));
}

#[test]
fn prewrite_overwrite_4b() {
    let fixture = Fixture::new();
    prewritten(&fixture, prewrite(vec![mutation(Op::Put, "a", "1"), mutation(Op::Put, "a", "2")]));
    assert_eq!(fixture.records(), (1, 1, 0));
    assert_eq!(fixture.value_at("a", START), Some(long("2")));
}

#[test]
fn prewrite_multiple_4b() {
    let fixture = Fixture::new();
    let (put, delete) = (|key, value| mutation(Op::Put, key, value), |key| mutation(Op::Del, key, ""));
    let mutations = vec![put("a", "1"), put("b", "2"), put("c", "3"), delete("b"), put("b", "4"), put("d", "5")];
    prewritten(&fixture, prewrite(mutations));
    assert_eq!(fixture.records(), (4, 4, 0));
    assert_eq!(fixture.value_at("b", START), Some(long("4")));
    // One lock in the way, and no key is taken.
    let mut other = prewrite(vec![put("x", "1"), delete("a"), put("c", "2")]);
    other.start_version = START + 1;
    let before = fixture.records();
    assert_eq!(fixture.run(other).errors.len(), 2, "the client hears of both locks at once");
    assert_eq!(fixture.records(), before);
}

fn commit(fixture: &Fixture, names: &[&str]) -> CommitResponse {
    fixture.run(CommitRequest { keys: keys(names), start_version: START, commit_version: COMMIT, ..Default::default() })
}

#[track_caller]
fn commits(fixture: &Fixture, names: &[&str]) {
    assert_eq!(commit(fixture, names), CommitResponse { commit_version: COMMIT, ..Default::default() });
}

#[track_caller]
fn commit_is_refused(fixture: &Fixture, names: &[&str]) -> KeyError {
    let before = fixture.records();
    let error = commit(fixture, names).error.expect("the commit succeeded, but should fail");
    assert_eq!(fixture.records(), before, "nothing is written");
    error
}

#[test]
fn empty_commit_4b() {
    let fixture = Fixture::new();
    fixture.prewritten("a", "v", START, 1000);
    commits(&fixture, &[]);
    assert_eq!(fixture.records(), (1, 1, 0));
    commits(&fixture, &["a"]);
    assert_eq!(fixture.records(), (1, 0, 1));
}

#[test]
fn single_commit_4b() {
    let fixture = Fixture::new();
    fixture.prewritten("a", "v", START, 1000);
    commits(&fixture, &["a"]);
    assert_eq!(fixture.records(), (1, 0, 1));
    assert_eq!(fixture.record_at("a", COMMIT), Some(Write::new(WriteKind::Put, START)));
    // What stood in the lock stands in the record.
    let lock = Lock { start_ts: START, short_value: Some("s".into()), ..Default::default() };
    fixture.locked("b", &lock);
    fixture.locked("c", &Lock { kind: LockKind::Delete as i32, short_value: None, ..lock });
    commits(&fixture, &["b", "c"]);
    assert_eq!(fixture.record_at("b", COMMIT).unwrap().short_value, Some(Bytes::from("s")));
    assert_eq!(fixture.record_at("c", COMMIT).unwrap().kind(), WriteKind::Delete);
    fixture.prewritten("d", "v", START, 1);
    let late =
        CommitRequest { keys: keys(&["d"]), start_version: START, commit_version: at_ms(9), ..Default::default() };
    assert_eq!(fixture.run(late).error, None, "a lock can be committed after its TTL");
}

#[test]
fn commit_overwrite_4b() {
    let fixture = Fixture::new();
    fixture.committed("a", "old", 60, 64);
    fixture.prewritten("a", "new", START, 1000);
    commits(&fixture, &["a"]);
    assert_eq!(fixture.records(), (2, 0, 2));
    reads(&fixture, "a", &[(COMMIT - 1, Some("old")), (COMMIT, Some("new"))]);
}

#[test]
fn commit_multiple_keys_4b() {
    let fixture = Fixture::new();
    for (key, start_ts) in [("a", 60), ("d", 70)] {
        fixture.committed(key, "old", start_ts, start_ts + 4);
    }
    for key in ["a", "b", "c"] {
        fixture.prewritten(key, "new", START, 1000);
    }
    fixture.prewritten("e", "theirs", 90, 1000);
    fixture.prewritten("f", "theirs", 105, 1000);
    commits(&fixture, &["a", "b", "c"]);
    assert_eq!(fixture.records(), (7, 2, 5));
    let is_locked = ["e", "f"].map(|key| fixture.lock_on(key).is_some());
    assert_eq!(is_locked, [true, true], "the locks of other transactions must stay");
    reads(&fixture, "d", &[(COMMIT, Some("old"))]);
}

#[test]
fn recommit_key_4b() {
    let fixture = Fixture::new();
    fixture.prewritten("a", "v", START, 1000);
    commits(&fixture, &["a", "a"]);
    assert_eq!(fixture.records(), (1, 0, 1));
}

#[test]
fn commit_conflict_rollback_4b() {
    let fixture = Fixture::new();
    fixture.record("a", WriteKind::Rollback, START, START);
    let error = commit_is_refused(&fixture, &["a"]);
    assert!(error.txn_lock_not_found.is_some() && !error.retryable.is_empty(), "{error:?}");
}

#[test]
fn commit_conflict_race_4b() {
    let fixture = Fixture::new();
    fixture.prewritten("a", "theirs", 90, 1000);
    let error = commit_is_refused(&fixture, &["a"]);
    assert!(!error.retryable.is_empty(), "expected `lock_not_found`, but got {error:?}");
    assert_eq!(fixture.lock_on("a").map(|lock| lock.start_ts), Some(90));
}

#[test]
fn commit_conflict_repeat_4b() {
    let fixture = Fixture::new();
    fixture.committed("a", "v", START, COMMIT);
    commits(&fixture, &["a"]);
    assert_eq!(fixture.records(), (1, 0, 1));
}

/// Success would tell the client that a value is committed which is nowhere. So a commit without a prewrite is refused, as TiKV does.
#[test]
fn commit_missing_prewrite_4b() {
    let fixture = Fixture::new();
    let error = commit_is_refused(&fixture, &["a"]);
    assert!(error.txn_lock_not_found.is_some(), "expected `lock_not_found`, but got {error:?}");
    // Nor is part of a transaction committed.
    fixture.prewritten("b", "v", START, 1000);
    commit_is_refused(&fixture, &["b", "a"]);
}

fn lock(kind: LockKind, start_ts: u64) -> Lock {
    Lock { kind: kind as i32, primary: "a".into(), start_ts, ..Default::default() }
}

#[test]
fn prewrite_after_delete_4b() {
    let fixture = Fixture::new();
    fixture.committed("a", "old", 50, 54);
    fixture.record("a", WriteKind::Delete, 80, START + 1);
    let errors = fixture.run(prewrite(vec![mutation(Op::Put, "a", "new")])).errors;
    assert!(
        errors.iter().any(|error| error.conflict.is_some()),
        "a delete committed after start_ts is a write conflict, but gave {errors:?}"
    );
}

#[test]
fn prewrite_insert_4b() {
    let fixture = Fixture::new();
    fixture.committed("a", "old", 50, 54);
    let insert = || fixture.run(prewrite(vec![mutation(Op::Insert, "a", "new")])).errors;
    assert!(insert().iter().any(|error| error.already_exist.is_some()), "an insert must fail if the key has a value");
    fixture.record("a", WriteKind::Delete, 60, 64);
    assert_eq!(insert(), [], "an insert must succeed if the key was deleted");

    let fixture = Fixture::new();
    fixture.committed("a", "old", 50, 54);
    fixture.locked("a", &Lock { for_update_ts: FOR_UPDATE, ..lock(LockKind::Pessimistic, START) });
    let mutations = vec![mutation(Op::Insert, "a", "new")];
    let request = PrewriteRequest { mutations, ..pessimistic_prewrite(PessimisticAction::DoPessimisticCheck) };
    assert!(
        fixture.run(request).errors.iter().any(|error| error.already_exist.is_some()),
        "an insert must fail if the key has a value, also under the transaction's own pessimistic lock"
    );
}

const FOR_UPDATE: u64 = START + 5;

fn pessimistic_prewrite(action: PessimisticAction) -> PrewriteRequest {
    let request = prewrite(vec![mutation(Op::Put, "a", "new")]);
    PrewriteRequest { for_update_ts: FOR_UPDATE, pessimistic_actions: vec![action as i32], ..request }
}

#[test]
fn prewrite_pessimistic_4b() {
    let fixture = Fixture::new();
    fixture.committed("a", "old", 80, START + 1);
    fixture.locked("a", &Lock { for_update_ts: FOR_UPDATE, ttl: 5000, ..lock(LockKind::Pessimistic, START) });
    let errors = fixture.run(pessimistic_prewrite(PessimisticAction::DoPessimisticCheck)).errors;
    assert_eq!(errors, [], "a commit before the transaction's own pessimistic lock is not a write conflict");
    let lock = fixture.lock_on("a").expect("the prewrite left no lock");
    assert_eq!(lock.kind(), LockKind::Put, "the prewrite must replace the pessimistic lock, or its value is lost");
    assert_eq!(
        lock.ttl, 5000,
        "the new lock must keep the pessimistic lock's TTL: pass that lock to put_lock_and_value"
    );
    assert_eq!(fixture.value_at("a", START), Some(long("new")));
    for action in [PessimisticAction::SkipPessimisticCheck, PessimisticAction::DoConstraintCheck] {
        fixture.locked("a", &Lock { kind: LockKind::Pessimistic as i32, ..lock.clone() });
        assert_eq!(fixture.run(pessimistic_prewrite(action)).errors, [], "{action:?} under the own pessimistic lock");
        assert_eq!(fixture.lock_on("a"), Some(lock.clone()), "{action:?} must replace the pessimistic lock too");
    }
    commits(&fixture, &["a"]);
    reads(&fixture, "a", &[(COMMIT, Some("new"))]);
    fixture.locked("b", &Lock { kind: LockKind::Delete as i32, ..lock });
    let mutations = vec![mutation(Op::Del, "b", "")];
    let request = PrewriteRequest { mutations, ..pessimistic_prewrite(PessimisticAction::DoPessimisticCheck) };
    assert_eq!(fixture.run(request).errors, [], "a retried pessimistic prewrite must succeed");
}

#[test]
fn prewrite_lost_lock_4b() {
    let run = |fixture: &Fixture, action| fixture.run(pessimistic_prewrite(action)).errors;
    let is_lost = |errors: Vec<KeyError>| errors.iter().any(|error| error.txn_lock_not_found.is_some());
    let (check, constraint) = (PessimisticAction::DoPessimisticCheck, PessimisticAction::DoConstraintCheck);
    assert_eq!(run(&Fixture::new(), check), [], "a lost pessimistic lock is harmless if the key was not written");
    let fixture = Fixture::new();
    fixture.prewritten("a", "theirs", FOR_UPDATE + 1, 1000);
    assert!(is_lost(run(&fixture, check)), "another transaction's lock in place of a pessimistic one is `lock_lost`");
    let fixture = Fixture::new();
    fixture.committed("a", "theirs", FOR_UPDATE + 1, FOR_UPDATE + 2);
    assert!(is_lost(run(&fixture, check)), "a commit after a pessimistic lock was lost is `lock_lost`");
    let errors = run(&fixture, constraint);
    assert!(
        errors.iter().any(|error| error.conflict.is_some()),
        "DoConstraintCheck must find a write conflict, but gave {errors:?}"
    );
}

#[test]
fn commit_lock_only_4b() {
    let fixture = Fixture::new();
    for (key, kind) in [("a", LockKind::Lock), ("b", LockKind::Pessimistic)] {
        fixture.committed(key, "old", 50, 54);
        fixture.locked(key, &lock(kind, START));
        commits(&fixture, &[key]);
        let record_kind = fixture.record_at(key, COMMIT).map(|write| write.kind());
        assert_eq!(
            record_kind,
            Some(WriteKind::Lock),
            "a {kind:?} lock changes no value, so its write record must have the kind Lock"
        );
        reads(&fixture, key, &[(COMMIT, Some("old"))]);
    }
}

#[test]
fn commit_min_commit_ts_4b() {
    let fixture = Fixture::new();
    fixture.locked("a", &Lock { min_commit_ts: COMMIT + 1, ..lock(LockKind::Delete, START) });
    let expired = commit(&fixture, &["a"]).error.and_then(|error| error.commit_ts_expired);
    let found = expired.map(|error| (error.attempted_commit_ts, error.min_commit_ts));
    assert_eq!(found, Some((COMMIT, COMMIT + 1)), "a commit below min_commit_ts must fail with commit_ts_expired");
    fixture.locked("a", &Lock { min_commit_ts: COMMIT, ..lock(LockKind::Delete, START) });
    assert_eq!(commit(&fixture, &["a"]).error, None, "a commit at exactly min_commit_ts must succeed");
}

#[test]
fn prewrite_conflict_reason_4b() {
    let conflict_after = |commit_ts, write: Write| {
        let fixture = Fixture::new();
        fixture.put_record("a", commit_ts, &write);
        let errors = fixture.run(prewrite(vec![mutation(Op::Put, "a", "new")])).errors;
        errors.into_iter().find_map(|error| error.conflict).map(|conflict| conflict.reason())
    };
    assert_eq!(
        conflict_after(START, Write::new(WriteKind::Rollback, START)),
        Some(Reason::SelfRolledBack),
        "a prewrite after its own rollback must fail with a write conflict whose reason is SelfRolledBack"
    );
    for kind in [WriteKind::Delete, WriteKind::Lock, WriteKind::Rollback] {
        let start_ts = if kind == WriteKind::Rollback { COMMIT } else { 80 };
        assert_eq!(
            conflict_after(COMMIT, Write::new(kind, start_ts)),
            Some(Reason::Optimistic),
            "another transaction's {kind:?} record after start_ts must be a write conflict whose reason is Optimistic"
        );
    }
}

#[test]
fn prewrite_commit_at_start_4b() {
    let errors_after = |overlapped_rollback| {
        let fixture = Fixture::new();
        fixture.put_record("a", START, &Write { overlapped_rollback, ..Write::new(WriteKind::Delete, 80) });
        fixture.run(prewrite(vec![mutation(Op::Put, "a", "new")])).errors
    };
    assert_eq!(
        errors_after(true).into_iter().find_map(|error| error.conflict).map(|conflict| conflict.reason()),
        Some(Reason::Optimistic),
        "a record at start_ts with overlapped_rollback is this transaction's rollback, but has another start_ts"
    );
    assert_eq!(errors_after(false), [], "a commit at exactly start_ts is in the snapshot, and is not a conflict");
}

#[test]
fn prewrite_retry_4b() {
    let fixture = Fixture::new();
    let request = PrewriteRequest { min_commit_ts: START + 1, ..prewrite(vec![mutation(Op::Put, "a", "v")]) };
    prewritten(&fixture, request.clone());
    let pushed = Lock { min_commit_ts: 200, ..fixture.lock_on("a").expect("the prewrite left no lock") };
    fixture.locked("a", &pushed);
    let errors = fixture.run(PrewriteRequest { lock_ttl: 2000, ..request }).errors;
    assert_eq!(errors, [], "a retried prewrite must succeed");
    assert_eq!(
        fixture.lock_on("a"),
        Some(pushed),
        "a retried prewrite must leave its lock unchanged, with every change that others have made to it"
    );
}

#[test]
fn commit_late_retry_4b() {
    let fixture = Fixture::new();
    fixture.committed("a", "v", START, COMMIT);
    fixture.committed("a", "theirs", 120, 130);
    assert_eq!(commit(&fixture, &["a"]).error, None, "a retried commit must succeed after a later commit of the key");
    fixture.prewritten("a", "theirs", 140, 1000);
    assert_eq!(
        commit(&fixture, &["a"]).error,
        None,
        "a retried commit must succeed despite another transaction's lock"
    );
    assert_eq!(fixture.records(), (3, 1, 2), "a retried commit must change nothing");
}

#[test]
fn random_optimistic_4b() {
    histories::seeds().for_each(|seed| histories_4b::check("random_optimistic_4b", Workload::Optimistic, seed));
}

#[test]
fn random_histories_4b() {
    histories::seeds().for_each(|seed| histories_4b::check("random_histories_4b", Workload::Mixed, seed));
}
