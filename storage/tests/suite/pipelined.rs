//! Pipelined transactions: flushes in any order, reads of the buffer, and the commit of all locks of a region.

use bytes::Bytes;
use proto::kvrpcpb::*;
use storage::txn::TxnResponse;

use crate::txn_fixture::{Fixture, keys, locked, long, mutation};

const START: u64 = 10;

fn flush(generation: u64, mutations: Vec<Mutation>) -> FlushRequest {
    FlushRequest { mutations, primary_key: "a".into(), start_ts: START, generation, lock_ttl: 5, ..Default::default() }
}

#[track_caller]
fn flushed(fixture: &Fixture, generation: u64, mutation: Mutation) {
    assert_eq!(fixture.run(flush(generation, vec![mutation])), FlushResponse::default());
}

fn buffer(fixture: &Fixture, names: &[&str]) -> Vec<(Bytes, Bytes)> {
    let response = fixture.run(BufferBatchGetRequest { keys: keys(names), version: START, context: None });
    assert_eq!(response.error, None);
    response.pairs.into_iter().map(|pair| (pair.key, pair.value)).collect()
}

fn get(fixture: &Fixture, key: &'static str, version: u64) -> GetResponse {
    fixture.run(GetRequest { key: key.into(), version, ..Default::default() })
}

#[test]
fn the_highest_generation_wins_in_any_order() {
    for order in [[1, 2, 3], [3, 2, 1], [2, 3, 1], [3, 3, 2]] {
        let fixture = Fixture::new();
        for (index, generation) in order.into_iter().enumerate() {
            let is_repeated = order[..index].contains(&generation);
            let value = if is_repeated { "repeated".to_owned() } else { generation.to_string() };
            flushed(&fixture, generation, mutation(Op::Put, "a", &value));
        }
        assert_eq!(buffer(&fixture, &["a"]), [("a".into(), long("3"))], "{order:?}");
    }
}

#[test]
fn a_replaced_long_value_is_removed_and_a_lock_keeps_the_write() {
    let fixture = Fixture::new();
    flushed(&fixture, 1, mutation(Op::Put, "a", "long"));
    flushed(&fixture, 2, mutation(Op::Lock, "a", ""));
    assert_eq!(buffer(&fixture, &["a"]), [("a".into(), long("long"))]);
    flushed(&fixture, 3, Mutation { key: "a".into(), value: "short".into(), ..Default::default() });
    assert_eq!((buffer(&fixture, &["a"]), fixture.records()), (vec![("a".into(), "short".into())], (0, 1, 0)));
}

#[test]
fn the_buffer_has_only_the_writes_of_its_own_transaction() {
    let fixture = Fixture::new();
    fixture.committed("committed", "old", 1, 2);
    fixture.prewritten("foreign", "other", 3, 100);
    flushed(&fixture, 1, mutation(Op::Del, "deleted", ""));
    flushed(&fixture, 1, mutation(Op::Lock, "locked", ""));
    let names = ["committed", "deleted", "foreign", "locked", "missing"];
    assert_eq!(buffer(&fixture, &names), [("deleted".into(), Bytes::new())]);
    let context = Some(Context { stale_read: true, ..Default::default() });
    let stale = fixture.run(BufferBatchGetRequest { keys: keys(&names), version: START, context });
    assert!(stale.region_error().is_some_and(|error| error.data_is_not_ready.is_some()), "{stale:?}");
}

#[test]
fn heartbeats_and_readers_raise_min_commit_ts_and_keep_the_generation() {
    let fixture = Fixture::new();
    flushed(&fixture, 2, mutation(Op::Put, "a", "2"));
    assert!(get(&fixture, "a", START).not_found, "the transaction reads past its own lock");
    assert_eq!(locked(get(&fixture, "a", 20).error).txn_size, u64::MAX);
    let beat = TxnHeartBeatRequest { primary_lock: "a".into(), start_version: START, ..Default::default() };
    assert_eq!(fixture.run(TxnHeartBeatRequest { min_commit_ts: 21, ..beat.clone() }).error, None);
    assert!(get(&fixture, "a", 20).not_found);
    let status = CheckTxnStatusRequest { primary_key: "a".into(), lock_ts: START, ..Default::default() };
    assert_eq!(
        fixture.run(CheckTxnStatusRequest { caller_start_ts: 30, ..status }).action(),
        Action::MinCommitTsPushed
    );
    flushed(&fixture, 1, mutation(Op::Put, "a", "1"));
    assert_eq!(buffer(&fixture, &["a"]), [("a".into(), long("2"))]);
    flushed(&fixture, 3, mutation(Op::Put, "a", "3"));
    assert_eq!(fixture.lock_on("a").unwrap().min_commit_ts, 31, "a flush must not undo a reader's push");

    fixture.prewritten("b", "plain", START, 5);
    fixture.run(TxnHeartBeatRequest { primary_lock: "b".into(), min_commit_ts: 21, ..beat });
    assert_eq!(fixture.lock_on("b").unwrap().min_commit_ts, 0, "its client may not expect a push");
}

#[test]
fn conditions_see_earlier_flushes_and_a_failed_flush_writes_nothing() {
    let fixture = Fixture::new();
    fixture.committed("a", "old", 1, 2);
    fixture.committed("newer", "new", 11, 12);
    fixture.prewritten("foreign", "other", 3, 100);
    let asserting = |assertion: Assertion, generation| {
        let mutations = vec![Mutation { assertion: assertion as i32, ..mutation(Op::Del, "a", "") }];
        fixture.run(FlushRequest { assertion_level: AssertionLevel::Strict as i32, ..flush(generation, mutations) })
    };
    assert!(asserting(Assertion::NotExist, 1).errors[0].assertion_failed.is_some());
    assert_eq!(asserting(Assertion::Exist, 1).errors, []);
    assert_eq!(asserting(Assertion::NotExist, 2).errors, [], "the transaction has deleted the key");
    flushed(&fixture, 3, mutation(Op::Insert, "a", "3"));
    flushed(&fixture, 3, mutation(Op::Insert, "a", "3"));
    let error = |second| fixture.run(flush(4, vec![mutation(Op::Put, "a", "4"), second])).errors.remove(0);
    assert!(error(mutation(Op::Insert, "a", "4")).already_exist.is_some());
    assert!(error(mutation(Op::Put, "newer", "4")).conflict.is_some());
    assert!(error(mutation(Op::Put, "foreign", "4")).locked.is_some());
    assert!(error(mutation(Op::SharedLock, "b", "")).abort.contains("SharedLock in a Flush"));
    assert_eq!(buffer(&fixture, &["a"]), [("a".into(), long("3"))]);
}

#[test]
fn resolve_lock_ends_the_transaction_and_a_late_flush_changes_nothing() {
    for commit_version in [20, 0] {
        let fixture = Fixture::new();
        let all = |value| (0..600).map(|key| mutation(Op::Put, &key.to_string(), value)).collect();
        assert_eq!(fixture.run(flush(1, all("draft"))).errors, []);
        assert_eq!(fixture.run(flush(2, all("final"))).errors, []);
        let resolve = ResolveLockRequest { start_version: START, commit_version, ..Default::default() };
        assert_eq!(fixture.run(resolve).error, None);
        let is_committed = commit_version > 0;
        assert_eq!(fixture.run(flush(3, all("late"))).errors.is_empty(), is_committed);
        assert_eq!(fixture.records(), (if is_committed { 600 } else { 0 }, 0, 600));
        assert_eq!(get(&fixture, "599", 20).value, if is_committed { long("final") } else { Bytes::new() });
    }
}
