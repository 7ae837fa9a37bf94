//! Project 2C, the part in raft: snapshots.

use eraftpb::{ConfState, HardState, Message, MessageType, Snapshot, SnapshotMetadata};

use super::harness::{Network, Node, accept, config, entries, entry, message, storage};
use crate::{Config, MemStorage, Storage, progress::ProgressState};

pub fn snapshot(index: u64, term: u64, voters: &[u64]) -> Snapshot {
    let conf_state = ConfState { voters: voters.to_vec(), ..ConfState::default() };
    Snapshot { metadata: Some(SnapshotMetadata { conf_state: Some(conf_state), index, term }), ..Snapshot::default() }
}

fn snapshot_message(snapshot: Snapshot, term: u64) -> Message {
    Message { snapshot: Some(snapshot.into()), ..message(MessageType::MsgSnapshot, 2, 1, term) }
}

fn members(node: &Node) -> Vec<u64> {
    node.raw.raft.tracker().iter().map(|(id, _)| id).collect()
}

/// A leader that continues from a snapshot at (11, 11).
fn leader_with_snapshot() -> Node {
    let mut stored = MemStorage::new();
    stored.apply_snapshot(snapshot(11, 11, &[1, 2])).expect("newer than nothing");
    let mut node = Node::with_storage(&Config { applied: 11, ..config(1) }, stored);
    node.force_leader();
    node
}

/// A log that is compacted up to index 11, in a storage that has no snapshot yet.
fn compacted_without_snapshot() -> MemStorage {
    let mut stored = MemStorage::new();
    stored.set_conf_state(ConfState { voters: vec![1, 2], ..ConfState::default() });
    stored.append(&entries(&[1; 12]));
    stored.compact(11);
    stored
}

#[test]
fn restore_snapshot_2c() {
    let mut node = Node::new(1, &[1, 2]);
    assert!(node.raft().restore(snapshot(11, 11, &[1, 2, 3]).into()));
    let raft = &node.raw.raft;
    assert_eq!((raft.last_index(), raft.log_term(11), raft.committed()), (11, Some(11), 11));
    assert_eq!(members(&node), [1, 2, 3]);
    assert!(!node.raft().restore(snapshot(11, 11, &[1, 2, 3]).into()), "once is enough");
}

#[test]
fn restore_ignore_snapshot_2c() {
    let mut stored = storage(&[1, 2], &[1, 1, 1], 1);
    stored.set_hard_state(HardState { term: 1, vote: 0, commit: 3 });
    let mut node = Node::with_storage(&config(1), stored);
    for index in [2, 3] {
        let answers = node.exchange(snapshot_message(snapshot(index, 1, &[1, 2]), 1));
        assert_eq!((answers[0].index, answers[0].reject), (3, false), "answered with the commit index");
        assert_eq!((node.raw.raft.committed(), node.raw.raft.last_index()), (3, 3));
    }
    node.raft().handle_snapshot(message(MessageType::MsgSnapshot, 2, 1, 1));
    let responses = Vec::from_iter(node.settle().iter().map(|m| (m.msg_type(), m.to, m.index, m.reject)));
    assert_eq!(responses, [(MessageType::MsgAppendResponse, 2, 3, false)], "wrong response to an empty MsgSnapshot");
    assert_eq!(node.snapshots, []);
}

#[test]
fn restore_old_snapshot_2c() {
    let mut stored = MemStorage::new();
    stored.apply_snapshot(snapshot(11, 11, &[1, 2])).expect("newer than nothing");
    stored.append(&[entry(12, 11)]);
    stored.set_hard_state(HardState { term: 11, vote: 0, commit: 12 });
    let mut node = Node::with_storage(&Config { applied: 11, ..config(1) }, stored);
    // Of index 10 this log has forgotten even the term.
    node.exchange(snapshot_message(snapshot(10, 11, &[1, 2]), 11));
    assert_eq!((node.raw.raft.last_index(), node.raw.raft.committed()), (12, 12));
    assert_eq!(node.snapshots, []);
}

#[test]
fn restore_one_at_a_time_2c() {
    let mut node = Node::new(1, &[1, 2]);
    node.step(snapshot_message(snapshot(11, 11, &[1, 2]), 11));
    let first = node.raw.ready();
    assert!(first.snapshot.is_some());
    node.step(snapshot_message(snapshot(12, 11, &[1, 2]), 11));
    assert!(node.raw.ready().snapshot.is_none(), "the first one is still being written");
    assert_eq!(node.raw.raft.last_index(), 11);
}

#[test]
fn provide_snap_2c() {
    let mut node = leader_with_snapshot();
    // The follower has nothing at all; what it needs is compacted.
    let refused =
        Message { index: 11, reject: true, reject_hint: 0, ..message(MessageType::MsgAppendResponse, 2, 1, 1) };
    let term = node.raw.raft.term();
    let sent = node.exchange(Message { term, ..refused });
    assert_eq!(sent.iter().map(Message::msg_type).collect::<Vec<_>>(), [MessageType::MsgSnapshot]);
    assert_eq!(sent[0].snapshot.as_ref().and_then(|s| s.metadata.as_ref()).map(|m| m.index), Some(11));
    node.propose(b"x");
    node.step(message(MessageType::MsgHeartbeatResponse, 2, 1, term));
    assert_eq!(node.settle(), [], "one snapshot, and nothing else while it is on its way");
}

#[test]
fn restore_from_snap_msg_2c() {
    let mut node = Node::new(1, &[1, 2]);
    node.exchange(snapshot_message(snapshot(11, 11, &[1, 2]), 11));
    assert_eq!((node.raw.raft.leader_id(), node.raw.raft.term()), (2, 11));
}

#[test]
fn restore_from_snap_with_overlaping_peers_msg_2c() {
    let mut node = Node::new(2, &[1, 2, 3]);
    let restore = Message { to: 2, from: 3, ..snapshot_message(snapshot(11, 11, &[2, 3, 4]), 11) };
    node.exchange(restore);
    assert_eq!(members(&node), [2, 3, 4], "replaced, not merged");
    assert_eq!(node.raw.store().initial_state().expect("memory").conf_state.voters, [2, 3, 4]);
}

#[test]
fn slow_node_restore_2c() {
    let mut network = Network::of(3);
    network.campaign(1);
    network.isolate(3);
    for _ in 0..101 {
        network.propose(1, b"x");
    }
    let leader = network.node(1);
    let applied = leader.raw.raft.applied();
    leader.raw.mut_store().create_snapshot(applied, Default::default()).expect("in the log");
    leader.raw.mut_store().compact(applied);
    network.heal();
    network.beat(1);
    network.beat(1); // The member has answered: now it gets its snapshot.
    let follower = network.node(3);
    assert_eq!(follower.snapshots.len(), 1);
    assert_eq!(follower.raw.raft.committed(), applied);
    network.propose(1, b"y");
    assert_eq!(network.committed(3), network.committed(1), "from then on the log is enough");
    assert_eq!(network.node(3).raw.raft.applied(), applied + 1);
    assert_eq!(network.node(1).raw.status().members[&3].state, "replicate");
}

#[test]
fn no_entries_are_appended_while_a_snapshot_is_pending_2c() {
    let mut node = Node::new(1, &[1, 2]);
    node.step(snapshot_message(snapshot(11, 3, &[1, 2]), 4));
    let pending = node.raw.ready();
    assert_eq!(
        (pending.snapshot.is_some(), pending.must_sync, pending.committed_entries.len()),
        (true, true, 0),
        "the Ready must have the snapshot, must_sync, and no committed entries"
    );
    assert_eq!(pending.messages, [], "the response must wait until the snapshot is durable");
    node.step(snapshot_message(snapshot(20, 4, &[1, 2]), 4));
    let append =
        Message { index: 11, log_term: 3, entries: vec![entry(12, 4)], ..message(MessageType::MsgAppend, 2, 1, 4) };
    node.step(append.clone());
    node.step(Message { index: 12, log_term: 4, entries: Vec::new(), ..append.clone() });
    let next = node.raw.ready();
    assert_eq!(
        (next.snapshot.clone(), next.entries.len()),
        (None, 0),
        "R-SNAP-ONE: neither a snapshot nor entries may follow a pending snapshot; see the addition to handle_append"
    );
    assert_eq!(
        next.persisted_messages.iter().map(|m| (m.index, m.reject)).collect::<Vec<_>>(),
        [(11, false); 3],
        "each request must get a successful response with the commit index"
    );
    node.write(&pending);
    node.raw.advance(pending);
    node.raw.advance(next);
    assert_eq!(
        (node.raw.raft.applied(), node.raw.raft.persisted()),
        (11, 11),
        "after advance, the snapshot must count as applied and durable"
    );
    node.exchange(append);
    assert_eq!(node.raw.raft.last_index(), 12, "entries must be accepted again once the snapshot is durable");
    let late = Message { index: 5, log_term: 3, ..message(MessageType::MsgAppend, 2, 1, 4) };
    let responses = Vec::from_iter(node.exchange(late).iter().map(|m| (m.index, m.reject)));
    assert_eq!(responses, [(11, false)], "a compacted prevLogIndex needs a successful response with the commit index");
}

#[test]
fn a_snapshot_replaces_the_log_only_if_the_follower_needs_it_2c() {
    let mut for_learner = snapshot(11, 2, &[2, 3]);
    for_learner.metadata.as_mut().unwrap().conf_state.as_mut().unwrap().learners.push(1);
    // The log has four entries of term 1, and the first is committed. The result, commit index and last index follow.
    for (case, offered, is_restored, committed, last) in [
        ("is already committed", snapshot(1, 1, &[1, 2]), false, 1, 4),
        ("ends with an entry of the log", snapshot(2, 1, &[1, 2, 3]), false, 2, 4),
        ("conflicts with the log", snapshot(2, 2, &[1, 2]), true, 2, 2),
        ("does not have this node as a member", snapshot(11, 2, &[2, 3]), false, 1, 4),
        ("has this node as a learner", for_learner, true, 11, 11),
    ] {
        let follower = || {
            let mut stored = storage(&[1, 2], &[1, 1, 1, 1], 2);
            stored.set_hard_state(HardState { term: 2, vote: 0, commit: 1 });
            Node::with_storage(&config(1), stored)
        };
        let result = follower().raft().restore(offered.clone().into());
        assert_eq!(result, is_restored, "wrong result of restore for a snapshot that {case}");
        let mut node = follower();
        let responses: Vec<_> =
            node.exchange(snapshot_message(offered, 2)).iter().map(|m| (m.index, m.reject)).collect();
        let log = (node.raw.raft.committed(), node.raw.raft.last_index());
        assert_eq!(log, (committed, last), "wrong commit index or last index after a snapshot that {case}");
        if !is_restored {
            assert_eq!(members(&node), [1, 2], "a snapshot that {case} must not change the configuration");
        }
        assert_eq!(
            responses,
            [(committed, false)],
            "a snapshot that {case} must be acknowledged with the commit index"
        );
    }
    let mut leader = leader_with_snapshot();
    assert!(!leader.raft().restore(snapshot(20, 12, &[1, 2]).into()), "only a follower may restore a snapshot");
    let mut candidate = Node::new(1, &[1, 2]);
    candidate.raft().become_candidate();
    assert!(!candidate.raft().restore(snapshot(20, 1, &[1, 2]).into()), "a candidate must not restore a snapshot");
}

#[test]
fn send_snapshot_returns_whether_it_sent_one_2c() {
    for (is_available, is_active) in [(true, true), (false, true), (true, false)] {
        let case = format!("the storage has a snapshot: {is_available}; the follower is active: {is_active}");
        let mut node = leader_with_snapshot();
        let progress = node.raft().tracker.get_mut(2).expect("a member");
        progress.become_replicate();
        progress.recent_active = is_active;
        // The storage has no snapshot that reaches index 100.
        progress.requested_snapshot = if is_available { 0 } else { 100 };
        let result = node.raft().send_snapshot(2);
        let is_sent = node.raft().msgs.iter().any(|m| m.msg_type() == MessageType::MsgSnapshot);
        assert_eq!(result, is_sent, "the result must say whether a snapshot was sent ({case})");
        assert!(
            is_sent == is_available || !is_active,
            "an active follower must get the snapshot if there is one ({case})"
        );
        let progress = node.raft().tracker.get(2).expect("a member");
        let expected = if is_sent { (ProgressState::Snapshot, 11) } else { (ProgressState::Replicate, 0) };
        assert_eq!((progress.state, progress.pending_snapshot), expected, "wrong state or snapshot index ({case})");
    }
}

#[test]
fn send_append_returns_the_result_of_send_snapshot_2c() {
    for is_available in [true, false] {
        let mut node = leader_with_snapshot();
        if !is_available {
            *node.raw.mut_store() = compacted_without_snapshot();
        }
        let progress = node.raft().tracker.get_mut(2).expect("a member");
        (progress.next, progress.paused, progress.recent_active) = (11, false, true);
        node.raft().msgs.clear();
        let result = node.raft().send_append(2, true);
        let sent = Vec::from_iter(node.raft().msgs.iter().map(Message::msg_type));
        let expected = (is_available, Vec::from_iter(is_available.then_some(MessageType::MsgSnapshot)));
        assert_eq!((result, sent), expected, "the follower needs a compacted entry; see the addition to send_append");
    }
}

#[test]
fn write_in_flight_below_a_snapshot_is_not_believed() {
    let mut node = Node::new(1, &[1, 2]);
    node.step(Message { entries: entries(&[1, 1, 1]), ..message(MessageType::MsgAppend, 2, 1, 1) });
    let append = node.raw.ready();
    node.step(snapshot_message(snapshot(11, 3, &[1, 2]), 3));
    let restore = node.raw.ready();
    node.write(&append);
    node.raw.on_persisted(append.number);
    assert_eq!(node.raw.raft.persisted(), 0);
    node.write(&restore);
    node.raw.on_persisted(restore.number);
    assert_eq!((node.raw.raft.persisted(), node.raw.raft.last_index()), (11, 11));
}

#[test]
fn log_that_a_snapshot_is_about_to_replace_does_not_count_as_written() {
    let mut node = Node::with_log(1, &[1, 2], &[1, 1, 1], 1);
    let committed = node.raw.raft.committed();
    assert!(committed < 2 && node.raw.raft.persisted() == 3);
    node.step(snapshot_message(snapshot(2, 3, &[1, 2]), 3));
    assert_eq!((node.raw.raft.pending_snapshot(), node.raw.raft.persisted()), (Some((2, 3)), committed));
}

#[test]
fn snapshot_is_asked_for_again_after_a_failure() {
    let mut node = leader_with_snapshot();
    let term = node.raw.raft.term();
    let heartbeat = message(MessageType::MsgHeartbeatResponse, 2, 1, term);
    let refused = Message { index: 11, reject: true, ..message(MessageType::MsgAppendResponse, 2, 1, term) };
    assert_eq!(node.exchange(refused).len(), 1);
    node.raw.report_snapshot(2, false);
    assert_eq!(node.settle(), [], "not before a sign of life");
    let sent = node.exchange(heartbeat.clone());
    assert_eq!(sent.iter().map(Message::msg_type).collect::<Vec<_>>(), [MessageType::MsgSnapshot]);
    node.raw.report_snapshot(2, true);
    let sent = node.exchange(heartbeat);
    assert_eq!(sent.iter().map(|m| (m.msg_type(), m.index)).collect::<Vec<_>>(), [(MessageType::MsgAppend, 11)]);
    node.step(accept(&sent[0]));
    assert_eq!(node.raw.status().members[&2].state, "replicate");
    node.raw.report_snapshot(9, true);
}

#[test]
fn the_leader_retries_until_the_storage_has_a_snapshot_2c() {
    let mut node = leader_with_snapshot();
    let term = node.raw.raft.term();
    // A storage that has no snapshot yet: twice nothing, then one.
    let kept = node.raw.mut_store().clone();
    *node.raw.mut_store() = compacted_without_snapshot();
    let refused = Message { index: 11, reject: true, ..message(MessageType::MsgAppendResponse, 2, 1, term) };
    assert_eq!(node.exchange(refused), [], "nothing can be sent while the storage has no snapshot");
    let heartbeat = message(MessageType::MsgHeartbeatResponse, 2, 1, term);
    assert_eq!(node.exchange(heartbeat.clone()), [], "nothing can be sent while the storage has no snapshot");
    *node.raw.mut_store() = kept;
    let sent: Vec<_> = node.exchange(heartbeat).iter().map(Message::msg_type).collect();
    assert_eq!(sent, [MessageType::MsgSnapshot], "the next heartbeat response must make the leader send the snapshot");
}
