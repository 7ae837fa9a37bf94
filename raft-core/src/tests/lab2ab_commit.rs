//! Project 2AB: how the commit index is computed and announced.

use super::harness::{Driver, Node, accept};
use crate::quorum::Majority;

#[test]
fn quorum_index_2ab() {
    for size in 1..=9 {
        let voters: Vec<u64> = (1..=size).collect();
        let mut node = Node::new(1, &voters);
        // The matchIndex values are 1 to `size`, rotated so that they are not sorted.
        for id in voters {
            node.raft().tracker.get_mut(id).expect("a voter has a progress").maybe_update((id + 1) % size + 1);
        }
        let (found, expected) = (node.raw.raft.tracker().committed_index(), size.div_ceil(2));
        assert!(found == expected, "with matchIndex 1 to {size}, a majority has reached index {expected}, not {found}");
    }
    let found = Majority::new([2, 5, 9]).committed_index(|id| (id == 2).then_some(7));
    assert_eq!(found, 0, "one of three voters has index 7, and None counts as 0 for the others");
}

#[test]
fn commit_rule_2ab() {
    let mut node = Node::with_log(1, &[1, 2, 3], &[1, 2, 2], 2);
    for (index, expected, committed, case) in [
        (1, false, 0, "an entry of an earlier term"),
        (2, true, 2, "an uncommitted entry of the current term"),
        (2, false, 2, "the commit index itself"),
    ] {
        assert!(
            node.raft().log.maybe_commit(index, 2) == expected,
            "log.maybe_commit must return {expected} for {case}"
        );
        assert_eq!(node.raw.raft.committed(), committed, "the commit index after log.maybe_commit for {case}");
    }
}

#[test]
fn commit_result_2ab() {
    let mut node = Node::new(1, &[1, 2, 3]);
    node.raft().become_candidate();
    node.raft().become_leader();
    let (_, no_op) = node.raft().log.next_unstable(1);
    node.raw.mut_store().append(&no_op);
    node.raft().on_persisted(1);
    assert!(!node.raft().maybe_commit(), "maybe_commit must return false while only the leader has the entry");
    assert!(node.raft().appends_due, "the no-op entry is still to be sent, so appends_due must stay set");
    node.raft().tracker.get_mut(2).expect("a voter has a progress").maybe_update(1);
    assert!(node.raft().maybe_commit(), "maybe_commit must return true when the commit index advances");
    assert!(!node.raft().maybe_commit(), "maybe_commit must return false if everything is committed already");
}

#[test]
fn leader_write_completes_quorum_2ab() {
    for proposes_meanwhile in [false, true] {
        let mut node = Node::new(1, &[1, 2]).driven_by(Driver::Replication);
        node.force_leader_with_commit();
        node.propose(b"x");
        // The follower acknowledges entry 2 while the leader's own write of it is still in progress.
        let write = node.take_work().expect("a proposal must be written and sent");
        write.messages.iter().for_each(|append| node.step(accept(append)));
        node.take_work();
        assert_eq!(node.raw.raft.committed(), 1, "an entry on one of two disks must not be committed");
        if proposes_meanwhile {
            node.propose(b"y");
        }
        node.do_work(write);
        assert_eq!(
            node.raw.raft.committed(),
            2,
            "the leader's write completes the quorum, so entry 2 must be committed"
        );
        assert!(
            node.settle().iter().any(|message| message.commit == 2),
            "the leader's own write advanced the commit index, but it was not sent to the follower"
        );
    }
}
