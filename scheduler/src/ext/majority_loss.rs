//! Regions that have permanently lost most of their voters, and continue with the surviving replicas.
//!
//! Only an administrator declares a store lost. Repair then promotes the region's learners and removes its lost peers
//! before anything else, because a survivor that restarts forgets that it must not count them.
//!
//! Owner: [`Cluster`]. It keeps no state: a lost store is a tombstone that still has peers.

use proto::eraftpb::term::TERMS_AHEAD;
use proto::metapb::PeerRole;
use storage::Engine;

use crate::state::placement::view::View;
use crate::state::{Cluster, Error, OperatorKind, RegionInfo, Result};

impl<E: Engine> Cluster<E> {
    /// Removes a store at once, even if regions lose their majority. They continue without the writes that only the
    /// lost replicas had. Returns how many replicas the store had.
    ///
    /// # Errors
    /// The store is running, already removed, or the last one.
    pub fn declare_store_lost(&mut self, store_id: u64, now_ms: u64) -> Result<usize> {
        let store = self.leaving_store(store_id, now_ms)?;
        if !self.stores.iter().any(|other| other.meta.id != store_id && !other.is_tombstone()) {
            return Err(Error::invalid(format!(
                "store {store_id} is the last store: no replica would survive. Start it, or create a new cluster"
            )));
        }
        self.check_stopped(&store, now_ms)?;
        self.check_grace_period_over(store_id, now_ms)?;
        self.tombstone_store(store.meta)
    }

    /// Drops a region from the map if its last conf change was lost with its majority, so that the new leader's
    /// heartbeat is not rejected as stale.
    pub(super) fn forget_lost_members(&mut self, region: &RegionInfo) {
        let Some(known) = self.regions.get(region.id()) else { return };
        let (old, new) = (known.epoch(), region.epoch());
        let goes_back = old.conf_ver > new.conf_ver && old.version <= new.version && region.term > known.term;
        // A replica that continues alone without its log does not know the last term.
        let has_new_log = region.meta.peers.len() == 1
            && (old.conf_ver < new.conf_ver && old.version <= new.version)
            && (TERMS_AHEAD..known.term).contains(&region.term);
        if has_new_log || (goes_back && !known.has_majority(|store_id| self.stores.get_live(store_id).is_ok())) {
            self.regions.remove(region.id());
        }
    }
}

/// The next operator for a region that has lost its majority.
pub(super) fn next_repair(view: &View<'_>, region: &RegionInfo) -> Option<OperatorKind> {
    if !view.is_majority_removed(region) {
        return None;
    }
    let peers = &region.meta.peers;
    let learner = peers.iter().find(|peer| peer.role() == PeerRole::Learner && view.may_hold(peer.store_id));
    let lost = peers.iter().max_by_key(|peer| view.health(peer.store_id)).map_or(0, |peer| peer.store_id);
    Some(learner.map_or(OperatorKind::RemovePeer { store_id: lost }, |learner| OperatorKind::AddPeer {
        store_id: learner.store_id,
        learner: false,
    }))
}
