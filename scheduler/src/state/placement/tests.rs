//! Project 3C: the private functions of region balancing. `tests/placement` checks whole scheduling rounds.

use proto::operatorpb::Schedule;
use proto::pdpb::StoreStats;
use storage::MemEngine;

use super::balance_regions::{select_target, should_balance};
use crate::state::tests::{heartbeat, led, open, region, store};
use crate::state::{Cluster, MANUAL, OperatorKind};

#[test]
fn should_balance_3c() {
    for (from, to, expected) in
        [(160, 139, true), (160, 140, false), (1000, 949, true), (1000, 950, false), (10, 160, false)]
    {
        assert_eq!(should_balance(from, to, 10), expected, "should_balance({from}, {to}, 10)");
    }
}

/// Four stores that should keep three replicas, with `count` regions of weight 10 on the stores `replicas`.
fn four_stores(count: u64, replicas: &[u64]) -> Cluster<MemEngine> {
    let mut cluster = open(&MemEngine::new());
    let key = |number: u64| if (1..count).contains(&number) { number.to_string() } else { String::new() };
    let regions: Vec<_> = (1..=count).map(|id| region(id, (&key(id - 1), &key(id)), (1, 1), replicas)).collect();
    for id in 1..=4 {
        cluster.put_store(&store(id)).unwrap();
    }
    cluster.bootstrap(&store(1), regions.clone()).unwrap();
    cluster.put_schedule(Schedule { replicas_at_a_time: 1, ..MANUAL }).unwrap();
    for store_id in 1..=4 {
        let stats = StoreStats { store_id, capacity: 1 << 40, available: 1 << 39, ..StoreStats::default() };
        cluster.store_heartbeat(stats, 1_000_000).unwrap();
    }
    for meta in regions {
        cluster.region_heartbeat(heartbeat(&led(meta))).unwrap();
    }
    cluster
}

#[test]
fn select_target_3c() {
    for (count, replicas, is_receiving, expected, case) in [
        (8, vec![1, 2, 3], false, Some(4), "source and target weigh 80 and 0"),
        (2, vec![1, 2, 3], false, None, "source and target weigh 20 and 0"),
        (8, vec![1, 2], false, None, "the region lacks a replica"),
        (8, vec![1, 2, 3], true, None, "the only possible target is at its incoming limit"),
    ] {
        let cluster = four_stores(count, &replicas);
        let (mut view, regions) = (cluster.view(), cluster.regions());
        if is_receiving {
            view.count_operator(regions.get(2).unwrap(), OperatorKind::MovePeer { from: 1, to: 4 });
        }
        let target = select_target(&view, regions.get(1).unwrap(), view.store(1).unwrap());
        assert_eq!(target.map(|store| store.id), expected, "the target for a region of weight 10 if {case}");
    }
}
