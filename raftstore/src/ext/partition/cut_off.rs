//! Moves leadership away from a store that cannot reach the scheduler, and keeps it away.
//!
//! Such a store gets no timestamps, so it serves no transactions, and no operator step reaches it. Its leaders act by
//! themselves.
//!
//! Owner: the peer. Invariant: a transfer that starts here goes to a voter whose store is [`Contact::Connected`]. If
//! there is none, the leader stays and goes on serving raw requests.

use proto::metapb::{self, PeerRole};
use storage::Engine;

use super::contact::Contact;
use crate::{ext::leadership::Reason, peer::Peer};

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
        if self.is_cut_off_leader() {
            self.escape_fault(Reason::CutOff);
        }
    }
}
