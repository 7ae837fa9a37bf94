//! Log repair and the loss of a majority, during or after merges and other commands that raise a region's version.

use std::{cell::Cell, rc::Rc};

use proto::{
    eraftpb::{Message, MessageType},
    format,
    keyspace::{self, Mode},
    metapb::{Peer, Region},
    raft_serverpb::{PeerState, RaftMessage},
};
use raftstore::{
    ext::{
        flashback,
        keyspace::command as assign,
        merge::prepare,
        recovery::repair::{is_log_lost, reset_log},
    },
    store::bootstrap::read_ident,
};
use storage::{Cf, MemEngine, Reader, engine::mem::MemFault};

use crate::{
    conf_change::{ADD, REMOVE},
    damage::reported,
    exact_splits::{router, split_exactly_at},
    full_disks::{FULL, set_free},
    merge::Pair,
    merge_lagging::{LEADER_MISSING, pair},
    split::{header_of, parts},
};

fn version(region: &Region) -> u64 {
    region.region_epoch.unwrap().version
}

/// Loses all stores but the follower's, which becomes [`Pair::leader`]. The scheduler knows what the old leader knew.
fn lose_majority(pair: &mut Pair) {
    pair.tell_scheduler();
    pair.leader = pair.follower();
    for store in (1..=3).filter(|store| *store != pair.leader) {
        pair.cluster.crash(store, 0);
        pair.cluster.reports.removed.lock().unwrap().push(store);
    }
    pair.cluster.tick(4 * LEADER_MISSING);
}

/// Checks that a region still has its key and takes writes, with a version above the scheduler's.
fn assert_supersedes(pair: &mut Pair, region_id: u64, key: &str) {
    assert!(pair.cluster.store(pair.leader).engines.kv.get(Cf::Raw, key.as_bytes()).unwrap().is_some());
    pair.must_write(region_id, key);
    let known = pair.cluster.reports.known.lock().unwrap().clone();
    let newest = known.values().filter_map(|region| region.region_epoch).map(|epoch| epoch.version).max();
    assert!(Some(version(&pair.current(region_id))) > newest);
}

fn assert_both_recover(mut pair: Pair) {
    lose_majority(&mut pair);
    for (region_id, key) in [(pair.source.id, "a"), (pair.target.id, "x")] {
        assert_supersedes(&mut pair, region_id, key);
    }
}

#[test]
fn the_survivor_of_a_lost_majority_rolls_the_merge_back() {
    let mut pair = pair();
    pair.freeze();
    assert_both_recover(pair);
}

#[test]
fn a_survivor_that_missed_a_rollback_continues() {
    for is_frozen in [false, true] {
        let mut pair = pair();
        if is_frozen {
            pair.freeze();
        }
        pair.cluster.isolated.insert(pair.follower());
        if !is_frozen {
            pair.prepare().unwrap();
        }
        pair.cluster.tick(5 * pair.cluster.config.election_ticks);
        pair.must_write(pair.source.id, "b");
        assert_both_recover(pair);
    }
}

#[test]
fn a_survivor_that_missed_prepare_merge_continues() {
    let mut pair = pair();
    let source_id = pair.source.id;
    pair.cut_off(source_id);
    pair.prepare().unwrap();
    lose_majority(&mut pair);
    assert_supersedes(&mut pair, source_id, "a");
    pair.must_write(pair.target.id, "x");
}

#[test]
fn a_survivor_that_missed_the_commit_reopens_both_regions() {
    // The source may ask the scheduler when the target has already recovered.
    for (head_start, splits_again) in [
        (0, false),
        (LEADER_MISSING - 10, false),
        (LEADER_MISSING / 2, false),
        (LEADER_MISSING - 10, true),
        (LEADER_MISSING / 2, true),
    ] {
        let mut pair = pair();
        pair.cut_off(pair.target.id);
        pair.cluster.tick(head_start);
        pair.prepare().unwrap();
        pair.must_write(pair.target.id, "b");
        if splits_again {
            pair.split(pair.target.id, "m");
        }
        assert_both_recover(pair);
    }
}

#[test]
fn a_survivor_with_the_commit_in_its_log_finishes_the_merge() {
    let mut pair = pair();
    let (target_id, leader) = (pair.target.id, pair.leader);
    pair.cluster.lost = Box::new(move |it| it.region_id == target_id && it.to_peer.unwrap().store_id == leader);
    pair.prepare().unwrap();
    assert_eq!(pair.source_states(), [PeerState::Merging; 3]);
    lose_majority(&mut pair);
    assert_supersedes(&mut pair, target_id, "a");
    assert!(!router(&pair.cluster, pair.leader).has_peer(pair.source.id));
}

#[test]
fn a_surviving_source_reopens_although_the_target_has_no_replica_left() {
    for never_had_data in [false, true] {
        let mut pair = pair();
        let (source_id, target_id, old) = (pair.source.id, pair.target.id, pair.follower_of(pair.target.id));
        if never_had_data {
            pair.change(target_id, REMOVE, old);
            pair.cut_off(target_id);
            pair.change(target_id, ADD, Peer { id: 9000, ..old });
            pair.prepare().unwrap();
        } else {
            pair.freeze();
            pair.cluster.lost = Box::new(|it| it.region_id != 0 && it.extra_msg.is_some());
            pair.change(target_id, REMOVE, old);
        }
        assert_eq!(pair.source_states(), [PeerState::Merging; 3]);
        lose_majority(&mut pair);
        assert_supersedes(&mut pair, source_id, "a");
    }
}

/// Gives both regions five replicas. Returns the two new stores.
fn grow_to_five(pair: &mut Pair) -> [u64; 2] {
    [9000, 9010].map(|id| {
        let store_id = pair.cluster.add_store();
        pair.change(pair.source.id, ADD, Peer { id, store_id, ..Default::default() });
        pair.change(pair.target.id, ADD, Peer { id: id + 1, store_id, ..Default::default() });
        store_id
    })
}

/// Loses the first three stores. The second survivor has just restarted, and votes before it learns of the loss.
fn lose_three_of_five(pair: &mut Pair, [first, second]: [u64; 2]) {
    pair.tell_scheduler();
    pair.leader = first;
    for store in 1..=3 {
        pair.cluster.crash(store, 0);
        pair.cluster.reports.removed.lock().unwrap().push(store);
    }
    pair.cluster.crash(second, usize::MAX);
    pair.cluster.tick(LEADER_MISSING);
    pair.cluster.start(second);
    for _ in 0..4 * LEADER_MISSING {
        pair.cluster.tick_store(first);
        pair.cluster.settle();
    }
    pair.cluster.tick(LEADER_MISSING);
    assert_eq!(pair.cluster.leader_of(pair.source.id), Some(first));
}

#[test]
fn two_survivors_without_the_target_roll_the_merge_back() {
    let mut pair = pair();
    let (source_id, target_id) = (pair.source.id, pair.target.id);
    pair.cluster.lost = Box::new(move |it| it.region_id == target_id && it.to_peer.unwrap().store_id > 3);
    let survivors = grow_to_five(&mut pair);
    pair.cluster.tick(2 * pair.cluster.config.store_heartbeat_ticks as usize); // the leader hears of the new stores
    pair.prepare().unwrap();
    assert_eq!(survivors.map(|store| pair.record(store, source_id).state()), [PeerState::Merging; 2]);
    lose_three_of_five(&mut pair, survivors);
    assert_supersedes(&mut pair, source_id, "a");
}

#[test]
fn a_full_survivor_does_not_block_the_removal_of_lost_replicas() {
    let mut pair = pair();
    let survivors = grow_to_five(&mut pair);
    lose_three_of_five(&mut pair, survivors);
    set_free(&mut pair.cluster, &survivors[1..], FULL);
    for lost in pair.source.peers.clone().into_iter().filter(|peer| peer.store_id <= 3) {
        pair.change(pair.source.id, REMOVE, lost);
    }
    assert_eq!(pair.current(pair.source.id).peers.len(), 2);
}

#[test]
fn a_survivor_that_missed_a_flashback_continues_once_the_cluster_is_upgraded() {
    let mut pair = pair();
    let id = pair.source.id;
    pair.cut_off(id);
    for start_ts in [Some(7), None] {
        pair.order(id, flashback::command(start_ts)).given().unwrap();
    }
    let survivor = router(&pair.cluster, pair.follower()).clone();
    survivor.features().set(format::SECOND, false);
    lose_majority(&mut pair);
    assert_eq!(pair.cluster.leader_of(id), None);
    survivor.features().set(format::CURRENT, false);
    pair.cluster.tick(3 * LEADER_MISSING);
    assert_supersedes(&mut pair, id, "a");
}

#[test]
fn a_survivor_that_missed_an_assignment_repeats_it() {
    let mut pair = pair();
    let (start, end) = Mode::Raw.bounds(7);
    let id = parts(&pair.order(pair.target.id, split_exactly_at(&[start, end])))[1].id;
    pair.cut_off(id);
    pair.order(id, assign()).given().unwrap();
    let lost = pair.current(id);
    lose_majority(&mut pair);
    let recovered = pair.current(id);
    assert_eq!(keyspace::of_region(&recovered), Some(7));
    assert!(version(&recovered) > version(&lost));
}

/// Repairs the log of a stopped store, after failing at each write in turn, and starts the store.
fn repair_log(pair: &mut Pair, store: u64) {
    for failing in [Some(0), Some(1), None] {
        let engines = &mut pair.cluster.store(store).engines;
        engines.raft = MemEngine::new();
        if let Some(at) = failing {
            [&engines.kv, &engines.raft][at].faults().fail_next(MemFault::Io, 1);
        }
        assert_eq!(reset_log(&engines.kv, || Ok(engines.raft.clone())).is_ok(), failing.is_none());
        (engines.kv, engines.raft) = (engines.kv.crash(0), engines.raft.crash(0));
        assert_eq!(read_ident(engines).is_ok(), failing.is_none(), "no store starts on a partial repair");
    }
    pair.cluster.start(store);
}

#[test]
fn a_frozen_source_that_lost_its_log_is_replaced() {
    let mut pair = pair();
    let (id, old) = (pair.source.id, pair.follower_of(pair.source.id));
    let older_log = pair.cluster.store(old.store_id).engines.raft.copied();
    pair.freeze();
    pair.cluster.crash(old.store_id, 0);
    pair.cluster.store(old.store_id).engines.raft = older_log;
    assert!(is_log_lost(&pair.cluster.try_start(old.store_id).unwrap_err()));
    repair_log(&mut pair, old.store_id);
    pair.cluster.tick(5 * pair.cluster.config.election_ticks);
    assert!(reported(&pair.cluster, old.store_id).contains(&id));
    pair.must_write(id, "b");
    pair.change(id, REMOVE, old);
    pair.change(id, ADD, Peer { id: 9000, ..old });
    pair.heal();
    assert_eq!(pair.source_states(), [PeerState::Normal; 3]);
    assert!(pair.cluster.store(old.store_id).engines.kv.get(Cf::Raw, b"b").unwrap().is_some());
}

#[test]
fn a_sole_frozen_source_finishes_its_merge_with_a_new_log() {
    let mut pair = pair();
    let leader = pair.leader;
    for region in [pair.source.clone(), pair.target.clone()] {
        for peer in region.peers.iter().filter(|peer| peer.store_id != leader) {
            pair.change(region.id, REMOVE, *peer);
        }
    }
    pair.cluster.admin(header_of(&pair.source, leader), prepare(pair.target.clone()));
    while pair.record(leader, pair.source.id).state() != PeerState::Merging {
        assert!(pair.cluster.settle_step(Some(leader)));
    }
    pair.cluster.crash(leader, 0);
    repair_log(&mut pair, leader);
    pair.cluster.tick(3 * pair.cluster.config.election_ticks);
    pair.must_write(pair.target.id, "a");
}

#[test]
fn an_uninitialised_peer_keeps_its_vote_with_a_new_log() {
    let mut pair = pair();
    let voter = Peer { id: 9000, store_id: pair.cluster.add_store(), ..Default::default() };
    let is_granted = |pair: &mut Pair, store: u64, term: u64| {
        let response = Rc::new(Cell::new(None));
        let seen = response.clone();
        pair.cluster.lost = Box::new(move |it| {
            let vote = it
                .message
                .as_ref()
                .filter(|it| it.from == voter.id && it.msg_type() == MessageType::MsgRequestVoteResponse);
            vote.inspect(|vote| seen.set(Some(!vote.reject))).is_some()
        });
        let (from, msg_type) = (header_of(&pair.source, store).peer, MessageType::MsgRequestVote as i32);
        let message =
            Message { msg_type, from: from.id, to: voter.id, term, index: 9, log_term: 6, ..Default::default() };
        // A restarted peer ignores the first request, because it may have followed a leader.
        for _ in 0..2 {
            router(&pair.cluster, voter.store_id).raft_message(RaftMessage {
                region_id: pair.source.id,
                region_epoch: pair.source.region_epoch,
                from_peer: Some(from),
                to_peer: Some(voter),
                message: Some(message.clone()),
                ..Default::default()
            });
            pair.cluster.tick(2 * pair.cluster.config.election_ticks);
        }
        response.get()
    };
    assert_eq!(is_granted(&mut pair, 1, 20), Some(true));
    pair.cluster.crash(voter.store_id, 0);
    repair_log(&mut pair, voter.store_id);
    assert_eq!(is_granted(&mut pair, 2, 20), Some(false));
    assert_eq!(is_granted(&mut pair, 2, 21), Some(true));
}
