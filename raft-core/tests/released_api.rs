//! Uses the crate as a program written for release 97be2a8 does. It must build without the `test` feature.

#![allow(deprecated)]

use std::hash::{DefaultHasher, Hasher};

use raft_core::eraftpb::{ConfState, HardState, Message, MessageType};
use raft_core::membership::Configuration;
use raft_core::progress::{Inflights, Progress, ProgressState, Tracker};
use raft_core::quorum::{Majority, VoteResult};
use raft_core::{Config, MemStorage, Raft, RawNode, fingerprint};

fn logger() -> slog::Logger {
    slog::Logger::root(slog::Discard, slog::o!())
}

fn config() -> Config {
    Config { id: 1, ..Config::lab() }
}

fn voters(ids: &[u64]) -> ConfState {
    ConfState { voters: ids.to_vec(), ..Default::default() }
}

fn hash(feed: impl FnOnce(&mut DefaultHasher)) -> u64 {
    let mut hasher = DefaultHasher::new();
    feed(&mut hasher);
    hasher.finish()
}

#[test]
fn a_raft_wins_an_election_without_a_raw_node() {
    let mut raft = Raft::new(&config(), MemStorage::with_voters([1, 2, 3]), &logger()).unwrap();
    assert!((0..1000).any(|_| raft.tick()), "the election timeout expires");
    let msg_type = MessageType::MsgRequestVoteResponse as i32;
    raft.step(Message { msg_type, from: 2, to: 1, term: raft.term(), ..Default::default() }).unwrap();
    assert!(raft.is_leader());
    assert_eq!((raft.pending_reads(), raft.transfer_elapsed()), (0, 0));
    raft.store_mut().set_hard_state(HardState { term: 7, ..Default::default() });
    assert_eq!(raft.store().hard_state().term, 7);
}

#[test]
fn fingerprints_distinguish_messages_and_nodes() {
    let of_message = |term| hash(|state| fingerprint::message(&Message { term, ..Default::default() }, state));
    assert_eq!(of_message(1), of_message(1));
    assert_ne!(of_message(1), of_message(2));

    let mut node = RawNode::new(&config(), MemStorage::with_voters([1, 2, 3]), &logger()).unwrap();
    let follower = hash(|state| node.fingerprint(state));
    node.campaign().unwrap();
    assert_ne!(hash(|state| node.fingerprint(state)), follower);
}

#[test]
fn inflights_fill_and_drain() {
    let mut window = Inflights::new(2, 0);
    window.add(1, 10);
    window.add(2, 10);
    assert!(window.is_full());
    window.free_to(1);
    assert!(!window.is_full());
    window.add(3, 10);
    window.clear();
    assert!(!window.is_full());
}

#[test]
fn progress_moves_through_its_states() {
    let mut progress = Progress::new(5, Inflights::new(8, 0));
    assert!(progress.maybe_decrease(4, 2));
    assert_eq!(progress.next, 3);
    assert!(progress.maybe_update(3));
    progress.become_replicate();
    progress.on_append_sent(Some(6), 100, 3);
    assert_eq!((progress.state, progress.matched, progress.next), (ProgressState::Replicate, 3, 7));
    assert!(progress.can_bump_commit(6));
    progress.become_snapshot(20);
    progress.become_probe();
    assert_eq!((progress.state, progress.next), (ProgressState::Probe, 21));
}

#[test]
fn a_tracker_counts_votes_and_acknowledgements() {
    let mut tracker = Tracker::new(&config(), &voters(&[1, 2, 3]), 1);
    assert_eq!(tracker.record_vote(1, true), VoteResult::Pending);
    assert_eq!(tracker.record_vote(2, true), VoteResult::Won);
    for (id, index) in [(1, 9), (2, 4)] {
        let progress = tracker.get_mut(id).unwrap();
        progress.maybe_update(index);
        (progress.read_round, progress.recent_active) = (index + 1, true);
    }
    assert_eq!((tracker.committed_index(), tracker.confirmed_read_round()), (4, 5));
    assert!(tracker.take_quorum_active(1));
    assert!(!tracker.take_quorum_active(1));
    tracker.reset(1);
    assert_eq!((tracker.committed_index(), tracker.vote_result()), (0, VoteResult::Pending));
}

#[test]
fn members_can_be_added_and_removed() {
    let mut tracker = Tracker::new(&config(), &voters(&[1, 2]), 1);
    tracker.set_configuration(Configuration::from_conf_state(&voters(&[1, 4])));
    tracker.insert(4, tracker.new_progress(8));
    tracker.remove(2);
    assert_eq!((tracker.next_after(1), tracker.get(4).unwrap().next), (Some(4), 8));
    assert_eq!(tracker.conf_state(), voters(&[1, 4]));
    tracker.restore(&voters(&[5]), 1);
    assert_eq!(tracker.next_after(0), Some(5));

    let mut majority = Majority::new([1, 3]);
    majority.insert(2);
    majority.remove(3);
    assert_eq!(majority.voters(), [1, 2]);
}
