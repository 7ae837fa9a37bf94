//! Async commit and one-phase commit: what is under way at the same moment, what makes them fall back, and what is refused. Orders of whole
//! commands are in `txn_interleavings.rs`.

use std::future::Future;
use std::pin::{Pin, pin};
use std::task::{Context, Poll, Waker};

use proto::kvrpcpb::{
    BatchRollbackRequest, CheckTxnStatusRequest, CommitRequest, GetRequest, GetResponse, Op, PessimisticLockRequest,
    PessimisticRollbackRequest, PrewriteRequest, PrewriteResponse, ResolveLockRequest, ScanRequest,
};
use storage::mvcc::{Key, Lock, Write, WriteKind};
use storage::raw::Limits;
use storage::txn::TxnStore;
use storage::txn::command::AnyCommand;
use storage::{Cf, Reader, Standalone};

use crate::leaders::Leaders;
use crate::txn_fixture::{self, Fixture, Unlimited, at_ms, keys, locked, long, mutation};

/// A transaction of these keys in one request.
fn prewrite(start_version: u64, names: &[&str]) -> PrewriteRequest {
    PrewriteRequest {
        mutations: names.iter().map(|name| mutation(Op::Put, name, &start_version.to_string())).collect(),
        primary_lock: names[0].to_owned().into(),
        start_version,
        lock_ttl: 1000,
        secondaries: keys(&names[1..]),
        ..Default::default()
    }
}

fn async_commit(start_version: u64, names: &[&str]) -> PrewriteRequest {
    PrewriteRequest { use_async_commit: true, ..prewrite(start_version, names) }
}

fn one_phase(start_version: u64, names: &[&str]) -> PrewriteRequest {
    PrewriteRequest { try_one_pc: true, ..prewrite(start_version, names) }
}

fn get(name: &'static str, version: u64) -> GetRequest {
    GetRequest { key: name.into(), version, ..Default::default() }
}

/// A command that may be under way for a while.
fn start<C: AnyCommand>(leaders: &Leaders, command: C) -> impl Future<Output = C::Response> + use<C> {
    let store = leaders.leader().clone();
    async move { store.run(&proto::kvrpcpb::Context::default(), command, &Unlimited).await }
}

fn poll<F: Future>(future: Pin<&mut F>) -> Option<F::Output> {
    match future.poll(&mut Context::from_waker(Waker::noop())) {
        Poll::Ready(output) => Some(output),
        Poll::Pending => None,
    }
}

fn locks_and_writes(reader: &impl Reader) -> (usize, usize) {
    (txn_fixture::count(reader, Cf::Lock), txn_fixture::count(reader, Cf::Write))
}

#[test]
fn a_reader_waits_for_a_promise_that_it_would_have_to_see() {
    let leaders = Leaders::new();
    let (early, start_ts) = (leaders.tick(), leaders.tick());
    leaders.hold(true);
    let mut writer = pin!(start(&leaders, one_phase(start_ts, &["a", "b"])));
    assert!(poll(writer.as_mut()).is_none());
    let late = leaders.tick();
    let mut reader = pin!(start(&leaders, get("a", late)));
    let mut scan = pin!(start(&leaders, ScanRequest { version: late, limit: 9, ..Default::default() }));
    assert!(poll(reader.as_mut()).is_none() && poll(scan.as_mut()).is_none());
    let passes = |request| poll(pin!(start(&leaders, request))).is_some_and(|answer: GetResponse| answer.not_found);
    assert!(passes(get("a", early)), "the promise is larger");
    assert!(passes(get("c", late)), "another key");
    let elsewhere = ScanRequest { start_key: "c".into(), version: late, limit: 9, ..Default::default() };
    assert!(poll(pin!(start(&leaders, elsewhere))).is_some());
    leaders.hold(false);
    let commit_ts = poll(writer.as_mut()).expect("it is written").one_pc_commit_ts;
    assert!(commit_ts > start_ts && commit_ts <= late, "{commit_ts}");
    assert_eq!(poll(reader.as_mut()).expect("nothing is in the way").value, long(&start_ts.to_string()));
    assert_eq!(poll(scan.as_mut()).expect("nothing is in the way").pairs.len(), 2);
}

#[test]
fn what_was_decided_under_one_leader_is_not_written_under_the_next() {
    let leaders = Leaders::new();
    leaders.hold(true);
    let mut writer = pin!(start(&leaders, prewrite(leaders.tick(), &["a"])));
    assert!(poll(writer.as_mut()).is_none());
    leaders.change();
    leaders.hold(false);
    assert!(poll(writer.as_mut()).expect("it is decided").region_error.is_some());
    assert_eq!(locks_and_writes(&leaders.engine), (0, 0));
}

#[test]
fn a_promise_is_larger_than_what_was_read() {
    let leaders = Leaders::new();
    let start_ts = leaders.tick();
    let read_ts = leaders.pass(9);
    assert!(leaders.run(get("a", read_ts)).not_found);
    let answer = leaders.run(async_commit(start_ts, &["a", "b"]));
    let promised = leaders.now() + 1; // The store has taken a timestamp itself.
    assert_eq!(answer, PrewriteResponse { min_commit_ts: promised, ..Default::default() });
    assert!(leaders.run(get("a", read_ts)).not_found, "it is still so");
    let lock = locked(leaders.run(get("a", promised)).error);
    assert_eq!((lock.use_async_commit, lock.min_commit_ts, lock.secondaries), (true, promised, keys(&["b"])));
    assert!(leaders.run(get("a", u64::MAX)).error.is_some(), "it may be committed");
}

/// The simulator has found that: a pessimistic transaction reads a key as it locks it, and its lock gets lost.
#[test]
fn a_promise_is_larger_than_what_was_locked_and_read() {
    let leaders = Leaders::new();
    assert_eq!(leaders.run(async_commit(leaders.tick(), &["z"])).errors, [], "the store has a timestamp by now");
    let (start_ts, start_version, for_update_ts) = (leaders.tick(), leaders.tick(), leaders.pass(9));
    let lock = PessimisticLockRequest {
        mutations: vec![mutation(Op::PessimisticLock, "a", "")],
        primary_lock: "a".into(),
        start_version,
        for_update_ts,
        return_values: true,
        min_commit_ts: 1,
        ..Default::default()
    };
    assert_eq!(leaders.run(lock).not_founds, [true]);
    let keys = keys(&["a"]);
    let lost = PessimisticRollbackRequest { keys, start_version, for_update_ts, ..Default::default() };
    assert_eq!(leaders.run(lost).errors, []);
    let promised = leaders.run(one_phase(start_ts, &["a"])).one_pc_commit_ts;
    assert!(promised > for_update_ts, "{promised}");
}

#[test]
fn one_phase_leaves_no_lock_and_can_be_repeated() {
    let leaders = Leaders::new();
    let start_ts = leaders.tick();
    let first = leaders.run(one_phase(start_ts, &["a", "b"]));
    assert!(first.one_pc_commit_ts > start_ts && first.min_commit_ts == 0, "{first:?}");
    assert_eq!(locks_and_writes(&leaders.engine), (0, 2));
    // Somebody else writes one of the keys before the request comes again. That is no conflict, even if it began at the very moment.
    assert_eq!(leaders.now() + 1, first.one_pc_commit_ts);
    let next = leaders.run(one_phase(leaders.tick(), &["a"]));
    assert_eq!(next.errors, []);
    assert_eq!(leaders.run(one_phase(start_ts, &["a", "b"])), first);
    // The region was split meanwhile, and the client sends what it has to the parts.
    let part = leaders.run(async_commit(start_ts, &["b"]));
    assert_eq!(part.min_commit_ts, first.one_pc_commit_ts);
    assert_eq!(locks_and_writes(&leaders.engine), (0, 3));
}

/// The locks of a pessimistic transaction are removed by its one phase.
#[test]
fn one_phase_of_a_pessimistic_transaction() {
    let leaders = Leaders::new();
    let (start_version, for_update_ts) = (leaders.tick(), leaders.tick());
    let lock = PessimisticLockRequest {
        mutations: vec![mutation(Op::PessimisticLock, "a", "")],
        primary_lock: "a".into(),
        start_version,
        for_update_ts,
        lock_ttl: 1000,
        min_commit_ts: 1,
        ..Default::default()
    };
    assert_eq!(leaders.run(lock).errors, []);
    let answer = leaders.run(PrewriteRequest {
        for_update_ts,
        pessimistic_actions: vec![1, 0],
        ..one_phase(start_version, &["a", "b"])
    });
    assert!(answer.one_pc_commit_ts > for_update_ts, "{answer:?}");
    assert_eq!(locks_and_writes(&leaders.engine), (0, 2));
}

#[test]
fn both_fall_back_to_two_phases() {
    let leaders = Leaders::new();
    let read_ts = leaders.pass(20);
    assert!(leaders.run(get("a", read_ts)).not_found);
    let falls_back = |request: PrewriteRequest| {
        let (start_version, names) = (request.start_version, request.mutations.iter().map(|m| m.key.clone()).collect());
        assert_eq!(leaders.run(request), PrewriteResponse::default(), "all timestamps are 0, and the keys are locked");
        let locked = leaders.engine.get(Cf::Lock, Key::new(b"a").encoded()).unwrap().expect("a lock");
        let locked = Lock::parse(&locked).unwrap();
        assert!(!locked.use_async_commit && locked.min_commit_ts == 0, "{locked:?}");
        let end = BatchRollbackRequest { keys: names, start_version, ..Default::default() };
        assert_eq!(leaders.run(end).error, None);
    };
    // The client does not want to be committed so late: a schema may have changed.
    falls_back(PrewriteRequest { max_commit_ts: read_ts, ..async_commit(1, &["a", "b"]) });
    falls_back(PrewriteRequest { max_commit_ts: read_ts, ..one_phase(2, &["a", "b"]) });
    // Part of a transaction is not committed by itself.
    falls_back(PrewriteRequest { secondaries: keys(&["b", "c"]), ..one_phase(3, &["a", "b"]) });
    falls_back(PrewriteRequest { primary_lock: "c".into(), ..one_phase(4, &["a"]) });
    // A store that has nobody to ask for the time promises nothing.
    let fixture = Fixture::new();
    assert_eq!(fixture.run(one_phase(5, &["a"])), PrewriteResponse::default());
    assert_eq!(fixture.run(async_commit(5, &["a"])), PrewriteResponse::default());
}

/// A promised commit timestamp may be the start of another transaction, which was rolled back here. That must not be forgotten: its requests may
/// still be on their way.
#[test]
fn a_commit_in_the_place_of_a_rollback_tells_of_it() {
    let leaders = Leaders::new();
    let start_ts = leaders.tick();
    let promised = leaders.run(async_commit(start_ts, &["a"])).min_commit_ts;
    let rolled_back = leaders.pass(5);
    assert!(rolled_back > promised);
    let end = BatchRollbackRequest { keys: keys(&["a"]), start_version: rolled_back, ..Default::default() };
    assert_eq!(leaders.run(end).error, None);
    let commit = CommitRequest {
        keys: keys(&["a"]),
        start_version: start_ts,
        commit_version: rolled_back,
        ..Default::default()
    };
    assert_eq!(leaders.run(commit).error, None);
    let stored = leaders.engine.get(Cf::Write, &Key::new(b"a").at(rolled_back)).unwrap().expect("a record");
    let record = Write::parse(&stored).unwrap();
    assert_eq!((record.kind(), record.start_ts, record.overlapped_rollback), (WriteKind::Put, start_ts, true));
    // The other order: the promise is larger than the start of whoever was rolled back.
    let (next, other) = (leaders.tick(), leaders.pass(5));
    let end = BatchRollbackRequest { keys: keys(&["b"]), start_version: other, ..Default::default() };
    assert_eq!(leaders.run(end).error, None);
    assert!(leaders.run(async_commit(next, &["b", "c"])).errors.len() == 1, "it was rolled back later than this began");
    assert!(leaders.run(async_commit(next, &["c"])).min_commit_ts > other);
}

/// Nobody can have found out that it was rolled back: there is no other key.
#[test]
fn a_transaction_of_one_key_is_committed_by_its_lock() {
    let leaders = Leaders::new();
    let start_version = leaders.tick();
    let commit_ts = leaders.run(async_commit(start_version, &["a"])).min_commit_ts;
    let request = ResolveLockRequest { start_version, keys: keys(&["a"]), ..Default::default() };
    assert_eq!(leaders.run(request).error, None);
    assert_eq!(leaders.run(get("a", commit_ts)).value, long(&start_version.to_string()));
}

#[test]
fn a_timestamp_from_the_future_is_refused_and_changes_nothing() {
    let fixture = Fixture::new();
    let now = at_ms(1_000_000);
    let store = TxnStore::new(Standalone::new(fixture.engine.clone()), Limits::default());
    let store = store.with_timestamps(std::sync::Arc::new(move || now));
    let (future, context) = (at_ms(1_010_000), proto::kvrpcpb::Context::default());
    let refused = |errors: Vec<proto::kvrpcpb::KeyError>| {
        assert!(errors.iter().any(|error| error.abort.contains("from the future")), "{errors:?}");
    };
    let run = |request: GetRequest| pollster::block_on(store.run(&context, request, &Unlimited));
    refused(run(get("a", future)).error.into_iter().collect());
    for request in [prewrite(future, &["a"]), async_commit(future, &["a"]), one_phase(future, &["a"])] {
        refused(pollster::block_on(store.run(&context, request, &Unlimited)).errors);
    }
    assert_eq!(fixture.records(), (0, 0, 0));
    // A little ahead of what the store knows is no future, and the newest data is always there.
    assert!(run(get("a", now + 5)).not_found && run(get("a", u64::MAX)).not_found);
    let answer = pollster::block_on(store.run(&context, one_phase(now, &["a"]), &Unlimited));
    assert_eq!(answer.one_pc_commit_ts, now + 6, "nobody has moved the time");
}

/// The simulator has found that: the client did not hear of its commit, asked again, and gave up because of the lock.
#[test]
fn a_committed_transaction_is_told_so_though_others_have_locked_its_key() {
    for others in [["b", "c"], ["a", "b"]] {
        let leaders = Leaders::new();
        let committed = one_phase(leaders.tick(), &["a", "b"]);
        let answer = leaders.run(committed.clone());
        assert!(answer.one_pc_commit_ts > 0, "{answer:?}");
        assert_eq!(leaders.run(prewrite(leaders.pass(9), &others)).errors, []);
        assert_eq!(leaders.run(committed), answer);
    }
}

/// Two versions at one timestamp would be one.
#[test]
fn a_promise_is_larger_than_what_was_locked() {
    let leaders = Leaders::new();
    let (first, second) = (leaders.tick(), leaders.tick());
    let written = leaders.run(one_phase(first, &["a"])).one_pc_commit_ts;
    let for_update_ts = leaders.tick();
    assert_eq!(for_update_ts, written, "the transaction has seen this version");
    let lock = PessimisticLockRequest {
        mutations: vec![mutation(Op::PessimisticLock, "a", "")],
        primary_lock: "a".into(),
        start_version: second,
        for_update_ts,
        min_commit_ts: 1,
        ..Default::default()
    };
    assert_eq!(leaders.run(lock).errors, []);
    assert_eq!(leaders.run(one_phase(second, &["a"])).one_pc_commit_ts, written + 1);
}

/// Recovery commits at the largest lock, and the client at the largest response. They must agree.
#[test]
fn a_request_that_leaves_no_lock_does_not_raise_the_commit_ts() {
    let leaders = Leaders::new();
    let (start_ts, min_commit_ts) = (leaders.tick(), leaders.tick());
    let request = PrewriteRequest { min_commit_ts, ..async_commit(start_ts, &["a"]) };
    let of_locks = leaders.run(request.clone()).min_commit_ts;
    assert!(leaders.run(get("z", leaders.pass(9))).not_found);
    let check = leaders.run(PrewriteRequest { mutations: vec![mutation(Op::CheckNotExists, "b", "")], ..request });
    assert_eq!(check, PrewriteResponse { min_commit_ts, ..Default::default() });
    assert!(min_commit_ts <= of_locks);
}

/// A reader that has seen the transaction outlive its `max_commit_ts` forces the rest of it into two phases.
#[test]
fn a_status_check_counts_as_a_read() {
    let leaders = Leaders::new();
    let lock_ts = leaders.tick();
    let request = |name| PrewriteRequest { max_commit_ts: lock_ts + 10, ..async_commit(lock_ts, &[name]) };
    assert_ne!(leaders.run(request("a")).min_commit_ts, 0);
    let (primary_key, caller_start_ts) = ("a".into(), leaders.pass(20));
    let status = leaders.run(CheckTxnStatusRequest { primary_key, lock_ts, caller_start_ts, ..Default::default() });
    assert!(status.lock_info.is_some(), "{status:?}");
    assert_eq!(leaders.run(request("z")), PrewriteResponse::default());
}
