//! Replicas lose their data before they have applied a split. Restoring their files must still bring them back.

use proto::{metapb::Region, raft_serverpb::PeerState};
use raftstore::{
    ext::recovery::{mark_unavailable, reinstate::reinstate},
    store::region_states,
};
use storage::{Cf, MemEngine, Reader};

use crate::{
    common::Cluster,
    conf_change::{REMOVE, change, must_change},
    split::{cluster, parts, split_at, write},
};

/// Enough ticks for the new region to elect a leader, and to send its snapshot several times.
const LONG: usize = 300;

/// Splits the first region while `lagging` apply nothing, and crashes them. Returns the new region and its parent.
fn split_unapplied_by(cluster: &mut Cluster, lagging: &[u64]) -> [Region; 2] {
    cluster.must_put("a", "before the split");
    cluster.tick(3);
    cluster.lazy.extend(lagging);
    let answer = cluster.admin(cluster.header(cluster.leader().unwrap()), split_at(&["m"]));
    cluster.settle();
    let [child, parent] = parts(&answer).try_into().unwrap();
    write(cluster, &parent, "x", "after the split").unwrap();
    lagging.iter().for_each(|store| cluster.crash(*store, usize::MAX));
    cluster.lazy.clear();
    [child, parent]
}

/// Starts a store without the data of its first region. Returns the KV engine from before.
fn start_without_data(cluster: &mut Cluster, store: u64) -> MemEngine {
    let (id, kv) = (cluster.regions[0].id, cluster.store(store).engines.kv.clone());
    let intact = kv.copied();
    let records = region_states(&kv).unwrap().into_iter();
    mark_unavailable(&kv, records.filter(|record| record.region.as_ref().unwrap().id == id)).unwrap();
    cluster.start(store);
    intact
}

fn has_replica(cluster: &mut Cluster, store: u64, region: &Region) -> bool {
    let records = region_states(&cluster.store(store).engines.kv).unwrap();
    records.iter().any(|record| record.state() == PeerState::Normal && record.region.as_ref() == Some(region))
}

#[test]
fn a_majority_that_had_not_applied_a_split_is_reinstated() {
    let (mut cluster, leader) = cluster();
    let followers = [leader % 3 + 1, (leader + 1) % 3 + 1];
    let [child, parent] = split_unapplied_by(&mut cluster, &followers);
    let intact = followers.map(|store| start_without_data(&mut cluster, store));
    cluster.tick(LONG);
    cluster.crash(leader, 0);
    for (store, old) in followers.into_iter().zip(intact) {
        cluster.crash(store, usize::MAX);
        assert!(reinstate(&cluster.store(store).engines.kv, &old, parent.id).unwrap(), "store {store}");
        cluster.start(store);
    }
    cluster.tick(LONG);
    for (region, key, new_key) in [(child, b"a", "b"), (parent, b"x", "y")] {
        write(&mut cluster, &region, new_key, "after the repair").unwrap();
        let leader = cluster.leader_of(region.id).unwrap();
        assert!(cluster.store(leader).engines.kv.get(Cf::Raw, key).unwrap().is_some(), "region {}", region.id);
    }
}

#[test]
fn a_range_is_held_until_its_replica_is_removed_or_the_loss_is_accepted() {
    for is_removed in [true, false] {
        let (mut cluster, leader) = cluster();
        let store = leader % 3 + 1;
        let [child, _] = split_unapplied_by(&mut cluster, &[store]);
        start_without_data(&mut cluster, store);
        cluster.tick(LONG);
        assert!(!has_replica(&mut cluster, store, &child));
        if is_removed {
            let peer = cluster.header(store).peer;
            let shrunk = must_change(&mut cluster, change(REMOVE, peer));
            cluster.reports.known.lock().unwrap().insert(shrunk.id, shrunk);
        } else {
            cluster.store(store).parts.as_ref().unwrap().router.accept_loss();
        }
        cluster.tick(LONG + cluster.config.store_heartbeat_ticks as usize);
        assert!(has_replica(&mut cluster, store, &child), "removed: {is_removed}");
    }
}
