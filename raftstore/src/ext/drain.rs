//! Gives up a leadership, before a graceful shutdown or because the replica is corrupted.
//!
//! A leader that simply stops leaves its region unavailable for an election timeout, and its pending writes
//! undetermined. So it transfers leadership to the best successor, and retries at every tick. The drain is complete
//! when another peer leads and no proposal is pending. The caller sets the timeout.

use storage::Engine;

use super::leadership::Reason;
use crate::{
    batch::Router,
    message::{HandedOver, PeerMessage},
    peer::Peer,
};

/// The progress of giving up a leadership.
#[derive(Default)]
pub(crate) struct Drain {
    waiting: Vec<HandedOver>,
    /// A transfer has begun, so the drain ends only when a new leader is known.
    begun: bool,
}

impl Drain {
    fn is_waited_for(&self) -> bool {
        !self.waiting.is_empty()
    }
}

impl<E: Engine> Peer<E> {
    /// Starts a transfer if one is needed and none is running. Called at every tick.
    pub(in crate::ext) fn continue_drain(&mut self) {
        if !self.must_drain() || !self.is_leader() || self.node.raft.transfer_target().is_some() {
            return;
        }
        let Some(to) = self.choose_successor_for(Reason::Drain) else { return };
        self.ext.drain.begun |= self.try_successor(to);
    }

    pub(crate) fn must_drain(&self) -> bool {
        self.ext.is_corrupted || self.ext.drain.is_waited_for()
    }

    /// Calls the callbacks once the drain is complete, or if there is no successor.
    pub(in crate::ext) fn finish_drain(&mut self) {
        if !self.ext.drain.is_waited_for() {
            return;
        }
        let over = match self.is_leader() {
            true => self.choose_successor_for(Reason::Drain).is_none(),
            false => self.proposals.waiting_clients() == 0 && (self.leadership.leader_id != 0 || !self.ext.drain.begun),
        };
        if over {
            std::mem::take(&mut self.ext.drain).waiting.into_iter().for_each(|done| done());
        }
    }
}

impl<E: Engine> Router<E> {
    /// Asks a region's peer to transfer leadership before a shutdown. `done` is called when it no longer leads and has
    /// no pending proposals, and is dropped if the peer is destroyed.
    pub fn hand_over(&self, region_id: u64, done: HandedOver) {
        let _ = self.deliver(region_id, PeerMessage::HandOver(done));
    }
}

/// Transfers leadership because the store is about to stop, and then calls `done`.
pub(crate) fn start<E: Engine>(peer: &mut Peer<E>, done: HandedOver) {
    peer.ext.drain.waiting.push(done);
    peer.continue_drain();
}
