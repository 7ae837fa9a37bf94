use proto::pdpb::StoreStats;
use storage::MemEngine;

use super::*;
use crate::state::TimestampOracle;
use crate::state::tests::{CLUSTER_ID, open, region, store};

const STORES: &[u64] = &[1, 2, 3];

fn found(regions: Vec<Region>) -> RestoreRequest {
    RestoreRequest {
        cluster_id: CLUSTER_ID,
        largest_id: 500,
        stores: vec![store(1)],
        regions,
        timestamp_ms: 7_000_000,
        with_holes: false,
    }
}

fn recover(engine: MemEngine, request: RestoreRequest, with_holes: bool) -> Result<Vec<Region>> {
    rebuild(engine, RestoreRequest { with_holes, ..request }, None)
}

#[test]
fn the_newest_state_of_each_region_wins_and_the_cluster_goes_on() {
    let engine = MemEngine::new();
    // Store 1 has not applied the split of region 1 yet, store 2 has, store 3 has a change of members as well.
    let regions = vec![
        region(1, ("", "m"), (1, 1), STORES),
        region(2, ("m", ""), (1, 1), STORES),
        region(5, ("", "g"), (1, 2), STORES),
        region(1, ("g", "m"), (1, 2), STORES),
        region(5, ("", "g"), (2, 2), &[2, 3]),
        region(1, ("g", "m"), (1, 2), STORES),
    ];
    let known = recover(engine.clone(), found(regions), false).unwrap();
    let expected = [
        region(5, ("", "g"), (2, 2), &[2, 3]),
        region(1, ("g", "m"), (1, 2), STORES),
        region(2, ("m", ""), (1, 1), STORES),
    ];
    assert_eq!(known, expected);

    let engine = engine.crash(0);
    let mut cluster = open(&engine);
    assert!(cluster.is_bootstrapped() && cluster.cluster_id() == CLUSTER_ID);
    assert_eq!(cluster.regions().iter().map(|region| region.meta.clone()).collect::<Vec<_>>(), expected);
    assert!(cluster.alloc_ids(1).unwrap() > 500);
    assert_eq!(cluster.txn_safe_point(None, 1).unwrap(), 0, "a caller without GC state discards no history");
    let mut oracle = TimestampOracle::load(engine).unwrap();
    assert!(oracle.generate(1, 1).unwrap().physical >= 7_000_000);
}

#[test]
fn no_snapshot_from_before_a_recovery_counts_as_free_of_range_deletions() {
    let engine = MemEngine::new();
    recover(engine.clone(), found(vec![region(1, ("", ""), (1, 1), STORES)]), false).unwrap();
    let request = proto::etcdserverpb::RangeRequest { key: proto::range_deletion_key(None), ..Default::default() };
    let found = crate::ext::etcd::Etcd::open(engine, 0).unwrap().range(&request).unwrap();
    assert_eq!(found.kvs[0].value, proto::range_deletion_value(7_000_000 << 18));
}

#[test]
fn two_recoveries_from_the_same_reports_allocate_different_ids() {
    let first_id = |timestamp_ms| {
        let engine = MemEngine::new();
        let found = RestoreRequest { timestamp_ms, ..found(vec![region(1, ("", ""), (1, 1), STORES)]) };
        recover(engine.clone(), found, false).unwrap();
        open(&engine).alloc_ids(1).unwrap()
    };
    assert!(first_id(7_000_000).abs_diff(first_id(7_001_000)) >= 1000);
}

#[test]
fn holes_contradictions_and_folders_in_use_are_refused() {
    let engine = MemEngine::new();
    let half = vec![region(1, ("", "m"), (1, 1), STORES)];
    assert!(matches!(recover(engine.clone(), found(half.clone()), false), Err(Error::RangeNotCovered { .. })));
    let twice = vec![region(1, ("", ""), (1, 1), STORES), region(2, ("m", ""), (1, 1), STORES)];
    assert!(matches!(recover(engine.clone(), found(twice), false), Err(Error::Overlap { .. })));
    assert!(engine.same_data(&MemEngine::new(), &storage::Cf::ALL), "nothing was written");
    recover(engine.clone(), found(half.clone()), true).unwrap();
    assert!(matches!(recover(engine, found(half), true), Err(Error::ForeignData { .. })));
}

#[test]
fn a_store_that_died_with_the_old_scheduler_can_be_taken_out() {
    let engine = MemEngine::new();
    recover(engine.clone(), found(vec![region(1, ("", ""), (1, 1), STORES)]), false).unwrap();
    let mut cluster = open(&engine);
    let problems = cluster.problems();
    assert!(problems.iter().any(|problem| problem.remedy.contains("store remove 2 --force")), "{problems:?}");
    // It may run, and register in a moment.
    assert!(matches!(cluster.remove_store(2, true, 0), Err(Error::InvalidRequest { .. })));
    assert!(matches!(cluster.declare_store_lost(2, 29_000), Err(Error::InvalidRequest { .. })));
    assert_eq!(cluster.declare_store_lost(2, 30_000).unwrap(), 1);
    assert_eq!(cluster.declare_store_lost(3, 30_000).unwrap(), 1);
    assert!(matches!(cluster.declare_store_lost(4, 30_000), Err(Error::UnknownStore { .. })), "no region names it");

    cluster.put_store(&store(5)).unwrap();
    let report = StoreStats { store_id: 5, region_count: 1, ..Default::default() };
    cluster.store_heartbeat(report, 30_000).unwrap();
    assert!(
        matches!(cluster.declare_store_lost(5, 31_000), Err(Error::InvalidRequest { .. })),
        "it runs, and has a region"
    );
    let cluster = open(&engine);
    assert!(cluster.stores().get(2).unwrap().is_tombstone());
}
