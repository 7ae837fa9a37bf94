//! An index of the regions by store and replica state. [`RegionTree`](super::RegionTree) updates it with every change.

use std::collections::{BTreeMap, BTreeSet};

use super::region::{RegionInfo, ReplicaState};

/// A store's totals over the region map.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct StoreLoad {
    /// Regions with a peer on the store.
    pub region_count: usize,
    /// Regions led from the store.
    pub leader_count: usize,
    /// Regions whose peer on the store lags behind.
    pub pending_count: usize,
    /// Sum of the regions' sizes, in mebibytes.
    pub region_size: u64,
    /// Regions whose size is not known yet.
    pub unmeasured_count: usize,
    /// Sum of the sizes of the regions led, in mebibytes.
    pub leader_size: u64,
    /// Keys read and written per second in the regions that it leads.
    pub traffic: u64,
}

impl StoreLoad {
    /// The store's weight in MiB. An empty or unmeasured region counts as 1.
    pub fn weight(&self) -> u64 {
        self.region_size + self.unmeasured_count as u64
    }
}

/// The regions whose replicas on one store are in the same state.
#[derive(Debug, Default)]
struct Group {
    regions: BTreeSet<u64>,
    /// Sum of their sizes, in mebibytes.
    size: u64,
    unmeasured: usize,
    /// Their keys read and written per second.
    traffic: u64,
}

/// The regions by store and replica state.
#[derive(Debug, Default)]
pub(super) struct StoreIndex(BTreeMap<(u64, ReplicaState), Group>);

impl StoreIndex {
    /// Adds a region that is not indexed yet.
    pub(super) fn add(&mut self, region: &RegionInfo) {
        for peer in &region.meta.peers {
            let group = self.0.entry((peer.store_id, region.replica_state(peer))).or_default();
            group.regions.insert(region.id());
            group.size += u64::from(region.approximate_size);
            group.unmeasured += usize::from(region.approximate_size == 0);
            group.traffic += u64::from(region.traffic);
        }
    }

    /// Removes a region, which must be as it was added.
    pub(super) fn remove(&mut self, region: &RegionInfo) {
        for peer in &region.meta.peers {
            let place = (peer.store_id, region.replica_state(peer));
            let Some(group) = self.0.get_mut(&place) else { continue };
            group.regions.remove(&region.id());
            group.size -= u64::from(region.approximate_size);
            group.unmeasured -= usize::from(region.approximate_size == 0);
            group.traffic -= u64::from(region.traffic);
            if group.regions.is_empty() {
                self.0.remove(&place);
            }
        }
    }

    /// The regions whose replica on a store is in this state, by id, starting at `first` and wrapping around.
    pub(super) fn regions(&self, store_id: u64, state: ReplicaState, first: u64) -> impl Iterator<Item = u64> {
        let group = self.0.get(&(store_id, state));
        group
            .into_iter()
            .flat_map(move |group| group.regions.range(first..).chain(group.regions.range(..first)))
            .copied()
    }

    /// The stores of all peers.
    pub(super) fn stores(&self) -> BTreeSet<u64> {
        self.0.keys().map(|(store_id, _)| *store_id).collect()
    }

    pub(super) fn load_of(&self, store_id: u64) -> StoreLoad {
        let counts = |group: &Group| (group.regions.len(), group.size, group.unmeasured);
        let group = |state| self.0.get(&(store_id, state)).map_or((0, 0, 0), counts);
        let (lagging, following, leading) =
            (group(ReplicaState::Pending), group(ReplicaState::Follower), group(ReplicaState::Leader));
        StoreLoad {
            region_count: lagging.0 + following.0 + leading.0,
            leader_count: leading.0,
            pending_count: lagging.0,
            region_size: lagging.1 + following.1 + leading.1,
            unmeasured_count: lagging.2 + following.2 + leading.2,
            leader_size: leading.1,
            traffic: self.0.get(&(store_id, ReplicaState::Leader)).map_or(0, |group| group.traffic),
        }
    }
}
