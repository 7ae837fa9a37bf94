//! Merges with replicas that lag, are learners, or have missed their removal.

use proto::{
    eraftpb::{Message, MessageType},
    metapb::Peer,
    raft_serverpb::PeerState,
};
use raftstore::{Config, Refusal, ext::merge::prepare};
use storage::{Cf, Reader};

use crate::{
    conf_change::{ADD, LEARN, REMOVE},
    exact_splits::router,
    merge::Pair,
    snapshots::{restored, same_data},
    split::header_of,
    transfer::transfer_to,
};

/// A replica asks the scheduler after this many ticks without a leader.
pub(crate) const LEADER_MISSING: usize = 60;

pub(crate) fn pair() -> Pair {
    Pair::new(Config { max_leader_missing_ticks: LEADER_MISSING as u64, ..Config::default() })
}

fn assert_converges(pair: &mut Pair) {
    pair.heal();
    pair.assert_merged();
    assert!((2..=3).all(|store| same_data(&mut pair.cluster, 1, store)));
}

/// The receiver of the snapshot could become the leader, and a frozen leader makes no snapshots.
#[test]
fn a_source_does_not_freeze_while_a_replica_is_behind_the_snapshot_of_another() {
    for restarts in [false, true] {
        let mut pair =
            Pair::new(Config { log_gc_ticks: u64::MAX >> 1, store_heartbeat_ticks: 10, ..Config::default() });
        let (id, leader, follower) = (pair.source.id, pair.leader, pair.follower());
        let store_id = pair.cluster.add_store();
        let new = Peer { id: 9001, store_id, ..Default::default() };
        pair.change(pair.target.id, ADD, Peer { id: 9000, ..new });
        pair.cluster.tick(60); // the leader's store hears from the new one
        pair.cut_off(id);
        pair.must_write(id, "b");
        pair.change(id, ADD, new);
        assert_eq!(restored(&mut pair.cluster, store_id), 2);
        if restarts {
            // The next leader knows nothing of the snapshot. The follower acknowledges only its oldest missing entry.
            pair.cluster.config.max_message_bytes = 1;
            pair.order(id, transfer_to(new)).given().unwrap();
            pair.cluster.crash(leader, usize::MAX);
            pair.cluster.start(leader);
            pair.cluster.tick(30);
            let back = transfer_to(header_of(&pair.source, leader).peer);
            pair.cluster.admin(header_of(&pair.source, store_id), back);
            pair.cluster.settle();
            let statuses = router(&pair.cluster, follower).statuses();
            let last = statuses.iter().find(|status| status.region.id == id).unwrap().last;
            pair.cluster.lost = Box::new(move |it| {
                if let Some(inner) = &it.message {
                    let acknowledges = inner.msg_type() == MessageType::MsgAppendResponse && !inner.reject;
                    return it.region_id == id
                        && it.from_peer.unwrap().store_id == follower
                        && acknowledges
                        && inner.index > last + 1;
                }
                false
            });
            pair.cluster.tick(4);
        }
        assert!(matches!(pair.prepare(), Err(Refusal::ServerIsBusy { .. })), "restarts: {restarts}");
        pair.heal();
        pair.prepare().unwrap();
        assert_converges(&mut pair);
    }
}

#[test]
fn a_merge_waits_for_a_learner_of_the_source() {
    let mut pair = pair();
    for id in [pair.source.id, pair.target.id] {
        let peer = pair.follower_of(id);
        pair.change(id, LEARN, peer);
    }
    pair.cut_off(pair.source.id);
    pair.must_write(pair.source.id, "b");
    pair.prepare().unwrap();
    pair.cluster.tick(4);
    assert_eq!(pair.record(pair.leader, pair.source.id).state(), PeerState::Merging);
    assert_converges(&mut pair);
}

#[test]
fn a_replica_that_missed_its_promotion_takes_part() {
    for of_source in [true, false] {
        let mut pair = pair();
        let id = if of_source { pair.source.id } else { pair.target.id };
        let peer = pair.follower_of(id);
        pair.change(id, LEARN, peer);
        pair.cut_off(id);
        pair.change(id, ADD, peer);
        pair.prepare().unwrap();
        assert_converges(&mut pair);
    }
}

#[test]
fn a_store_that_missed_a_split_of_either_region_takes_part() {
    for (splits_right, merges_right) in [(true, true), (true, false), (false, true), (false, false)] {
        let mut pair = pair();
        // The part at "m" is a new region in the first case, and keeps its id in the second.
        if splits_right {
            pair.cut_off(pair.target.id);
            [pair.target, _] = pair.split(pair.target.id, "t");
        } else {
            pair.cut_off(pair.source.id);
            [_, pair.source] = pair.split(pair.source.id, "g");
        }
        if merges_right {
            std::mem::swap(&mut pair.source, &mut pair.target);
        }
        if splits_right && merges_right {
            assert!(matches!(pair.prepare(), Err(Refusal::ServerIsBusy { .. })), "the source lacks a replica");
            pair.heal();
        }
        pair.prepare().unwrap();
        pair.heal();
        assert_eq!(pair.source_states(), [PeerState::Tombstone; 3]);
        assert_eq!(pair.record(pair.follower(), pair.target.id), pair.record(pair.leader, pair.target.id));
    }
}

#[test]
fn one_snapshot_absorbs_the_source_and_demotes_the_target() {
    let mut pair = pair();
    let peer = pair.follower_of(pair.target.id);
    pair.cut_off(pair.target.id);
    pair.prepare().unwrap();
    pair.change(pair.target.id, LEARN, peer);
    pair.must_write(pair.target.id, "b");
    pair.compact(pair.target.id);
    assert_converges(&mut pair);
    assert_eq!(restored(&mut pair.cluster, peer.store_id), 1);
}

#[test]
fn a_target_restores_one_snapshot_from_before_the_merge_and_one_from_after() {
    let mut pair = pair();
    let (id, follower) = (pair.target.id, pair.follower());
    pair.cut_off(id);
    pair.must_write(id, "y");
    pair.compact(id);
    pair.cluster.resting.insert(follower);
    pair.heal();
    assert_eq!(pair.record(follower, id).state(), PeerState::Applying);
    pair.prepare().unwrap();
    pair.must_write(id, "b");
    pair.compact(id);
    pair.cluster.resting.clear();
    assert_converges(&mut pair);
    assert_eq!(restored(&mut pair.cluster, follower), 2);
}

/// Freezes the source everywhere, and reopens it everywhere but on the follower.
fn miss_rollback(pair: &mut Pair) {
    pair.freeze();
    [pair.target, _] = pair.split(pair.target.id, "t");
    pair.cut_off(pair.source.id);
    pair.cluster.tick(4);
    pair.must_write(pair.source.id, "b");
    pair.source = pair.current(pair.source.id);
    assert_eq!(pair.record(pair.follower(), pair.source.id).state(), PeerState::Merging);
}

#[test]
fn a_replica_that_is_frozen_for_an_earlier_merge_does_not_confirm_the_next() {
    let mut pair = pair();
    miss_rollback(&mut pair);
    pair.prepare().unwrap();
    pair.cluster.tick(4);
    assert_eq!(pair.source_states(), [PeerState::Merging; 3]);
    assert_converges(&mut pair);
}

#[test]
fn a_frozen_replica_that_missed_the_rollback_can_be_replaced() {
    let mut pair = pair();
    miss_rollback(&mut pair);
    let (id, old) = (pair.source.id, pair.follower_of(pair.source.id));
    pair.change(id, REMOVE, old);
    pair.change(id, ADD, Peer { id: 9000, ..old });
    pair.tell_scheduler();
    pair.heal();
    pair.cluster.tick(LEADER_MISSING);
    assert_eq!(pair.source_states(), [PeerState::Normal; 3]);
    assert!(same_data(&mut pair.cluster, pair.leader, old.store_id));
}

#[test]
fn a_source_that_restarts_frozen_rejects_a_compaction_in_its_log() {
    let mut pair = Pair::new(Config { max_message_bytes: 1, ..Config::default() });
    let (id, follower) = (pair.source.id, pair.follower());
    let log = |pair: &mut Pair| {
        pair.cluster.tick(6);
        let statuses = router(&pair.cluster, follower).statuses();
        statuses.iter().find(|status| status.region.id == id).map(|it| (it.truncated, it.applied)).unwrap()
    };
    // The follower gets no entry after `last`, and no replica confirms.
    let deliver_up_to = |pair: &mut Pair, last: u64| {
        pair.cluster.lost = Box::new(move |it| {
            let is_late = |inner: &Message| {
                it.to_peer.unwrap().store_id == follower && inner.entries.iter().any(|entry| entry.index > last)
            };
            it.region_id == id && it.message.as_ref().is_none_or(is_late)
        });
    };
    let (truncated, applied) = log(&mut pair);
    deliver_up_to(&mut pair, applied + 1);
    for request in [prepare(pair.target.clone()), pair.compaction(id)] {
        pair.cluster.admin(header_of(&pair.source, pair.leader), request);
    }
    assert_eq!(log(&mut pair), (truncated, applied + 1));
    pair.cluster.crash(follower, 0);
    pair.cluster.start(follower);
    deliver_up_to(&mut pair, applied + 2);
    assert_eq!(log(&mut pair), (truncated, applied + 2));
    assert_converges(&mut pair);
}

#[test]
fn a_peer_that_missed_its_removal_before_a_merge_makes_room_for_the_merged_region() {
    for (of_source, has_data, kind) in
        [(true, true, ADD), (true, true, LEARN), (true, false, ADD), (false, true, LEARN)]
    {
        let mut pair = pair();
        let id = if of_source { pair.source.id } else { pair.target.id };
        let store_id = pair.cluster.add_store();
        let stale = Peer { id: 9000, store_id, ..Default::default() };
        pair.cluster.lost =
            Box::new(move |it| !has_data && it.message.as_ref().is_some_and(|it| it.snapshot.is_some()));
        pair.change(id, kind, stale);
        pair.cluster.isolated.insert(store_id);
        pair.change(id, REMOVE, stale);
        pair.prepare().unwrap();
        assert_converges(&mut pair);
        assert!(router(&pair.cluster, store_id).has_peer(id));

        pair.change(pair.target.id, LEARN, Peer { id: 9001, ..stale });
        pair.tell_scheduler();
        pair.cluster.isolated.clear();
        pair.cluster.tick(2 * LEADER_MISSING);
        assert_eq!(router(&pair.cluster, store_id).region_ids(), [pair.target.id], "{of_source} {has_data} {kind:?}");
        assert!(same_data(&mut pair.cluster, pair.leader, store_id));
    }
}

#[test]
fn a_frozen_source_ends_if_its_target_is_removed_before_it_applies_the_commit() {
    for afterwards in ["nothing", "replaced", "merged"] {
        let mut pair = pair();
        let [target, right] = pair.split(pair.target.id, "t");
        let (id, old) = (target.id, pair.follower_of(target.id));
        pair.target = target;
        pair.cut_off(id);
        pair.prepare().unwrap();
        pair.change(id, REMOVE, old);
        if afterwards == "replaced" {
            pair.change(id, ADD, Peer { id: 9000, ..old });
        } else if afterwards == "merged" {
            let peer = pair.follower_of(right.id);
            pair.change(right.id, REMOVE, peer);
            let request = prepare(pair.current(right.id));
            pair.order(id, request).given().unwrap();
        }
        assert_eq!(pair.record(old.store_id, pair.source.id).state(), PeerState::Merging);
        pair.tell_scheduler();
        pair.heal();
        pair.cluster.tick(3 * LEADER_MISSING);
        assert_eq!(pair.source_states(), [PeerState::Tombstone; 3], "{afterwards}");
        let has_data = pair.cluster.store(old.store_id).engines.kv.get(Cf::Raw, b"a").unwrap().is_some();
        let has_peer = router(&pair.cluster, old.store_id).has_peer(id);
        assert_eq!([has_data, has_peer], [afterwards == "replaced"; 2], "{afterwards}");
    }
}
