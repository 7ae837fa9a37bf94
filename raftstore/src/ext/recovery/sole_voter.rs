//! Delays the election of a region's only voter until the scheduler has admitted its store.
//!
//! Two processes on copies of one data directory would otherwise both acknowledge writes, and those of one would be
//! lost. With more voters that cannot happen, because votes go only to the store's registered address.

use proto::metapb::PeerRole;
use storage::Engine;

use crate::peer::Peer;

impl<E: Engine> Peer<E> {
    /// Whether this sole voter must delay its election until the scheduler admits its store.
    pub(in crate::ext) fn awaits_admission(&self) -> bool {
        !self.is_leader() && self.has_the_only_vote() && !self.context.scheduler.has_admitted()
    }

    fn has_the_only_vote(&self) -> bool {
        let others = || self.region.peers.iter().filter(|peer| peer.id != self.peer.id);
        self.is_initialized() && others().all(|peer| peer.role() == PeerRole::Learner)
    }
}
