//! Replicas lose their data before they have applied a split or a merge. Their regions must serve again.

use proto::{
    eraftpb::{Message, MessageType},
    metapb::{Peer, Region, RegionEpoch},
    raft_serverpb::{PeerState, RaftMessage},
};
use raftstore::{
    Config,
    ext::recovery::{mark_unavailable, reinstate::reinstate},
    store::region_states,
};
use storage::{Cf, MemEngine, Reader};

use crate::{
    common::Cluster,
    conf_change::{REMOVE, change, must_change},
    exact_splits::router,
    merge::Pair,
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

/// Starts a store without the data of the region `id`. Returns the KV engine from before.
fn start_without_data(cluster: &mut Cluster, store: u64, id: u64) -> MemEngine {
    let kv = cluster.store(store).engines.kv.clone();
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
    let intact = followers.map(|store| start_without_data(&mut cluster, store, parent.id));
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
        let [child, parent] = split_unapplied_by(&mut cluster, &[store]);
        start_without_data(&mut cluster, store, parent.id);
        cluster.tick(LONG);
        assert!(!router(&cluster, store).region_ids().contains(&child.id), "a peer would get snapshots in vain");
        if is_removed {
            let peer = cluster.header(store).peer;
            let shrunk = must_change(&mut cluster, change(REMOVE, peer));
            cluster.reports.known.lock().unwrap().insert(shrunk.id, shrunk);
        } else {
            router(&cluster, store).accept_loss();
        }
        cluster.tick(LONG + cluster.config.store_heartbeat_ticks as usize);
        assert!(has_replica(&mut cluster, store, &child), "removed: {is_removed}");
    }
}

#[test]
fn a_range_is_not_held_against_an_older_region() {
    let Pair { mut cluster, leader, source, .. } = Pair::new(Config::default());
    let store = leader % 3 + 1;
    cluster.crash(store, usize::MAX);
    start_without_data(&mut cluster, store, source.id);
    let version = source.region_epoch.unwrap().version;
    for (region_id, version, is_created) in [(100, version + 1, false), (200, version - 1, true)] {
        router(&cluster, store).raft_message(RaftMessage {
            region_id,
            from_peer: Some(Peer { id: region_id + 1, store_id: leader, ..Default::default() }),
            to_peer: Some(Peer { id: region_id + 2, store_id: store, ..Default::default() }),
            region_epoch: Some(RegionEpoch { conf_ver: 1, version }),
            end_key: source.end_key.clone(),
            message: Some(Message { msg_type: MessageType::MsgHeartbeat as i32, term: 6, ..Default::default() }),
            ..Default::default()
        });
        cluster.settle();
        assert_eq!(router(&cluster, store).region_ids().contains(&region_id), is_created, "version {version}");
    }
}

/// Without the source, the two replicas cannot apply the merge, but their votes and logs keep the region available.
#[test]
fn a_merged_region_serves_although_a_majority_lost_either_part_before_it_applied_the_merge() {
    for is_source_lost in [true, false] {
        let mut pair = Pair::new(Config { store_heartbeat_ticks: 10, ..Config::default() });
        let followers = [pair.follower(), (pair.leader + 1) % 3 + 1];
        let (source, target) = (pair.source.id, pair.target.id);
        pair.freeze();
        pair.cluster.lazy.extend(followers);
        pair.heal();
        assert_eq!(pair.record(pair.leader, source).state(), PeerState::Tombstone);
        let lost = if is_source_lost { source } else { target };
        followers.iter().for_each(|store| pair.cluster.crash(*store, usize::MAX));
        pair.cluster.lazy.clear();
        let intact = followers.map(|store| {
            assert_eq!(pair.record(store, source).state(), PeerState::Merging);
            start_without_data(&mut pair.cluster, store, lost)
        });
        pair.tell_scheduler();
        pair.cluster.tick(LONG);
        for (store, old) in followers.into_iter().zip(intact) {
            pair.cluster.crash(store, usize::MAX);
            assert_eq!(reinstate(&pair.cluster.store(store).engines.kv, &old, lost).unwrap(), !is_source_lost);
            pair.cluster.start(store);
        }
        pair.cluster.tick(LONG);
        pair.must_write(target, "b");
        let leader = pair.cluster.leader_of(target).unwrap();
        for key in [b"a", b"b", b"x"] {
            assert!(pair.cluster.store(leader).engines.kv.get(Cf::Raw, key).unwrap().is_some());
        }
    }
}
