//! Regions that nobody uses: they sleep, and whatever happens wakes those whom it concerns.

use std::sync::{
    Arc,
    atomic::{AtomicBool, AtomicUsize, Ordering},
};

use proto::{eraftpb::MessageType, raft_serverpb::PeerState};
use raftstore::{Config, store::Layout};

use crate::{
    common::Cluster,
    conf_change::{LEARN, REMOVE, change, must_change},
    destroy::assert_destroyed,
};

const REPORT: usize = 40;

fn config() -> Config {
    Config {
        hibernate_ticks: 20,
        region_heartbeat_ticks: REPORT as u64,
        store_heartbeat_ticks: 10,
        log_gc_ticks: 5,
        log_gc_threshold: 1,
        split_check_ticks: 5,
        ..Config::default()
    }
}

fn cluster() -> (Cluster, u64) {
    let mut cluster = Cluster::with_config(Layout::default(), config());
    let leader = cluster.elect(None);
    (cluster, leader)
}

/// The stores whose peer of the first region sleeps.
fn sleepers(cluster: &Cluster) -> Vec<u64> {
    let running = cluster.stores.iter().filter_map(|store| store.parts.as_ref());
    let peers = running.flat_map(|parts| parts.router.statuses());
    peers.filter(|peer| peer.region.id == cluster.regions[0].id && peer.asleep).map(|peer| peer.peer.store_id).collect()
}

fn tick_until(cluster: &mut Cluster, what: &str, done: impl Fn(&Cluster) -> bool) {
    for _ in 0..600 {
        if done(cluster) {
            return;
        }
        cluster.tick(1);
    }
    panic!("not after 600 ticks: {what}; asleep: {:?}", sleepers(cluster));
}

fn fall_asleep(cluster: &mut Cluster) {
    tick_until(cluster, "all sleep", |cluster| sleepers(cluster) == [1, 2, 3]);
}

#[test]
fn a_region_hibernates_sooner_after_a_read_than_after_a_write() {
    let mut cluster = Cluster::with_config(Layout::default(), Config { hibernate_ticks: 200, ..config() });
    cluster.elect(None);
    fall_asleep(&mut cluster);
    let ticks_awake = |cluster: &mut Cluster| {
        (1..600).find(|_| {
            cluster.tick(1);
            sleepers(cluster) == [1, 2, 3]
        })
    };
    cluster.must_get("a");
    assert_eq!(ticks_awake(&mut cluster), Some(25));
    cluster.must_put("a", "1");
    cluster.tick(10);
    cluster.must_get("a");
    let after_a_write = ticks_awake(&mut cluster).unwrap();
    assert!(after_a_write >= 190, "a read does not shorten the time after a write: {after_a_write}");
}

#[test]
fn a_region_that_sleeps_says_nothing_but_its_reports() {
    let (mut cluster, leader) = cluster();
    let region = cluster.regions[0].id;
    fall_asleep(&mut cluster);
    let said = Arc::new(AtomicUsize::new(0));
    let counted = said.clone();
    cluster.lost = Box::new(move |message| {
        counted.fetch_add(usize::from(message.region_id == region), Ordering::Relaxed);
        false
    });
    let reports = cluster.reports.clone();
    let count =
        || reports.regions.lock().unwrap().iter().filter(|report| report.region.as_ref().unwrap().id == region).count();
    let before = count();
    cluster.tick(3 * REPORT);
    assert_eq!((said.load(Ordering::Relaxed), count() - before), (0, 3));
    assert_eq!((sleepers(&cluster), cluster.leader()), (vec![1, 2, 3], Some(leader)));
}

#[test]
fn a_client_wakes_it() {
    let (mut cluster, _) = cluster();
    fall_asleep(&mut cluster);
    cluster.must_put("k", "v");
    cluster.tick(1);
    assert!(sleepers(&cluster).is_empty());
    fall_asleep(&mut cluster);
    assert_eq!(cluster.must_get("k").unwrap(), "v");
}

#[test]
fn stores_that_fall_behind_their_clocks_get_their_regions_to_sleep_in_time() {
    let (mut cluster, leader) = cluster();
    cluster.must_put("k", "v");
    // Each peer comes to handle one tick in ten.
    for _ in 0..10 {
        for parts in cluster.stores.iter().filter_map(|store| store.parts.as_ref()) {
            (0..10).for_each(|_| parts.router.tick());
        }
        cluster.settle();
    }
    assert_eq!((sleepers(&cluster), cluster.leader()), (vec![1, 2, 3], Some(leader)));
}

#[test]
fn a_store_with_a_long_queue_of_peers_keeps_its_own_time() {
    let mut cluster = Cluster::with_config(Layout::default(), Config { regions_per_round: 1, ..config() });
    cluster.elect(None);
    let signs = Arc::new(AtomicUsize::new(0));
    let counted = signs.clone();
    cluster.lost = Box::new(move |message| {
        let way = [message.from_peer, message.to_peer].map(|peer| peer.map(|peer| peer.store_id));
        counted.fetch_add(usize::from(message.region_id == 0 && way == [Some(1), Some(2)]), Ordering::Relaxed);
        false
    });
    cluster.tick(20);
    let at_ease = signs.swap(0, Ordering::Relaxed);
    // One round in a tick is too little for all who wait.
    for _ in 0..20 {
        cluster.store(1).parts.as_ref().unwrap().router.tick();
        cluster.step_store(1).unwrap();
    }
    cluster.settle();
    assert!(at_ease > 0);
    assert_eq!(signs.load(Ordering::Relaxed), at_ease);
}

#[test]
fn the_death_of_the_leader_is_noticed() {
    let (mut cluster, leader) = cluster();
    fall_asleep(&mut cluster);
    cluster.crash(leader, usize::MAX);
    // Their periodic check of the leader would wake them too, but much later.
    cluster.tick(2 * cluster.config.election_ticks + 3);
    assert_eq!(sleepers(&cluster), [0; 0], "the silence of the leader's store must wake the followers");
    let next = cluster.elect(Some(leader));
    cluster.must_put("k", "v");
    // The two that are left sleep without it, and wake when it is back.
    tick_until(&mut cluster, "two sleep", |cluster| sleepers(cluster).len() == 2);
    cluster.start(leader);
    cluster.tick(60);
    assert_eq!(cluster.leader(), Some(next));
    fall_asleep(&mut cluster);
}

#[test]
fn a_leader_that_was_started_again_is_missed() {
    let (mut cluster, leader) = cluster();
    fall_asleep(&mut cluster);
    cluster.crash(leader, usize::MAX);
    cluster.start(leader);
    // It is never silent for long, and its peer cannot stand for election.
    let region = cluster.regions[0].id;
    cluster.lost = Box::new(move |message| {
        message.region_id == region && message.from_peer.is_some_and(|from| from.store_id == leader)
    });
    cluster.tick(cluster.config.heartbeat_ticks + 3);
    assert_eq!(sleepers(&cluster), [0; 0], "the first ping of the restarted store must wake the followers");
    cluster.elect(Some(leader));
}

#[test]
fn a_restarted_learner_finds_its_hibernating_leader() {
    for down_ticks in [0, 100] {
        let (mut cluster, leader) = cluster();
        let learner = cluster.header(leader % 3 + 1).peer;
        must_change(&mut cluster, change(LEARN, learner));
        fall_asleep(&mut cluster);
        cluster.crash(learner.store_id, usize::MAX);
        cluster.tick(down_ticks);
        cluster.start(learner.store_id);
        // Only a peer that knows its leader and has applied its log hibernates.
        fall_asleep(&mut cluster);
    }
}

#[test]
fn nobody_sleeps_while_a_member_lacks_something() {
    let (mut cluster, leader) = cluster();
    fall_asleep(&mut cluster);
    let (region, follower) = (cluster.regions[0].id, leader % 3 + 1);
    let deaf = Arc::new(AtomicBool::new(true));
    let is_deaf = deaf.clone();
    cluster.lost = Box::new(move |message| {
        let kind = message.message.as_ref().map(|inner| inner.msg_type());
        let to = message.to_peer.map(|to| to.store_id);
        is_deaf.load(Ordering::Relaxed)
            && (message.region_id, to, kind) == (region, Some(follower), Some(MessageType::MsgAppend))
    });
    cluster.must_put("k", "v");
    cluster.tick(200);
    assert!(!sleepers(&cluster).contains(&leader), "{:?}", sleepers(&cluster));
    deaf.store(false, Ordering::Relaxed);
    fall_asleep(&mut cluster);
}

#[test]
fn who_was_cut_off_for_a_while_gets_what_was_written_meanwhile() {
    let (mut cluster, leader) = cluster();
    fall_asleep(&mut cluster);
    let follower = leader % 3 + 1;
    let cut = Arc::new(AtomicBool::new(true));
    let is_cut = cut.clone();
    // It hears that the others live, and so sees no reason to wake.
    cluster.lost = Box::new(move |message| {
        let [from, to] = [message.from_peer, message.to_peer].map(|peer| peer.map(|peer| peer.store_id));
        is_cut.load(Ordering::Relaxed) && (from == Some(follower) || (to == Some(follower) && message.region_id != 0))
    });
    cluster.tick(30);
    cluster.must_put("k", "v");
    cluster.tick(1);
    assert_eq!(sleepers(&cluster), [follower]);
    fall_asleep(&mut cluster);
    cut.store(false, Ordering::Relaxed);
    cluster.tick(30);
    fall_asleep(&mut cluster);
    let applied = |store: u64| {
        let statuses = cluster.stores[store as usize - 1].parts.as_ref().unwrap().router.statuses();
        statuses.into_iter().find(|peer| peer.region.id == cluster.regions[0].id).unwrap().applied
    };
    assert_eq!(applied(follower), applied(cluster.leader().unwrap()));
}

#[test]
fn a_member_that_was_removed_in_its_sleep_finds_out() {
    let (mut cluster, leader) = cluster();
    fall_asleep(&mut cluster);
    let (region, follower) = (cluster.regions[0].id, leader % 3 + 1);
    let peer = *cluster.regions[0].peers.iter().find(|peer| peer.store_id == follower).unwrap();
    let deaf = Arc::new(AtomicBool::new(true));
    let is_deaf = deaf.clone();
    // Its store is heard all the time.
    cluster.lost = Box::new(move |message| {
        let to = message.to_peer.map(|to| to.store_id);
        is_deaf.load(Ordering::Relaxed) && (message.region_id, to) == (region, Some(follower))
    });
    must_change(&mut cluster, change(REMOVE, peer));
    assert_eq!(sleepers(&cluster), [follower]);
    deaf.store(false, Ordering::Relaxed);
    let is_buried = |cluster: &Cluster| {
        let states = raftstore::store::region_states(&cluster.stores[follower as usize - 1].engines.kv).unwrap();
        states.iter().any(|state| state.state() == PeerState::Tombstone)
    };
    tick_until(&mut cluster, "it is destroyed", is_buried);
    cluster.tick(1);
    assert_destroyed(&mut cluster, follower, peer);
}
