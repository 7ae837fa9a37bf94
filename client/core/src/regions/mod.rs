//! The region cache, which maps keys to regions and their presumed leaders.
//!
//! Lookups take no lock. The index is immutable: an update replaces it with a copy that shares most of its memory. What
//! changes often, the leader and the expiry time, is kept in atomics of each [`Region`].
//!
//! Any entry may be stale. A store then returns a region error, and [`RegionCache::refused`] corrects the cache.

mod advice;
mod down_peers;
mod index;
mod region;
mod starts;
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use arc_swap::ArcSwap;

pub use advice::Advice;
pub use region::Region;

use self::down_peers::DownPeers;
use self::index::Index;
use self::region::Failures;
use crate::Located;

/// An unused region expires after this time, plus up to a tenth, so that regions are not all reloaded at once.
const LIFE: Duration = Duration::from_secs(600);

/// How long the client avoids a scheduler or store that has not responded, where it has an alternative.
const SILENCE: Duration = Duration::from_secs(10);

/// The regions that a client knows, shared by all its tasks. Keys are in the encoding of region boundaries.
#[derive(Default)]
pub struct RegionCache {
    index: ArcSwap<Index>,
    /// How often any store has not answered.
    failures: AtomicU64,
    /// The client's clock in milliseconds up to which the scheduler is taken for dead.
    silent_until: AtomicU64,
    /// How often each has. Whoever changes the index holds this.
    stores: Mutex<BTreeMap<u64, Arc<Failures>>>,
}

impl RegionCache {
    /// The cached region of a key; `None` if it must be requested from the scheduler.
    pub fn locate(&self, key: &[u8], now: Duration) -> Option<Arc<Region>> {
        self.usable(self.index.load().find(key)?, now)
    }

    /// Like [`locate`](Self::locate), for the keys just before `end`. An empty `end` selects the last region.
    pub fn locate_end(&self, end: &[u8], now: Duration) -> Option<Arc<Region>> {
        self.usable(self.index.load().find_end(end)?, now)
    }

    /// Like [`locate`](Self::locate), by region id.
    pub fn locate_id(&self, id: u64, now: Duration) -> Option<Arc<Region>> {
        self.usable(self.index.load().find_id(id)?, now)
    }

    fn usable(&self, region: &Arc<Region>, now: Duration) -> Option<Arc<Region>> {
        let is_usable = region.is_usable(now, LIFE, self.failures.load(Ordering::Relaxed));
        (is_usable || self.makes_do(region, now)).then(|| region.clone())
    }

    /// While the scheduler is silent an old guess is better than none: the stores say who leads.
    fn makes_do(&self, region: &Region, now: Duration) -> bool {
        let is_silent = (now.as_millis() as u64) < self.silent_until.load(Ordering::Relaxed);
        if is_silent {
            region.avoid_failed();
        }
        is_silent
    }

    /// Records whether the scheduler responded to a lookup. After a failure, the cache returns even invalidated regions
    /// for ten seconds.
    pub fn scheduler_answers(&self, answers: bool, now: Duration) {
        let until = if answers { Duration::ZERO } else { now + SILENCE };
        self.silent_until.store(until.as_millis() as u64, Ordering::Relaxed);
    }

    /// Inserts regions, except those that overlap a valid entry with a newer epoch. `random` adds jitter to their
    /// expiry times.
    pub fn learn(&self, located: impl IntoIterator<Item = Located>, now: Duration, random: u64) {
        self.learn_with(located, &[], now, random);
    }

    /// Like [`learn`](Self::learn), with the ids of those regions' down peers.
    pub(crate) fn learn_with(
        &self,
        located: impl IntoIterator<Item = Located>,
        down: &[u64],
        now: Duration,
        random: u64,
    ) {
        let mut stores = self.stores();
        let mut index = Index::clone(&self.index.load());
        for (meta, leader) in located {
            let failures = |store: u64| stores.entry(store).or_default().clone();
            let life = LIFE + LIFE / 1_000 * (random % 100) as u32;
            let down = meta.peers.iter().map(|peer| peer.id).filter(|id| down.contains(id)).collect();
            let region = Arc::new(Region::new(meta, leader, DownPeers::new(down, now), now + life, failures));
            let newer = |known: &&Arc<Region>| known.is_believed(now) && known.is_newer_than(&region);
            let newer = index.overlaps(&region).find(newer).cloned();
            match newer {
                Some(known) => known.doubt(),
                None => index = index.with(region),
            }
        }
        self.index.store(Arc::new(index));
    }

    /// Invalidates a region. It remains as a fallback for when the scheduler is unreachable.
    pub fn forget(&self, region: &Region) {
        region.disbelieve();
    }

    /// Marks a region as valid, because it has served a request.
    pub fn confirm(&self, region: &Region, now: Duration) {
        region.confirm(now, LIFE);
    }

    /// Records that a store did not respond. `region` moves on to its next peer, and the other regions that the store
    /// leads are looked up again on their next use.
    pub fn store_failed(&self, region: &Region, store: u64, now: Duration) {
        if let Some(failures) = self.stores().get(&store) {
            failures.avoided_until.store((now + SILENCE).as_millis() as u64, Ordering::Relaxed);
            failures.count.fetch_add(1, Ordering::Relaxed);
            self.failures.fetch_add(1, Ordering::Relaxed);
        }
        // When all peers have had their turn, the region may have other ones by now.
        if region.try_another_than(store) {
            region.doubt();
        }
    }

    /// The number of cached regions, including invalidated ones.
    pub fn len(&self) -> usize {
        self.index.load().len()
    }

    /// Whether the cache holds no region.
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    fn stores(&self) -> MutexGuard<'_, BTreeMap<u64, Arc<Failures>>> {
        // Nothing in here panics half way through a change.
        self.stores.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
