//! Project 3C, first part: what the scheduler makes of the leaders' reports.
//!
//! Three stores and three regions, each with a peer on every store, at epoch (2, 2). After every report the scheduler must know exactly what was
//! reported: by id, by key, in order, and counted for each store.

use std::sync::Mutex;

use proto::metapb::{Peer, Region, RegionEpoch};
use proto::pdpb::RegionHeartbeatRequest;
use scheduler::state::{Cluster, Error, RegionInfo, StoreLoad};
use storage::MemEngine;

use crate::obedient::{Park, region, report};

const STORES: &[u64] = &[1, 2, 3];

/// The scheduler, and what it has been told last of each region, in key order.
struct Told {
    cluster: Cluster<MemEngine>,
    regions: Vec<RegionHeartbeatRequest>,
}

fn told() -> Told {
    let Park { cluster, regions, .. } = Park::new(3, 3, &vec![STORES.to_vec(); 3]);
    let told = Told { cluster, regions: regions.into_values().collect() };
    told.check();
    told
}

impl Told {
    /// The region at this place, changed; it is not reported yet.
    fn changed(&self, at: usize, change: impl FnOnce(&mut RegionHeartbeatRequest)) -> RegionHeartbeatRequest {
        let mut report = self.regions[at].clone();
        change(&mut report);
        report
    }

    /// A report that is taken.
    fn take(&mut self, at: usize, report: RegionHeartbeatRequest) {
        self.cluster.region_heartbeat(report.clone()).unwrap();
        self.regions[at] = report;
        self.check();
    }

    /// A report that is refused, and changes nothing.
    fn refuse(&mut self, report: RegionHeartbeatRequest) {
        let refused = self.cluster.region_heartbeat(report);
        assert!(matches!(refused, Err(Error::StaleRegion { .. })), "{refused:?}");
        self.check();
    }

    fn check(&self) {
        let expected: Vec<RegionInfo> =
            self.regions.iter().map(|report| RegionInfo::from_heartbeat(report.clone()).unwrap()).collect();
        let tree = self.cluster.regions();
        assert_eq!(tree.iter().cloned().collect::<Vec<_>>(), expected);
        for region in &expected {
            assert_eq!(tree.get(region.id()), Some(region));
            assert_eq!(tree.find(&region.meta.start_key), Some(region));
        }
        for store in STORES {
            assert_eq!(tree.load_of(*store), load(&expected, *store), "store {store}");
        }
    }
}

/// What a store carries, counted over the regions.
fn load(regions: &[RegionInfo], store: u64) -> StoreLoad {
    let mut load = StoreLoad::default();
    for region in regions {
        let is_here = |peer: &Peer| peer.store_id == store;
        if region.meta.peers.iter().any(is_here) {
            load.region_count += 1;
            load.region_size += u64::from(region.approximate_size);
            load.unmeasured_count += usize::from(region.approximate_size == 0);
        }
        if region.leader.as_ref().is_some_and(is_here) {
            load.leader_count += 1;
            load.leader_size += u64::from(region.approximate_size);
        }
        load.pending_count += region.pending_peers.iter().filter(|peer| is_here(peer)).count();
    }
    load
}

fn epoch(report: &mut RegionHeartbeatRequest) -> &mut RegionEpoch {
    report.region.as_mut().unwrap().region_epoch.as_mut().unwrap()
}

fn newer(conf_ver: u64, version: u64) -> impl Fn(&mut RegionHeartbeatRequest) {
    move |report| {
        epoch(report).conf_ver += conf_ver;
        epoch(report).version += version;
    }
}

#[test]
fn region_not_update_3c() {
    let mut told = told();
    (0..3).for_each(|at| told.take(at, told.regions[at].clone()));
}

#[test]
fn region_update_version_3c() {
    let mut told = told();
    (0..3).for_each(|at| told.take(at, told.changed(at, newer(0, 1))));
}

#[test]
fn region_with_stale_version_3c() {
    let mut told = told();
    let stale = told.changed(1, newer(1, 0));
    told.take(1, told.changed(1, newer(0, 1)));
    told.refuse(stale);
}

#[test]
fn region_update_version_and_confver_3c() {
    let mut told = told();
    (0..3).for_each(|at| told.take(at, told.changed(at, newer(1, 1))));
}

#[test]
fn region_with_stale_conf_ver_3c() {
    let mut told = told();
    let stale = told.regions[1].clone();
    told.take(1, told.changed(1, newer(1, 0)));
    told.refuse(stale);
    // A newer version does not make up for it.
    told.refuse(told.changed(1, |report| *epoch(report) = RegionEpoch { conf_ver: 2, version: 3 }));
}

#[test]
fn region_with_older_leader_3c() {
    let mut told = told();
    told.take(1, told.changed(1, |report| report.term += 2));
    // It was cut off when the other one was elected, and has not heard of it.
    let mut older = told.changed(1, |report| report.term -= 1);
    told.refuse(older.clone());
    // A newer epoch does not make up for it.
    newer(1, 1)(&mut older);
    told.refuse(older);
}

#[test]
fn region_add_pending_peer_3c() {
    let mut told = told();
    for at in 0..3 {
        let lagging = told.regions[at].region.as_ref().unwrap().peers[1];
        told.take(at, told.changed(at, |report| report.pending_peers = vec![lagging]));
        assert_eq!(told.cluster.regions().load_of(2).pending_count, at + 1);
    }
}

#[test]
fn region_remove_pending_peer_3c() {
    let mut told = told();
    let lagging = told.regions[0].region.as_ref().unwrap().peers[1..].to_vec();
    told.take(0, told.changed(0, |report| report.pending_peers = lagging));
    told.take(0, told.changed(0, |report| report.pending_peers.clear()));
    for store in STORES {
        assert_eq!(told.cluster.regions().load_of(*store).pending_count, 0, "store {store}");
    }
}

#[test]
fn region_remove_peers_3c() {
    let mut told = told();
    (0..3).for_each(|at| told.take(at, told.changed(at, |report| report.region.as_mut().unwrap().peers.truncate(1))));
}

#[test]
fn region_add_back_peers_3c() {
    let mut told = told();
    let whole = told.regions[2].clone();
    told.take(2, told.changed(2, |report| report.region.as_mut().unwrap().peers.truncate(2)));
    told.take(2, whole);
}

#[test]
fn region_change_leader_3c() {
    let mut told = told();
    let next =
        |report: &mut RegionHeartbeatRequest| report.leader = report.region.as_ref().unwrap().peers.get(1).copied();
    (0..3).for_each(|at| told.take(at, told.changed(at, next)));
    assert_eq!(told.cluster.regions().load_of(2).leader_count, 3);
}

#[test]
fn region_change_approximate_size_3c() {
    let mut told = told();
    told.take(1, told.changed(1, |report| report.approximate_size = 144 << 20));
    assert_eq!(told.cluster.regions().get(2).unwrap().approximate_size, 144);
}

#[test]
fn region_counts_3c() {
    let mut told = told();
    told.take(0, told.changed(0, |report| report.region.as_mut().unwrap().peers.truncate(2)));
    let counts = STORES.iter().map(|store| told.cluster.regions().load_of(*store).region_count);
    assert_eq!(counts.collect::<Vec<_>>(), [3, 3, 2]);
}

#[test]
fn region_get_regions_3c() {
    let mut told = told();
    told.take(1, told.changed(1, newer(0, 1)));
    let all: Vec<&Region> = told.cluster.regions().iter().map(|region| &region.meta).collect();
    assert_eq!(all, told.regions.iter().filter_map(|report| report.region.as_ref()).collect::<Vec<_>>());
}

#[test]
fn region_get_stores_3c() {
    let mut told = told();
    told.take(0, told.changed(0, |report| report.leader = report.region.as_ref().unwrap().peers.get(2).copied()));
    let region = told.cluster.regions().get(1).unwrap();
    assert_eq!(region.meta.peers.iter().map(|peer| peer.store_id).collect::<Vec<_>>(), STORES);
    assert_eq!(region.follower_stores().collect::<Vec<_>>(), [1, 2]);
}

#[test]
fn region_get_stores_info_3c() {
    let mut told = told();
    told.take(0, told.changed(0, |report| report.approximate_size = 50 << 20));
    told.take(1, told.changed(1, |report| report.leader = report.region.as_ref().unwrap().peers.get(1).copied()));
    let expected =
        StoreLoad { region_count: 3, leader_count: 2, region_size: 70, leader_size: 60, ..StoreLoad::default() };
    assert_eq!(told.cluster.regions().load_of(1), expected);
}

#[test]
fn heartbeat_split_3c() {
    for right_first in [true, false] {
        let mut cluster = Park::new(3, 3, &[STORES.to_vec()]).cluster;
        let part = |id: u64, range| {
            let mut report = report(&region(id, range, STORES), 5);
            newer(0, 1)(&mut report);
            report
        };
        // The old region keeps the right half.
        let (left, right) = (part(2, ("", "m")), part(1, ("m", "")));
        let (first, second) = if right_first { (right, left) } else { (left, right) };
        let (known, hole): (&[u8], &[u8]) = if right_first { (b"z", b"a") } else { (b"a", b"z") };
        let id_at = |cluster: &Cluster<MemEngine>, key: &[u8]| cluster.regions().find(key).map(RegionInfo::id);
        cluster.region_heartbeat(first.clone()).unwrap();
        assert_eq!((id_at(&cluster, known), id_at(&cluster, hole)), (first.region.map(|region| region.id), None));
        // What the old region still says of itself changes nothing.
        cluster.region_heartbeat(report(&region(1, ("", ""), STORES), 10)).unwrap_err();
        cluster.region_heartbeat(second).unwrap();
        assert_eq!((id_at(&cluster, b"a"), id_at(&cluster, b"z")), (Some(2), Some(1)));
    }
}

/// Cuts every region in two, the new one on the left; or has every second one take in its left neighbour.
fn reshape(regions: &[RegionHeartbeatRequest], splits: bool, next_id: &mut u64) -> Vec<RegionHeartbeatRequest> {
    let meta = |report: &RegionHeartbeatRequest| report.region.clone().unwrap();
    let version = regions.iter().map(|report| meta(report).region_epoch.unwrap().version).max().unwrap_or(0) + 1;
    let number = |key: &[u8], empty: u32| std::str::from_utf8(key).unwrap().parse().unwrap_or(empty);
    let with = |id: u64, start: &[u8], end: &[u8]| {
        let text = |key: &[u8]| String::from_utf8(key.to_vec()).unwrap();
        let mut report = report(&region(id, (&text(start), &text(end)), STORES), 10);
        epoch(&mut report).version = version;
        report
    };
    if !splits {
        let merged = |pair: &[RegionHeartbeatRequest]| match pair {
            [left, right] => with(meta(right).id, &meta(left).start_key, &meta(right).end_key),
            one => one[0].clone(),
        };
        return regions.chunks(2).map(merged).collect();
    }
    let cut = |report: &RegionHeartbeatRequest| {
        let Region { id, start_key, end_key, .. } = meta(report);
        let middle = format!("{:06}", (number(&start_key, 0) + number(&end_key, 999_999)) / 2);
        *next_id += 1;
        [with(*next_id, &start_key, middle.as_bytes()), with(id, middle.as_bytes(), &end_key)]
    };
    regions.iter().flat_map(cut).collect()
}

#[test]
fn region_split_and_merge_3c() {
    let Park { cluster, regions, .. } = Park::new(3, 3, &[STORES.to_vec()]);
    let mut told = Told { cluster, regions: regions.into_values().collect() };
    let mut next_id = 1;
    let rounds = [vec![true; 7], vec![false; 7], [true, true, false].repeat(5)].concat();
    for splits in rounds {
        told.regions = reshape(&told.regions, splits, &mut next_id);
        for report in told.regions.clone() {
            told.cluster.region_heartbeat(report.clone()).unwrap();
            let meta = report.region.unwrap();
            assert_eq!(told.cluster.regions().find(&meta.start_key).map(RegionInfo::id), Some(meta.id));
        }
        told.check();
    }
}

#[test]
fn concurrent_handle_region_3c() {
    let stores = vec![STORES.to_vec(); 1000];
    let Park { cluster, regions, .. } = Park::new(3, 3, &stores);
    let (cluster, reports) = (Mutex::new(cluster), regions.into_values().collect::<Vec<_>>());
    std::thread::scope(|scope| {
        for store in 0..2 {
            let (cluster, reports) = (&cluster, &reports);
            scope.spawn(move || {
                for report in reports {
                    // Each region is led from one store, then from another one; the two come in any order.
                    let leader = report.region.as_ref().unwrap().peers[store];
                    let report = RegionHeartbeatRequest { leader: Some(leader), ..report.clone() };
                    let answer = cluster.lock().unwrap().region_heartbeat(report).unwrap();
                    assert_eq!(answer.target_peer, Some(leader), "the answer is for who has asked");
                }
            });
        }
    });
    let cluster = cluster.into_inner().unwrap();
    let loads = STORES.iter().map(|store| cluster.regions().load_of(*store));
    assert_eq!(loads.map(|load| load.leader_count).sum::<usize>(), 1000);
}
