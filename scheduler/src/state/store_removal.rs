//! How a store leaves the cluster: it is told to go, its replicas move away, and when nothing is left on it, it is a tombstone.

use proto::metapb::{NodeState, StoreState};
use storage::Engine;

use super::super::cluster::Cluster;
use super::super::error::{Error, Result};
use super::super::region::RegionInfo;
use super::super::region_tree::check_cover;
use super::super::stores::StoreInfo;
use super::view::Health;

impl<E: Engine> Cluster<E> {
    /// Has all replicas of a store moved away; it is removed when that is done. Returns how many there are.
    ///
    /// # Errors
    /// [`Error::StoreInUse`] if there would be fewer stores than a region has replicas.
    pub(in super::super) fn drain_store(&mut self, store_id: u64) -> Result<usize> {
        let regions = self.regions.load_of(store_id).region_count;
        let view = self.view();
        let others = view.stores().filter(|store| store.id != store_id && store.health <= Health::Silent).count();
        if others < view.replicas {
            return Err(Error::StoreInUse { store_id, regions, others, replicas: view.replicas });
        }
        self.set_store_state(store_id, StoreState::Offline)?;
        Ok(regions)
    }

    /// A store that was to leave stays. What has moved away does not come back by itself, other replicas may.
    ///
    /// # Errors
    /// It was not to leave, or is gone already.
    pub fn keep_store(&mut self, store_id: u64) -> Result<()> {
        if self.stores.get_live(store_id)?.meta.node_state() != NodeState::Removing {
            return Err(Error::invalid(format!("store {store_id} is not being removed")));
        }
        self.set_store_state(store_id, StoreState::Up)
    }

    /// Removes the stores that were to leave and have nothing left.
    pub(super) fn bury_empty_stores(&mut self) -> Result<()> {
        let leaving = self.stores.iter().filter(|store| store.meta.node_state() == NodeState::Removing);
        let empty = leaving.filter(|store| self.is_empty_store(store)).map(|store| store.meta.id);
        for store_id in empty.collect::<Vec<_>>() {
            self.set_store_state(store_id, StoreState::Tombstone)?;
            self.unheard.remove(&store_id);
        }
        Ok(())
    }

    /// Has the store certainly no replica that anybody needs? The regions say so, all of them, as their leaders know them now; and so does the store, if
    /// it can still speak.
    pub(in super::super) fn is_empty_store(&self, store: &StoreInfo) -> bool {
        if self.regions.load_of(store.meta.id).region_count > 0 {
            return false;
        }
        // Its last heartbeat predates the moves. `max-store-down-seconds` delays rebuilds, but none is left to do.
        let is_disconnected = store.is_silent() || store.is_down(self.max_down_ms());
        let says_so = store.stats.as_ref().is_some_and(|stats| stats.region_count == 0);
        let comes = |operator: &super::super::Operator| operator.kind.comes_to() == Some(store.meta.id);
        if !(is_disconnected || says_so) || self.operators.running().any(|(_, operator)| comes(operator)) {
            return false;
        }
        let regions: Vec<&RegionInfo> = self.regions.iter().collect();
        regions.iter().all(|region| region.leader.is_some()) && check_cover(&regions).is_ok()
    }
}
