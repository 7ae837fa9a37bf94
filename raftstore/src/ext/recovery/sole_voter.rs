//! The only voter of a region needs nobody to be elected. So nobody notices if two processes do that, each on its copy of the store's folder: both
//! would take writes, and one of them be refused later, with all that it has acknowledged.
//!
//! In all other regions the members notice: a copy asks for votes in the name of the store, and the answers go to the address that the others
//! know. Here only the scheduler can tell the two apart. A peer that is alone, and does not lead yet, waits until it has let this start of the store in.

use proto::metapb::PeerRole;
use storage::Engine;

use crate::peer::Peer;

impl<E: Engine> Peer<E> {
    /// Has it nobody to ask, although somebody has to be asked?
    pub(crate) fn awaits_admission(&self) -> bool {
        !self.is_leader() && self.has_the_only_vote() && !self.context.scheduler.has_admitted()
    }

    fn has_the_only_vote(&self) -> bool {
        let others = || self.region.peers.iter().filter(|peer| peer.id != self.peer.id);
        self.is_initialized() && others().all(|peer| peer.role() == PeerRole::Learner)
    }
}
