//! Project 2AB: which AppendEntries requests a leader sends.

use eraftpb::{Message, MessageType};

use super::harness::{Node, config, entry, message, storage};
use crate::Config;
use crate::progress::ProgressState;

/// A new leader of term 3 that has sent nothing. Its log is `1@1`, `2@1`, `3@2` and the no-op `4@3`.
fn leader(config: &Config, voters: &[u64]) -> Node {
    let mut node = Node::with_storage(config, storage(voters, &[1, 1, 2], 2));
    node.raft().become_candidate();
    node.raft().become_leader();
    node
}

/// Empties the outbox, and returns the indices of each request's entries.
fn take_requests(node: &mut Node) -> Vec<Vec<u64>> {
    node.raft().msgs.drain(..).map(|append| append.entries.iter().map(|entry| entry.index).collect()).collect()
}

#[test]
fn send_append_fields_2ab() {
    let mut node = leader(&Config { tell_only_applied: true, ..config(1) }, &[1, 2]);
    let raft = node.raft();
    raft.log.commit_to(2);
    raft.visible = 1;
    raft.tracker.get_mut(2).expect("a voter has a progress").next = 3;
    raft.send_append(2, false);
    let entries = vec![entry(3, 2), entry(4, 3)];
    let expected = Message { index: 2, log_term: 1, entries, commit: 1, ..message(MessageType::MsgAppend, 1, 2, 3) };
    assert_eq!(raft.msgs, [expected], "nextIndex is 3, the commit index is 2, and commit_to_send() is 1");
}

#[test]
fn broadcast_append_2ab() {
    let mut node = leader(&config(4), &[2, 4, 7, 9]);
    let raft = node.raft();
    raft.tracker.get_mut(7).expect("a voter has a progress").paused = true;
    raft.broadcast_append();
    raft.msgs.sort_by_key(|append| append.to);
    let receivers: Vec<u64> = raft.msgs.iter().map(|append| append.to).collect();
    assert_eq!(receivers, [2, 9], "the followers 2, 7 and 9 lack one entry, and 7 is paused");
}

#[test]
fn flow_control_2ab() {
    // A request holds one entry, and either limit makes the window hold three proposals.
    for (max_inflight_msgs, max_inflight_bytes) in [(3, 0), (256, 2500)] {
        let config = Config { max_size_per_msg: 1, max_inflight_msgs, max_inflight_bytes, ..config(1) };
        let case = format!("with max_inflight_msgs {max_inflight_msgs} and max_inflight_bytes {max_inflight_bytes}");
        let ack = |index| Message { index, ..message(MessageType::MsgAppendResponse, 2, 1, 3) };
        let mut node = leader(&config, &[1, 2]);
        node.step(ack(4));
        node.raft().msgs.clear();
        (0..6).for_each(|_| node.propose(&[0; 1000]));
        node.raft().send_append(2, false);
        assert_eq!(take_requests(&mut node), [[5]], "a request must start at nextIndex and respect max_size_per_msg");
        let progress = node.raft().tracker.get(2).expect("a voter has a progress");
        if progress.state == ProgressState::Probe {
            return; // The paper's design has no window.
        }
        assert_eq!(progress.next, 6, "in Replicate, send_append must advance nextIndex: see on_append_sent");
        node.raft().flush();
        assert_eq!(take_requests(&mut node), [[6], [7]], "a broadcast must fill the window, {case}");
        node.step(ack(5));
        node.raft().flush();
        assert_eq!(take_requests(&mut node), [[8]], "acknowledging one request must free one slot, {case}");
        for (if_empty, expected) in [(false, vec![]), (true, vec![vec![]])] {
            node.raft().tracker.get_mut(2).expect("a voter has a progress").paused = false;
            node.raft().send_append(2, if_empty);
            assert_eq!(take_requests(&mut node), expected, "the window is full and if_empty is {if_empty}, {case}");
        }
    }
}
