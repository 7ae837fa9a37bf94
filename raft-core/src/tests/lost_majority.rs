//! What is left of a group goes on without the voters that are lost.

use eraftpb::ConfChangeType::{AddNode, RemoveNode};
use eraftpb::ConfState;

use super::harness::{Node, change, config};
use super::membership::nodes_with;
use super::network::Network;
use crate::{Config, Error, Role};

/// Three voters of which only the first one is left, with two entries. Nodes 4 and 5 wait to be added.
fn what_is_left() -> Network {
    let mut network = Network::new((1..=5).map(|id| Node::new(id, &[1, 2, 3])));
    network.campaign(1);
    assert!(network.propose(1, b"a"));
    assert_eq!(network.committed(1), 2);
    network.nodes.retain(|id, _| ![2, 3].contains(id));
    network
}

#[test]
fn a_follower_that_is_left_alone_leads_and_removes_the_lost_ones() {
    let mut network = what_is_left();
    network.node(1).raw.raft.become_follower(7, 0);
    network.campaign(1);
    assert_eq!(network.node(1).raw.raft.role(), Role::Candidate, "nobody answers");

    let term = network.node(1).raw.raft.term();
    network.node(1).raw.exclude_lost_members(&[2, 3], 0);
    network.campaign(1);
    assert_eq!(network.leaders(), [1]);
    assert!(network.node(1).raw.raft.term() > term + 1000, "the lost ones elect nobody in the same term");
    assert!(network.propose(1, b"b"));
    assert_eq!(network.committed(1), 4, "all that it has, the empty entry, and a new one");
    for lost in [2, 3] {
        network.change(1, change(RemoveNode, lost));
    }
    network.change(1, change(AddNode, 4));
    assert_eq!(network.node(1).raw.raft.tracker().configuration().to_string(), "voters=(1 4)");
    network.isolate(4);
    let committed = network.committed(1);
    network.propose(1, b"c");
    assert_eq!(network.committed(1), committed, "those who came later count");
}

/// Only one of those that are left has what was committed last.
#[test]
fn all_that_are_left_have_to_agree() {
    let mut network = Network::of(7);
    network.campaign(1);
    [5, 6].iter().for_each(|id| network.isolate(*id));
    assert!(network.propose(1, b"a"));
    assert_eq!(network.committed(7), 2);
    network.heal();
    network.nodes.retain(|id, _| *id >= 5);
    for id in 5..=7 {
        network.node(id).raw.exclude_lost_members(&[1, 2, 3, 4], 0);
    }
    network.isolate(7);
    network.campaign(5);
    assert!(network.leaders().is_empty(), "two of three");
    network.heal();
    network.campaign(5);
    assert!(network.leaders().is_empty(), "it lacks an entry");
    network.campaign(7);
    assert_eq!(network.leaders(), [7]);
    let committed = network.committed(7);
    assert_eq!(network.committed(5), committed, "the others get what they have missed");
    let refused = network.node(7).raw.transfer_leader(5);
    assert!(matches!(refused, Err(Error::TransferRefused { .. })), "{refused:?}");

    // One that starts anew counts as usual, and must not miss anything either.
    network.isolate(5);
    assert!(network.propose(7, b"b"));
    assert_eq!(network.committed(7), committed, "two of three");
    network.heal();
    network.beat(7);
    assert_eq!(network.committed(7), committed + 1);
    for lost in 1..=4 {
        network.change(7, change(RemoveNode, lost));
    }
    let committed = network.committed(7);
    network.isolate(5);
    assert!(network.propose(7, b"c"));
    assert_eq!(network.committed(7), committed + 1, "most are enough again");
}

/// A learner has what was committed last, and a voter lacks it.
#[test]
fn learners_vote_and_lead() {
    let state = ConfState { voters: vec![1, 2, 3], learners: vec![4], ..ConfState::default() };
    let mut network = nodes_with(&state, config, &[1, 2, 3, 4]);
    network.campaign(2);
    network.isolate(1);
    assert!(network.propose(2, b"a"));
    assert_eq!(network.committed(4), 2);
    network.heal();
    network.nodes.retain(|id, _| [1, 4].contains(id));
    for id in [1, 4] {
        network.node(id).raw.exclude_lost_members(&[2, 3], 0);
    }
    network.campaign(1);
    assert!(network.leaders().is_empty(), "it lacks an entry");
    network.campaign(4);
    assert_eq!(network.leaders(), [4]);
    assert_eq!(network.committed(1), network.committed(4));
    network.change(4, change(AddNode, 4));
    for lost in [2, 3] {
        network.change(4, change(RemoveNode, lost));
    }
    assert_eq!(network.node(1).raw.raft.tracker().configuration().to_string(), "voters=(1 4)");
    assert_eq!(network.leaders(), [4]);
}

#[test]
fn nobody_goes_on_without_everybody() {
    let mut network = what_is_left();
    network.node(1).raw.raft.become_follower(7, 0);
    network.node(1).raw.exclude_lost_members(&[1, 2, 3], 0);
    network.campaign(1);
    assert!(network.leaders().is_empty());
}

/// Otherwise it would never hear that one more was lost.
#[test]
fn a_leader_steps_down_when_one_of_them_is_silent() {
    let state = ConfState { voters: (1..=7).collect(), ..ConfState::default() };
    let mut network = nodes_with(&state, |id| Config { check_quorum: true, ..config(id) }, &[5, 6, 7]);
    for id in 5..=7 {
        network.node(id).raw.exclude_lost_members(&[1, 2, 3, 4], 0);
    }
    network.campaign(5);
    network.tick(5, 50);
    assert_eq!(network.leaders(), [5]);
    network.isolate(7);
    network.tick(5, 50);
    assert!(network.leaders().is_empty(), "most of those that are left are not enough");
}
