//! The sizes that leaders report follow removals, without further writes.

use bytes::Bytes;
use raftstore::Config;
use storage::{Cf, Modify};

use crate::{
    common::{delete, put},
    split::with_config,
};

/// The size that is reported after `removal`, in a region of 100 small pairs and a large one that was hibernating.
fn size_after(removal: Vec<Modify>) -> u64 {
    let config = Config { hibernate_ticks: 20, region_heartbeat_ticks: 10, split_check_ticks: 30, ..Config::default() };
    let (mut cluster, leader) = with_config(config);
    let small = (0..100).map(|i| put(&format!("a{i:02}"), "1234567"));
    // The range deletion makes the leader measure the new pairs.
    let nothing = Modify::DeleteRange { cf: Cf::Raw, start: "c".into(), end: "d".into() };
    let fill = small.chain([put("b", &".".repeat(9_999)), nothing]).collect();
    let sizes = [fill, removal].map(|changes| {
        let written = cluster.write(cluster.header(leader), changes);
        cluster.settle();
        written.given().unwrap();
        cluster.tick(4 * 30);
        let reported = cluster.reports.regions.lock().unwrap().iter().rev().find_map(|heartbeat| {
            (heartbeat.region.as_ref()?.id == cluster.regions[0].id).then_some(heartbeat.approximate_size)
        });
        cluster.tick(600);
        let statuses = cluster.store(leader).parts.as_ref().unwrap().router.statuses();
        assert!(statuses.iter().any(|status| status.region.id == cluster.regions[0].id && status.asleep));
        reported.unwrap()
    });
    assert_eq!(sizes[0], 11_000);
    sizes[1]
}

#[test]
fn the_reported_size_follows_a_range_deletion() {
    assert_eq!(size_after(vec![Modify::DeleteRange { cf: Cf::Raw, start: Bytes::new(), end: "c".into() }]), 1);
}

#[test]
fn the_reported_size_follows_many_deletes() {
    assert_eq!(size_after((0..100).map(|i| delete(&format!("a{i:02}"))).collect()), 10_000);
}

#[test]
fn the_reported_size_follows_the_delete_of_one_large_value() {
    assert_eq!(size_after(vec![delete("b")]), 1_000);
}
