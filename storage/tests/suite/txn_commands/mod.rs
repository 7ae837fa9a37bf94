//! What the commands of transactions promise beyond the lab's projects: requests that come late, locks that live on, all or nothing.

mod full_disk;

use proto::kvrpcpb::{
    BatchRollbackRequest, CheckSecondaryLocksRequest, CleanupRequest, CommitRequest, GetRequest, KeyError, Mutation,
    Op, PessimisticLockRequest, PessimisticRollbackRequest, PrewriteRequest, ScanRequest, TxnHeartBeatRequest,
    prewrite_request::PessimisticAction,
};
use storage::mvcc::{Lock, LockKind, WriteKind};

use crate::txn_fixture::{Fixture, at_ms, keys, long, mutation};

const START: u64 = 100;

fn prewrite(mutations: Vec<Mutation>) -> PrewriteRequest {
    PrewriteRequest { mutations, primary_lock: "a".into(), start_version: START, lock_ttl: 10, ..Default::default() }
}

fn pessimistic_lock(for_update_ts: u64) -> PessimisticLockRequest {
    PessimisticLockRequest {
        mutations: vec![mutation(Op::PessimisticLock, "a", "")],
        primary_lock: "a".into(),
        start_version: START,
        lock_ttl: 1000,
        for_update_ts,
        ..Default::default()
    }
}

fn the_only(errors: Vec<KeyError>) -> KeyError {
    let [error] = errors.try_into().expect("one error");
    error
}

#[test]
fn short_values_go_from_the_lock_into_the_version() {
    let fixture = Fixture::new();
    let put = Mutation { op: Op::Put as i32, key: "a".into(), value: "short".into(), ..Default::default() };
    assert_eq!(fixture.run(prewrite(vec![put])).errors, []);
    let commit =
        CommitRequest { keys: keys(&["a"]), start_version: START, commit_version: START + 1, ..Default::default() };
    assert_eq!(fixture.run(commit).error, None);
    let get = GetRequest { key: "a".into(), version: START + 1, ..Default::default() };
    assert_eq!(fixture.run(get).value, "short");
}

#[test]
fn a_scan_finds_its_version_behind_many_newer_ones() {
    let fixture = Fixture::new();
    (1..40).for_each(|number| fixture.committed("a", &number.to_string(), number * 10, number * 10 + 5));
    for (version, expected) in [(25, 2), (26, 2), (34, 2), (35, 3), (395, 39)] {
        for reverse in [false, true] {
            let (start_key, end_key) = if reverse { ("b", "") } else { ("", "b") };
            let (start_key, end_key) = (start_key.into(), end_key.into());
            let scan = ScanRequest { start_key, end_key, version, limit: 9, reverse, ..Default::default() };
            let values: Vec<_> = fixture.run(scan).pairs.into_iter().map(|pair| pair.value).collect();
            assert_eq!(values, [long(&expected.to_string())], "at {version}, reverse: {reverse}");
        }
    }
}

/// Keys with one version and with many, in no order: what a scan skips in one go must not take a neighbour with it.
#[test]
fn a_scan_reads_what_gets_read() {
    let fixture = Fixture::new();
    let names: Vec<String> = (10..90).map(|number| format!("key-{number}")).collect();
    for (index, name) in names.iter().enumerate() {
        let versions = [1, 2, 30, 30, 3, 12, 9, 1][index * 5 % 8 * usize::from(index / 30 != 1)];
        (1..=versions).for_each(|number| fixture.committed(name, &number.to_string(), number * 10, number * 10 + 5));
    }
    for version in [4, 15, 100, 105, 290, 1000] {
        let get = |name: &String| fixture.run(GetRequest { key: name.clone().into(), version, ..Default::default() });
        let mut expected: Vec<_> =
            names.iter().map(get).filter(|found| !found.not_found).map(|found| found.value).collect();
        for reverse in [false, true] {
            let scan = ScanRequest { version, limit: 100, reverse, ..Default::default() };
            let values: Vec<_> = fixture.run(scan).pairs.into_iter().map(|pair| pair.value).collect();
            assert_eq!(values, expected, "at {version}, reverse: {reverse}");
            expected.reverse();
        }
    }
}

#[test]
fn a_key_that_is_only_locked_keeps_its_value() {
    let fixture = Fixture::new();
    fixture.committed("a", "v", 10, 20);
    assert_eq!(fixture.run(prewrite(vec![mutation(Op::Lock, "a", "w")])).errors, []);
    let commit =
        CommitRequest { keys: keys(&["a"]), start_version: START, commit_version: START + 1, ..Default::default() };
    assert_eq!(fixture.run(commit).error, None);
    let get = GetRequest { key: "a".into(), version: START + 1, ..Default::default() };
    assert_eq!(fixture.run(get).value, long("v"));
}

#[test]
fn an_insert_wants_a_key_without_a_value() {
    let fixture = Fixture::new();
    fixture.committed("a", "v", 10, 20);
    let error = the_only(fixture.run(prewrite(vec![mutation(Op::Insert, "a", "w")])).errors);
    assert_eq!(error.already_exist.map(|exists| exists.key), Some("a".into()));
    fixture.record("a", WriteKind::Delete, 30, 40);
    assert_eq!(fixture.run(prewrite(vec![mutation(Op::Insert, "a", "w")])).errors, []);
}

#[test]
fn a_prewrite_keeps_the_time_that_heartbeats_have_added() {
    let fixture = Fixture::new();
    assert_eq!(fixture.run(pessimistic_lock(START)).errors, []);
    let pessimistic = PrewriteRequest {
        for_update_ts: START,
        pessimistic_actions: vec![PessimisticAction::DoPessimisticCheck as i32],
        ..prewrite(vec![mutation(Op::Put, "a", "v")])
    };
    assert_eq!(fixture.run(pessimistic).errors, []);
    let lock = fixture.lock_on("a").expect("it is prewritten");
    assert_eq!((lock.kind(), lock.ttl), (LockKind::Put, 1000));
}

#[test]
fn a_heartbeat_adds_time_and_takes_none() {
    let fixture = Fixture::new();
    fixture.prewritten("a", "v", START, 500);
    let beat = |advise_lock_ttl, start_version| {
        let primary_lock = "a".into();
        fixture.run(TxnHeartBeatRequest { primary_lock, start_version, advise_lock_ttl, ..Default::default() })
    };
    assert_eq!((beat(300, START).lock_ttl, beat(700, START).lock_ttl), (500, 700));
    assert!(beat(900, START + 1).error.and_then(|error| error.txn_not_found).is_some(), "it is the lock of another");
    assert_eq!(fixture.lock_on("a").map(|lock| lock.ttl), Some(700));
}

#[test]
fn a_late_pessimistic_rollback_leaves_what_came_since() {
    let fixture = Fixture::new();
    let roll_back = |for_update_ts| {
        let keys = keys(&["a"]);
        let request = PessimisticRollbackRequest { start_version: START, for_update_ts, keys, ..Default::default() };
        assert_eq!(fixture.run(request).errors, []);
        fixture.lock_on("a").is_some()
    };
    assert_eq!(fixture.run(pessimistic_lock(START + 5)).errors, []);
    assert!(roll_back(START + 4), "the lock is newer");
    assert!(!roll_back(START + 5));
    fixture.prewritten("a", "v", START, 1000);
    assert!(roll_back(START + 9), "the transaction is being committed");
}

#[test]
fn who_was_rolled_back_locks_no_more_keys() {
    let fixture = Fixture::new();
    fixture.record("a", WriteKind::Rollback, START, START);
    let error = the_only(fixture.run(pessimistic_lock(START + 5)).errors);
    assert!(error.abort.contains("was rolled back"), "{error:?}");
    assert_eq!(fixture.records(), (0, 0, 1));
}

#[test]
fn a_missing_secondary_lock_is_missing_for_ever() {
    let fixture = Fixture::new();
    fixture.prewritten("a", "v", START, 1000);
    let check = |names| {
        let request = CheckSecondaryLocksRequest { keys: keys(names), start_version: START, ..Default::default() };
        let answer = fixture.run(request);
        (answer.locks.len(), answer.commit_ts)
    };
    assert_eq!(check(&["a"]), (1, 0));
    assert_eq!(check(&["a", "b"]), (0, 0));
    let late = the_only(fixture.run(prewrite(vec![mutation(Op::Put, "b", "v")])).errors);
    assert!(late.conflict.is_some(), "{late:?}");
    fixture.record("c", WriteKind::Put, START, START + 7);
    assert_eq!(check(&["a", "c"]), (0, START + 7));
}

#[test]
fn a_rollback_stops_a_late_prewrite() {
    let fixture = Fixture::new();
    let rollback = BatchRollbackRequest { start_version: START, keys: keys(&["a"]), ..Default::default() };
    assert_eq!(fixture.run(rollback).error, None);
    assert!(the_only(fixture.run(prewrite(vec![mutation(Op::Put, "a", "late")])).errors).conflict.is_some());
}

#[test]
fn a_rollback_under_a_commit_stops_a_late_prewrite() {
    let fixture = Fixture::new();
    // Another transaction was committed at the very timestamp at which this one began.
    fixture.committed("a", "v", 50, START);
    let end = BatchRollbackRequest { keys: keys(&["a"]), start_version: START, ..Default::default() };
    assert_eq!(fixture.run(end).error, None);
    let late = the_only(fixture.run(prewrite(vec![mutation(Op::Put, "a", "w")])).errors);
    assert!(late.conflict.is_some(), "{late:?}");
}

#[test]
fn a_late_prewrite_that_checks_nothing_locks_no_committed_key() {
    let fixture = Fixture::new();
    fixture.committed("a", "v", START, START + 5);
    let late = PrewriteRequest { for_update_ts: START + 1, ..prewrite(vec![mutation(Op::Put, "a", "v")]) };
    assert_eq!(fixture.run(late).errors, [], "the transaction is committed, as its client wants it");
    assert_eq!(fixture.records(), (1, 0, 1));
}

#[test]
fn a_cleanup_leaves_who_is_alive() {
    let fixture = Fixture::new();
    let lock = Lock { primary: "a".into(), start_ts: at_ms(100), ttl: 50, ..Default::default() };
    fixture.locked("a", &lock);
    let clean_up = |now_ms| {
        let (start_version, current_ts) = (at_ms(100), at_ms(now_ms));
        fixture.run(CleanupRequest { key: "a".into(), start_version, current_ts, ..Default::default() })
    };
    assert!(clean_up(149).error.and_then(|error| error.locked).is_some());
    assert_eq!(clean_up(150).error, None);
    assert_eq!(fixture.records(), (0, 0, 1));
}
