//! Replicas whose data cannot be read any more, on a store that otherwise works: they step back, say so, and can be replaced where they are.

use prost::Message;
use proto::{
    metapb::Peer,
    raft_serverpb::{PeerState, RegionLocalState},
};
use raftstore::{
    Config, Engines,
    ext::{
        catch_up::LogReader,
        health::HealthReporter,
        recovery::{begin_new_log, check_new_log},
    },
    keys,
    store::Layout,
};
use storage::{Cf, Engine, MemEngine, Reader};

use crate::{
    common::{Cluster, put},
    conf_change::{ADD, LEARN, REMOVE, change, must_change, region},
    one_region::swap,
    split::{header_of, on_disk, parts, split_at},
    transfer::transfer_to,
};

/// A cluster with some pairs in its first region, and the leader of that.
fn cluster() -> (Cluster, u64) {
    let mut cluster = Cluster::new(Layout::default());
    let leader = cluster.elect(None);
    for i in 0..10 {
        cluster.must_put(&format!("k{i}"), "v");
    }
    cluster.tick(3);
    (cluster, leader)
}

/// Damages part of the first region's data on a store. Nobody has noticed yet.
fn damage(cluster: &mut Cluster, store: u64) {
    assert_eq!(cluster.store(store).engines.kv.damage_pairs(Cf::Raw, b"k3", b"k6"), 3);
}

/// Damages it, and a reader of the store's snapshots finds out.
fn damage_and_tell(cluster: &mut Cluster, store: u64) {
    damage(cluster, store);
    let (region, peer) = (cluster.regions[0].id, cluster.header(store).peer.id);
    cluster.store(store).parts.as_ref().unwrap().router.damaged(region, peer, "a test says so".to_owned());
}

/// What the store has reported last as damaged.
pub fn reported(cluster: &Cluster, store: u64) -> Vec<u64> {
    let reports = cluster.reports.stores.lock().unwrap();
    reports.iter().rev().find(|report| report.store_id == store).unwrap().damaged_regions_id.clone()
}

fn state(cluster: &mut Cluster, store: u64) -> PeerState {
    let region = cluster.regions[0].id;
    let value = cluster.store(store).engines.kv.get(Cf::Raft, &keys::region_state(region)).unwrap().unwrap();
    RegionLocalState::decode(value).unwrap().state()
}

/// Replaces the replica on a store as the scheduler does, and waits until the new one has all data.
fn replace(cluster: &mut Cluster, store: u64) {
    let old = *region(cluster).peers.iter().find(|peer| peer.store_id == store).unwrap();
    must_change(cluster, change(REMOVE, old));
    cluster.tick(2);
    let new = Peer { id: 700, store_id: store, ..Default::default() };
    must_change(cluster, change(LEARN, new));
    for _ in 0..200 {
        cluster.tick(1);
        let leader = cluster.leader().unwrap();
        let (ours, theirs) = (cluster.store(store).engines.kv.clone(), cluster.store(leader).engines.kv.clone());
        if state(cluster, store) == PeerState::Normal && ours.same_data(&theirs, &Cf::DATA) {
            must_change(cluster, change(ADD, new));
            return;
        }
    }
    panic!("the new replica on store {store} does not catch up");
}

#[test]
fn a_damaged_leader_hands_over_at_once_and_is_replaced_on_its_store() {
    let (mut cluster, sick) = cluster();
    damage_and_tell(&mut cluster, sick);
    cluster.settle();
    let leader = cluster.leader().unwrap();
    assert_ne!(leader, sick, "without a tick");
    assert!(cluster.must_get("k4").is_some());
    cluster.tick(1);
    assert_eq!(reported(&cluster, sick), [cluster.regions[0].id]);
    // It does not lead again: neither by order, nor when the leader is gone.
    let answer = cluster.admin(cluster.header(leader), transfer_to(cluster.header(sick).peer));
    cluster.settle();
    answer.take().unwrap().unwrap();
    cluster.tick(30);
    assert_eq!(cluster.leader(), Some(leader));
    cluster.isolated.insert(leader);
    let next = cluster.elect(Some(leader));
    assert_ne!(next, sick);
    cluster.must_put("k4", "w");
    cluster.isolated.clear();
    cluster.tick(30);
    replace(&mut cluster, sick);
    cluster.tick(1);
    assert_eq!(reported(&cluster, sick), [0; 0]);
    // The new one leads like any other, also after a restart.
    cluster.crash(sick, 100);
    cluster.start(sick);
    cluster.tick(5);
    let (leader, new) = (cluster.leader().unwrap(), Peer { id: 700, store_id: sick, ..Default::default() });
    let header =
        raftstore::RequestHeader { epoch: region(&mut cluster).region_epoch.unwrap(), ..cluster.header(leader) };
    cluster.admin(header, transfer_to(new));
    cluster.tick(2);
    assert_eq!(cluster.leader(), Some(sick));
}

#[test]
fn a_damaged_replica_leads_only_to_bring_others_up_to_date() {
    let (mut cluster, leader) = cluster();
    let (sick, late) = (leader % 3 + 1, (leader + 1) % 3 + 1);
    damage_and_tell(&mut cluster, sick);
    cluster.isolated.insert(late);
    cluster.must_put("k9", "only two have it");
    cluster.tick(2);
    cluster.isolated.clear();
    cluster.isolated.insert(leader);
    // The one without the entry cannot win; it leads in the end all the same.
    let mut leaders = Vec::new();
    for _ in 0..300 {
        cluster.tick(1);
        let now = cluster.leader().filter(|now| *now != leader);
        if now.is_some() && leaders.last() != now.as_ref() {
            leaders.extend(now);
        }
    }
    assert_eq!(leaders.last(), Some(&late), "{leaders:?}");
    assert!(cluster.must_get("k9").unwrap().starts_with(b"only two"));
}

#[test]
fn a_damaged_replica_without_others_goes_on_leading() {
    let (mut cluster, sick) = cluster();
    for store in (1..=3).filter(|store| *store != sick) {
        let peer = cluster.header(store).peer;
        must_change(&mut cluster, change(REMOVE, peer));
    }
    damage_and_tell(&mut cluster, sick);
    cluster.tick(50);
    assert_eq!(cluster.leader(), Some(sick));
    let header = raftstore::RequestHeader { epoch: region(&mut cluster).region_epoch.unwrap(), ..cluster.header(sick) };
    let answers = (cluster.write(header.clone(), vec![put("k1", "w")]), cluster.read(header));
    cluster.settle();
    answers.0.take().unwrap().unwrap();
    let view = answers.1.take().unwrap().unwrap().snapshot;
    assert!(view.get(Cf::Raw, b"k1").unwrap().is_some() && view.get(Cf::Raw, b"k4").is_err());
}

#[test]
fn an_entry_that_depends_on_damaged_data_stops_that_replica_alone() {
    for of_leader in [false, true] {
        let (mut cluster, leader) = cluster();
        let sick = if of_leader { leader } else { leader % 3 + 1 };
        cluster.propose(cluster.header(leader), swap("c", None, "v"));
        cluster.tick(3);
        assert_eq!(cluster.store(sick).engines.kv.damage_pairs(Cf::Raw, b"c", b"d"), 1);
        let answer = cluster.propose(cluster.header(leader), swap("c", Some("v"), "w"));
        let behind = cluster.write(cluster.header(leader), vec![put("k1", "w")]);
        cluster.settle();
        assert_eq!(answer.given().is_err(), of_leader);
        behind.given().ok();
        assert!(cluster.leader().is_some_and(|leader| leader != sick));
        cluster.must_put("k2", "w");
        cluster.tick(1);
        assert_eq!(reported(&cluster, sick), [cluster.regions[0].id]);
        replace(&mut cluster, sick);
    }
}

#[test]
fn background_work_that_meets_damage_tells_the_replica() {
    // A walk over the region, to find its middle.
    let (mut cluster, sick) = cluster();
    damage(&mut cluster, sick);
    let answer = cluster.admin(cluster.header(sick), split_at(&[]));
    cluster.settle();
    assert!(answer.error().is_retryable());
    assert_ne!(cluster.leader(), Some(sick));
    // A snapshot for a new member.
    let (mut cluster, sick) = self::cluster();
    damage(&mut cluster, sick);
    let store_id = cluster.add_store();
    must_change(&mut cluster, change(LEARN, Peer { id: 800, store_id, ..Default::default() }));
    cluster.tick(60);
    let leader = cluster.leader().unwrap();
    assert_ne!(leader, sick);
    let (new, good) = (cluster.store(store_id).engines.kv.clone(), cluster.store(leader).engines.kv.clone());
    assert!(new.same_data(&good, &Cf::DATA), "the next leader makes it");
}

#[test]
fn a_replica_that_has_forgotten_entries_neither_votes_nor_stays() {
    let (mut cluster, leader) = cluster();
    let (set_back, late) = (leader % 3 + 1, (leader + 1) % 3 + 1);
    let engines = &cluster.store(set_back).engines;
    let older = Engines { kv: engines.kv.copied(), raft: engines.raft.copied() };
    cluster.isolated.insert(late);
    cluster.must_put("k9", "only two have it");
    cluster.tick(2);
    cluster.crash(set_back, 100);
    cluster.store(set_back).engines = older;
    cluster.start(set_back);
    cluster.tick(5);
    assert_eq!(reported(&cluster, set_back), [cluster.regions[0].id]);
    // Of the two that are left now, one never had the entry, and the other one has forgotten it.
    cluster.isolated.clear();
    cluster.isolated.insert(leader);
    cluster.tick(200);
    assert_eq!(cluster.leader(), None, "neither of them may be elected");
    cluster.crash(set_back, 0);
    cluster.start(set_back);
    assert_eq!(findings(&mut cluster, set_back).outdated, [cluster.regions[0].id], "before the first tick");
    cluster.tick(200);
    assert_eq!(cluster.leader(), None, "a restart changes nothing");
    assert_eq!(findings(&mut cluster, set_back).outdated, [cluster.regions[0].id]);
    assert_eq!(reported(&cluster, set_back), [cluster.regions[0].id]);
    cluster.isolated.clear();
    cluster.elect(None);
    assert!(cluster.must_get("k9").unwrap().starts_with(b"only two"));
    cluster.tick(5);
    let marks = [&[9][..], &cluster.regions[0].id.to_be_bytes()].concat();
    assert!(cluster.store(set_back).engines.raft.get(Cf::Default, &marks).unwrap().is_some());
    replace(&mut cluster, set_back);
    cluster.tick(1);
    assert_eq!(reported(&cluster, set_back), [0; 0]);
    assert_eq!(cluster.store(set_back).engines.raft.get(Cf::Default, &marks).unwrap(), None);
}

#[test]
fn the_parts_of_a_forgotten_split_do_not_vote() {
    let (mut cluster, leader) = cluster();
    let (set_back, late) = (leader % 3 + 1, (leader + 1) % 3 + 1);
    let engines = &cluster.store(set_back).engines;
    let older = Engines { kv: engines.kv.copied(), raft: engines.raft.copied() };
    let split = cluster.admin(cluster.header(leader), split_at(&["k5"]));
    cluster.tick(3);
    let (parents, children): (Vec<_>, Vec<_>) =
        parts(&split).into_iter().partition(|it| it.id == cluster.regions[0].id);
    let (parent, child) = (&parents[0], children[0].id);
    cluster.isolated.insert(late);
    let write = cluster.write(header_of(&children[0], leader), vec![put("k0", "only two have it")]);
    cluster.tick(2);
    write.given().unwrap();
    cluster.isolated.clear();
    cluster.lost = Box::new(move |it| it.region_id == child && it.from_peer.unwrap().store_id == leader);
    cluster.crash(set_back, 100);
    cluster.store(set_back).engines = older;
    cluster.start(set_back);
    cluster.tick(5);
    assert_eq!(reported(&cluster, set_back), [parent.id]);
    // A new leader restores the parent's log, and with it the split.
    cluster.admin(header_of(parent, leader), transfer_to(header_of(parent, late).peer));
    cluster.tick(200);
    assert!(on_disk(&mut cluster, set_back).iter().any(|it| it.id == child));
    assert_eq!(cluster.leader_of(child), None, "neither of them has the write");
    assert!(reported(&cluster, set_back).contains(&child));
}

#[test]
fn a_replica_that_the_disk_has_forgotten_is_reported_until_it_is_removed() {
    let (mut cluster, leader) = cluster();
    let store_id = cluster.add_store();
    let engines = &cluster.store(store_id).engines;
    let older = Engines { kv: engines.kv.copied(), raft: engines.raft.copied() };
    let peer = Peer { id: 800, store_id, ..Default::default() };
    must_change(&mut cluster, change(LEARN, peer));
    cluster.tick(60);
    cluster.crash(store_id, 100);
    cluster.store(store_id).engines = older;
    cluster.start(store_id);
    cluster.tick(5);
    assert_eq!(reported(&cluster, store_id), [cluster.regions[0].id]);
    must_change(&mut cluster, change(REMOVE, peer));
    let known = region(&mut cluster);
    cluster.reports.known.lock().unwrap().insert(known.id, known);
    cluster.tick(2 * cluster.config.max_leader_missing_ticks as usize);
    assert_eq!((cluster.leader(), reported(&cluster, store_id)), (Some(leader), Vec::new()));
}

/// A deferred follower gets probes without entries, and the leader's log may be shorter or longer than its own.
#[test]
fn divergence_is_reported_whatever_the_length_of_the_new_log() {
    for later_writes in [1, 20] {
        let (mut cluster, intact) = with_the_only_copy_of_writes(Config::default());
        let leader = cluster.elect(Some(intact));
        let _reader = LogReader::attach(cluster.store(leader).parts.as_ref().unwrap());
        (0..later_writes).for_each(|i| cluster.must_put(&format!("k{i}"), "v"));
        cluster.isolated.clear();
        cluster.tick(30);
        assert_eq!(findings(&mut cluster, intact).diverged, [cluster.regions[0].id], "after {later_writes} writes");
    }
}

/// Returns an isolated store. The other two have returned to older copies, and elected a leader.
fn with_the_only_copy_of_writes(config: Config) -> (Cluster, u64) {
    let mut cluster = Cluster::with_config(Layout::default(), config);
    let intact = cluster.elect(None);
    cluster.must_put("early", "v");
    cluster.tick(3);
    let copies = [intact % 3 + 1, (intact + 1) % 3 + 1].map(|store| {
        let engines = &cluster.store(store).engines;
        (store, Engines { kv: engines.kv.copied(), raft: engines.raft.copied() })
    });
    (0..8).for_each(|_| cluster.must_put("only", "v"));
    cluster.isolated.insert(intact);
    for (store, older) in copies {
        cluster.crash(store, 100);
        cluster.store(store).engines = older;
        cluster.start(store);
    }
    cluster.elect(Some(intact));
    (cluster, intact)
}

fn findings(cluster: &mut Cluster, store: u64) -> proto::healthpb::ReplicaReport {
    let router = &cluster.store(store).parts.as_ref().unwrap().router;
    HealthReporter::new(store).replicas(router, &Default::default())
}

#[test]
fn no_snapshot_replaces_the_only_copy_of_a_write() {
    let config = Config { log_gc_ticks: 5, log_gc_threshold: 10, log_gc_count_limit: 30, ..Config::default() };
    let (mut cluster, intact) = with_the_only_copy_of_writes(config);
    cluster.isolated.clear();
    cluster.tick(5);
    // After a restart, the leader has only a snapshot for it, which shows no conflict.
    cluster.isolated.insert(intact);
    cluster.crash(intact, 0);
    cluster.start(intact);
    for i in 0..60 {
        cluster.must_put(&format!("k{i}"), "v");
        cluster.tick(1);
    }
    cluster.isolated.clear();
    cluster.tick(100);
    let store = cluster.store(intact);
    assert!(store.engines.kv.get(Cf::Raw, b"only").unwrap().is_some());
    let router = &store.parts.as_ref().unwrap().router;
    assert!(router.metrics().snapshots_refused.get() > 0);
    assert_eq!(findings(&mut cluster, intact).diverged, [cluster.regions[0].id]);
}

/// Starts a store that is down with a new log.
fn lose_log(cluster: &mut Cluster, store: u64) {
    let engines = Engines { kv: cluster.store(store).engines.kv.clone(), raft: MemEngine::new() };
    begin_new_log(&engines).unwrap();
    cluster.store(store).engines = engines;
    cluster.start(store);
}

#[test]
fn a_store_that_has_lost_its_log_takes_no_part_until_its_replicas_are_replaced() {
    let (mut cluster, leader) = cluster();
    let (sick, late) = (leader % 3 + 1, (leader + 1) % 3 + 1);
    cluster.isolated.insert(late);
    cluster.must_put("k9", "only two have it");
    cluster.tick(2);
    cluster.crash(sick, 100);
    lose_log(&mut cluster, sick);
    cluster.tick(5);
    let regions: Vec<u64> = cluster.regions.iter().map(|region| region.id).collect();
    assert_eq!(reported(&cluster, sick), regions);
    // Of the two that are left now, one never had the entry, and the other one has forgotten it.
    cluster.isolated.clear();
    cluster.isolated.insert(leader);
    cluster.tick(200);
    assert_eq!(cluster.leader(), None, "neither of them may be elected");
    cluster.isolated.clear();
    cluster.elect(None);
    assert!(cluster.must_get("k9").unwrap().starts_with(b"only two"));
    replace(&mut cluster, sick);
    cluster.tick(1);
    assert_eq!(reported(&cluster, sick), regions[1..]);
}

#[test]
fn a_replica_without_others_goes_on_without_its_old_log() {
    let (mut cluster, sick) = cluster();
    let others: Vec<u64> = (1..=3).filter(|store| *store != sick).collect();
    for store in others {
        assert_eq!(check_new_log(&cluster.store(sick).engines.kv).is_ok(), region(&mut cluster).peers.len() == 3);
        let peer = cluster.header(store).peer;
        must_change(&mut cluster, change(REMOVE, peer));
    }
    cluster.crash(sick, 100);
    lose_log(&mut cluster, sick);
    cluster.elect(None);
    let header = raftstore::RequestHeader { epoch: region(&mut cluster).region_epoch.unwrap(), ..cluster.header(sick) };
    let written = cluster.write(header.clone(), vec![put("k1", "w")]);
    cluster.settle();
    written.take().unwrap().unwrap();
    let read = cluster.read(header);
    cluster.settle();
    let view = read.take().unwrap().unwrap().snapshot;
    assert!(["k1", "k4"].into_iter().all(|key| view.get(Cf::Raw, key.as_bytes()).unwrap().is_some()));
}

/// A store whose replica of the first region is out of order: the tables of a snapshot are gone after the old data.
fn out_of_order() -> (Cluster, u64) {
    let config = Config { log_gc_ticks: 5, log_gc_threshold: 10, log_gc_count_limit: 30, ..Config::default() };
    let mut cluster = Cluster::with_config(Layout::default(), config);
    let away = cluster.elect(None) % 3 + 1;
    cluster.must_put("old", "v");
    cluster.isolated.insert(away);
    for i in 0..60 {
        cluster.must_put(&format!("k{i}"), "v");
        cluster.tick(1);
    }
    cluster.isolated.clear();
    for _ in 0..10_000 {
        if state(&mut cluster, away) == PeerState::Applying {
            break;
        }
        if !cluster.settle_step(None) {
            cluster.stores.iter().for_each(|store| store.parts.as_ref().unwrap().router.tick());
        }
    }
    cluster.crash(away, 0);
    let kv = cluster.store(away).engines.kv.clone();
    kv.table_names().unwrap().iter().for_each(|name| kv.remove_tables(name).unwrap());
    cluster.start(away);
    cluster.tick(1);
    assert_eq!(state(&mut cluster, away), PeerState::Applying);
    assert_eq!(reported(&cluster, away), [cluster.regions[0].id]);
    (cluster, away)
}

#[test]
fn a_replica_that_is_out_of_order_is_replaced_on_its_store() {
    let (mut cluster, away) = out_of_order();
    replace(&mut cluster, away);
    cluster.tick(1);
    assert_eq!(reported(&cluster, away), [0; 0]);
    cluster.crash(away, 0);
    cluster.start(away);
    cluster.tick(5);
    assert_eq!(state(&mut cluster, away), PeerState::Normal);
}

#[test]
fn a_replica_that_is_out_of_order_ends_when_the_region_has_moved_on() {
    let (mut cluster, away) = out_of_order();
    let old = cluster.header(away).peer;
    let after = must_change(&mut cluster, change(REMOVE, old));
    cluster.reports.known.lock().unwrap().insert(after.id, after);
    cluster.tick(cluster.config.store_heartbeat_ticks as usize + 1);
    assert_eq!(state(&mut cluster, away), PeerState::Tombstone);
    assert_eq!(reported(&cluster, away), [0; 0]);
    assert!(cluster.store(away).engines.kv.get(Cf::Raw, b"old").unwrap().is_none());
}
