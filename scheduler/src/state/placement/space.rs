//! How a store's free disk space limits placement.
//!
//! As a disk fills, its store first becomes *crowded* and gets no replicas from balancing, then *short of space* and
//! loses replicas, and at last *full* and loses its leaders. The gap between the first two keeps replicas from coming
//! back. Above a fixed minimum, those two apply only while another store has much more space.

use storage::Engine;

use super::view::{Store, View, weight};
use crate::ext::hooks;
use crate::state::{Cluster, RegionInfo, StoreInfo};

/// The free space that a store must keep after it has received a replica.
pub(crate) const SPARE_BYTES: u64 = 1 << 30;
/// A store with less free space may fill up before its next heartbeat.
const FULL_BELOW_BYTES: u64 = 64 << 20;
/// A store is crowded with less than 1/`CROWDED` of its disk free, and short of space with half of that.
const CROWDED: u64 = 10;

/// Whether the store rejects writes for lack of space, or soon will.
pub(crate) fn is_full(store: &StoreInfo) -> bool {
    store.stats.as_ref().is_some_and(|stats| stats.capacity > 0 && stats.available < FULL_BELOW_BYTES)
}

/// The size of a store's disk without its reserves; 0 if unknown.
pub(super) fn capacity(store: &StoreInfo) -> u64 {
    store.stats.as_ref().map_or(0, |stats| match stats.used_size {
        0 => stats.capacity,
        used => used.saturating_add(stats.available).min(stats.capacity),
    })
}

impl<E: Engine> Cluster<E> {
    /// The free bytes of a store's last heartbeat, without the replicas that it has received since.
    pub(super) fn available_on(&self, store: &StoreInfo) -> u64 {
        let ended =
            self.operators.ended().take_while(|(_, operator)| Some(operator.ended_ms) > store.last_heartbeat_ms);
        let added = ended.filter(|(_, operator)| operator.kind.added_store() == Some(store.meta.id));
        let mebibytes: u64 = added.filter_map(|(region_id, _)| self.regions.get(region_id)).map(weight).sum();
        store.stats.as_ref().map_or(0, |stats| stats.available.saturating_sub(mebibytes << 20))
    }

    /// The bytes that a store must free before it takes writes again. A heartbeat shows only that there are some.
    pub(super) fn missing_on(&self, store: &StoreInfo) -> u64 {
        let has_none = store.stats.as_ref().is_some_and(|stats| stats.capacity > 0 && stats.available == 0);
        hooks::missing_bytes(self, store.meta.id).unwrap_or(if has_none { FULL_BELOW_BYTES } else { 0 })
    }
}

impl Store<'_> {
    /// The size of its replicas.
    pub(crate) fn data_mib(&self) -> u64 {
        self.weight.saturating_sub(self.padding)
    }

    pub(super) fn has_space_for(&self, region: &RegionInfo) -> bool {
        self.available >= SPARE_BYTES.saturating_add(u64::from(region.approximate_size) << 20)
    }

    /// How much data this store and another one hold, for display.
    pub(crate) fn compare_data(&self, other: &Store<'_>) -> String {
        let describe = |store: &Store<'_>| {
            let data = format!("store {} holds {} MiB", store.id, store.data_mib());
            if self.padding == other.padding { data } else { format!("{data} of {} GiB", store.capacity >> 30) }
        };
        format!("{}, {}", describe(self), describe(other))
    }
}

impl View<'_> {
    fn crowded_below(&self, store: &Store<'_>) -> u64 {
        (store.capacity / CROWDED).max(2 * SPARE_BYTES).min(self.most_available / 2)
    }

    pub(crate) fn is_crowded(&self, store: &Store<'_>) -> bool {
        store.available < self.crowded_below(store)
    }

    /// Whether the store would be short of space after it has received this many bytes.
    pub(crate) fn is_short_of_space(&self, store: &Store<'_>, bytes: u64) -> bool {
        store.capacity > 0 && store.available.saturating_sub(bytes) < SPARE_BYTES.max(self.crowded_below(store) / 2)
    }
}
