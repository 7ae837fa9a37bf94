//! Keeps ids unique even if the scheduler's directory was restored from an old backup.
//!
//! Such a state has forgotten ids that are in use. So each store reports the largest id that it knows, and after a
//! start no id is allocated until the stores have reported. Fewer than half of a region's replica count may be missing,
//! because a minority cannot be alone in knowing a region.
//!
//! Some ids may still be unreported, such as those of a split that is logged but not applied. So when a reported id was
//! never reserved, which proves the state outdated, the allocator skips [`ID_MARGIN`] further ids.
//!
//! The clock is usually ahead of a backup's timestamps, but not if they came from a faster clock, a rebuilt scheduler
//! or the end of a reserved window. So stores report their newest timestamp too, and a new process waits for that.

use storage::Engine;

use super::cluster::Cluster;
use super::error::{Error, Result};
use super::ids::ID_MARGIN;
use super::region::RegionInfo;

impl<E: Engine> Cluster<E> {
    /// Marks all live stores as unreported, after the state was loaded.
    pub(super) fn await_store_reports(&mut self) {
        let stores = self.stores.iter().filter(|store| self.bootstrapped && !store.is_tombstone());
        self.unreported = stores.map(|store| store.meta.id).collect();
    }

    /// Declares that the state comes from a running leader to which the stores had reported. It cannot be a restored
    /// backup then, so ids need not wait for the stores.
    pub fn mark_state_current(&mut self) {
        self.is_state_current = true;
    }

    /// Checks that enough stores have reported since the start to allocate ids.
    ///
    /// # Errors
    /// [`Error::StoresNotHeard`] names those that have not.
    pub fn check_stores_reported(&self) -> Result<()> {
        if self.is_state_current {
            return Ok(());
        }
        let may_be_silent = self.config().max_peer_count.saturating_sub(1) / 2;
        match self.unreported.len() > may_be_silent as usize {
            true => Err(Error::StoresNotHeard { stores: self.unreported.iter().copied().collect() }),
            false => Ok(()),
        }
    }

    /// Records the ids that a region uses. Fails unless most of its voters are on known stores, as a leader's must be.
    pub(super) fn observe_region(&mut self, region: &RegionInfo) -> Result<()> {
        if !region.has_majority(|store_id| self.stores.get(store_id).is_ok()) {
            region.voters().try_for_each(|peer| self.stores.get(peer.store_id).map(drop))?;
        }
        self.observe_ids(region.ids())
    }

    /// Records that these ids are in use.
    pub(super) fn observe_ids(&mut self, ids: impl Iterator<Item = u64>) -> Result<()> {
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
