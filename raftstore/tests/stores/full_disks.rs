//! Disk admission: which requests a region serves while some of its replicas are short of space.

use std::{
    pin::pin,
    task::{Context, Poll, Waker},
};

use proto::{kvrpcpb, metapb::Peer, raft_serverpb::PeerState};
use raftstore::{Config, RaftStorage, Refusal};
use storage::ext::Replica;
use storage::kv::{AnyStorage, ReadFrom};
use storage::{Cf, Error, MemEngine, Modify, Reader};

use crate::{
    common::{Cluster, delete, put},
    conf_change::{ADD, LEARN, REMOVE, ask, change, must_change},
    exact_splits::router,
    merge::Pair,
    split::with_config,
    transfer::transfer_to,
};

const RESERVE: u64 = 1 << 20;
const NORMAL: u64 = 2 * RESERVE;
const ALMOST_FULL: u64 = RESERVE / 2;
pub(crate) const FULL: u64 = RESERVE / 8;

/// A cluster, and its stores with the leader first.
fn start(config: Config) -> (Cluster, [u64; 3]) {
    let (cluster, leader) = with_config(config);
    (cluster, [leader, leader % 3 + 1, (leader + 1) % 3 + 1])
}

fn report(cluster: &Cluster, stores: &[u64], free: u64) {
    for store in stores {
        router(cluster, *store).disk().report(free, RESERVE);
    }
}

/// Reports, and waits until the other stores know.
pub(crate) fn set_free(cluster: &mut Cluster, stores: &[u64], free: u64) {
    report(cluster, stores, free);
    cluster.tick(2 * cluster.config.heartbeat_ticks);
}

fn storage_of(cluster: &Cluster, store: u64) -> (RaftStorage<MemEngine>, kvrpcpb::Context) {
    let header = cluster.header(store);
    let (region_id, region_epoch, peer) = (header.region_id, Some(header.epoch), Some(header.peer));
    let ctx = kvrpcpb::Context { region_id, region_epoch, peer, ..Default::default() };
    (RaftStorage::new(router(cluster, store).clone()), ctx)
}

fn run<T>(cluster: &mut Cluster, request: impl Future<Output = T>) -> T {
    let mut request = pin!(request);
    for _ in 0..10 {
        match request.as_mut().poll(&mut Context::from_waker(Waker::noop())) {
            Poll::Ready(output) => return output,
            Poll::Pending => cluster.tick(1),
        }
    }
    panic!("the request gets no response");
}

fn write(cluster: &mut Cluster, store: u64, change: Modify) -> storage::Result<()> {
    let (storage, ctx) = storage_of(cluster, store);
    run(cluster, storage.write(&ctx, vec![change], None))
}

/// Whether a put and a delete succeed. The only other result is `DiskFull`.
fn admitted(cluster: &mut Cluster, store: u64) -> [bool; 2] {
    [put("new", "1"), delete("old")].map(|change| match write(cluster, store, change) {
        Ok(()) => true,
        Err(Error::DiskFull { .. }) => false,
        Err(error) => panic!("{error}"),
    })
}

fn has(cluster: &mut Cluster, store: u64, key: &str) -> bool {
    cluster.store(store).engines.kv.get(Cf::Raw, key.as_bytes()).unwrap().is_some()
}

#[test]
fn a_write_needs_space_on_the_leader_and_on_a_quorum() {
    let (mut cluster, stores) = start(Config::default());
    for case in 0..27 {
        let free = [case / 9, case / 3 % 3, case % 3].map(|digit| [FULL, ALMOST_FULL, NORMAL][digit]);
        stores.into_iter().zip(free).for_each(|(store, free)| set_free(&mut cluster, &[store], free));
        let limit = free[0].min(free[1].max(free[2]));
        assert_eq!(admitted(&mut cluster, stores[0]), [limit == NORMAL, limit != FULL], "{free:?}");
        let direct = cluster.write(cluster.header(stores[0]), vec![put("new", "2")]);
        cluster.settle();
        assert_eq!(direct.given().is_ok(), limit == NORMAL, "{free:?}");
    }
}

#[test]
fn a_hibernating_leader_learns_disk_states_without_waking() {
    let (mut cluster, [leader, a, b]) =
        start(Config { hibernate_ticks: 20, split_check_ticks: 5, ..Config::default() });
    cluster.tick(100);
    set_free(&mut cluster, &[a, b], FULL);
    assert_eq!(admitted(&mut cluster, leader), [false; 2]);
    set_free(&mut cluster, &[a], NORMAL);
    assert!(router(&cluster, leader).statuses()[0].asleep);
    assert_eq!(admitted(&mut cluster, leader), [true; 2]);
}

#[test]
fn a_full_follower_redirects_writes_to_the_leader() {
    let (mut cluster, [_, follower, _]) = start(Config::default());
    set_free(&mut cluster, &[follower], FULL);
    let result = write(&mut cluster, follower, put("k", "v"));
    assert!(matches!(&result, Err(Error::Region(error)) if error.not_leader.is_some()), "{result:?}");
}

#[test]
fn a_full_minority_accepts_no_entries_or_snapshots_until_space_returns() {
    let (mut cluster, [_, full, _]) =
        start(Config { log_gc_ticks: 5, log_gc_count_limit: 5, store_heartbeat_ticks: 10, ..Config::default() });
    set_free(&mut cluster, &[full], FULL);
    (0..30).for_each(|_| cluster.must_put("k", "v"));
    cluster.tick(40);
    assert!(!has(&mut cluster, full, "k"));
    assert!(router(&cluster, full).disk().take_dropped() > 0);
    let heartbeats = cluster.reports.stores.lock().unwrap().clone();
    assert!(heartbeats.iter().rev().take(3).all(|stats| stats.is_busy == (stats.store_id == full)));
    set_free(&mut cluster, &[full], NORMAL);
    cluster.tick(20);
    assert!(has(&mut cluster, full, "k"));
    assert!(router(&cluster, full).metrics().snapshots_restored.get() > 0);
}

#[test]
fn reads_survive_an_election_on_any_subset_of_full_replicas() {
    for (subset, restarts) in (0..8).flat_map(|subset| [(subset, false), (subset, true)]) {
        let (mut cluster, stores) = start(Config::default());
        let full: Vec<u64> = (0..3).filter(|bit| subset & (1 << bit) != 0).map(|bit| stores[bit]).collect();
        cluster.must_put("k", "v");
        // The leader does not know yet, so full followers miss this entry.
        report(&cluster, &full, FULL);
        cluster.write(cluster.header(stores[0]), vec![put("in flight", "v")]);
        cluster.settle();
        cluster.crash(stores[0], usize::MAX);
        if restarts {
            cluster.start(stores[0]);
            report(&cluster, &full, FULL);
        }
        let leader = cluster.elect(None);
        cluster.tick(40);
        assert_eq!(cluster.must_get("k").unwrap(), "v");
        let usable = stores.iter().skip(usize::from(!restarts)).filter(|store| !full.contains(store)).count();
        assert_eq!(admitted(&mut cluster, leader), [usable >= 2 && !full.contains(&leader); 2], "{subset} {restarts}");
    }
}

#[test]
fn a_write_in_flight_completes_only_if_it_fits() {
    let (mut cluster, [leader, a, b]) = start(Config::default());
    report(&cluster, &[a, b], RESERVE / 16);
    let response = cluster.write(cluster.header(leader), vec![put("k", "v")]);
    cluster.tick(20);
    assert!(response.take().is_none());
    set_free(&mut cluster, &[a], FULL);
    response.given().unwrap();
}

#[test]
fn a_flashback_that_could_not_write_does_not_block_reads() {
    let (mut cluster, [leader, a, b]) = start(Config::default());
    set_free(&mut cluster, &[a, b], FULL);
    let (storage, ctx) = storage_of(&cluster, leader);
    let result = run(&mut cluster, storage.replica().set_flashback(&ctx, Some(7)));
    assert!(matches!(result, Err(Error::DiskFull { .. })), "{result:?}");
    assert_eq!(cluster.must_get("k"), None);
}

#[test]
fn a_merge_waits_for_a_full_replica_but_not_for_almost_full_ones() {
    let mut pair = Pair::new(Config::default());
    for store in 1..=3 {
        set_free(&mut pair.cluster, &[store], FULL);
        assert!(matches!(pair.prepare(), Err(Refusal::ServerIsBusy { reason }) if reason.contains("disk is full")));
        set_free(&mut pair.cluster, &[store], ALMOST_FULL);
    }
    pair.prepare().unwrap();
    pair.cluster.tick(10);
    pair.assert_merged();
}

#[test]
fn a_frozen_region_thaws_on_full_disks() {
    let mut pair = Pair::new(Config::default());
    pair.freeze();
    set_free(&mut pair.cluster, &[1, 2, 3], FULL);
    pair.cluster.tick(100);
    assert_eq!(pair.source_states(), [PeerState::Normal; 3]);
}

#[test]
fn a_conf_change_does_not_make_the_quorum_need_a_lagging_full_follower() {
    let (mut cluster, [leader, lagging, other]) = start(Config::default());
    set_free(&mut cluster, &[lagging], FULL);
    cluster.must_put("k", "v");
    let peers = [lagging, other].map(|store| cluster.header(store).peer);
    for (free, kind) in [(NORMAL, LEARN), (NORMAL, REMOVE), (FULL, REMOVE)] {
        set_free(&mut cluster, &[other], free);
        let response = ask(&mut cluster, change(kind, peers[1]));
        cluster.settle();
        assert!(response.error().to_string().contains("disk is full"));
    }
    for peer in peers {
        must_change(&mut cluster, change(REMOVE, peer));
    }
    assert_eq!(admitted(&mut cluster, leader), [true; 2]);
}

#[test]
fn the_log_does_not_grow_while_full_followers_accept_nothing() {
    let (mut cluster, [leader, a, b]) = start(Config { log_gc_ticks: 5, log_gc_threshold: 1, ..Config::default() });
    (0..10).for_each(|_| cluster.must_put("k", "v"));
    set_free(&mut cluster, &[a, b], 0);
    cluster.tick(60);
    let status = &router(&cluster, leader).statuses()[0];
    assert_eq!(status.last, status.commit + 1);
}

#[test]
fn a_full_follower_catches_up_so_that_a_silent_one_can_be_removed() {
    for is_store_heard in [false, true] {
        let (mut cluster, [leader, full, silent]) = start(Config::default());
        set_free(&mut cluster, &[full], FULL);
        cluster.must_put("k", "v");
        cluster.lost = Box::new(move |message| {
            message.from_peer.unwrap().store_id == silent && (message.region_id != 0 || !is_store_heard)
        });
        cluster.tick(50);
        assert_eq!(admitted(&mut cluster, leader), [false; 2]);
        assert!(has(&mut cluster, full, "k"));
        let peer = cluster.header(silent).peer;
        must_change(&mut cluster, change(REMOVE, peer));
    }
}

#[test]
fn a_new_peer_does_not_inherit_the_silent_followers_of_a_destroyed_one() {
    let (mut cluster, [first, full, silent]) = start(Config::default());
    let transfer = |cluster: &mut Cluster, peer: Peer| {
        ask(cluster, transfer_to(peer));
        cluster.settle();
        assert_eq!(cluster.leader(), Some(peer.store_id));
    };
    set_free(&mut cluster, &[full], FULL);
    cluster.lost = Box::new(move |message| message.from_peer.unwrap().store_id == silent && message.region_id != 0);
    cluster.tick(50);

    // The first leader is destroyed before its next tick, which would clear the list.
    cluster.lost = Box::new(|_| false);
    report(&cluster, &[full], NORMAL);
    for _ in 0..2 * cluster.config.heartbeat_ticks {
        cluster.tick_store(full);
        cluster.settle();
    }
    let [old, successor] = [first, silent].map(|store| cluster.header(store).peer);
    transfer(&mut cluster, successor);
    must_change(&mut cluster, change(REMOVE, old));

    let new = Peer { id: 1000, ..old };
    must_change(&mut cluster, change(LEARN, new));
    cluster.tick(20);
    cluster.regions[0] = must_change(&mut cluster, change(ADD, new));
    set_free(&mut cluster, &[full], FULL);
    transfer(&mut cluster, new);
    assert_eq!(admitted(&mut cluster, first), [true; 2]);
}

#[test]
fn a_follower_read_needs_no_disk_space() {
    for position in 0..2 {
        let (mut cluster, stores) = start(Config::default());
        cluster.must_put("k", "v");
        set_free(&mut cluster, &[stores[position]], FULL);
        let (storage, ctx) = storage_of(&cluster, stores[1]);
        let ctx = kvrpcpb::Context { replica_read: true, ..ctx };
        assert!(run(&mut cluster, storage.reader(&ctx, ReadFrom::Replica { ts: 0 })).is_ok());
    }
}
