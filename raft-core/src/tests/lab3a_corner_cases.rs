//! Project 3A: corner cases of conf changes and leader transfers, on one node at a time.

use eraftpb::ConfChangeType::{AddLearnerNode, AddNode, RemoveNode};
use eraftpb::{Entry, EntryType, MessageType};

use super::harness::{Node, accept, change, config, entry, message, storage};
use crate::transfer::{CAMPAIGN_TRANSFER, Transfer};
use crate::{Config, Role};

/// The leader of three nodes. Node 3 lacks its last entry, because the AppendEntries was lost.
fn leader_with_lagging_follower() -> Node {
    let mut node = Node::new(1, &[1, 2, 3]);
    node.force_leader_with_commit();
    node.propose(b"x");
    node.settle();
    node
}

fn transfer_to_3(node: &mut Node) {
    node.raw.transfer_leader(3).expect("a leader may transfer its leadership to a voter");
}

#[test]
fn new_member_counts_as_active_3a() {
    let config = Config { check_quorum: true, ..config(1) };
    let mut node = Node::with_storage(&config, storage(&[1], &[], 0));
    node.force_leader();
    node.ticks(config.election_tick - 1);
    node.raw.apply_conf_change(change(AddNode, 2)).expect("a voter can be added");
    node.ticks(1);
    assert!(
        node.raw.raft.is_leader(),
        "check-quorum deposed the leader one tick after it added a voter: a new member must count as recently active"
    );
}

#[test]
fn removed_leader_steps_down_3a() {
    let mut node = Node::new(1, &[1, 2, 3]);
    node.force_leader_with_commit();
    node.propose(b"x");
    // The owner applies the removal after these acknowledgements, and before the next Ready.
    node.settle().iter().for_each(|append| node.step(accept(append)));
    node.raw.apply_conf_change(change(RemoveNode, 1)).expect("two voters remain");
    let raft = &node.raw.raft;
    let (role, term, committed) = (raft.role(), raft.term(), raft.committed());
    assert!(
        (role, term) == (Role::Follower, 1),
        "a leader that is no longer a voter must become a follower in term 1, but is a {role:?} in term {term}"
    );
    let sent = node.settle();
    for follower in [2, 3] {
        assert!(
            sent.iter().any(|message| message.to == follower && message.commit == committed),
            "the removed leader stepped down without sending its commit index {committed} to node {follower}"
        );
    }

    let mut node = leader_with_lagging_follower();
    node.raw.apply_conf_change(change(AddLearnerNode, 1)).expect("two voters remain");
    let state = (node.raw.raft.role(), node.raw.raft.leader_id());
    assert_eq!(state, (Role::Follower, 0), "the (role, leader) of a leader that has become a learner");
}

#[test]
fn transfer_outlives_unrelated_conf_change_3a() {
    let mut node = leader_with_lagging_follower();
    transfer_to_3(&mut node);
    node.raw.apply_conf_change(change(AddNode, 4)).expect("a voter can be added");
    assert_eq!(
        node.raw.raft.transfer_target(),
        Some(3),
        "a conf change must not abort a transfer to a remaining voter"
    );
}

#[test]
fn transfer_lasts_one_election_timeout_3a() {
    let mut node = leader_with_lagging_follower();
    // The ticks of a transfer that is replaced do not count.
    node.raw.transfer_leader(2).expect("node 2 is a voter");
    node.ticks(3);
    transfer_to_3(&mut node);
    let limit = config(1).election_tick;
    for tick in 1..limit {
        node.ticks(1);
        assert_eq!(node.raw.raft.transfer_target(), Some(3), "the transfer was aborted after {tick} of {limit} ticks");
    }
    transfer_to_3(&mut node);
    node.ticks(1);
    assert!(
        node.raw.raft.transfer_target().is_none(),
        "the transfer still blocks proposals after {limit} ticks: a repeated request must not restart its timer"
    );
}

#[test]
fn transfer_probes_lagging_target_3a() {
    let mut node = leader_with_lagging_follower();
    let is_paused = node.raw.raft.tracker().get(3).is_some_and(|progress| progress.is_paused());
    transfer_to_3(&mut node);
    let sent: Vec<_> =
        node.settle().iter().filter(|message| message.to == 3).map(|message| message.msg_type()).collect();
    assert!(!sent.contains(&MessageType::MsgTimeoutNow), "a target that lacks an entry must not be sent MsgTimeoutNow");
    assert!(
        is_paused || sent.contains(&MessageType::MsgAppend),
        "a lagging target must be sent an AppendEntries at once, even an empty one: its response continues the transfer"
    );
}

#[test]
fn transfer_request_without_leader_3a() {
    let mut node = Node::with_log(1, &[1, 2, 3], &[1], 1);
    let sent = node.exchange(message(MessageType::MsgTransferLeader, 3, 1, 0));
    assert!(sent.is_empty(), "a follower that knows no leader must drop a transfer request, but sent {sent:?}");
}

#[test]
fn continue_transfer_3a() {
    let mut node = leader_with_lagging_follower();
    let raft = node.raft();
    raft.transfer = Some(Transfer::with_target(3));
    for matched in [1, 2, 2] {
        let progress = raft.tracker.get_mut(3).expect("a voter has a progress");
        (progress.matched, progress.next) = (matched, 3);
        let expected = Vec::from_iter((matched == 2).then(|| message(MessageType::MsgTimeoutNow, 1, 3, 1)));
        let outcome = (raft.continue_transfer(3), std::mem::take(&mut raft.msgs));
        assert_eq!(outcome, (matched == 2, expected), "(result, messages) with matchIndex {matched} and last index 2");
        assert_eq!(raft.transfer_target(), Some(3), "the transfer must stay in progress");
    }
}

#[test]
fn transfer_start_3a() {
    let mut node = Node::new(1, &[1, 2, 3]);
    node.force_leader_with_commit();
    for to in [2, 3] {
        node.raw.transfer_leader(to).expect("the target is a voter");
        assert_eq!(node.raw.raft.transfer_target(), Some(to), "the latest request decides the target");
        let (sent, expected) = (node.settle(), message(MessageType::MsgTimeoutNow, 1, to, 1));
        assert!(sent.contains(&expected), "an up-to-date target must be sent MsgTimeoutNow at once, not {sent:?}");
    }
}

#[test]
fn timeout_now_3a() {
    let follower = || Node::with_storage(&Config { pre_vote: true, ..config(1) }, storage(&[1, 2], &[], 1));
    let mut candidate = follower();
    let sent = candidate.exchange(message(MessageType::MsgTimeoutNow, 2, 1, 1));
    let requests: Vec<_> = sent.into_iter().map(|request| (request.msg_type(), request.context)).collect();
    assert_eq!(requests, [(MessageType::MsgRequestVote, CAMPAIGN_TRANSFER.into())], "the election must be forced");

    let mut outdated = follower();
    outdated.raft().log.push(Entry { entry_type: EntryType::EntryConfChange as i32, ..entry(1, 1) });
    outdated.raft().log.commit_to(1);
    for (mut node, case) in [(candidate, "a candidate"), (outdated, "a follower with an unapplied conf change")] {
        let term = node.raw.raft.term();
        node.step(message(MessageType::MsgTimeoutNow, 2, 1, term));
        let outcome = (node.raw.raft.term(), node.raw.raft.unsent());
        assert_eq!(outcome, (term, &[][..]), "(term, messages): {case} must ignore MsgTimeoutNow");
    }
}
