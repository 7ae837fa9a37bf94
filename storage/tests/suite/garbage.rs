//! Garbage collection of old versions: what goes, what stays, and who may still read.

use std::collections::BTreeMap;

use bytes::Bytes;
use pollster::block_on;
use proptest::prelude::*;
use proto::EpochVersion;
use proto::kvrpcpb::{
    BatchGetRequest, Context, GcRequest, GetRequest, Op, PessimisticLockRequest, PrewriteRequest, ScanRequest,
};
use proto::metapb::RegionEpoch;
use storage::mvcc::{Key, WriteKind};

use crate::txn_fixture::{Fixture, long, mutation};

impl Fixture {
    /// Sweeps everything. Returns in how many steps, and whether a later safe point would make more garbage of what is left.
    fn collect(&self, safe_point: u64) -> (usize, bool) {
        let (mut from, mut steps, mut leaves_garbage) = (Bytes::new(), 0, false);
        loop {
            let swept = block_on(self.store.sweep(&Context::default(), &from, safe_point)).unwrap();
            steps += 1;
            leaves_garbage |= swept.leaves_garbage;
            match swept.next {
                Some(next) => from = next,
                None => return (steps, leaves_garbage),
            }
        }
    }

    fn read(&self, key: &str, version: u64) -> Option<Bytes> {
        let answer = self.run(GetRequest { key: key.to_owned().into(), version, ..Default::default() });
        assert_eq!(answer.error, None);
        (!answer.not_found).then_some(answer.value)
    }
}

#[test]
fn only_the_newest_version_up_to_the_safe_point_stays() {
    let fixture = Fixture::new();
    fixture.committed("a", "first", 1, 2);
    fixture.committed("a", "second", 3, 4);
    fixture.record("a", WriteKind::Lock, 5, 6);
    fixture.record("a", WriteKind::Rollback, 7, 7);
    fixture.committed("a", "third", 9, 12);
    assert_eq!(fixture.collect(10), (1, true));
    assert_eq!(fixture.records(), (2, 0, 2));
    assert_eq!(fixture.read("a", 10), Some(long("second")));
    assert_eq!(fixture.read("a", 12), Some(long("third")));
    assert_eq!(fixture.collect(12), (1, false));
    assert_eq!(fixture.records(), (1, 0, 1));
}

#[test]
fn a_client_may_ask_for_what_all_stores_know_to_be_garbage() {
    let fixture = Fixture::new();
    fixture.committed("a", "first", 1, 2);
    fixture.committed("a", "second", 3, 4);
    let collect = |safe_point| fixture.run_on_region(GcRequest { safe_point, ..Default::default() }).error;
    assert!(collect(5).unwrap().abort.contains("safe point is 0"));
    fixture.store.safe_point().advance(5);
    assert_eq!((collect(5), fixture.records()), (None, (2, 0, 2)), "another store may lead next, and not know");
    fixture.store.safe_point().share(5);
    assert_eq!((collect(4), fixture.records()), (None, (1, 0, 1)));
}

#[test]
fn a_key_that_was_removed_leaves_nothing() {
    let fixture = Fixture::new();
    fixture.committed("a", "value", 1, 2);
    fixture.record("a", WriteKind::Delete, 3, 4);
    fixture.committed("ab", "another key", 1, 2);
    assert_eq!(fixture.collect(3), (1, true));
    assert_eq!(fixture.records(), (2, 0, 3), "readers at 3 still see the value");
    assert_eq!(fixture.collect(4), (1, false));
    assert_eq!(fixture.records(), (1, 0, 1));
}

/// More than one write takes. The record of the removal has to go last, or older versions would be back in between.
#[test]
fn many_versions_go_in_several_steps_and_none_comes_back() {
    let fixture = Fixture::new();
    let name = "k".repeat(4000);
    for ts in 1..200 {
        fixture.record(&name, WriteKind::Delete, ts, ts);
        fixture.committed(&name, "old", 1000 + 2 * ts, 1001 + 2 * ts);
    }
    fixture.record(&name, WriteKind::Delete, 2000, 2001);
    for ts in 3000..3100 {
        fixture.committed(&name, "new", ts, ts);
    }
    let (mut from, mut steps) = (Bytes::new(), 0);
    loop {
        let swept = block_on(fixture.store.sweep(&Context::default(), &from, 2500)).unwrap();
        steps += 1;
        assert_eq!(fixture.read(&name, 2500), None, "after {steps} steps");
        let Some(next) = swept.next else { break };
        from = next;
    }
    assert!(steps > 2, "{steps}");
    assert_eq!(fixture.records(), (100, 0, 100));
}

#[test]
fn who_reads_below_the_safe_point_is_told() {
    let fixture = Fixture::new();
    fixture.committed("a", "value", 1, 2);
    let safe_point = fixture.store.safe_point();
    safe_point.advance(10);
    safe_point.advance(5);
    assert_eq!(fixture.read("a", 10), Some(long("value")));
    let key = Bytes::from("a");
    let answers = [
        fixture.run(GetRequest { key: key.clone(), version: 9, ..Default::default() }).error,
        fixture.run(BatchGetRequest { keys: vec![key], version: 9, ..Default::default() }).error,
        fixture.run(ScanRequest { limit: 5, version: 9, ..Default::default() }).error,
    ];
    for error in answers {
        let why = error.unwrap().abort;
        assert!(why.contains("GC life time is shorter than transaction duration") && why.contains("10"), "{why}");
    }
}

#[test]
fn who_may_miss_something_comes_again_while_the_safe_point_is_not_known() {
    let fixture = Fixture::new();
    fixture.committed("a", "value", 1, 2);
    let safe_point = fixture.store.safe_point();
    safe_point.suspect(10);
    let get = |version| fixture.run(GetRequest { key: "a".into(), version, ..Default::default() });
    let answer = get(9);
    assert!(answer.error.is_none() && answer.region_error.unwrap().server_is_busy.is_some());
    for safe in [10, u64::MAX] {
        assert_eq!(get(safe).value, long("value"));
    }
    safe_point.advance(5);
    assert_eq!(get(9).value, long("value"), "the safe point has not moved so far");
}

/// What has become of a transaction is forgotten in the end. A request that comes even later must not begin it anew.
#[test]
fn a_transaction_below_the_safe_point_locks_nothing_more() {
    let fixture = Fixture::new();
    let prewrite = |key: &str| {
        let request = PrewriteRequest {
            mutations: vec![mutation(Op::Put, key, "value")],
            primary_lock: "a".into(),
            start_version: 5,
            ..Default::default()
        };
        fixture.run(request).errors
    };
    assert_eq!(prewrite("a"), []);
    fixture.store.safe_point().advance(10);
    assert_eq!(prewrite("a"), [], "it has come again");
    assert!(prewrite("b")[0].abort.contains("GC life time"));
    let lock = PessimisticLockRequest {
        mutations: vec![mutation(Op::PessimisticLock, "b", "")],
        start_version: 5,
        for_update_ts: 20,
        ..Default::default()
    };
    assert!(fixture.run(lock).errors[0].abort.contains("GC life time"));
    assert_eq!(fixture.records(), (1, 1, 0));
}

const KEYS: [&str; 3] = ["a", "ab", "b"];

proptest! {
    #[test]
    fn readers_from_the_safe_point_on_see_no_difference_and_nothing_is_left(
        history in prop::collection::vec((0..KEYS.len(), 0..4u8), 0..60),
        safe_point in 0..130u64,
    ) {
        let fixture = Fixture::new();
        let mut now = 1;
        for (key, kind) in history {
            let (start_ts, commit_ts) = (now, now + 1);
            now += 2;
            match kind {
                0 => fixture.record(KEYS[key], WriteKind::Rollback, start_ts, start_ts),
                1 => fixture.record(KEYS[key], WriteKind::Lock, start_ts, commit_ts),
                2 => fixture.record(KEYS[key], WriteKind::Delete, start_ts, commit_ts),
                _ => fixture.committed(KEYS[key], &commit_ts.to_string(), start_ts, commit_ts),
            }
        }
        let seen = |fixture: &Fixture| -> Vec<Option<Bytes>> {
            (safe_point..=now.max(safe_point)).flat_map(|ts| KEYS.map(|key| fixture.read(key, ts))).collect()
        };
        let before = seen(&fixture);
        fixture.collect(safe_point);
        prop_assert_eq!(seen(&fixture), before);
        for key in KEYS {
            let txn = fixture.txn(safe_point);
            let old = (0..=safe_point).filter(|ts| txn.write_at(&Key::new(key.as_bytes()), *ts).unwrap().is_some());
            let at_safe_point = txn.write_at(&Key::new(key.as_bytes()), safe_point).unwrap();
            let rollbacks = at_safe_point.iter().filter(|write| write.kind() == WriteKind::Rollback).count();
            prop_assert_eq!(old.count(), usize::from(fixture.read(key, safe_point).is_some()) + rollbacks);
        }
        let records = fixture.records();
        fixture.collect(u64::MAX - 1);
        let readable = KEYS.iter().filter(|key| fixture.read(key, u64::MAX).is_some()).count();
        prop_assert_eq!(fixture.records(), (readable, 0, readable), "of {:?}", records);
    }
}

/// The context of a request to a region of this keyspace.
fn in_keyspace(keyspace: Option<u32>) -> Context {
    let version = keyspace.map_or(1, |id| EpochVersion::new(1).with_keyspace(id).get());
    Context { region_epoch: Some(RegionEpoch { conf_ver: 1, version }), ..Default::default() }
}

#[test]
fn a_request_is_checked_against_the_safe_point_of_its_keyspace() {
    let fixture = Fixture::new();
    fixture.store.safe_point().advance(20);
    fixture.store.safe_point().advance_keyspaces(&BTreeMap::from([(0, 10), (1, 30)]));
    fixture.store.safe_point().advance_keyspaces(&BTreeMap::from([(0, 5)]));
    for (keyspace, safe_point) in [(None, 20), (Some(0), 10), (Some(1), 30), (Some(2), 0)] {
        for version in [9, 10, 19, 20, 29, 30] {
            let (ctx, is_old) = (in_keyspace(keyspace), version < safe_point);
            let context = Some(ctx.clone());
            let get =
                fixture.run(GetRequest { context: context.clone(), key: "a".into(), version, ..Default::default() });
            let prewrite = fixture.run(PrewriteRequest {
                context,
                mutations: vec![mutation(Op::Put, &format!("{keyspace:?} {version}"), "value")],
                primary_lock: "primary".into(),
                start_version: version,
                ..Default::default()
            });
            let feed = fixture.store.check_history_in(&ctx, version);
            let rejected = [get.error.is_some(), !prewrite.errors.is_empty(), feed.is_err()];
            assert_eq!(rejected, [is_old; 3], "{keyspace:?} at {version}");
        }
    }
}

#[test]
fn a_keyspace_is_suspect_until_the_safe_points_of_the_keyspaces_are_known() {
    let fixture = Fixture::new();
    let context = Some(in_keyspace(Some(3)));
    let get =
        || fixture.run(GetRequest { context: context.clone(), key: "a".into(), version: 9, ..Default::default() });
    fixture.store.safe_point().suspect(10);
    fixture.store.safe_point().advance(5);
    assert!(get().region_error.unwrap().server_is_busy.is_some());
    fixture.store.safe_point().advance_keyspaces(&BTreeMap::new());
    assert!(get().not_found);
}

#[test]
fn a_region_is_swept_only_by_the_shared_safe_point_of_its_keyspace() {
    let fixture = Fixture::new();
    fixture.committed("a", "first", 1, 2);
    fixture.committed("a", "second", 3, 4);
    let context = Some(in_keyspace(Some(0)));
    let collect = || fixture.run_on_region(GcRequest { context: context.clone(), safe_point: 5 }).error;
    let (safe_point, known) = (fixture.store.safe_point(), BTreeMap::from([(0, 5)]));
    safe_point.advance(5);
    safe_point.share(5);
    assert!(collect().unwrap().abort.contains("safe point is 0"));
    safe_point.advance_keyspaces(&known);
    assert_eq!((collect(), fixture.records()), (None, (2, 0, 2)));
    safe_point.share_keyspaces(&known);
    assert_eq!((collect(), fixture.records()), (None, (1, 0, 1)));
}
