//! What a client knows of regions: where each key is, and who leads there.
//!
//! Reading takes no lock. All regions stand in an index that never changes; who learns something puts another one in its place, which shares
//! nearly all of its parts. What changes often (who leads, how long a region is believed) is in atomics of the region itself.
//!
//! The knowledge is a guess. It may be old at any time, and the store that is asked for nothing says so (`advice.rs`).

mod advice;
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

use self::index::Index;
use self::region::Failures;
use crate::Located;

/// A region that nobody uses is forgotten after so long, and up to a tenth more, so that not all are loaded at once again.
const LIFE: Duration = Duration::from_secs(600);

/// So long after the scheduler or a store was asked in vain nobody asks it for what can be had in another way.
const SILENCE: Duration = Duration::from_secs(10);

/// See the module. Shared by all tasks of a client.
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
    /// The region of a key (encoded like the bounds of regions), if it is known well enough to be asked.
    pub fn locate(&self, key: &[u8], now: Duration) -> Option<Arc<Region>> {
        self.usable(self.index.load().find(key)?, now)
    }

    /// The region of the keys right in front of `end`, for reading backwards. An empty `end` means all keys.
    pub fn locate_end(&self, end: &[u8], now: Duration) -> Option<Arc<Region>> {
        self.usable(self.index.load().find_end(end)?, now)
    }

    /// The region with an id, if it is known well enough to be asked.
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

    /// Whether the scheduler has answered when it was asked for regions.
    pub fn scheduler_answers(&self, answers: bool, now: Duration) {
        let until = if answers { Duration::ZERO } else { now + SILENCE };
        self.silent_until.store(until.as_millis() as u64, Ordering::Relaxed);
    }

    /// Takes in what the scheduler says. `random` spreads when regions are forgotten.
    pub fn learn(&self, located: impl IntoIterator<Item = Located>, now: Duration, random: u64) {
        let mut stores = self.stores();
        let mut index = Index::clone(&self.index.load());
        for (meta, leader) in located {
            let failures = |store: u64| stores.entry(store).or_default().clone();
            let life = LIFE + LIFE / 1_000 * (random % 100) as u32;
            let region = Arc::new(Region::new(meta, leader, now + life, failures));
            let newer = |known: &&Arc<Region>| known.is_believed(now) && known.is_newer_than(&region);
            let newer = index.overlaps(&region).find(newer).cloned();
            match newer {
                Some(known) => known.doubt(),
                None => index = index.with(region),
            }
        }
        self.index.store(Arc::new(index));
    }

    /// A region is not as it was thought to be. It stays as a guess.
    pub fn forget(&self, region: &Region) {
        region.disbelieve();
    }

    /// A region has answered a command.
    pub fn confirm(&self, region: &Region, now: Duration) {
        region.confirm(now, LIFE);
    }

    /// A store does not answer. All regions that it leads as far as is known are looked up again when they are needed next; this one is tried elsewhere.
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

    /// How many regions are known.
    pub fn len(&self) -> usize {
        self.index.load().len()
    }

    /// Whether none is.
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    fn stores(&self) -> MutexGuard<'_, BTreeMap<u64, Arc<Failures>>> {
        // Nothing in here panics half way through a change.
        self.stores.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
