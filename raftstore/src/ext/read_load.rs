//! The keys that scans and batch reads visit in the regions that this store leads, for hot region scheduling.
//!
//! A peer hands out snapshots and counts each as one key; only the reader knows how many more it visits. Any thread
//! adds those here without a lock, and the leader collects them for its heartbeat. Invariant: a region has a counter
//! only while its peer leads.

use std::sync::{
    Arc,
    atomic::{AtomicU64, Ordering},
};

use arc_swap::ArcSwap;
use imbl::OrdMap;
use storage::Engine;

use crate::{
    Router,
    event::{EventKind, RegionEvent},
};

/// The counters, by region id.
#[derive(Debug, Default)]
pub(crate) struct ReadLoad(ArcSwap<OrdMap<u64, Arc<AtomicU64>>>);

impl ReadLoad {
    /// Creates or removes a region's counter when its leadership changes.
    pub(crate) fn on_event(&self, event: &RegionEvent) {
        match event.kind {
            EventKind::BecameLeader => drop(self.0.rcu(|counters| counters.update(event.region_id, Arc::default()))),
            EventKind::SteppedDown | EventKind::Removed => {
                drop(self.0.rcu(|counters| counters.without(&event.region_id)))
            }
            _ => {}
        }
    }

    /// The keys counted since the last call.
    pub(crate) fn collect(&self, region_id: u64) -> u64 {
        self.0.load().get(&region_id).map_or(0, |keys| keys.swap(0, Ordering::Relaxed))
    }
}

impl<E: Engine> Router<E> {
    /// Records that one read of a region has visited this many keys. A follower ignores it.
    pub fn count_keys_read(&self, region_id: u64, keys: u64) {
        if keys > 1
            && let Some(counter) = self.meta().ext.read_load.0.load().get(&region_id)
        {
            counter.fetch_add(keys - 1, Ordering::Relaxed);
        }
    }
}
