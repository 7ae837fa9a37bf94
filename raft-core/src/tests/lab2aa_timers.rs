//! Project 2AA: timers, and the parts of elections that the store of project 2B relies on.

use std::collections::BTreeSet;

use eraftpb::{ConfState, Message, MessageType};

use super::harness::{Driver, Node, config, message, storage};
use crate::quorum::{Majority, VoteResult};
use crate::{Config, Role};

/// Node 1 of three, in term 2, with the log `1@1`, `2@2`.
fn node(config: &Config) -> Node {
    Node::with_storage(config, storage(&[1, 2, 3], &[1, 2], 2)).driven_by(Driver::Elections)
}

#[test]
fn election_timeout_range_2aa() {
    let timeouts = |count| {
        let mut node = node(&Config { election_tick: 7, ..config(1) });
        Vec::from_iter((0..count).map(|_| {
            node.raft().randomize_election_timeout();
            node.raft().election_timeout
        }))
    };
    assert_eq!(BTreeSet::from_iter(timeouts(500)), BTreeSet::from_iter(7..14), "the timeouts for election_tick 7");
    assert_eq!(timeouts(20), timeouts(20), "the same seed must give the same timeouts: use only self.rng");
}

#[test]
fn election_timer_2aa() {
    let mut node = node(&config(1));
    node.raft().election_timeout = 15;
    for tick in 1..15 {
        let state = (node.raw.tick(), node.raw.raft.election_elapsed, node.raw.raft.role);
        assert_eq!(state, (false, tick, Role::Follower), "(result, election_elapsed, role) on tick {tick} of 15");
    }
}

#[test]
fn heartbeat_interval_2aa() {
    let mut node = node(&Config { heartbeat_tick: 3, ..config(1) });
    node.force_leader();
    for tick in 1..=9 {
        let (result, heartbeats) = (node.raw.tick(), node.settle().len());
        let is_due = tick % 3 == 0;
        let expected = if is_due { 2 } else { 0 };
        assert!(
            heartbeats == expected,
            "with heartbeat_tick 3 and two followers, tick {tick} must send {expected} heartbeats, but sent {heartbeats}"
        );
        assert!(result == is_due, "tick {tick} sent {heartbeats} heartbeats, so it must return {is_due}");
    }
}

#[test]
fn election_tick_result_2aa() {
    let mut node = node(&config(1));
    for tick in 1..=4 * config(1).election_tick {
        let term = node.raw.raft.term();
        let result = node.raw.tick();
        let campaigned = node.raw.raft.term() > term;
        assert!(result == campaigned, "tick {tick} returned {result}; it must return whether it started an election");
    }
    assert!(node.raw.raft.term() > 2, "a follower without a leader must start an election");
}

#[test]
fn new_leader_restarts_timer_2aa() {
    let config = Config { check_quorum: true, ..config(1) };
    let mut node = node(&config);
    node.tick_to_election();
    node.ticks(config.election_tick - 1);
    node.exchange(message(MessageType::MsgRequestVoteResponse, 2, 1, 3));
    assert!(node.raw.raft.is_leader(), "a candidate with two of three votes must become the leader");
    node.ticks(config.election_tick - 1);
    assert!(
        node.raw.raft.is_leader(),
        "the new leader stepped down before its followers had one election timeout to respond: \
         becoming the leader must reset the candidate's timer"
    );
}

#[test]
fn pre_vote_request_term_2aa() {
    let mut stored = storage(&[], &[1, 2, 2, 2], 2);
    stored.set_conf_state(ConfState { voters: vec![1, 2, 5], learners: vec![3], ..ConfState::default() });
    let mut node = Node::with_storage(&Config { pre_vote: true, ..config(1) }, stored).driven_by(Driver::Elections);
    node.ticks(2 * config(1).election_tick - 1);
    let mut sent = node.settle();
    sent.sort_by_key(|request| request.to);
    assert_eq!(node.raw.raft.role(), Role::PreCandidate, "with pre-vote, a timeout must start a pre-vote");
    let receivers: Vec<u64> = sent.iter().map(|request| request.to).collect();
    assert_eq!(receivers, [2, 5], "only the other voters must be asked; node 3 is a learner");
    let expected =
        [2, 5].map(|to| Message { index: 4, log_term: 2, ..message(MessageType::MsgRequestPreVote, 1, to, 3) });
    assert_eq!(sent, expected, "a request must carry the last entry, 4@2, and the type and term that the caller gives");
}

#[test]
fn vote_result_2aa() {
    for size in 1..=5 {
        let voters = Majority::new((1..=size).map(|number| 10 * number));
        for (grants, rejections) in (0..=size).flat_map(|grants| (0..=size - grants).map(move |no| (grants, no))) {
            let result = voters.vote_result(|id| (id <= 10 * (grants + rejections)).then_some(id <= 10 * grants));
            let expected = match (2 * grants > size, 2 * (size - rejections) > size) {
                (true, _) => VoteResult::Won,
                (false, true) => VoteResult::Pending,
                (false, false) => VoteResult::Lost,
            };
            assert!(
                result == expected,
                "with {voters:?}, {grants} grants and {rejections} rejections give {expected:?}, not {result:?}"
            );
        }
    }
}

#[test]
fn heartbeat_commits_last_entry_2aa() {
    let mut node = node(&config(1));
    for (commit, expected) in [(2, 2), (1, 2)] {
        let sent = node.exchange(Message { commit, ..message(MessageType::MsgHeartbeat, 2, 1, 2) });
        assert_eq!(sent, [message(MessageType::MsgHeartbeatResponse, 1, 2, 2)], "every heartbeat gets one response");
        let committed = node.raw.raft.committed();
        assert!(
            committed == expected,
            "the log ends at index 2; after a heartbeat with commit {commit}, the commit index must be {expected}, not {committed}"
        );
    }
}
