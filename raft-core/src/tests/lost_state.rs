//! The evidence that a member has lost durable state.

use eraftpb::{Message, MessageType};

use super::harness::{Node, entry, message};

fn heartbeat(term: u64, commit: u64) -> Message {
    Message { commit, ..message(MessageType::MsgHeartbeat, 2, 1, term) }
}

#[test]
fn a_heartbeat_proves_the_loss_of_entries_and_of_the_term_in_which_they_were_acknowledged() {
    let node = Node::with_log(1, &[1, 2, 3], &[1, 1, 2], 2);
    for (term, commit, lost) in [(2, 3, None), (2, 4, Some(4)), (3, 0, None), (3, 2, Some(2)), (1, 9, None)] {
        assert_eq!(node.raw.raft.lost_entries(&heartbeat(term, commit)), lost, "commit {commit} in term {term}");
    }
    // An append's commit index is the leader's own.
    let append = Message { commit: 9, ..message(MessageType::MsgAppend, 2, 1, 2) };
    assert_eq!(node.raw.raft.lost_entries(&append), None);
    assert_eq!(node.raw.raft.lost_entries(&Message { to: 3, ..heartbeat(2, 4) }), None);
}

#[test]
fn a_conflict_with_a_committed_entry_is_reported_even_if_that_is_compacted() {
    for is_compacted in [false, true] {
        let mut node = Node::with_log(1, &[1, 2, 3], &[1, 1, 1, 1], 1);
        node.exchange(heartbeat(1, 4));
        if is_compacted {
            node.raw.mut_store().compact(4);
        }
        let append = |term| Message {
            index: 1,
            log_term: 1,
            entries: vec![entry(2, term)],
            ..message(MessageType::MsgAppend, 3, 1, 2)
        };
        assert_eq!((node.exchange(append(1)).len(), node.raw.raft.conflicts_with_leader()), (1, false));
        assert_eq!((node.exchange(append(2)).len(), node.raw.raft.conflicts_with_leader()), (0, true));
        let agreeing = Message { index: 4, log_term: 1, ..message(MessageType::MsgAppend, 2, 1, 2) };
        assert_eq!((node.exchange(agreeing).len(), node.raw.raft.conflicts_with_leader()), (1, false));
    }
}

#[test]
fn a_conflict_at_the_commit_index_is_reported() {
    let mut node = Node::with_log(1, &[1, 2, 3], &[1, 1, 1, 1], 1);
    node.exchange(heartbeat(1, 4));
    let probe = Message { index: 4, log_term: 2, ..message(MessageType::MsgAppend, 3, 1, 2) };
    assert_eq!((node.exchange(probe).len(), node.raw.raft.conflicts_with_leader()), (0, true));
}

#[test]
fn a_second_leader_of_a_term_is_reported() {
    let mut node = Node::new(1, &[1, 2, 3]);
    node.force_leader();
    assert!(!node.raw.raft.conflicts_with_leader());
    node.step(heartbeat(node.raw.raft.term(), 0));
    assert!(node.raw.raft.conflicts_with_leader());
}
