//! Project 4C: transactions whose clients are gone, and scans.

#[path = "support/histories.rs"]
mod histories;
#[path = "support/histories_4c/mod.rs"]
mod histories_4c;
#[path = "support/txn_fixture.rs"]
mod txn_fixture;

use std::sync::atomic::{AtomicUsize, Ordering};

use bytes::Bytes;
use pollster::block_on;
use proto::kvrpcpb::{
    Action, BatchRollbackRequest, BatchRollbackResponse, CheckTxnStatusRequest, CheckTxnStatusResponse, Context,
    KeyError, KvPair, ResolveLockRequest, ResolveLockResponse, ScanRequest, TxnInfo,
};
use storage::Error;
use storage::mvcc::{Lock, LockKind, Scanner, View, Write, WriteKind};
use storage::raw::MemoryQuota;
use txn_fixture::{Fixture, at_ms, keys, locked, long};

const START: u64 = 100;

fn rollback(fixture: &Fixture, names: &[&str]) -> BatchRollbackResponse {
    fixture.run(BatchRollbackRequest { keys: keys(names), start_version: START, ..Default::default() })
}

#[track_caller]
fn rolls_back(fixture: &Fixture, names: &[&str]) {
    assert_eq!(rollback(fixture, names), BatchRollbackResponse::default());
}

#[test]
fn empty_rollback_4c() {
    let fixture = Fixture::new();
    rolls_back(&fixture, &[]);
    assert_eq!(fixture.records(), (0, 0, 0));
}

#[test]
fn rollback_4c() {
    let fixture = Fixture::new();
    fixture.prewritten("a", "v", START, 1000);
    rolls_back(&fixture, &["a"]);
    assert_eq!(fixture.records(), (0, 0, 1));
    assert_eq!(fixture.record_at("a", START), Some(Write::new(WriteKind::Rollback, START)));
}

#[test]
fn rollback_duplicate_keys_4c() {
    let fixture = Fixture::new();
    fixture.prewritten("a", "v", START, 1000);
    fixture.prewritten("b", "v", START, 1000);
    rolls_back(&fixture, &["a", "b", "a"]);
    assert_eq!(fixture.records(), (0, 0, 2));
}

#[test]
fn rollback_missing_prewrite_4c() {
    let fixture = Fixture::new();
    rolls_back(&fixture, &["a"]);
    assert_eq!(
        fixture.record_at("a", START).map(|write| write.kind()),
        Some(WriteKind::Rollback),
        "it stops a late prewrite"
    );
}

#[test]
fn rollback_committed_4c() {
    let fixture = Fixture::new();
    fixture.committed("a", "v", START, 110);
    fixture.prewritten("b", "v", START, 1000);
    let error = rollback(&fixture, &["b", "a"]).error.expect("it is committed");
    assert!(!error.abort.is_empty(), "{error:?}");
    assert_eq!(fixture.records(), (2, 1, 1));
}

#[test]
fn rollback_duplicate_4c() {
    let fixture = Fixture::new();
    fixture.record("a", WriteKind::Rollback, START, START);
    rolls_back(&fixture, &["a"]);
    assert_eq!(fixture.records(), (0, 0, 1));
}

#[test]
fn rollback_other_txn_4c() {
    let fixture = Fixture::new();
    fixture.prewritten("a", "theirs", 110, 1000);
    rolls_back(&fixture, &["a"]);
    assert_eq!(fixture.records(), (1, 1, 1));
    // Their version stands where the rollback belongs; both have to be known from now on.
    fixture.committed("b", "theirs", 90, START);
    rolls_back(&fixture, &["b"]);
    let expected = Write { overlapped_rollback: true, ..Write::new(WriteKind::Put, 90) };
    assert_eq!(fixture.record_at("b", START), Some(expected));
}

/// A transaction that began at 100 ms, asked for at this time.
fn check(fixture: &Fixture, now_ms: u64) -> CheckTxnStatusResponse {
    fixture.run(CheckTxnStatusRequest {
        primary_key: "a".into(),
        lock_ts: at_ms(100),
        current_ts: at_ms(now_ms),
        caller_start_ts: at_ms(now_ms),
        rollback_if_not_exist: true,
        ..Default::default()
    })
}

#[test]
fn check_txn_status_ttl_expired_4c() {
    let fixture = Fixture::new();
    fixture.prewritten("a", "v", at_ms(100), 8);
    let answer = check(&fixture, 108);
    let expected = CheckTxnStatusResponse { action: Action::TtlExpireRollback as i32, ..Default::default() };
    assert_eq!((answer, fixture.records()), (expected, (0, 0, 1)));
}

#[test]
fn check_txn_status_ttl_not_expired_4c() {
    let fixture = Fixture::new();
    fixture.prewritten("a", "v", at_ms(100), 8);
    let answer = check(&fixture, 107);
    assert_eq!((answer.lock_ttl, answer.commit_version, answer.action()), (8, 0, Action::NoAction));
    assert_eq!(answer.lock_info.map(|lock| lock.lock_version), Some(at_ms(100)));
    assert_eq!(fixture.records(), (1, 1, 0));
    // One that lets itself be moved has to be committed behind the asker's timestamp.
    let lock = fixture.lock_on("a").unwrap();
    fixture.locked("a", &Lock { min_commit_ts: at_ms(100) + 1, ..lock });
    assert_eq!(check(&fixture, 107).action(), Action::MinCommitTsPushed);
    assert_eq!(fixture.lock_on("a").map(|lock| lock.min_commit_ts), Some(at_ms(107) + 1));
}

#[test]
fn check_txn_status_rolled_back_4c() {
    let fixture = Fixture::new();
    fixture.record("a", WriteKind::Rollback, at_ms(100), at_ms(100));
    fixture.prewritten("a", "theirs", at_ms(102), 8);
    assert_eq!(check(&fixture, 200), CheckTxnStatusResponse::default());
    assert_eq!(fixture.records(), (1, 1, 1));
}

#[test]
fn check_txn_status_committed_4c() {
    let fixture = Fixture::new();
    fixture.committed("a", "v", at_ms(100), at_ms(103));
    assert_eq!(check(&fixture, 200), CheckTxnStatusResponse { commit_version: at_ms(103), ..Default::default() });
}

#[test]
fn check_txn_status_no_lock_no_write_4c() {
    let fixture = Fixture::new();
    let expected = CheckTxnStatusResponse { action: Action::LockNotExistRollback as i32, ..Default::default() };
    assert_eq!((check(&fixture, 101), fixture.records()), (expected, (0, 0, 1)));
    let only_asks = CheckTxnStatusRequest { primary_key: "b".into(), lock_ts: at_ms(100), ..Default::default() };
    let error = fixture.run(only_asks).error.expect("it may still come");
    assert!(error.txn_not_found.is_some());
    assert_eq!(fixture.records(), (0, 0, 1));
}

/// Resolves the transaction that began at 100.
#[track_caller]
fn resolve(fixture: &Fixture, commit_version: u64) {
    let request = ResolveLockRequest { start_version: START, commit_version, ..Default::default() };
    assert_eq!(fixture.run(request), ResolveLockResponse::default());
}

#[test]
fn empty_resolve_4c() {
    let fixture = Fixture::new();
    resolve(&fixture, 0);
    resolve(&fixture, 120);
    assert_eq!(fixture.records(), (0, 0, 0));
    fixture.prewritten("a", "v", START, 1000);
    resolve(&fixture, 0);
    resolve(&fixture, 0);
    assert_eq!(fixture.records(), (0, 0, 1));
}

fn three_locks() -> Fixture {
    let fixture = Fixture::new();
    fixture.prewritten("a", "v", START, 1000);
    fixture.prewritten("b", "theirs", 110, 1000);
    fixture.prewritten("c", "v", START, 1000);
    fixture
}

#[test]
fn resolve_commit_4c() {
    let fixture = three_locks();
    resolve(&fixture, 120);
    assert_eq!(fixture.records(), (3, 1, 2));
    assert!(fixture.lock_on("b").is_some() && fixture.record_at("c", 120).is_some());
}

#[test]
fn resolve_rollback_4c() {
    let fixture = three_locks();
    resolve(&fixture, 0);
    assert_eq!(fixture.records(), (1, 1, 2));
}

#[test]
fn resolve_commit_written_4c() {
    let fixture = three_locks();
    fixture.committed("d", "v", START, 120);
    fixture.committed("a", "before", 80, 90);
    resolve(&fixture, 120);
    resolve(&fixture, 120);
    assert_eq!(fixture.records(), (5, 1, 4));
    let named = ResolveLockRequest {
        start_version: START,
        commit_version: 120,
        keys: keys(&["a", "b", "d"]),
        ..Default::default()
    };
    assert_eq!((fixture.run(named), fixture.records()), (ResolveLockResponse::default(), (5, 1, 4)));
}

#[test]
fn resolve_rollback_written_4c() {
    let fixture = three_locks();
    fixture.record("d", WriteKind::Rollback, START, START);
    resolve(&fixture, 0);
    resolve(&fixture, 0);
    assert_eq!(fixture.records(), (1, 1, 3));
    assert!(fixture.record_at("a", START).is_some_and(|write| write.kind() == WriteKind::Rollback));
}

fn scan(fixture: &Fixture, start: &str, limit: u32, version: u64) -> Vec<KvPair> {
    let request = ScanRequest { start_key: start.to_owned().into(), limit, version, ..Default::default() };
    let answer = fixture.run(request);
    assert_eq!(answer.error, None);
    answer.pairs
}

fn names(pairs: &[KvPair]) -> String {
    pairs.iter().map(|pair| String::from_utf8_lossy(&pair.key).into_owned()).collect::<Vec<_>>().join(" ")
}

/// Eleven keys, `a` to `k`, committed at 50 and later.
fn eleven_keys() -> Fixture {
    let fixture = Fixture::new();
    for (index, name) in ('a'..='k').enumerate() {
        fixture.committed(&name.to_string(), &format!("value {name}"), 40, 50 + index as u64);
    }
    fixture
}

#[test]
fn scan_empty_4c() {
    assert_eq!(scan(&Fixture::new(), "", 100, START), []);
    assert_eq!(scan(&eleven_keys(), "l", 100, START), []);
}

#[test]
fn scan_limit_zero_4c() {
    assert_eq!(scan(&eleven_keys(), "a", 0, START), []);
}

#[test]
fn scan_all_4c() {
    let fixture = eleven_keys();
    let pairs = scan(&fixture, "", 100, START);
    assert_eq!(names(&pairs), "a b c d e f g h i j k");
    assert_eq!((&pairs[0].value, &pairs[10].value), (&long("value a"), &long("value k")));
    assert_eq!(names(&scan(&fixture, "", 100, 52)), "a b c", "the others come later");
    // From the other end: the upper bound does not belong to it.
    let backward = |start: &'static str, end: &'static str, limit| {
        let (start_key, end_key) = (Bytes::from_static(start.as_bytes()), Bytes::from_static(end.as_bytes()));
        let request = ScanRequest { start_key, end_key, limit, version: START, reverse: true, ..Default::default() };
        names(&fixture.run(request).pairs)
    };
    assert_eq!((backward("", "h", 100), backward("d", "", 2)), ("k j i h".to_owned(), "c b".to_owned()));
}

#[test]
fn scan_limit_4c() {
    let pairs = scan(&eleven_keys(), "b", 6, START);
    assert_eq!(names(&pairs), "b c d e f g");
}

#[test]
fn scan_deleted_4c() {
    let fixture = eleven_keys();
    fixture.record("c", WriteKind::Delete, 101, 105);
    fixture.committed("c", "again", 110, 120);
    let names_at = |version| names(&scan(&fixture, "b", 3, version));
    assert_eq!((names_at(100), names_at(105)), ("b c d".to_owned(), "b d e".to_owned()));
    assert_eq!(scan(&fixture, "c", 1, 120)[0].value, long("again"));
    // A locked key does not end the scan.
    fixture.prewritten("d", "open", 130, 1000);
    let pairs = scan(&fixture, "c", 3, 140);
    assert_eq!(names(&pairs), "c d e");
    assert_eq!(locked(pairs[1].error.as_deref().cloned()).lock_version, 130);
}

const TTL: u64 = 8;
const LOCK_KINDS: [LockKind; 4] = [LockKind::Put, LockKind::Delete, LockKind::Lock, LockKind::Pessimistic];

/// A lock whose primary is `a`. That of a put has the short value `new`.
fn lock(kind: LockKind, start_ts: u64) -> Lock {
    let short_value = (kind == LockKind::Put).then(|| "new".into());
    Lock { kind: kind as i32, primary: "a".into(), start_ts, ttl: TTL, short_value, ..Default::default() }
}

/// Key `a` has a committed long value, and this lock.
fn locked_over_a_value(lock: &Lock) -> Fixture {
    let fixture = Fixture::new();
    fixture.committed("a", "old", 50, 54);
    fixture.locked("a", lock);
    fixture
}

fn is_rolled_back(fixture: &Fixture, key: &str, start_ts: u64) -> bool {
    let is_locked = fixture.lock_on(key).is_some_and(|lock| lock.start_ts == start_ts);
    !is_locked && fixture.record_at(key, start_ts) == Some(Write::new(WriteKind::Rollback, start_ts))
}

/// A writer's status check of the transaction `START`, after its TTL.
fn late_check() -> CheckTxnStatusRequest {
    CheckTxnStatusRequest { primary_key: "a".into(), lock_ts: START, current_ts: at_ms(TTL), ..Default::default() }
}

#[test]
fn rollback_lock_kinds_4c() {
    for kind in LOCK_KINDS {
        let fixture = locked_over_a_value(&lock(kind, START));
        rolls_back(&fixture, &["a"]);
        assert!(is_rolled_back(&fixture, "a", START), "a rollback must replace a {kind:?} lock with a rollback record");
        assert!(fixture.records() == (1, 0, 2), "the rollback of a {kind:?} lock must keep the committed version");
    }
}

#[test]
fn rollback_keeps_commit_4c() {
    let theirs = Write { short_value: Some("theirs".into()), ..Write::new(WriteKind::Put, 90) };
    let expected = Some(Write { overlapped_rollback: true, ..theirs.clone() });
    let check =
        |fixture: &Fixture| _ = fixture.run(CheckTxnStatusRequest { rollback_if_not_exist: true, ..late_check() });
    for command in ["BatchRollback", "CheckTxnStatus", "ResolveLock"] {
        // ResolveLock does nothing without a lock.
        for has_lock in [true, command == "ResolveLock"] {
            let fixture = Fixture::new();
            fixture.put_record("a", START, &theirs);
            if has_lock {
                fixture.locked("a", &lock(LockKind::Put, START));
            }
            match command {
                "BatchRollback" => rolls_back(&fixture, &["a"]),
                "CheckTxnStatus" => check(&fixture),
                _ => resolve(&fixture, 0),
            }
            assert!(
                fixture.record_at("a", START) == expected,
                "{command} must keep another transaction's commit record at start_ts, and set its overlapped_rollback"
            );
        }
    }
}

#[test]
fn rollback_after_later_writes_4c() {
    for kind in [WriteKind::Put, WriteKind::Delete, WriteKind::Lock] {
        let fixture = Fixture::new();
        fixture.record("a", kind, START, 110);
        fixture.committed("a", "theirs", 120, 130);
        fixture.prewritten("a", "theirs", 140, 1000);
        assert!(
            rollback(&fixture, &["a"]).error.is_some(),
            "a transaction with a {kind:?} record is committed: its rollback must fail, whoever has used the key since"
        );
        assert!(
            fixture.run(CheckTxnStatusRequest { rollback_if_not_exist: true, ..late_check() }).commit_version == 110,
            "CheckTxnStatus must report the commit_ts of a {kind:?} record, whoever has used the key since"
        );
        assert!(fixture.records() == (2, 1, 2), "the records of a committed transaction's key must not change");
    }
}

#[test]
fn check_txn_status_expired_kinds_4c() {
    for (kind, resolving_pessimistic_lock) in LOCK_KINDS.into_iter().flat_map(|kind| [(kind, false), (kind, true)]) {
        let fixture = locked_over_a_value(&lock(kind, START));
        let action = fixture.run(CheckTxnStatusRequest { resolving_pessimistic_lock, ..late_check() }).action();
        let case = format!("an expired {kind:?} lock, with resolving_pessimistic_lock {resolving_pessimistic_lock},");
        let expected = if kind == LockKind::Pessimistic && resolving_pessimistic_lock {
            assert!(fixture.records() == (1, 0, 1), "{case} must be removed without a rollback record");
            Action::TtlExpirePessimisticRollback
        } else {
            assert!(is_rolled_back(&fixture, "a", START), "{case} must be replaced with a rollback record");
            Action::TtlExpireRollback
        };
        assert!(action == expected, "{case} gave the action {action:?} instead of {expected:?}");
    }
}

#[test]
fn check_txn_status_pessimistic_4c() {
    let request = CheckTxnStatusRequest { resolving_pessimistic_lock: true, ..late_check() };
    let fixture = locked_over_a_value(&lock(LockKind::Pessimistic, START));
    let response = fixture.run(CheckTxnStatusRequest { current_ts: at_ms(TTL - 1), ..request.clone() });
    assert!(
        response.lock_ttl == TTL && fixture.lock_on("a").is_some(),
        "a pessimistic lock that has not expired must stay, and be reported with its TTL"
    );
    let fixture = locked_over_a_value(&lock(LockKind::Put, 90));
    assert!(
        fixture.run(request.clone()).error.is_some_and(|error| error.txn_not_found.is_some()),
        "without rollback_if_not_exist, an unknown transaction is `txn_not_found`, whichever lock the caller met"
    );
    let action = fixture.run(CheckTxnStatusRequest { rollback_if_not_exist: true, ..request }).action();
    assert!(
        action == Action::LockNotExistDoNothing && fixture.records() == (1, 1, 1),
        "with resolving_pessimistic_lock, an unknown transaction must give LockNotExistDoNothing and no record"
    );
}

#[test]
fn check_txn_status_push_4c() {
    use Action::{MinCommitTsPushed, NoAction};
    // The lock's min_commit_ts, the caller's timestamp, and then the required min_commit_ts and action.
    let cases = [
        (150, 200, 201, MinCommitTsPushed),
        (150, 150, 151, MinCommitTsPushed),
        (150, 149, 150, MinCommitTsPushed),
        (150, 120, 150, MinCommitTsPushed),
        (150, u64::MAX, 150, MinCommitTsPushed),
        (150, 0, 150, NoAction),
        (0, 200, 0, NoAction),
        (0, u64::MAX, 0, MinCommitTsPushed),
    ];
    for (before, caller_start_ts, after, expected) in cases {
        let lock = Lock { min_commit_ts: before, ..lock(LockKind::Put, START) };
        let fixture = locked_over_a_value(&lock);
        let request = CheckTxnStatusRequest { caller_start_ts, current_ts: at_ms(TTL - 1), ..late_check() };
        let response = fixture.run(request);
        let case = format!("a caller at {caller_start_ts} checked a live lock with min_commit_ts {before}");
        let stored = fixture.lock_on("a").unwrap_or_else(|| panic!("{case}, and the lock was removed"));
        let (found, action) = (stored.min_commit_ts, response.action());
        assert!(found == after, "{case}: the stored min_commit_ts is {found} instead of {after}");
        assert!(stored == Lock { min_commit_ts: after, ..lock }, "{case}: another field of the lock has changed");
        assert!(action == expected, "{case}: the action is {action:?} instead of {expected:?}");
        assert!(response.lock_info == Some(stored.info("a".into())), "{case}: lock_info must describe the stored lock");
    }
}

#[test]
fn resolve_several_4c() {
    let fixture = Fixture::new();
    for (key, start_ts) in [("a", START), ("b", 101), ("c", 102), ("d", 103)] {
        fixture.locked(key, &lock(LockKind::Put, start_ts));
    }
    let outcomes = [(START, 120), (101, 0), (102, 130)];
    let txn_infos = outcomes.map(|(txn, status)| TxnInfo { txn, status, ..Default::default() }).into();
    let request = ResolveLockRequest { txn_infos, keys: keys(&["a", "b", "c", "d", "e"]), ..Default::default() };
    assert!(fixture.run(request).error.is_none(), "ResolveLock must succeed, also for a key without a matching lock");
    for (key, start_ts, commit_ts) in [("a", START, 120), ("c", 102, 130)] {
        let expected = Write { short_value: Some("new".into()), ..Write::new(WriteKind::Put, start_ts) };
        assert!(
            fixture.record_at(key, commit_ts) == Some(expected),
            "transaction {start_ts} must be committed on {key} at its own commit_ts {commit_ts}, with its short value"
        );
    }
    assert!(is_rolled_back(&fixture, "b", 101), "transaction 101 must be rolled back on b, because its commit_ts is 0");
    assert!(fixture.lock_on("d").is_some(), "the lock of a transaction that the request does not name must stay");
    assert!(fixture.records() == (0, 1, 3), "ResolveLock must replace exactly the locks of the named transactions");
}

#[test]
fn resolve_lock_kinds_4c() {
    let records = [WriteKind::Put, WriteKind::Delete, WriteKind::Lock, WriteKind::Lock];
    for (kind, expected) in LOCK_KINDS.into_iter().zip(records) {
        let fixture = locked_over_a_value(&Lock { min_commit_ts: 200, ..lock(kind, START) });
        resolve(&fixture, 120);
        assert!(
            fixture.lock_on("a").is_none() && fixture.record_at("a", 120).is_some_and(|write| write.kind() == expected),
            "ResolveLock must replace a committed {kind:?} lock with a {expected:?} record, whatever its min_commit_ts"
        );
        let fixture = locked_over_a_value(&lock(kind, START));
        resolve(&fixture, 0);
        assert!(is_rolled_back(&fixture, "a", START), "ResolveLock must roll back a {kind:?} lock like any other");
    }
}

/// Keys `a` to `d` have the value `old` and one lock of each kind. `e` has only a lock, and `f` only a value.
fn keys_with_locks() -> Fixture {
    let fixture = Fixture::new();
    for (key, kind) in ["a", "b", "c", "d"].into_iter().zip(LOCK_KINDS) {
        fixture.committed(key, "old", 50, 54);
        fixture.locked(key, &lock(kind, START));
    }
    fixture.prewritten("e", "new", START, TTL);
    fixture.committed("f", "old", 50, 54);
    fixture
}

fn scan_at(version: u64) -> ScanRequest {
    ScanRequest { version, limit: 100, ..Default::default() }
}

#[track_caller]
fn scan_returns(request: ScanRequest, expected: &str, rule: &str) {
    let row = |pair: &KvPair| {
        let value = String::from_utf8_lossy(&pair.value);
        let value = if pair.error.is_some() { "locked" } else { value.trim_end_matches('.') };
        format!("{}={value}", pair.key.escape_ascii())
    };
    let found = keys_with_locks().run(request).pairs.iter().map(row).collect::<Vec<_>>().join(" ");
    assert!(found == expected, "{rule}: the scan returned [{found}] instead of [{expected}]");
}

#[test]
fn scan_locks_4c() {
    let rule = "the lock of a put or delete blocks a scan, also on a key without a version";
    scan_returns(scan_at(START), "a=locked b=locked c=old d=old e=locked f=old", rule);
    scan_returns(scan_at(START - 1), "a=old b=old c=old d=old f=old", "a lock with a later start_ts is ignored");
    scan_returns(ScanRequest { limit: 3, ..scan_at(START) }, "a=locked b=locked c=old", "locked keys count as pairs");
    scan_returns(ScanRequest { key_only: true, limit: 2, ..scan_at(60) }, "a= b=", "key_only leaves the values out");
}

#[test]
fn scan_known_outcome_4c() {
    let with = |context| ScanRequest { context: Some(context), ..scan_at(200) };
    let resolved = with(Context { resolved_locks: vec![START], ..Default::default() });
    scan_returns(resolved, "a=old b=old c=old d=old f=old", "the locks of a transaction in `resolved` are ignored");
    let committed = with(Context { committed_locks: vec![START], ..Default::default() });
    let rule = "the puts and deletes of a transaction in `committed` are read from its locks";
    scan_returns(committed, "a=new c=old d=old e=new f=old", rule);
}

#[test]
fn scan_commit_ts_4c() {
    let fixture = keys_with_locks();
    let view = View::of(&Context { committed_locks: vec![START], ..Default::default() }, 200);
    let mut scanner = Scanner::new(&fixture.engine, &view, (&[], &[]), false, false).unwrap();
    for (expected, source) in [(0, "a committed transaction's lock"), (54, "a version that was committed at 54")] {
        let found = scanner.next_row().unwrap().and_then(|row| row.found.ok()).map(|(commit_ts, _)| commit_ts);
        assert!(found == Some(expected), "a row that is read from {source} must have the commit_ts {expected}");
    }
}

/// A memory quota with this many bytes left.
struct Quota(AtomicUsize);

impl MemoryQuota for Quota {
    fn take(&self, bytes: usize) -> storage::Result<()> {
        let left = self.0.load(Ordering::Relaxed).checked_sub(bytes);
        self.0.store(left.ok_or_else(|| Error::server_is_busy("the quota is exhausted"))?, Ordering::Relaxed);
        Ok(())
    }
}

#[test]
fn scan_quota_4c() {
    let fixture = keys_with_locks();
    let fits = |request: &ScanRequest, bytes: usize| {
        block_on(fixture.store.try_run(&Context::default(), request.clone(), &Quota(bytes.into()))).is_ok()
    };
    let (values, size) = (ScanRequest { limit: u32::MAX, ..scan_at(60) }, 5 * (1 + long("old").len()));
    assert!(fits(&values, 2 * size), "a scan of {size} bytes must fit into twice that quota, however high its limit");
    assert!(!fits(&values, size - 1), "a scan must charge input.quota for keys and values, and fail if that fails");
    let one_lock = ScanRequest { limit: 1, ..scan_at(START) };
    assert!(!fits(&one_lock, size_of::<KeyError>()), "a scan must charge input.quota with size_of_error for a lock");
}

#[test]
fn random_histories_4c() {
    histories::seeds().for_each(histories_4c::check);
}
