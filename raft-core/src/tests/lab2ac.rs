//! Project 2AC: the node's owner and its Readies.

use eraftpb::{ConfState, HardState, Message, MessageType};

use super::harness::{Node, config, entries, entry, message};
use super::lab2c::snapshot;
use crate::{Config, MemStorage, ReadState, Role, SoftState};

#[test]
fn raw_node_start_2ac() {
    let mut node = Node::new(1, &[1]);
    node.raw.campaign().expect("an order");
    node.settle();
    node.applied.clear();
    node.propose(b"foo");

    let ready = node.raw.ready();
    assert_eq!(ready.entries.len(), 1, "the proposal is to be written");
    assert_eq!((ready.entries[0].index, ready.entries[0].term), (2, 1));
    assert_eq!(&ready.entries[0].data[..], b"foo");
    assert!(ready.must_sync);
    assert_eq!(ready.committed_entries, [], "nothing is committed before it is on disk");
    let written = ready.entries.clone();
    node.write(&ready);
    node.raw.advance(ready);

    let ready = node.raw.ready();
    assert_eq!(ready.committed_entries, written, "once on disk a node alone has committed it");
    assert_eq!(ready.entries, []);
    node.write(&ready);
    node.raw.advance(ready);
    assert!(!node.raw.has_ready(), "nothing is left");
    assert_eq!(node.raw.raft.applied(), 2);
}

#[test]
fn raw_node_restart_2ac() {
    let mut storage = MemStorage::new();
    storage.set_conf_state(ConfState { voters: vec![1], ..ConfState::default() });
    storage.set_hard_state(HardState { term: 1, vote: 0, commit: 1 });
    storage.append(&entries(&[1, 1]));
    let mut node = Node::with_storage(&config(1), storage);

    let ready = node.raw.ready();
    assert_eq!(ready.soft_state, None);
    assert_eq!(ready.hard_state, None);
    assert_eq!(ready.entries, [], "everything in the storage is written already");
    assert_eq!(ready.committed_entries, entries(&[1]), "what was committed is applied again");
    assert!(!ready.must_sync, "there is nothing to write");
    node.raw.advance(ready);
    assert!(!node.raw.has_ready());
    assert_eq!(node.raw.raft.soft_state(), SoftState::default());
}

#[test]
fn raw_node_restart_from_snapshot_2ac() {
    let mut stored = MemStorage::new();
    stored.apply_snapshot(snapshot(2, 1, &[1, 2])).expect("newer than nothing");
    stored.append(&[entry(3, 1)]);
    stored.set_hard_state(HardState { term: 1, vote: 0, commit: 3 });
    let mut node = Node::with_storage(&Config { applied: 2, ..config(1) }, stored);
    let ready = node.raw.ready();
    assert_eq!(ready.committed_entries, [entry(3, 1)]);
    assert_eq!(ready.entries, []);
    assert_eq!(ready.hard_state, None);
    node.raw.advance(ready);
    assert!(!node.raw.has_ready());
}

#[test]
fn vote_is_durable_2ac() {
    let mut node = Node::with_log(1, &[1, 2, 3], &[1], 1);
    let request = |from, index| Message { index, log_term: index, ..message(MessageType::MsgRequestVote, from, 1, 2) };
    node.exchange(request(2, 0));
    assert_eq!((node.raw.raft.term(), node.raw.raft.vote()), (2, 0), "that log is behind");
    node.step(request(3, 1));
    let ready = node.raw.ready();
    assert_eq!(ready.hard_state, Some(HardState { term: 2, vote: 3, commit: 0 }));
    assert!(ready.must_sync, "a vote that a power failure takes back is given twice");
    assert_eq!((ready.messages.len(), ready.persisted_messages.len()), (0, 1), "first the disk, then the answer");
}

#[test]
fn messages_are_a_reason_2ac() {
    let mut node = Node::new(1, &[1, 2, 3]);
    node.force_leader_with_commit();
    assert!(!node.raw.has_ready());
    node.ticks(1);
    assert!(node.raw.has_ready(), "the heartbeats have to leave");
    let ready = node.raw.ready();
    assert_eq!((ready.messages.len(), ready.has_write()), (2, false));
    node.raw.advance(ready);
    assert!(!node.raw.has_ready());
}

#[test]
fn soft_state_is_reported_once_2ac() {
    let mut node = Node::with_log(1, &[1, 2, 3], &[1], 1);
    node.raft().become_follower(1, 2);
    assert!(node.raw.has_ready(), "a newly known leader alone is work for the owner");
    let ready = node.raw.ready();
    let expected = SoftState { leader_id: 2, role: Role::Follower };
    assert_eq!(ready.soft_state, Some(expected), "the Ready must report the changed soft state");
    node.raw.advance(ready);
    assert!(!node.raw.has_ready(), "a soft state that was reported is no longer work");
    assert_eq!(node.raw.ready().soft_state, None, "an unchanged soft state must not be reported again");
}

#[test]
fn read_state_is_reported_once_2ac() {
    let mut node = Node::new(1, &[1]);
    node.raw.campaign().expect("a voter may campaign");
    node.settle();
    node.raw.read_index("read".into()).expect("a single node has committed its no-op entry");
    assert!(node.raw.has_ready(), "a confirmed read alone is work for the owner");
    let ready = node.raw.ready();
    let expected = ReadState { index: 1, request_ctx: "read".into() };
    assert_eq!(ready.read_states, [expected], "the Ready must pass on the confirmed read, or its client waits forever");
    node.raw.advance(ready);
    assert!(!node.raw.has_ready(), "a read that was reported is no longer work");
}
