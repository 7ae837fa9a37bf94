//! Regions by their keys, as they were at one moment.
//!
//! They stand in parts of some hundred regions. A change makes a new list of parts and copies the parts that it concerns; readers of the old index go on
//! with that.

use std::sync::Arc;

use imbl::OrdMap;

use super::region::Region;
use super::starts::Starts;

/// The most regions of a part.
const PART: usize = 256;

/// Regions in order.
#[derive(Debug)]
struct Part {
    /// Beside the regions, so that a search touches little memory.
    starts: Starts,
    regions: Vec<Arc<Region>>,
    /// Whether the next region begins where this one ends.
    is_followed: Vec<bool>,
}

impl Part {
    fn new(regions: &[Arc<Region>]) -> Arc<Self> {
        let starts = Starts::new(regions.iter().map(|region| region.meta().start_key.clone()));
        let is_followed = regions.windows(2).map(|pair| pair[0].end() == &pair[1].meta().start_key);
        Arc::new(Self { starts, regions: regions.to_vec(), is_followed: is_followed.chain([false]).collect() })
    }
}

/// See the module. No two regions have a key in common, and no part is empty.
#[derive(Clone, Debug, Default)]
pub(super) struct Index {
    starts: Starts,
    parts: Vec<Arc<Part>>,
    by_id: OrdMap<u64, Arc<Region>>,
}

/// Whether a region has keys from `start` to before `end`; an empty end is unbounded.
fn touches(region: &Region, start: &[u8], end: &[u8]) -> bool {
    (end.is_empty() || region.meta().start_key < end) && (region.end().is_empty() || region.end() > start)
}

impl Index {
    pub(super) fn len(&self) -> usize {
        self.parts.iter().map(|part| part.regions.len()).sum()
    }

    /// The region of a key.
    pub(super) fn find(&self, key: &[u8]) -> Option<&Arc<Region>> {
        let part = self.parts.get(self.starts.up_to(key).checked_sub(1)?)?;
        let place = part.starts.up_to(key).checked_sub(1)?;
        let region = part.regions.get(place)?;
        // The next one begins behind the key. If there is no hole between the two, the key is here.
        (part.is_followed[place] || region.contains(key)).then_some(region)
    }

    /// The region with an id.
    pub(super) fn find_id(&self, id: u64) -> Option<&Arc<Region>> {
        self.by_id.get(&id)
    }

    /// The region of the keys in front of `end`.
    pub(super) fn find_end(&self, end: &[u8]) -> Option<&Arc<Region>> {
        let before = |starts: &Starts| if end.is_empty() { starts.len() } else { starts.before(end) };
        let part = self.parts.get(before(&self.starts).checked_sub(1)?)?;
        let region = part.regions.get(before(&part.starts).checked_sub(1)?)?;
        (region.end().is_empty() || (!end.is_empty() && region.end() >= end)).then_some(region)
    }

    /// Those with a key in common with a region.
    pub(super) fn overlaps(&self, region: &Region) -> impl Iterator<Item = &Arc<Region>> {
        let (start, end) = (region.meta().start_key.clone(), region.end().clone());
        let near = self.parts[self.starts.up_to(&start).saturating_sub(1)..].iter().flat_map(|part| &part.regions);
        let last = end.clone();
        near.take_while(move |known| last.is_empty() || known.meta().start_key < last)
            .filter(move |known| touches(known, &start, &end))
    }

    /// The same with this region in place of all that it has keys in common with.
    pub(super) fn with(mut self, region: Arc<Region>) -> Self {
        let (start, end) = (&region.meta().start_key, region.end());
        let from = self.starts.up_to(start).saturating_sub(1);
        let to = if end.is_empty() { self.parts.len() } else { self.starts.before(end) };
        let to = to.max(from + 1).min(self.parts.len());
        let mut regions: Vec<Arc<Region>> = self.parts[from..to].iter().flat_map(|part| part.regions.clone()).collect();
        for replaced in regions.extract_if(.., |known| touches(known, start, end)) {
            self.by_id.remove(&replaced.id());
        }
        self.by_id.insert(region.id(), region.clone());
        let place = regions.partition_point(|known| known.meta().start_key < *start);
        regions.insert(place, region.clone());
        // Halves, so that the next regions find room.
        let size = if regions.len() > PART { PART / 2 } else { PART };
        let middle: Vec<_> = regions.chunks(size).map(Part::new).collect();
        let first = |part: &Arc<Part>| part.starts.first().clone();
        let has_same_starts = middle.iter().map(first).eq(self.parts[from..to].iter().map(first));
        self.parts.splice(from..to, middle);
        if !has_same_starts {
            self.starts = Starts::new(self.parts.iter().map(first));
        }
        self
    }
}
