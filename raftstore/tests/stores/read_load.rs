//! The keys read, as region heartbeats report them.

use raftstore::Config;

use crate::{
    common::Cluster,
    split::{split_at, with_config},
};

const HEARTBEAT_TICKS: usize = 20;

/// Counts a scan of 100 keys on every store.
fn scan(cluster: &mut Cluster) {
    cluster.must_get("a");
    for store in &cluster.stores {
        store.parts.as_ref().unwrap().router.count_keys_read(cluster.regions[0].id, 100);
    }
}

/// The highest count in the heartbeats since the last call, after one more interval.
fn reported(cluster: &mut Cluster) -> Option<u64> {
    cluster.tick(HEARTBEAT_TICKS);
    cluster.reports.regions.lock().unwrap().drain(..).map(|heartbeat| heartbeat.keys_read).max()
}

#[test]
fn scanned_keys_count_if_the_load_lasts_and_a_split_divides_them() {
    let config = Config { region_heartbeat_ticks: HEARTBEAT_TICKS as u64, ..Config::default() };
    let (mut cluster, leader) = with_config(config);
    assert_eq!(reported(&mut cluster), Some(0));
    scan(&mut cluster);
    assert_eq!(reported(&mut cluster), Some(1), "a single scan counts as one read");
    assert_eq!(reported(&mut cluster), Some(0));
    for expected in [1, 100, 100] {
        scan(&mut cluster);
        assert_eq!(reported(&mut cluster), Some(expected));
    }
    let _response = cluster.admin(cluster.header(leader), split_at(&["g"]));
    cluster.settle();
    assert_eq!(reported(&mut cluster), Some(50));
}
