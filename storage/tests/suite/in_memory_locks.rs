//! Pessimistic locks that only the leader has: what they cost, who sees them, and what becomes of their transactions when they get lost. Orders of whole
//! commands are in `txn_model`.

use proto::kvrpcpb::{
    CommitRequest, DeleteRangeRequest, GetRequest, KeyError, MvccGetByKeyRequest, Op, PessimisticLockRequest,
    PessimisticLockWakeUpMode, PessimisticRollbackRequest, PrewriteRequest, PrewriteResponse, ScanLockRequest,
    TxnHeartBeatRequest,
    prewrite_request::{ForUpdateTsConstraint, PessimisticAction},
};
use storage::Cf;

use crate::leaders::Leaders;
use crate::txn_fixture::{count, keys, long, mutation};

const NAMES: [&str; 3] = ["a", "b", "c"];

impl Leaders {
    /// A transaction that has locked these keys as of now.
    fn lock(&self, names: &[&str]) -> u64 {
        let start_version = self.tick();
        assert_eq!(self.try_lock(start_version, names), []);
        start_version
    }

    fn try_lock(&self, start_version: u64, names: &[&str]) -> Vec<KeyError> {
        self.run(PessimisticLockRequest {
            mutations: names.iter().map(|name| mutation(Op::PessimisticLock, name, "")).collect(),
            primary_lock: names[0].to_owned().into(),
            start_version,
            for_update_ts: self.tick(),
            lock_ttl: 1000,
            min_commit_ts: 1,
            ..Default::default()
        })
        .errors
    }

    fn write(&self, start_version: u64, names: &[&str]) -> Result<(), String> {
        let answer = self.run(prewrite(start_version, self.tick(), names));
        if let Some(error) = answer.errors.first() {
            return Err(error.abort.clone());
        }
        let (keys, commit_version) = (keys(names), self.tick());
        let commit = CommitRequest { keys, start_version, commit_version, ..Default::default() };
        assert_eq!(self.run(commit).error, None);
        Ok(())
    }

    fn value(&self, name: &'static str) -> bytes::Bytes {
        self.run(GetRequest { key: name.into(), version: self.tick(), ..Default::default() }).value
    }

    fn written_locks(&self) -> usize {
        count(&self.engine, Cf::Lock)
    }
}

fn prewrite(start_version: u64, for_update_ts: u64, names: &[&str]) -> PrewriteRequest {
    PrewriteRequest {
        mutations: names.iter().map(|name| mutation(Op::Put, name, &start_version.to_string())).collect(),
        primary_lock: names[0].to_owned().into(),
        start_version,
        for_update_ts,
        lock_ttl: 1000,
        pessimistic_actions: vec![PessimisticAction::DoPessimisticCheck as i32; names.len()],
        ..Default::default()
    }
}

#[test]
fn a_lock_keeps_others_away_and_is_not_written() {
    let leaders = Leaders::new();
    let owner = leaders.lock(&NAMES);
    assert_eq!(leaders.written_locks(), 0);
    let in_the_way = leaders.try_lock(leaders.tick(), &["b"]).pop().and_then(|error| error.locked);
    assert_eq!(in_the_way.map(|lock| lock.lock_version), Some(owner));
    assert_eq!(leaders.write(owner, &NAMES), Ok(()));
    assert_eq!((leaders.value("b"), leaders.written_locks()), (long(&owner.to_string()), 0));
    assert_eq!(leaders.try_lock(leaders.tick(), &["b"]), [], "the lock is gone");
}

#[test]
fn locks_move_in_order() {
    let leaders = Leaders::new();
    let owner = leaders.lock(&NAMES);
    leaders.hand_over();
    assert_eq!(leaders.written_locks(), 3);
    assert!(leaders.try_lock(leaders.tick(), &["b"]).pop().is_some_and(|error| error.locked.is_some()));
    assert_eq!(leaders.write(owner, &NAMES), Ok(()));
    assert_eq!(leaders.written_locks(), 0);
}

#[test]
fn who_has_lost_a_lock_writes_if_nobody_else_has() {
    let leaders = Leaders::new();
    let (first, second) = (leaders.lock(&["a"]), leaders.lock(&["b"]));
    leaders.change();
    let other = leaders.lock(&["b"]);
    assert_eq!(leaders.write(first, &["a"]), Ok(()));
    let refused = |written: Result<(), String>| written.is_err_and(|why| why.contains("pessimistic lock not found"));
    assert!(refused(leaders.write(second, &["b"])), "another transaction has it");
    assert_eq!(leaders.write(other, &["b"]), Ok(()));
    assert!(refused(leaders.write(second, &["b"])), "another transaction has written it");
    assert_eq!(leaders.value("b"), long(&other.to_string()));
}

/// The official Rust client locks a key again when it writes it, so it would not notice that it had lost the lock.
#[test]
fn a_lock_without_min_commit_ts_outlasts_its_leader() {
    let leaders = Leaders::new();
    let (mutations, start_version) = (vec![mutation(Op::PessimisticLock, "a", "")], leaders.tick());
    let request =
        PessimisticLockRequest { mutations, start_version, for_update_ts: start_version, ..Default::default() };
    assert_eq!(leaders.run(PessimisticLockRequest { primary_lock: "a".into(), ..request }).errors, []);
    leaders.change();
    assert!(leaders.try_lock(leaders.tick(), &["a"]).pop().is_some_and(|error| error.locked.is_some()));
}

/// The client may have given up by the time that such a request comes: it must not be committed by that.
#[test]
fn who_has_lost_a_lock_is_promised_nothing() {
    for ways in [(true, false), (false, true)] {
        let leaders = Leaders::new();
        let owner = leaders.lock(&["a", "b"]);
        leaders.change();
        assert_eq!(leaders.try_lock(owner, &["b"]), [], "it takes one of them again");
        let request = prewrite(owner, leaders.tick(), &["a", "b"]);
        let (use_async_commit, try_one_pc) = ways;
        let answer = leaders.run(PrewriteRequest { use_async_commit, try_one_pc, ..request });
        assert_eq!(answer, PrewriteResponse::default());
        assert_eq!(leaders.written_locks(), 2);
    }
}

/// A forced lock that came late, or again, is of another value than the client has seen.
#[test]
fn a_lock_of_another_time_is_not_the_one_that_the_client_has() {
    let leaders = Leaders::new();
    let owner = leaders.tick();
    let other = leaders.lock(&["a"]);
    assert_eq!(leaders.write(other, &["a"]), Ok(()));
    let answer = leaders.run(PessimisticLockRequest {
        mutations: vec![mutation(Op::PessimisticLock, "a", "")],
        primary_lock: "a".into(),
        start_version: owner,
        for_update_ts: owner,
        wake_up_mode: PessimisticLockWakeUpMode::WakeUpModeForceLock as i32,
        min_commit_ts: 1,
        ..Default::default()
    });
    let locked_as_of = answer.results[0].locked_with_conflict_ts;
    let write = |expected_for_update_ts, index| {
        let for_update_ts_constraints = vec![ForUpdateTsConstraint { index, expected_for_update_ts }];
        let request = prewrite(owner, leaders.tick(), &["a"]);
        leaders.run(PrewriteRequest { for_update_ts_constraints, ..request }).errors.pop().map(|error| error.abort)
    };
    assert!(write(locked_as_of - 1, 0).is_some_and(|why| why.contains("pessimistic lock not found")));
    assert!(write(locked_as_of, 1).is_some_and(|why| why.contains("index 1 is out of range")));
    assert_eq!(write(locked_as_of, 0), None);
}

#[test]
fn who_looks_for_locks_finds_them_in_both_places() {
    let leaders = Leaders::new();
    let owner = leaders.lock(&NAMES);
    let beat = TxnHeartBeatRequest {
        primary_lock: "b".into(),
        start_version: owner,
        advise_lock_ttl: 2000,
        ..Default::default()
    };
    assert_eq!((leaders.run(beat).lock_ttl, leaders.written_locks()), (2000, 1));
    let scan = |start: &'static str, end: &'static str, limit| {
        let max_version = leaders.now();
        let (start_key, end_key) = (start.into(), end.into());
        let scan = ScanLockRequest { max_version, start_key, end_key, limit, ..Default::default() };
        leaders.run(scan).locks.into_iter().map(|lock| (lock.key, lock.lock_ttl)).collect::<Vec<_>>()
    };
    assert_eq!(scan("", "", 0), [("a".into(), 1000), ("b".into(), 2000), ("c".into(), 1000)]);
    assert_eq!((scan("b", "c", 0), scan("", "", 1)), (vec![("b".into(), 2000)], vec![("a".into(), 1000)]));
    let info = leaders.run(MvccGetByKeyRequest { key: "c".into(), ..Default::default() }).info.unwrap_or_default();
    assert_eq!(info.lock.map(|lock| lock.start_ts), Some(owner));
    // Without keys it means all of them.
    let for_update_ts = leaders.tick();
    let end = PessimisticRollbackRequest { start_version: owner, for_update_ts, ..Default::default() };
    assert_eq!(leaders.run(end).errors, []);
    assert_eq!((scan("", "", 0), leaders.written_locks()), (vec![], 0));
    leaders.lock(&["b"]);
    let all = DeleteRangeRequest { start_key: "a".into(), end_key: "c".into(), ..Default::default() };
    assert_eq!(leaders.run(all).error, "");
    assert_eq!(scan("", "", 0), []);
}

#[test]
fn locks_without_room_in_memory_are_written() {
    let leaders = Leaders::new();
    let names: Vec<String> = (0..9000).map(|number| format!("{number:0>64}")).collect();
    let names: Vec<&str> = names.iter().map(String::as_str).collect();
    let owner = leaders.lock(&names[..1]);
    assert_eq!((leaders.try_lock(owner, &names[1..]), leaders.written_locks()), (vec![], 8999));
    leaders.change();
    assert!(leaders.try_lock(leaders.tick(), &names[..1]).is_empty(), "this one is lost");
    assert!(!leaders.try_lock(leaders.tick(), &names[1..2]).is_empty());
}
