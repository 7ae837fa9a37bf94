//! What stores know better than the scheduler's own disk.
//!
//! Somebody may have put an old copy of the scheduler's folder back. Then it lacks stores, regions and, worst of all, ids that it has given out:
//! a second region under an id would be mixed up with the first. So ids are given out only behind all that the stores have ever seen, and after a
//! start not before they have told: each store reports the largest id it knows, and a few may stay silent, as fewer than half of a region's
//! replicas cannot be the only ones that know of it.
//!
//! What is still missing then are ids that only the silent ones know, or nobody any more: those of peers that were removed before their stores
//! heard of them, or of a split that is in a log and not applied. So as soon as anybody names an id that this disk never reserved, it is known to be an old
//! one, and a good many ids are left out.
//!
//! Timestamps are in less danger: the window on disk is a lower bound only, and the clock is ahead of an old one. But it may be behind what was given
//! out since: by another clock, by a scheduler that was [recovered](super::recover), or right after a start, which begins at the window's end. So stores tell
//! the newest timestamp that they have taken, too, and who asks for one right after the start of a process waits for that.

use storage::Engine;

use super::cluster::Cluster;
use super::error::{Error, Result};
use super::ids::ID_MARGIN;
use super::region::RegionInfo;

impl<E: Engine> Cluster<E> {
    /// All stores that have to be heard of, when the state has just been loaded.
    pub(super) fn listen(&mut self) {
        let stores = self.stores.iter().filter(|store| self.bootstrapped && !store.is_tombstone());
        self.unheard = stores.map(|store| store.meta.id).collect();
    }

    /// Declares that the state was taken over from a running leader that had heard the stores. It cannot be a restored backup then, so ids need
    /// not wait for the stores, however many of them are down.
    pub fn mark_state_current(&mut self) {
        self.is_state_current = true;
    }

    /// Have the stores told what they know? Before that no ids are given out.
    ///
    /// # Errors
    /// [`Error::StoresNotHeard`] names those that have not.
    pub fn check_heard(&self) -> Result<()> {
        if self.is_state_current {
            return Ok(());
        }
        let may_be_silent = self.config().max_peer_count.saturating_sub(1) / 2;
        match self.unheard.len() > may_be_silent as usize {
            true => Err(Error::StoresNotHeard { stores: self.unheard.iter().copied().collect() }),
            false => Ok(()),
        }
    }

    /// Takes in the ids that a region's report names, and whether the report can be true: a leader needs the votes of most members, so most of
    /// them are on stores that were here once.
    pub(super) fn believe(&mut self, region: &RegionInfo) -> Result<()> {
        if !region.has_majority(|store_id| self.stores.get(store_id).is_ok()) {
            region.voters().try_for_each(|peer| self.stores.get(peer.store_id).map(drop))?;
        }
        self.note_ids(region.ids())
    }

    /// A region that most of its voters were [lost](Cluster::give_up_store) with goes on with what the others have. The last change of members may be lost, too:
    /// then the region is what its new leader says.
    pub(super) fn forget_lost_members(&mut self, region: &RegionInfo) {
        let Some(known) = self.regions.get(region.id()) else { return };
        let (old, new) = (known.epoch(), region.epoch());
        let goes_back = old.conf_ver > new.conf_ver && old.version <= new.version && region.term > known.term;
        if goes_back && !known.has_majority(|store_id| self.stores.get_live(store_id).is_ok()) {
            self.regions.remove(region.id());
        }
    }

    /// Somebody has these ids.
    pub(super) fn note_ids(&mut self, ids: impl Iterator<Item = u64>) -> Result<()> {
        let Some(largest) = ids.max() else { return Ok(()) };
        let was_reserved = self.ids.is_reserved(largest);
        self.ids.note(&self.records, largest)?;
        // Before there are regions, ids may come from somewhere else.
        match was_reserved || !self.bootstrapped {
            true => Ok(()),
            false => self.ids.note(&self.records, largest.saturating_add(ID_MARGIN)),
        }
    }
}
