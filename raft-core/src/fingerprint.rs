//! What makes two nodes different: for searches through all states of a group, which must recognise a state that they
//! have seen.
//!
//! Timers and random numbers are left out: they decide when a node acts, and a search that lets a node act whenever it
//! likes does not ask. So are the settings, the logger and the storage, which its owner can hash. Every field is named
//! here, so that a new one does not compile until somebody has decided where it belongs.

use std::hash::{Hash, Hasher};

use eraftpb::Message;

use crate::log::RaftLog;
use crate::{Raft, RawNode, Storage};

/// Feeds `state` with every field of a message.
#[deprecated(note = "`Message` implements `Hash`; call `message.hash(state)`")]
pub fn message(message: &Message, state: &mut impl Hasher) {
    message.hash(state);
}

impl<S: Storage> RawNode<S> {
    /// Feeds `state` with everything that decides what this node does next, except timers, settings and storage.
    #[rustfmt::skip]
    pub fn fingerprint(&self, state: &mut impl Hasher) {
        let RawNode {
            raft, prev_soft_state, prev_hard_state, number, durable_term_vote, pending_term_votes, pacer: _,
            /* a student's fields */
        } = self;
        (prev_soft_state, prev_hard_state, durable_term_vote).hash(state);
        // Of the numbers of Readies only the distance from the newest matters.
        for (at, term_vote) in pending_term_votes {
            (number - at, term_vote).hash(state);
        }
        raft.fingerprint(*number, state);
    }
}

impl<S: Storage> Raft<S> {
    #[rustfmt::skip]
    fn fingerprint(&self, newest: u64, state: &mut impl Hasher) {
        let Raft {
            id, term, vote, role, leader_id, log, tracker, msgs, reads, read_states, uncommitted, appends_due,
            transfer: _, pending_conf_index, requested_snapshot, visible,
            election_elapsed: _, ticks_since_leader: _, heartbeat_elapsed: _, election_timeout: _, config: _, rng: _, logger: _,
            conflict_logged_term: _, held_followers,
            /* a student's fields */
        } = self;
        (id, term, vote, role, leader_id, tracker, reads, read_states, uncommitted, appends_due).hash(state);
        (self.transfer_target(), pending_conf_index, requested_snapshot, visible, held_followers).hash(state);
        msgs.iter().for_each(|waiting| waiting.hash(state));
        log.fingerprint(newest, state);
    }
}

impl<S: Storage> RaftLog<S> {
    fn fingerprint(&self, newest: u64, state: &mut impl Hasher) {
        (self.committed(), self.persisted(), self.applying(), self.applied()).hash(state);
        self.unstable().fingerprint(newest, state);
    }
}
