//! Project 4C: transactions whose clients are gone, and scans.

#[path = "support/histories.rs"]
mod histories;
#[path = "support/histories_4c/mod.rs"]
mod histories_4c;
#[path = "project4c/scan_cost.rs"]
mod scan_cost;
#[path = "project4c/scans.rs"]
mod scans;
#[path = "support/txn_fixture.rs"]
mod txn_fixture;

use proto::kvrpcpb::{
    Action, BatchRollbackRequest, BatchRollbackResponse, CheckTxnStatusRequest, CheckTxnStatusResponse, CleanupRequest,
    ResolveLockRequest, ResolveLockResponse, TxnInfo,
};
use storage::mvcc::{Lock, LockKind, Write, WriteKind};
use txn_fixture::{Fixture, at_ms, keys};

const START: u64 = 100;

fn rollback(fixture: &Fixture, names: &[&str]) -> BatchRollbackResponse {
    fixture.run(BatchRollbackRequest { keys: keys(names), start_version: START, ..Default::default() })
}

#[track_caller]
fn rolls_back(fixture: &Fixture, names: &[&str]) {
    assert_eq!(rollback(fixture, names), BatchRollbackResponse::default());
}

/// Uses `Cleanup`, a given command that calls `roll_back` for one key.
#[test]
fn roll_back_key_4c() {
    let fixture = Fixture::new();
    fixture.prewritten("locked", "v", START, 1000);
    fixture.committed("committed", "v", START, 110);
    for (key, commit_ts) in [("locked", 0), ("unknown", 0), ("committed", 110)] {
        let response = fixture.run(CleanupRequest { key: key.into(), start_version: START, ..Default::default() });
        assert_eq!((response.error, response.commit_version), (None, commit_ts), "the outcome on the {key} key");
        let expected = (commit_ts == 0).then(|| Write::new(WriteKind::Rollback, START));
        assert_eq!(fixture.record_at(key, START), expected, "the rollback record of the {key} key");
    }
    assert_eq!(fixture.records(), (1, 0, 3), "the numbers of values, locks and write records");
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
    assert_eq!(fixture.record_at("a", START), Some(Write::new(WriteKind::Rollback, START)), "it must not change");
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
    for resolving_pessimistic_lock in [false, true] {
        let request = CheckTxnStatusRequest { lock_ts: at_ms(100), resolving_pessimistic_lock, ..late_check() };
        let found = fixture.run(request).commit_version;
        assert_eq!(
            found,
            at_ms(103),
            "no rollback_if_not_exist, resolving_pessimistic_lock {resolving_pessimistic_lock}"
        );
    }
}

#[test]
fn check_txn_status_no_lock_no_write_4c() {
    let fixture = Fixture::new();
    let expected = CheckTxnStatusResponse { action: Action::LockNotExistRollback as i32, ..Default::default() };
    assert_eq!((check(&fixture, 101), fixture.records()), (expected, (0, 0, 1)));
    let only_asks = CheckTxnStatusRequest { primary_key: "b".into(), lock_ts: at_ms(100), ..Default::default() };
    let error = fixture.run(only_asks).error.expect("it may still come");
    assert_eq!(error.txn_not_found.map(|error| (error.start_ts, error.primary_key)), Some((at_ms(100), "b".into())));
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
    assert!(fixture.lock_on("b").is_some(), "the lock of transaction 110 on b must stay");
    assert!(fixture.record_at("c", 120).is_some(), "c must have a write record at 120");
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
    assert_eq!(fixture.record_at("a", START).map(|write| write.kind()), Some(WriteKind::Rollback));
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
        assert_eq!(fixture.records(), (1, 0, 2), "the rollback of a {kind:?} lock must keep the committed version");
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
            assert_eq!(
                fixture.record_at("a", START),
                expected,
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
        assert_eq!(
            fixture.run(CheckTxnStatusRequest { rollback_if_not_exist: true, ..late_check() }).commit_version,
            110,
            "CheckTxnStatus must report the commit_ts of a {kind:?} record, whoever has used the key since"
        );
        assert_eq!(fixture.records(), (2, 1, 2), "the records of a committed transaction's key must not change");
    }
}

#[test]
fn check_txn_status_expired_kinds_4c() {
    for (kind, resolving_pessimistic_lock) in LOCK_KINDS.into_iter().flat_map(|kind| [(kind, false), (kind, true)]) {
        let fixture = locked_over_a_value(&lock(kind, START));
        let action = fixture.run(CheckTxnStatusRequest { resolving_pessimistic_lock, ..late_check() }).action();
        let case = format!("an expired {kind:?} lock, with resolving_pessimistic_lock {resolving_pessimistic_lock},");
        let expected = if kind == LockKind::Pessimistic && resolving_pessimistic_lock {
            assert_eq!(fixture.records(), (1, 0, 1), "{case} must be removed without a rollback record");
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
    assert_eq!(
        (response.lock_ttl, fixture.lock_on("a").is_some()),
        (TTL, true),
        "a pessimistic lock that has not expired must stay, and be reported with its TTL"
    );
    let fixture = locked_over_a_value(&lock(LockKind::Put, 90));
    assert!(
        fixture.run(request.clone()).error.is_some_and(|error| error.txn_not_found.is_some()),
        "without rollback_if_not_exist, an unknown transaction is `txn_not_found`, whichever lock the caller met"
    );
    let action = fixture.run(CheckTxnStatusRequest { rollback_if_not_exist: true, ..request }).action();
    assert_eq!(
        (action, fixture.records()),
        (Action::LockNotExistDoNothing, (1, 1, 1)),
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
        assert_eq!(stored, Lock { min_commit_ts: after, ..lock }, "{case}: another field of the lock has changed");
        assert!(action == expected, "{case}: the action is {action:?} instead of {expected:?}");
        assert_eq!(
            response.lock_info,
            Some(stored.info("a".into())),
            "{case}: lock_info must describe the stored lock"
        );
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
    assert_eq!(fixture.run(request).error, None, "ResolveLock must succeed, also for a key without a matching lock");
    for (key, start_ts, commit_ts) in [("a", START, 120), ("c", 102, 130)] {
        let expected = Write { short_value: Some("new".into()), ..Write::new(WriteKind::Put, start_ts) };
        assert_eq!(
            fixture.record_at(key, commit_ts),
            Some(expected),
            "transaction {start_ts} must be committed on {key} at its own commit_ts {commit_ts}, with its short value"
        );
    }
    assert!(is_rolled_back(&fixture, "b", 101), "transaction 101 must be rolled back on b, because its commit_ts is 0");
    assert!(fixture.lock_on("d").is_some(), "the lock of a transaction that the request does not name must stay");
    assert_eq!(fixture.records(), (0, 1, 3), "ResolveLock must replace exactly the locks of the named transactions");
}

#[test]
fn resolve_lock_kinds_4c() {
    let records = [WriteKind::Put, WriteKind::Delete, WriteKind::Lock, WriteKind::Lock];
    for (kind, expected) in LOCK_KINDS.into_iter().zip(records) {
        let fixture = locked_over_a_value(&Lock { min_commit_ts: 200, ..lock(kind, START) });
        resolve(&fixture, 120);
        assert_eq!(
            (fixture.lock_on("a"), fixture.record_at("a", 120).map(|write| write.kind())),
            (None, Some(expected)),
            "ResolveLock must replace a committed {kind:?} lock with a {expected:?} record, whatever its min_commit_ts"
        );
        let fixture = locked_over_a_value(&lock(kind, START));
        resolve(&fixture, 0);
        assert!(is_rolled_back(&fixture, "a", START), "ResolveLock must roll back a {kind:?} lock like any other");
    }
}

#[test]
fn random_histories_4c() {
    histories::seeds().for_each(histories_4c::check);
}

/// Not graded. Without heartbeats, the runner stops a correct solution after some hundred seeds.
#[test]
fn random_histories_report_their_progress() {
    let mut test = std::process::Command::new(std::env::current_exe().unwrap());
    let output = test.arg("random_histories_4c").envs([("SEEDS", "0"), ("TINYKV_HEARTBEAT", "1")]).output().unwrap();
    assert!(output.status.success() && output.stderr.contains(&0), "{output:?}");
}
