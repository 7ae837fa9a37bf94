//! Project 3A: the steps of a conf change, each on its own.

use bytes::Bytes;
use eraftpb::ConfChangeType::AddNode;

use super::harness::{Node, change, config, storage};
use crate::progress::ProgressState;
use crate::{Config, Error};

#[test]
fn conf_change_pending_3a() {
    let mut node = Node::with_log(1, &[1, 2, 3], &[1, 1, 1], 1);
    node.raft().pending_conf_index = 2;
    node.raft().log.commit_to(3);
    node.raw.ready();
    for applied in 0..=3 {
        node.raft().log.applied_to(applied);
        let is_pending = node.raft().is_conf_change_pending();
        assert_eq!(is_pending, applied < 2, "pending_conf_index is 2, with 3 committed and {applied} applied");
    }
}

#[test]
fn conf_change_proposal_3a() {
    let mut node = Node::with_storage(&Config { max_uncommitted_size: 1, ..config(1) }, storage(&[1], &[], 0));
    node.force_leader();
    node.propose(b"over the limit");
    let before = node.raft().pending_conf_index;
    let result = node.raw.propose_conf_change(Bytes::new(), change(AddNode, 2));
    assert!(matches!(result, Err(Error::ProposalDropped)), "the error of propose must be returned, not {result:?}");
    assert_eq!(node.raft().pending_conf_index, before, "a dropped proposal must not change pending_conf_index");
    node.settle();
    let position = node.raw.propose_conf_change(Bytes::new(), change(AddNode, 2)).expect("nothing is pending");
    assert_eq!((position, node.raft().pending_conf_index), ((3, 1), 3), "((index, term), pending_conf_index)");
}

#[test]
fn new_member_progress_3a() {
    for (terms, allowed) in [(vec![], 1..=1), (vec![1, 1, 1], 3..=4)] {
        let mut node = Node::with_log(1, &[1, 2], &terms, 1);
        node.raft().add_node(5);
        let progress = node.raft().tracker.get(5).expect("a follower must track a new member too");
        assert_eq!((progress.state, progress.matched), (ProgressState::Probe, 0), "a new member's (state, matchIndex)");
        let (last, next) = (terms.len(), progress.next);
        assert!(allowed.contains(&next), "with last index {last}, nextIndex must be in {allowed:?}, but is {next}");
    }
}

#[test]
fn removed_member_progress_3a() {
    let mut node = Node::new(1, &[1, 2, 3]);
    for (removed, expected) in [(2, vec![1, 3]), (1, vec![3])] {
        node.raft().remove_node(removed);
        let tracked: Vec<u64> = node.raft().tracker.iter().map(|(id, _)| id).collect();
        assert_eq!(tracked, expected, "the members that follower 1 tracks after remove_node({removed})");
    }
}
