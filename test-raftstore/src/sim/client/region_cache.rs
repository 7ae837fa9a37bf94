//! What a client knows of regions: where they are, and who leads them.

use std::collections::BTreeMap;
use std::ops::Bound;

use bytes::Bytes;
use proto::metapb::Region;
use raftstore::region::contains_key;

use crate::rng::SeededRng;
use crate::sim::world::SimScheduler;

/// See the module.
#[derive(Default)]
pub struct RegionCache {
    /// By start key; they do not overlap.
    regions: BTreeMap<Bytes, Region>,
    /// The stores that lead, by region.
    leaders: BTreeMap<u64, u64>,
}

impl RegionCache {
    /// The region of a key, as the client knows it or else as the scheduler does.
    pub fn find(&mut self, key: &[u8], scheduler: &SimScheduler) -> Option<Region> {
        let known = self.regions.range::<[u8], _>((Bound::Unbounded, Bound::Included(key))).next_back();
        let known = known.map(|(_, region)| region).filter(|region| contains_key(region, key)).cloned();
        known.or_else(|| {
            let (region, leader) = scheduler.find(key)?;
            self.know(region.clone());
            if let Some(leader) = leader {
                self.leaders.insert(region.id, leader);
            }
            Some(region)
        })
    }

    /// Takes a region in, in place of all that it overlaps.
    pub fn know(&mut self, region: Region) {
        let apart = |known: &Region| {
            (!known.end_key.is_empty() && known.end_key <= region.start_key)
                || (!region.end_key.is_empty() && region.end_key <= known.start_key)
        };
        self.regions.retain(|_, known| apart(known));
        self.regions.insert(region.start_key.clone(), region);
    }

    /// A region is not as it was known to be.
    pub fn forget(&mut self, region: u64) {
        self.regions.retain(|_, known| known.id != region);
    }

    /// Somebody says who leads a region, or that nobody knows.
    pub fn set_leader(&mut self, region: u64, leader: Option<u64>) {
        match leader {
            Some(leader) => _ = self.leaders.insert(region, leader),
            None => _ = self.leaders.remove(&region),
        }
    }

    /// The store to ask about a region.
    pub fn choose_store(&self, region: &Region, rng: &mut SeededRng) -> u64 {
        let known = self.leaders.get(&region.id).copied();
        known.or_else(|| rng.pick(&region.peers).map(|peer| peer.store_id)).unwrap_or_default()
    }
}
