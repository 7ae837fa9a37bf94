//! All regions the scheduler knows, ordered by start key.
//!
//! Invariants: ranges never overlap; for no region does the epoch, or within an epoch the leader's term, go back. Ranges need not
//! touch: after a split that has been reported by halves there is a hole until the other half's heartbeat.
//!
//! Clients key their caches by epoch, so a report that is older than what is known is refused rather than merged.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound;

use bytes::Bytes;

use super::error::{Error, Result, epoch_text};
use super::region::{Duty, RegionInfo};
use super::store_index::{StoreIndex, StoreLoad};

/// What accepting a report will change; from [`RegionTree::admit`].
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Admission {
    /// Regions that the new one replaces, other than itself: parents of a split, sources of a merge.
    pub displaced: Vec<u64>,
    /// Did range, epoch or peers change, i.e. what is on disk?
    pub meta_changed: bool,
}

/// Decides whether a report is taken in, as [`RegionTree::admit`] does.
pub type Admit = fn(&RegionTree, &RegionInfo) -> Result<Admission>;

/// See the module's documentation.
#[derive(Debug, Default)]
pub struct RegionTree {
    by_start: BTreeMap<Bytes, u64>,
    /// Boxed, because nodes of the map are half empty.
    regions: BTreeMap<u64, Box<RegionInfo>>,
    by_store: StoreIndex,
}

impl RegionTree {
    /// Number of regions.
    pub fn len(&self) -> usize {
        self.regions.len()
    }

    /// Is there none?
    pub fn is_empty(&self) -> bool {
        self.regions.is_empty()
    }

    /// The region with this id.
    pub fn get(&self, region_id: u64) -> Option<&RegionInfo> {
        self.regions.get(&region_id).map(|region| &**region)
    }

    /// The region that holds `key`; `None` in a hole.
    pub fn find(&self, key: &[u8]) -> Option<&RegionInfo> {
        self.at_or_before(key).filter(|region| region.contains(key))
    }

    /// The region right before the one that holds `key`; `None` if either is missing or there is a hole between them.
    pub fn find_previous(&self, key: &[u8]) -> Option<&RegionInfo> {
        let start = &self.find(key)?.meta.start_key;
        let below = (Bound::Unbounded, Bound::Excluded(start.as_ref()));
        let (_, id) = self.by_start.range::<[u8], _>(below).next_back()?;
        self.get(*id).filter(|previous| previous.meta.end_key == start)
    }

    /// The regions that overlap `[start, end)` in key order; an empty `end` is the end of the key space.
    pub fn scan<'a>(&'a self, start: &[u8], end: &'a [u8]) -> impl Iterator<Item = &'a RegionInfo> {
        let first =
            self.find(start).map_or_else(|| Bytes::copy_from_slice(start), |region| region.meta.start_key.clone());
        self.by_start
            .range::<[u8], _>((Bound::Included(first.as_ref()), Bound::Unbounded))
            .filter_map(|(_, id)| self.get(*id))
            .take_while(move |region| end.is_empty() || region.meta.start_key.as_ref() < end)
    }

    /// All regions in key order.
    pub fn iter(&self) -> impl Iterator<Item = &RegionInfo> {
        self.scan(b"", b"")
    }

    /// What a store carries.
    pub fn load_of(&self, store_id: u64) -> StoreLoad {
        self.by_store.load_of(store_id)
    }

    /// The stores of all peers, also such as have never registered.
    pub fn stores(&self) -> BTreeSet<u64> {
        self.by_store.stores()
    }

    /// The regions of which a store has a peer with this duty: those with an id from `first` on, then the others.
    pub fn on_store(&self, store_id: u64, duty: Duty, first: u64) -> impl Iterator<Item = &RegionInfo> {
        self.by_store.regions(store_id, duty, first).filter_map(|id| self.get(id))
    }

    /// All regions of which a store has a peer.
    pub fn all_on_store(&self, store_id: u64) -> impl Iterator<Item = &RegionInfo> {
        Duty::ALL.into_iter().flat_map(move |duty| self.on_store(store_id, duty, 0))
    }

    /// The regions with an id from `first` on, by id.
    pub fn from_id(&self, first: u64) -> impl Iterator<Item = &RegionInfo> {
        self.regions.range(first..).map(|(_, region)| &**region)
    }

    /// May this report be accepted? Changes nothing; [`RegionTree::put`] carries it out.
    ///
    /// # Errors
    /// [`Error::StaleRegion`] when the region, or one that overlaps it, is known at a newer epoch, or the region's leader at a newer
    /// term; [`Error::Overlap`] when an equally new one claims the same keys; [`Error::Moved`] when nothing is left of the region's keys, as
    /// splits and merges always leave some: two regions have one id.
    pub fn admit(&self, region: &RegionInfo) -> Result<Admission> {
        // lab:begin 3C region_tree::admit  hint="neither version nor conf_ver of a region go back, nor its leader's term; and of two regions with common keys the one with the larger version is right. self.scan() has those that overlap"
        let known = self.get(region.id());
        if let Some(known) = known {
            let (old, new) = (known.epoch(), region.epoch());
            let older_term = region.term > 0 && region.term < known.term;
            if new.version < old.version || new.conf_ver < old.conf_ver || older_term {
                return Err(stale(region, known));
            }
            if !known.overlaps(region) {
                return Err(Error::Moved {
                    region_id: region.id(),
                    known: known.standing(),
                    reported: region.standing(),
                });
            }
            if known.meta == region.meta {
                return Ok(Admission::default()); // most reports; the keys are its own already
            }
        }
        let mut displaced = Vec::new();
        for other in self.scan(&region.meta.start_key, &region.meta.end_key) {
            if other.id() == region.id() {
                continue;
            }
            let (mine, theirs) = (region.epoch().version, other.epoch().version);
            if mine < theirs {
                return Err(stale(region, other));
            }
            if mine == theirs {
                return Err(Error::Overlap { region_id: region.id(), known_id: other.id(), version: mine });
            }
            displaced.push(other.id());
        }
        let meta_changed = known.is_none_or(|known| known.meta != region.meta);
        Ok(Admission { displaced, meta_changed })
        // lab:end
    }

    /// Takes the region in, in place of an older version of itself and of the regions it displaces.
    pub fn put(&mut self, mut region: RegionInfo, admission: &Admission) {
        for id in &admission.displaced {
            self.remove(*id);
        }
        if let Some(known) = self.regions.get_mut(&region.id()).filter(|known| known.meta == region.meta) {
            self.by_store.remove(known);
            region.keep_size_of(known);
            **known = RegionInfo { meta: std::mem::take(&mut known.meta), ..region };
            return self.by_store.add(known);
        }
        if let Some(known) = self.remove(region.id()) {
            region.keep_size_of(&known);
        }
        let region = Box::new(region.with_own_memory());
        self.by_store.add(&region);
        self.by_start.insert(region.meta.start_key.clone(), region.id());
        self.regions.insert(region.id(), region);
    }

    /// A store leads nothing any more.
    pub fn end_leaderships(&mut self, store_id: u64) {
        let led: Vec<u64> = self.on_store(store_id, Duty::Leads, 0).map(RegionInfo::id).collect();
        for id in led {
            if let Some(region) = self.regions.get_mut(&id) {
                self.by_store.remove(region);
                region.leader = None;
                self.by_store.add(region);
            }
        }
    }

    /// Forgets a region.
    pub fn remove(&mut self, region_id: u64) -> Option<RegionInfo> {
        let region = self.regions.remove(&region_id)?;
        self.by_start.remove(&region.meta.start_key);
        self.by_store.remove(&region);
        Some(*region)
    }

    fn at_or_before(&self, key: &[u8]) -> Option<&RegionInfo> {
        let (_, id) = self.by_start.range::<[u8], _>((Bound::Unbounded, Bound::Included(key))).next_back()?;
        self.get(*id)
    }
}

fn stale(region: &RegionInfo, known: &RegionInfo) -> Error {
    Error::StaleRegion {
        region_id: region.id(),
        reported: region.standing(),
        known_id: known.id(),
        known: known.standing(),
    }
}

/// Do these regions cover the whole key space without overlap? For the regions that a bootstrap brings.
pub(crate) fn check_cover(regions: &[&RegionInfo]) -> Result<()> {
    let mut sorted = regions.to_vec();
    sorted.sort_by(|a, b| a.meta.start_key.cmp(&b.meta.start_key));
    let Some((first, last)) = sorted.first().zip(sorted.last()) else {
        return Err(Error::RangeNotCovered { reason: "there is no region".into() });
    };
    let gap = |reason: String| Err(Error::RangeNotCovered { reason });
    if !first.meta.start_key.is_empty() {
        return gap(format!("the first region, {}, does not start at the first key", first.id()));
    }
    for pair in sorted.windows(2) {
        let (left, right) = (&pair[0].meta, &pair[1].meta);
        if left.end_key.is_empty() || left.end_key > right.start_key {
            return Err(Error::invalid(format!("regions {} and {} overlap", left.id, right.id)));
        }
        if left.end_key < right.start_key {
            return gap(format!("there is a hole between regions {} and {}", left.id, right.id));
        }
    }
    if !last.meta.end_key.is_empty() {
        return gap(format!(
            "the last region, {} ({}), does not reach the end of the key space",
            last.id(),
            epoch_text(last.epoch())
        ));
    }
    Ok(())
}
