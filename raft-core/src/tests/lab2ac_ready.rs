//! Project 2AC: each kind of work on its own, and several Readies in flight.

use eraftpb::{HardState, MessageType};

use super::harness::{Driver, Node, config, entry, message, storage};
use super::lab2c::snapshot;
use crate::{Config, MemStorage, Raft, ReadState, Ready, Role, SoftState};

/// A follower in term 1 with three durable entries, none of them committed.
fn follower() -> Node {
    Node::with_log(1, &[1, 2, 3], &[1, 1, 1], 1)
}

/// Nodes with one kind of work each, and their next Readies.
fn cases() -> Vec<(&'static str, Node, Ready)> {
    let after = |change: &dyn Fn(&mut Raft<MemStorage>)| {
        let mut node = follower();
        // A new commit index is then the only change that a commit causes.
        node.raw.set_apply_paused(true);
        change(node.raft());
        node
    };
    let empty = || Ready { number: 1, ..Ready::default() };
    let synced = || Ready { must_sync: true, ..empty() };
    let hard = |term, vote, commit| Ready { hard_state: Some(HardState { term, vote, commit }), ..synced() };
    let soft_state = Some(SoftState { leader_id: 2, role: Role::Follower });
    let reads = || vec![ReadState { index: 1, request_ctx: "read".into() }];
    let messages = || vec![message(MessageType::MsgHeartbeatResponse, 1, 2, 1)];
    let snap = || Box::new(snapshot(5, 1, &[1, 2, 3]));
    vec![
        ("a new leader", after(&|raft| raft.leader_id = 2), Ready { soft_state, ..empty() }),
        ("a new term", after(&|raft| raft.term = 2), hard(2, 0, 0)),
        ("a new vote", after(&|raft| raft.vote = 2), hard(1, 2, 0)),
        ("a commit", after(&|raft| raft.log.commit_to(1)), hard(1, 0, 1)),
        ("a new entry", after(&|raft| raft.log.push(entry(4, 1))), Ready { entries: vec![entry(4, 1)], ..synced() }),
        ("a snapshot", after(&|raft| raft.log.restore(5, snap())), Ready { snapshot: Some(snap()), ..hard(1, 0, 5) }),
        ("a read", after(&|raft| raft.read_states = reads()), Ready { read_states: reads(), ..empty() }),
        ("a message", after(&|raft| raft.msgs = messages()), Ready { messages: messages(), ..empty() }),
        ("an entry to apply", restarted(1), Ready { committed_entries: vec![entry(1, 1)], ..empty() }),
    ]
}

/// A node that has to apply its log up to `commit` again, one entry per Ready.
fn restarted(commit: u64) -> Node {
    let mut stored = storage(&[1, 2, 3], &[1, 1, 1], 1);
    stored.set_hard_state(HardState { term: 1, vote: 0, commit });
    Node::with_storage(&Config { max_committed_size_per_ready: 1, ..config(1) }, stored)
}

#[test]
fn ready_contents_2ac() {
    for (work, mut node, expected) in cases() {
        let mut ready = node.raw.ready();
        // Syncing a commit index is optional.
        ready.must_sync |= work == "a commit";
        assert_eq!(ready, expected, "the Ready for {work}");
        assert_eq!(node.raw.ready(), Ready { number: 2, ..Ready::default() }, "{work} must be returned only once");
    }
    let committed = restarted(3).raw.ready().committed_entries;
    assert_eq!(committed, [entry(1, 1)], "max_committed_size_per_ready allows one entry");
}

#[test]
fn has_ready_2ac() {
    for (work, mut node, _) in cases() {
        assert!(node.raw.has_ready(), "has_ready must be true for {work}");
        node.raw.ready();
        assert!(!node.raw.has_ready(), "has_ready must be false once a Ready has returned {work}, even before advance");
    }
    let mut node = follower().driven_by(Driver::Replication);
    node.force_leader_with_commit();
    node.raw.ready();
    node.raw.read_index("read".into()).expect("the leader has committed its no-op entry");
    assert!(node.raw.has_ready(), "has_ready must be true for deferred messages, here the heartbeats of a read");
}

#[test]
fn advance_2ac() {
    let mut node = follower();
    let readies = [(4, 2), (5, 3)].map(|(last, commit)| {
        node.raft().log.push(entry(last, 1));
        node.raft().log.commit_to(commit);
        (node.raw.ready(), (last, commit))
    });
    for (ready, expected) in readies {
        let number = ready.number;
        node.do_work(ready);
        let indices = (node.raw.raft.persisted(), node.raw.raft.applied());
        assert_eq!(indices, expected, "the (persisted, applied) indices after advancing Ready {number} of 2");
    }
    node.raft().log.restore(9, Box::new(snapshot(9, 1, &[1, 2, 3])));
    let ready = node.raw.ready();
    node.do_work(ready);
    assert_eq!(node.raw.raft.applied(), 9, "the applied index after advancing a Ready with a snapshot at index 9");
}
