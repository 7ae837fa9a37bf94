//! The end of a leadership: of all that a store has, before it stops, and of a replica whose data is damaged (see `damage.rs`).
//!
//! A store that stops while it leads leaves its regions without a leader for an election timeout, and the writes on their way without an
//! answer. So whoever stops a store in order asks its peers to hand over first. A leader gives way to the member that lacks least of the
//! log, tries again with every tick while nothing comes of it, and answers when somebody else leads and none of its own clients waits. How
//! long that may take is for the asker to decide.

use slog::debug;
use storage::Engine;

use crate::{
    batch::Router,
    message::{HandedOver, PeerMessage},
    peer::Peer,
    refusal::Refusal,
};

/// Who waits for the end of this peer's leadership.
#[derive(Default)]
pub(crate) struct Drain {
    waiting: Vec<HandedOver>,
    /// Somebody else was told to lead, and has to be heard of before it is over.
    begun: bool,
    /// Whose turn it was last. If nothing came of it, another one's turn is next.
    tried: u64,
}

impl Drain {
    fn is_waited_for(&self) -> bool {
        !self.waiting.is_empty()
    }
}

impl<E: Engine> Peer<E> {
    /// The store is about to stop.
    pub(crate) fn on_drain(&mut self, done: HandedOver) {
        self.ext.drain.waiting.push(done);
        self.continue_drain();
    }

    /// Tells somebody to lead, unless somebody was told already. Called with every tick.
    pub(crate) fn continue_drain(&mut self) {
        if !self.must_drain() || !self.is_leader() || self.node.raft.transfer_target().is_some() {
            return;
        }
        let Some(to) = self.best_successor(&self.region) else { return };
        match self.try_successor(to) {
            Ok(()) => self.ext.drain.begun = true,
            Err(error) => debug!(self.logger, "cannot transfer leadership yet"; "to" => to, "reason" => %error),
        }
    }

    /// Starts a transfer, and remembers the target so that the next attempt prefers another one.
    pub(crate) fn try_successor(&mut self, to: u64) -> Result<(), Refusal> {
        self.ext.drain.tried = to;
        // What is here already gets into the log before it closes.
        self.propose_waiting_writes();
        self.begin_transfer(to)
    }

    pub(crate) fn must_drain(&self) -> bool {
        self.ext.is_corrupted || self.ext.drain.is_waited_for()
    }

    /// Was this member told to lead, and does not?
    pub(crate) fn was_tried(&self, id: u64) -> bool {
        self.ext.drain.tried == id
    }

    /// Tells whoever waits, once it is over or there is nobody to hand over to.
    pub(crate) fn finish_drain(&mut self) {
        if !self.ext.drain.is_waited_for() {
            return;
        }
        let over = match self.is_leader() {
            true => self.best_successor(&self.region).is_none(),
            false => self.proposals.waiting_clients() == 0 && (self.leadership.leader_id != 0 || !self.ext.drain.begun),
        };
        if over {
            std::mem::take(&mut self.ext.drain).waiting.into_iter().for_each(|done| done());
        }
    }
}

impl<E: Engine> Router<E> {
    /// Asks the peer of a region to let somebody else lead, because this store is about to stop. `done` is called when it does not lead any more and
    /// owes no client an answer; dropped if the region is gone.
    pub fn hand_over(&self, region_id: u64, done: HandedOver) {
        let _ = self.deliver(region_id, PeerMessage::HandOver(done));
    }
}
