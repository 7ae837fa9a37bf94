//! A leader whose owner sends the entries that lagging followers need.

use eraftpb::{Message, MessageType};

use super::harness::{Node, accept, message};

/// The previous index and the number of entries of each AppendEntries to node 3.
fn appends(messages: &[Message]) -> Vec<(u64, usize)> {
    let appends = messages.iter().filter(|sent| sent.to == 3 && sent.msg_type() == MessageType::MsgAppend);
    appends.map(|append| (append.index, append.entries.len())).collect()
}

fn leader_that_holds_node_3() -> (Node, Vec<Message>) {
    let mut node = Node::new(1, &[1, 2, 3]);
    node.force_leader_with_commit();
    node.raw.defer_entries(vec![3]);
    node.propose(b"x");
    let sent = node.settle();
    assert_eq!(appends(&sent), []);
    (node, sent)
}

#[test]
fn a_released_follower_gets_uncommitted_entries_at_once() {
    let (mut node, _) = leader_that_holds_node_3();
    node.raw.defer_entries(Vec::new());
    assert_eq!(appends(&node.settle()), [(1, 1)]);
}

#[test]
fn only_the_owner_sends_committed_entries() {
    let (mut node, sent) = leader_that_holds_node_3();
    node.exchange(accept(&sent[0]));
    node.raw.defer_entries(Vec::new());
    node.propose(b"y");
    assert_eq!(appends(&node.settle()), []);

    node.raw.report_unreachable(3);
    assert_eq!(node.raw.deferred_index(3), None, "the match index is unknown");
    let probe = node.exchange(message(MessageType::MsgHeartbeatResponse, 3, 1, sent[0].term));
    assert_eq!(appends(&probe), [(1, 0)]);
    node.exchange(accept(&probe[0]));
    assert_eq!(node.raw.deferred_index(3), Some(2));

    let log = node.raft().log_entries(2, 4, u64::MAX).unwrap();
    assert!(!node.raw.send_entries(3, log[1..].to_vec()));
    assert!(node.raw.send_entries(3, log[..1].to_vec()));
    assert_eq!(appends(&node.settle()), [(1, 1), (2, 1)], "the uncommitted entry follows");
}
