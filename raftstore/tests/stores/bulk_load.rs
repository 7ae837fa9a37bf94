//! A region that is filled quickly: it splits early, and a slow follower keeps its backlog on disk.

use raftstore::{Config, split::SplitLimits};
use storage::{Cf, Reader};

use crate::{
    common::put,
    snapshots::{restored, same_data},
    split::with_config,
};

#[test]
fn a_burst_of_puts_splits_the_region_before_the_next_check() {
    let split = SplitLimits { max_bytes: 12 << 20, split_bytes: 8 << 20, ..SplitLimits::default() };
    let (mut cluster, leader) = with_config(Config { split, split_check_ticks: 1_000_000, ..Config::default() });
    let mut splits = Vec::new();
    for number in 0..4 {
        let written = cluster.write(cluster.header(leader), vec![put(&format!("a{number}"), &".".repeat(4 << 20))]);
        cluster.settle();
        written.given().unwrap();
        cluster.tick(5);
        splits.push(cluster.store(leader).parts.as_ref().unwrap().router.metrics().regions_split.get());
    }
    assert_eq!(splits, [0, 0, 0, 1]);
}

#[test]
fn a_stalled_apply_worker_gets_a_bounded_queue_and_catches_up_from_the_log() {
    let (mut cluster, leader) = with_config(Config::default());
    let follower = leader % 3 + 1;
    cluster.lazy.insert(follower);
    let keys = ["a", "b", "c", "d", "e", "f"];
    for key in keys {
        cluster.must_put(key, &".".repeat(4 << 20));
    }
    cluster.tick(2);
    let store = cluster.store(follower);
    while store.parts.as_mut().unwrap().apply_workers[0].round().unwrap() > 0 {}
    let queued = keys.iter().filter(|key| store.engines.kv.get(Cf::Raw, key.as_bytes()).unwrap().is_some());
    assert_eq!(queued.count(), 2);

    cluster.lazy.clear();
    cluster.settle();
    assert!(same_data(&mut cluster, leader, follower));
    assert_eq!(restored(&mut cluster, follower), 0);
}

#[cfg(not(core_only))]
#[test]
fn regions_that_wait_for_the_apply_quota_resume_from_the_log_without_a_tick() {
    use crate::split::{header_of, parts, split_at};

    let (mut cluster, leader) = with_config(Config::default());
    let keys = ["a", "c", "e", "g"];
    let split = cluster.admin(cluster.header(leader), split_at(&["b", "d", "f"]));
    cluster.settle();
    cluster.store(leader).parts.as_ref().unwrap().router.set_entry_quotas(1);
    cluster.lazy.insert(leader);
    let mut writes = Vec::new();
    for (region, key) in parts(&split).iter().zip(keys) {
        writes.push(cluster.write(header_of(region, leader), vec![put(key, "1")]));
        cluster.settle();
    }
    assert_eq!(cluster.store(leader).parts.as_ref().unwrap().apply_workers[0].tasks().len(), 1);

    cluster.lazy.clear();
    cluster.settle();
    assert!(writes.iter().all(|write| write.given().is_ok()));
}
