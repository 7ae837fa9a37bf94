//! Project 2AB: repairing a follower's log, and replicating under limits.
//!
//! These tests accept both the pipelined design and the paper's.

use eraftpb::{Entry, Message, MessageType, Snapshot};

use super::harness::{Driver, Network, Node, accept, config, entries, entry, logger, message, storage};
use crate::{Config, Error, MemStorage, RaftState, RawNode, Result, Storage};

fn node_with_log(terms: &[u64], term: u64) -> Node {
    Node::with_log(1, &[1, 2], terms, term).driven_by(Driver::Replication)
}

#[test]
fn log_append_2ab() {
    for ((index, term), new, expected) in [
        ((3, 2), vec![entry(4, 3)], (Some(4), vec![1, 2, 2, 3], 3)),
        ((1, 1), vec![entry(2, 3)], (Some(2), vec![1, 3], 2)),
        ((1, 1), vec![entry(2, 2)], (Some(2), vec![1, 2, 2], 2)),
        ((1, 1), vec![], (Some(1), vec![1, 2, 2], 1)),
        ((2, 1), vec![entry(3, 3)], (None, vec![1, 2, 2], 0)),
        ((4, 2), vec![], (None, vec![1, 2, 2], 0)),
    ] {
        let mut node = node_with_log(&[1, 2, 2], 3);
        let terms: Vec<u64> = new.iter().map(|entry| entry.term).collect();
        let case = format!("the log [1, 2, 2] gets the terms {terms:?} after {index}@{term}, with leaderCommit 3");
        let result = node.raft().log.maybe_append(index, term, 3, new);
        assert_eq!((result, node.log_terms(), node.raw.raft.committed()), expected, "(result, log, commit): {case}");
    }
}

#[test]
fn overlapping_append_2ab() {
    let mut node = node_with_log(&[1, 1], 1);
    node.step(Message { entries: entries(&[1, 1, 1]), ..message(MessageType::MsgAppend, 2, 1, 1) });
    let work = node.take_work().expect("an AppendEntries must get a response");
    let written: Vec<u64> = work.entries.iter().map(|entry| entry.index).collect();
    assert!(written == [3], "the log has entries 1 and 2 already, so only entry 3 must be written, not {written:?}");
}

#[test]
fn find_conflict_by_term_2ab() {
    let terms = [1, 1, 3, 3, 5];
    let mut node = node_with_log(&terms, 5);
    for (other, expected) in
        [((5, 5), (5, 5)), ((4, 3), (4, 3)), ((5, 4), (4, 3)), ((5, 2), (2, 1)), ((9, 6), (5, 5)), ((2, 0), (0, 0))]
    {
        let found = node.raft().log.find_conflict_by_term(other.0, other.1);
        assert!(
            found == expected,
            "in a log with the terms {terms:?}, the last (index, term) that can match a log with {other:?} is \
             {expected:?}, not {found:?}"
        );
    }
    node.raw.mut_store().compact(4);
    let found = node.raft().log.find_conflict_by_term(5, 2);
    assert_eq!(found, (3, 0), "the terms up to index 3 are compacted, so the search must end there with term 0");
}

#[test]
fn rejection_hint_2ab() {
    // The follower's log is too short in the first case, and has a conflicting suffix in the second.
    for (terms, (index, log_term), may_match) in [([1, 1, 2, 2], (6, 3), 4), ([1, 1, 3, 3], (4, 2), 2)] {
        let mut node = node_with_log(&terms, 4);
        let sent = node.exchange(Message { index, log_term, ..message(MessageType::MsgAppend, 2, 1, 4) });
        let [response] = &sent[..] else { panic!("an AppendEntries must get one response, not {sent:?}") };
        let case = format!("a log with the terms {terms:?} and a request with the previous entry {index}@{log_term}");
        assert!(response.reject, "{case} fail the consistency check");
        let hint = response.reject_hint;
        assert!(
            (may_match..index).contains(&hint),
            "{case} may match up to index {may_match}: the hint must be in {may_match}..{index}, but is {hint}"
        );
        assert!(
            response.log_term == 0 || Some(response.log_term) == node.raw.raft.log_term(hint),
            "the hint's term must be 0 or the term of the follower's entry {hint}, but is {}",
            response.log_term
        );
    }
}

#[test]
fn rejection_without_term_2ab() {
    let mut node = node_with_log(&[1; 6], 1);
    node.force_leader();
    let rejection =
        Message { reject: true, index: 6, reject_hint: 3, ..message(MessageType::MsgAppendResponse, 2, 1, 2) };
    let previous: Vec<u64> = node.exchange(rejection).iter().map(|append| append.index).collect();
    assert!(
        previous == [3],
        "a hint of 3 with log_term 0 rules out no index below 3: the leader must probe once with previous index 3, \
         but used {previous:?}"
    );

    node.raft().tracker.get_mut(2).expect("a voter has a progress").matched = 2;
    let rejection = Message { reject: true, index: 3, ..message(MessageType::MsgAppendResponse, 2, 1, 2) };
    let previous: Vec<u64> = node.exchange(rejection).iter().map(|append| append.index).collect();
    assert_eq!(previous, [2], "with matchIndex 2, a hint of 0 must cause one probe with previous index 2");
}

#[test]
fn probe_of_complete_follower_2ab() {
    let mut network = Network::of(2).driven_by(Driver::Replication);
    network.campaign(1);
    network.node(1).raw.report_unreachable(2);
    network.beat(1);
    network.propose(1, b"x");
    assert_eq!(
        network.node(2).raw.raft.last_index(),
        2,
        "the proposal was not sent: in Probe, an acknowledgement equal to matchIndex must resume replication"
    );
}

#[test]
fn catch_up_in_several_appends_2ab() {
    let node = |id, terms: &[u64]| {
        Node::with_storage(&Config { max_size_per_msg: 1, ..config(id) }, storage(&[1, 2, 3], terms, 1))
    };
    let mut network = Network::new([node(1, &[1; 5]), node(2, &[1; 5]), node(3, &[])]).driven_by(Driver::Replication);
    network.campaign(1);
    let last = network.node(3).raw.raft.last_index();
    assert!(
        last == 6,
        "with one entry per request, the follower stopped at index {last} of 6: an acknowledgement must cause the \
         missing entries to be sent, even if it commits nothing"
    );
    let largest = network.sent.iter().map(|message| message.entries.len()).max();
    assert!(largest == Some(1), "a request must respect max_size_per_msg, but one had {largest:?} entries");
}

/// Calls `send_append`, and checks that its result says whether it sent a message.
fn check_send_append(raw: &mut RawNode<impl Storage>, if_empty: bool, case: &str) {
    raw.raft.msgs.clear();
    let result = raw.raft.send_append(2, if_empty);
    let sent = raw.raft.msgs.len();
    assert!(result == (sent > 0), "{case}, send_append sent {sent} messages but returned {result}");
}

/// A log whose entries cannot be read.
struct Unreadable(MemStorage);

impl Storage for Unreadable {
    fn initial_state(&self) -> Result<RaftState> {
        self.0.initial_state()
    }

    fn entries(&self, _: u64, _: u64, _: u64) -> Result<Vec<Entry>> {
        Err(Error::Storage("the disk failed".into()))
    }

    fn term(&self, index: u64) -> Result<u64> {
        self.0.term(index)
    }

    fn first_index(&self) -> Result<u64> {
        self.0.first_index()
    }

    fn last_index(&self) -> Result<u64> {
        self.0.last_index()
    }

    fn snapshot(&self, _: u64, _: u64) -> Result<Snapshot> {
        Err(Error::SnapshotTemporarilyUnavailable)
    }
}

#[test]
fn send_append_result_2ab() {
    let config = Config { max_size_per_msg: 100, max_inflight_bytes: 100, ..config(1) };
    let mut node = Node::with_storage(&config, storage(&[1, 2], &[], 0)).driven_by(Driver::Replication);
    node.force_leader_with_commit();
    node.propose(b"small");
    check_send_append(&mut node.raw, false, "with a new entry");
    let small = node.raw.raft.msgs.pop().expect("a follower that is not paused must be sent a new entry");
    node.propose(&[0; 200]);
    node.settle();
    node.propose(b"waiting");
    // The large entry alone still fills the window.
    node.step(accept(&small));
    check_send_append(&mut node.raw, false, "with a full window");

    let stored = Unreadable(storage(&[1, 2], &[1, 1], 1));
    let mut raw = RawNode::new(&config, stored, &logger()).expect("the configuration is valid");
    raw.raft.become_candidate();
    raw.raft.become_leader();
    raw.raft.tracker.get_mut(2).expect("a voter has a progress").next = 1;
    check_send_append(&mut raw, true, "with an unreadable log");
    assert_eq!(raw.raft.msgs, [], "nothing must be sent if the log cannot be read");
}
