//! Moves leadership away from a store that cannot reach the scheduler, and keeps it away.
//!
//! Such a store gets no timestamps, so it serves no transactions, and no operator step reaches it. Its leaders act by
//! themselves.
//!
//! Owner: the peer. Invariant: a transfer that starts here goes to a voter whose store is [`Contact::Connected`]. If
//! there is none, the leader stays and goes on serving raw requests.

use proto::metapb::{self, PeerRole};
use slog::{debug, warn};
use storage::Engine;

use super::contact::Contact;
use crate::{peer::Peer, refusal::Refusal};

/// Election timeouts between two attempts. An attempt that fails blocks writes for one.
const RETRY_TIMEOUTS: u64 = 4;

impl<E: Engine> Peer<E> {
    /// Whether this peer leads on a store that is cut off although another voter's store is not.
    pub(in crate::ext) fn is_cut_off_leader(&self) -> bool {
        self.is_leader() && self.context.living.is_cut_off() && self.connected_voters().next().is_some()
    }

    fn connected_voters(&self) -> impl Iterator<Item = &metapb::Peer> {
        let votes = |peer: &&metapb::Peer| matches!(peer.role(), PeerRole::Voter | PeerRole::IncomingVoter);
        let voters = self.region.peers.iter().filter(votes);
        voters.filter(|peer| self.is_connected(peer.store_id) && !self.is_on_hung_disk(peer.id))
    }

    pub(in crate::ext) fn is_connected(&self, store_id: u64) -> bool {
        self.context.living.contact(store_id) == Contact::Connected
    }

    /// Transfers leadership if [`Peer::is_cut_off_leader`] says so. Called at every tick.
    pub(in crate::ext) fn transfer_if_cut_off(&mut self) {
        if !self.is_cut_off_leader() {
            return;
        }
        if let Some(to) = self.most_responsive(self.connected_voters()) {
            self.escape_to(to, "this store cannot reach the scheduler");
        }
    }

    /// The best target for a transfer among those `candidates` that have responded recently.
    pub(in crate::ext) fn most_responsive<'a>(
        &self,
        candidates: impl Iterator<Item = &'a metapb::Peer>,
    ) -> Option<u64> {
        let tracker = self.node.raft.tracker();
        let responsive = candidates.filter_map(|peer| {
            let progress = tracker.get(peer.id).filter(|progress| progress.recent_active)?;
            let is_current = !self.is_on_lagging_store(peer.id);
            // The last term spreads the regions of this store over equally good successors.
            let rank = (!self.was_tried(peer.id), is_current, progress.matched, peer.store_id ^ self.region.id);
            Some((rank, peer.id))
        });
        responsive.max().map(|(_, to)| to)
    }

    /// Starts a transfer because of a fault, unless one is running, the last attempt is too recent or the target's disk
    /// hangs. Returns whether it did.
    pub(in crate::ext) fn escape_to(&mut self, to: u64, reason: &'static str) -> bool {
        if self.is_transferring() || self.ticks.now() < self.ext.next_escape || self.is_on_hung_disk(to) {
            return false;
        }
        let started = self.try_successor(to);
        match &started {
            Ok(()) => {
                warn!(self.logger, "transferring leadership because of a partition or a disk";
                    "to" => to, "reason" => reason);
                self.ext.next_escape = self.ticks.now() + RETRY_TIMEOUTS * self.context.config.election_ticks as u64;
            }
            Err(error) => debug!(self.logger, "cannot transfer leadership yet"; "to" => to, "reason" => %error),
        }
        started.is_ok()
    }

    /// Whether a member's store has reported that it is cut off, or was until a moment ago.
    pub(in crate::ext) fn is_on_cut_off_store(&self, peer_id: u64) -> bool {
        let member = self.region.peers.iter().find(|peer| peer.id == peer_id);
        let contact = member.map(|peer| self.context.living.contact(peer.store_id));
        matches!(contact, Some(Contact::CutOff | Contact::Recovering))
    }

    /// Rejects a requested transfer to a peer that would serve less than this one. The scheduler takes much longer to
    /// notice a partition.
    pub(in crate::ext) fn check_reachable(&self, target: u64) -> Result<(), Refusal> {
        let problem = if self.is_on_cut_off_store(target) && self.is_connected(self.context.store_id) {
            "its store cannot reach the scheduler"
        } else if self.was_unreachable_for_clients(target) {
            "clients recently could not reach it"
        } else {
            return Ok(());
        };
        let reason = format!("region {}: peer {target} cannot lead yet: {problem}; check its network", self.region.id);
        Err(Refusal::ServerIsBusy { reason })
    }
}
