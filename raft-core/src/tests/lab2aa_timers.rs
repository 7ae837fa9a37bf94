//! Project 2AA: timers, and the parts of elections that the store of project 2B relies on.

use eraftpb::{Message, MessageType};

use super::harness::{Driver, Node, config, message, storage};
use crate::quorum::VoteResult;
use crate::{Config, Role};

/// Node 1 of three, in term 2, with the log `1@1`, `2@2`.
fn node(config: &Config) -> Node {
    Node::with_storage(config, storage(&[1, 2, 3], &[1, 2], 2)).driven_by(Driver::Elections)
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
    let mut node = node(&Config { pre_vote: true, ..config(1) });
    let mut sent = node.exchange(message(MessageType::MsgHup, 1, 1, 0));
    sent.sort_by_key(|request| request.to);
    assert!(node.raw.raft.role() == Role::PreCandidate, "with pre-vote, a campaign must start with a pre-vote");
    let expected =
        [2, 3].map(|to| Message { index: 2, log_term: 2, ..message(MessageType::MsgRequestPreVote, 1, to, 3) });
    assert_eq!(sent, expected, "a request must carry the type and the term that request_votes is given, not self.term");
}

#[test]
fn vote_result_2aa() {
    for size in 1..=5 {
        let voters: Vec<u64> = (1..=size).collect();
        for (grants, rejections) in (0..=size).flat_map(|grants| (0..=size - grants).map(move |no| (grants, no))) {
            let mut node = Node::new(1, &voters);
            let votes = (1..=grants + rejections).map(|id| node.raft().tracker.record_vote(id, id <= grants));
            let result = votes.collect::<Vec<_>>().pop().unwrap_or(VoteResult::Pending);
            let expected = match (2 * grants > size, 2 * (size - rejections) > size) {
                (true, _) => VoteResult::Won,
                (false, true) => VoteResult::Pending,
                (false, false) => VoteResult::Lost,
            };
            assert!(
                result == expected,
                "with {size} voters, {grants} grants and {rejections} rejections, the election is {expected:?}, not {result:?}"
            );
        }
    }
}

#[test]
fn heartbeat_commits_last_entry_2aa() {
    let mut node = node(&config(1));
    for (commit, expected) in [(2, 2), (1, 2)] {
        node.exchange(Message { commit, ..message(MessageType::MsgHeartbeat, 2, 1, 2) });
        let committed = node.raw.raft.committed();
        assert!(
            committed == expected,
            "the log ends at index 2; after a heartbeat with commit {commit}, the commit index must be {expected}, not {committed}"
        );
    }
}
