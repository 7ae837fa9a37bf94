//! Project 2AA: the state of a node after a role change.

use super::harness::Node;
use crate::Role;
use crate::quorum::VoteResult;

#[test]
fn become_follower_2aa() {
    for (term, leader, vote) in [(2, 3, 1), (2, 0, 1), (3, 2, 0)] {
        let mut node = Node::with_log(1, &[1, 2, 3], &[1], 2);
        let raft = node.raft();
        (raft.role, raft.vote, raft.election_elapsed) = (Role::Candidate, 1, 5);
        raft.become_follower(term, leader);
        let case = format!("after become_follower({term}, {leader}) on a candidate of term 2");
        let state = (raft.role, raft.term, raft.leader_id, raft.vote);
        assert_eq!(state, (Role::Follower, term, leader, vote), "(role, term, leader, vote) {case}");
        assert_eq!(raft.election_elapsed, 0, "the election timer {case}");
    }
}

#[test]
fn become_candidate_2aa() {
    let mut node = Node::with_log(1, &[1, 2, 3], &[1], 2);
    let raft = node.raft();
    raft.leader_id = 2;
    for term in [3, 4] {
        raft.election_elapsed = 5;
        raft.become_candidate();
        let state = (raft.role, raft.term, raft.leader_id, raft.vote);
        assert_eq!(state, (Role::Candidate, term, 0, 1), "a new candidate's (role, term, leader, vote)");
        assert_eq!(raft.election_elapsed, 0, "the election timer must restart");
        assert_eq!(raft.msgs, [], "become_candidate must send nothing");
        assert_eq!(raft.tracker.vote_result(), VoteResult::Pending, "the votes of an earlier term must not count");
        for voter in [2, 3] {
            raft.tracker.record_vote(voter, false);
        }
    }
}
