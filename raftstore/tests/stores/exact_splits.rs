//! Splits between raw keys that no encoding separates, and the regions that wait for them.

use bytes::Bytes;
use proto::{
    format,
    raft_cmdpb::{AdminRequest, BatchSplitRequest, SplitRequest},
};
use raftstore::{Config, Refusal, Router, split::SplitLimits};
use storage::{
    Cf, MemEngine, Modify,
    codec::{encode_bytes, is_encoded},
};

use crate::{
    common::Cluster,
    conf_change::ask,
    split::{cluster, on_disk, parts, split_at, with_config},
};

pub(crate) fn router(cluster: &Cluster, store: u64) -> &Router<MemEngine> {
    &cluster.stores[store as usize - 1].parts.as_ref().unwrap().router
}

pub(crate) fn split_exactly_at(keys: &[Bytes]) -> AdminRequest {
    let request = |key: &Bytes| SplitRequest { split_key: key.clone(), ..Default::default() };
    let splits = BatchSplitRequest { requests: keys.iter().map(request).collect(), ..Default::default() };
    AdminRequest { splits: Some(splits), ..split_at(&[]) }
}

/// A cluster whose first region is oversized, and its leader.
fn oversized() -> (Cluster, u64) {
    let split = SplitLimits { max_keys: 15, split_keys: 10, ..SplitLimits::default() };
    let config = Config { split, split_check_ticks: 3, region_heartbeat_ticks: 10, ..Config::default() };
    let config =
        Config { hibernate_ticks: 20, store_heartbeat_ticks: 10, log_gc_ticks: 5, log_gc_threshold: 1, ..config };
    let (mut cluster, leader) = with_config(config);
    (0..40).for_each(|number| cluster.must_put(&format!("session:{number:04}"), "v"));
    cluster.tick(5);
    assert_eq!(router(&cluster, leader).unsplittable_regions(), [cluster.regions[0].id]);
    (cluster, leader)
}

#[test]
fn a_region_starts_at_the_requested_key_once_its_leader_may_split_exactly() {
    let (mut cluster, leader) = cluster();
    let request = || split_exactly_at(&["session:5".into()]);
    let rejected = cluster.admin(cluster.header(leader), request());
    cluster.settle();
    assert!(rejected.error().to_string().contains("tinykv-ctl scheduler set exact-raw-splits on"));

    router(&cluster, leader).features().set(format::CURRENT, true);
    let answer = cluster.admin(cluster.header(leader), request());
    cluster.settle();
    let regions = parts(&answer);
    assert_eq!((regions.len(), &regions[2].start_key[..]), (4, &b"session:5"[..]));
    assert!(is_encoded(&regions[1].start_key) && is_encoded(&regions[3].start_key));
    for store in 1..=3 {
        assert_eq!(on_disk(&mut cluster, store)[..4], regions, "followers apply it without knowing the setting");
    }
}

#[test]
fn an_unsplittable_region_hibernates_and_is_split_once_that_is_allowed() {
    let (mut cluster, leader) = oversized();
    let halving = cluster.admin(cluster.header(leader), split_at(&[]));
    cluster.settle();
    assert!(halving.error().to_string().contains("exact-raw-splits on"));
    cluster.tick(100);
    assert!(router(&cluster, leader).statuses()[0].asleep, "no scan is due");

    let before = on_disk(&mut cluster, leader).len();
    router(&cluster, leader).features().set(format::CURRENT, true);
    cluster.tick(30);
    assert_eq!(on_disk(&mut cluster, leader).len(), before + 5, "four parts, and two outside the guards");
    assert!(router(&cluster, leader).unsplittable_regions().is_empty());
}

#[test]
fn only_the_leader_lists_an_unsplittable_region_and_only_until_it_shrinks() {
    let (mut cluster, old) = oversized();
    cluster.isolated.insert(old);
    let new = cluster.elect(Some(old));
    cluster.isolated.clear();
    cluster.tick(10);
    assert!(router(&cluster, old).unsplittable_regions().is_empty());
    assert_eq!(router(&cluster, new).unsplittable_regions(), [cluster.regions[0].id]);

    let range = Modify::DeleteRange { cf: Cf::Raw, start: "session:0005".into(), end: "t".into() };
    let deleted = cluster.write(cluster.header(new), vec![range]);
    cluster.tick(5);
    deleted.given().unwrap();
    assert!(router(&cluster, new).unsplittable_regions().is_empty());
}

#[test]
fn a_split_that_can_never_succeed_gets_a_final_error() {
    let (mut cluster, _) = cluster();
    let keys = |count: u32, bytes: usize| {
        Vec::from_iter(
            (0..count).map(|number| encode_bytes(&[&number.to_be_bytes()[..], &vec![0; bytes]].concat()).into()),
        )
    };
    for (keys, limit) in
        [(keys(1, 73_000), "81920 bytes"), (keys(6_145, 0), "6144 boundaries"), (keys(200, 60_000), "8388608 bytes")]
    {
        let response = ask(&mut cluster, split_exactly_at(&keys));
        cluster.settle();
        let refusal = response.error();
        assert!(matches!(&refusal, Refusal::AdminRefused { reason, .. } if reason.contains(limit)), "{refusal}");
    }
}
