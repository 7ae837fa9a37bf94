//! Each region's size in bytes, and the time since its last split. The region map has whole mebibytes, which is too
//! coarse for small split limits, and keeps a region's old size after a split or merge.
//!
//! Invariant: a size was reported for the region's present range, or is the sum of two such sizes after a merge.
//! Nothing is durable, so after a restart every region counts as just split.

use std::collections::BTreeMap;

use storage::Engine;

use crate::state::{Cluster, RegionInfo, RegionTree};

/// The pause after a failed merge, in which neither region merges automatically.
const BACKOFF_MS: u64 = 30_000;
/// Each failure that may have frozen the source doubles the next pause, up to this many times.
const MAX_DOUBLINGS: u32 = 7;

/// A region of at most this size counts as empty. Estimates include some deleted data.
const EMPTY_BYTES: u64 = 64 << 10;

/// Zero bytes mean that the size is unknown, as in heartbeats.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Size {
    pub(super) bytes: u64,
    pub(super) keys: u64,
}

impl Size {
    pub(super) fn plus(self, other: Self) -> Self {
        match self.bytes > 0 && other.bytes > 0 {
            true => Self { bytes: self.bytes.saturating_add(other.bytes), keys: self.keys.saturating_add(other.keys) },
            false => Self::default(),
        }
    }
}

#[derive(Clone, Copy, Debug, Default)]
struct Entry {
    size: Size,
    /// The first heartbeat since the last split; 0 = none yet.
    since_ms: u64,
    retry_ms: u64,
    doublings: u32,
}

/// Each region's size and age.
#[derive(Debug, Default)]
pub(crate) struct Sizes(BTreeMap<u64, Entry>);

impl Sizes {
    /// Follows a change of ranges. `tree` does not have `region` yet, and still has the regions that it displaces.
    pub(crate) fn note_range(&mut self, tree: &RegionTree, region: &RegionInfo, displaced: &[u64]) {
        let has_range_of = |other: &proto::metapb::Region| {
            (&other.start_key, &other.end_key) == (&region.meta.start_key, &region.meta.end_key)
        };
        let known = tree.get(region.id());
        if displaced.is_empty() && known.is_some_and(|known| has_range_of(&known.meta)) {
            return;
        }
        let merged = || {
            let ([source_id], Some(target)) = (displaced, known) else { return None };
            let (source, target) = (&tree.get(*source_id)?.meta, &target.meta);
            let (left, right) = if source.start_key < target.start_key { (source, target) } else { (target, source) };
            let is_join = left.end_key == right.start_key
                && (&left.start_key, &right.end_key) == (&region.meta.start_key, &region.meta.end_key);
            let (source, target) = (self.0.get(&source.id)?, self.0.get(&target.id)?);
            let since_ms = source.since_ms.max(target.since_ms);
            is_join.then_some(Entry { size: source.size.plus(target.size), since_ms, ..Entry::default() })
        };
        let entry = merged().unwrap_or_default();
        for region_id in displaced {
            self.0.remove(region_id);
        }
        self.0.insert(region.id(), entry);
    }

    /// Records the size in an accepted heartbeat.
    pub(crate) fn note_size(&mut self, region_id: u64, bytes: u64, keys: u64) {
        let entry = self.0.entry(region_id).or_default();
        if bytes > 0 {
            entry.size = Size { bytes, keys };
        }
    }

    /// Starts to count the region's age, if that has not begun.
    pub(super) fn start_clock(&mut self, region_id: u64, now_ms: u64) {
        if let Some(entry) = self.0.get_mut(&region_id).filter(|entry| entry.since_ms == 0) {
            entry.since_ms = now_ms.max(1);
        }
    }

    /// Whether the region is known to hold next to nothing.
    pub(super) fn is_empty(&self, region_id: u64) -> bool {
        self.0.get(&region_id).is_some_and(|entry| (1..=EMPTY_BYTES).contains(&entry.size.bytes))
    }

    pub(super) fn back_off(&mut self, region_id: u64, was_dispatched: bool, now_ms: u64) {
        self.0.entry(region_id).and_modify(|entry| {
            entry.retry_ms = now_ms + (BACKOFF_MS << entry.doublings);
            entry.doublings = (entry.doublings + u32::from(was_dispatched)).min(MAX_DOUBLINGS);
        });
    }

    /// The region's size, or why the region may not merge yet.
    pub(super) fn of_settled(&self, region_id: u64, interval_ms: u64, now_ms: u64) -> Result<Size, &'static str> {
        let Entry { size, since_ms, retry_ms, .. } = self.0.get(&region_id).copied().unwrap_or_default();
        if since_ms == 0 || now_ms.saturating_sub(since_ms) < interval_ms {
            Err("split-merge-interval-seconds has not passed since a split or a change of the scheduler leader")
        } else if now_ms < retry_ms {
            Err("a merge failed recently (tinykv-ctl scheduler operators)")
        } else if size.bytes == 0 {
            Err("the size of one of them is not known yet")
        } else {
            Ok(size)
        }
    }
}

impl<E: Engine> Cluster<E> {
    /// A region's approximate size in bytes. Between a split and the next report, it is the old size, rounded down.
    pub fn region_bytes(&self, region: &RegionInfo) -> u64 {
        let reported = self.ext.merges.sizes.0.get(&region.id()).map_or(0, |entry| entry.size.bytes);
        if reported > 0 { reported } else { u64::from(region.approximate_size.saturating_sub(1)) << 20 }
    }
}
