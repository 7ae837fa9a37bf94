//! The region map's part in merges: which regions are frozen, and which are being absorbed by a snapshot.
//!
//! Invariant: a source leaves the map in the same step in which its target takes or reserves its keys. Keys that a
//! snapshot does not cover stay unavailable to other regions until the source's peer is destroyed.

use std::sync::Arc;

use proto::metapb::Region;

use crate::meta::{StoreMeta, overlap};

impl StoreMeta {
    /// Records the target of a frozen region, or that the region is no longer frozen.
    pub(in crate::ext) fn set_merge_target(&mut self, source_id: u64, target_id: Option<u64>) {
        match target_id {
            Some(target_id) => self.ext.merge_targets.insert(source_id, target_id),
            None => self.ext.merge_targets.remove(&source_id),
        };
    }

    /// The regions that are frozen for a merge.
    pub(in crate::ext) fn merge_sources(&self) -> Vec<u64> {
        self.ext.merge_targets.keys().copied().collect()
    }

    /// Whether a frozen region waits to merge into this one.
    pub(in crate::ext) fn is_merge_target(&self, region_id: u64) -> bool {
        self.ext.merge_targets.values().any(|target_id| *target_id == region_id)
    }

    /// Removes the source whose keys a region has gained by `CommitMerge`.
    pub(in crate::ext) fn remove_absorbed_by(&mut self, merged: &Region) {
        let overlapped = self.overlapping(&merged.start_key, &merged.end_key).map(|other| other.id);
        let source = overlapped.filter(|id| *id != merged.id).find(|id| self.ext.merge_targets.contains_key(id));
        source.map(|id| self.remove(id));
        self.ext.absorbed.retain(|_, (source, _)| !overlap(source, merged));
    }

    /// Reserves a snapshot's range in place of the `sources` that it absorbs. Changes nothing and returns false if
    /// another region has some of the range.
    pub(in crate::ext) fn reserve_over(&mut self, region: Arc<Region>, sources: &[u64]) -> bool {
        for id in sources {
            let source = self.remove(*id);
            self.ext.absorbed.extend(source.map(|source| (*id, (source, region.id))));
        }
        let is_reserved = self.reserve(region).is_ok();
        if !is_reserved {
            sources.iter().for_each(|id| self.put_back(*id));
        }
        is_reserved
    }

    /// Undoes [`StoreMeta::reserve_over`] for one source.
    pub(in crate::ext) fn put_back(&mut self, source_id: u64) {
        if let Some((source, _)) = self.ext.absorbed.remove(&source_id) {
            self.put(source);
        }
    }

    pub(in crate::ext) fn is_being_absorbed(&self, source_id: u64) -> bool {
        self.ext.absorbed.contains_key(&source_id)
    }

    /// Whether a region's reservation overlaps a source whose data another region is about to delete.
    pub(in crate::ext) fn has_reserved_absorbed_keys(&self, region_id: u64) -> bool {
        let Some(reserved) = self.reserved.get(&region_id) else { return false };
        self.ext.absorbed.values().any(|(source, target_id)| *target_id != region_id && overlap(source, reserved))
    }
}
