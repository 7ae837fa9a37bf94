//! The region map of a store: the key range of each region, and votes for regions that do not exist here yet.
//!
//! Owner: all pollers share it under one lock, which is held only briefly. A peer updates its own region when it
//! handles an event ([`crate::event`]), so the map follows the region states on disk.
//!
//! Invariants: the ranges of a store's regions never overlap (S-DISJOINT), and both maps hold the same regions
//! (S-META-AGREE). Regions are immutable values: a change replaces the old one.

use std::{
    collections::{BTreeMap, BTreeSet, VecDeque},
    ops::Bound,
    sync::{Arc, Mutex, MutexGuard},
};

use bytes::Bytes;
use proto::{metapb::Region, raft_serverpb::RaftMessage};
use storage::Features;

use crate::{
    display,
    event::{ChangeCause, EventKind, RegionChange, RegionEvent},
    ext::{
        hooks,
        state::{MetaExtensions, SharedExtensions},
    },
    region::largest_id,
};

/// The limit on buffered vote requests. Dropping the oldest is safe, because the network may lose any message.
const MAX_EARLY_VOTES: usize = 64;

/// A [`StoreMeta`] and its lock.
#[derive(Debug, Default)]
pub struct SharedMeta {
    map: Mutex<StoreMeta>,
    features: Features,
    pub(crate) ext: SharedExtensions,
}

impl SharedMeta {
    /// Waits for the lock.
    pub fn lock(&self) -> MutexGuard<'_, StoreMeta> {
        self.map.lock().expect("invariant: the lock is not poisoned")
    }

    /// The features that the cluster has enabled.
    pub(crate) fn features(&self) -> &Features {
        &self.features
    }
}

/// The regions of one store, indexed by id and by start key.
#[derive(Debug, Default)]
pub struct StoreMeta {
    pub(crate) regions: BTreeMap<u64, Arc<Region>>,
    by_start: BTreeMap<Bytes, u64>,
    /// The regions of snapshots that are accepted but not yet restored.
    pub(crate) reserved: BTreeMap<u64, Arc<Region>>,
    /// The peer id of each uninitialised peer, by region id. These regions have no range yet.
    uninitialized: BTreeMap<u64, u64>,
    /// The largest id seen on this store, apart from those in the maps above.
    largest_id: u64,
    early_votes: VecDeque<RaftMessage>,
    pub(crate) ext: MetaExtensions,
    // lab:begin FIELDS StoreMeta  hint="your own fields; they start as Default::default()"
    // lab:end
}

/// Whether the ranges of two regions overlap.
pub(crate) fn overlap(a: &Region, b: &Region) -> bool {
    let starts_before_end = |a: &Region, b: &Region| b.end_key.is_empty() || a.start_key < b.end_key;
    starts_before_end(a, b) && starts_before_end(b, a)
}

impl StoreMeta {
    /// A region of this store.
    pub fn region(&self, region_id: u64) -> Option<&Region> {
        self.regions.get(&region_id).map(|region| &**region)
    }

    /// The stores that have peers of this store's regions.
    pub fn stores(&self) -> BTreeSet<u64> {
        self.regions.values().flat_map(|region| &region.peers).map(|peer| peer.store_id).collect()
    }

    /// Updates the map for an event. For a split, returns the new regions that have an uninitialised peer here.
    pub fn on_event(&mut self, event: &RegionEvent) -> BTreeSet<u64> {
        hooks::before_region_map_update(self, event);
        match &event.kind {
            EventKind::Changed(RegionChange { cause: ChangeCause::Split(split), .. }) => {
                return self.split(split.taken());
            }
            EventKind::Changed(RegionChange {
                cause: ChangeCause::ConfChange(_) | ChangeCause::Extension(_),
                after,
                ..
            }) => self.put(after.clone()),
            EventKind::Changed(RegionChange { cause: ChangeCause::Snapshot(_), after, .. }) => {
                self.restored(after.clone())
            }
            EventKind::Removed => self.remove_destroyed(event.region_id),
            _ => {}
        }
        BTreeSet::new()
    }

    /// The regions of this store that overlap `[start, end)`, in key order; an empty `end` is unbounded.
    pub fn overlapping<'a>(&'a self, start: &'a [u8], end: &'a [u8]) -> impl Iterator<Item = &'a Region> {
        let before = self.by_start.range::<[u8], _>((Bound::Unbounded, Bound::Excluded(start))).next_back();
        let from = before.into_iter().chain(self.by_start.range::<[u8], _>((Bound::Included(start), Bound::Unbounded)));
        from.filter_map(|(_, id)| self.region(*id))
            .skip_while(move |region| !region.end_key.is_empty() && region.end_key <= start)
            .take_while(move |region| end.is_empty() || region.start_key < end)
    }

    /// Inserts a region, replacing any older version of it.
    ///
    /// # Panics
    /// If it overlaps another region of the store.
    pub fn put(&mut self, region: Arc<Region>) {
        // lab:begin 2B store_meta::put  hint="both maps hold the region, and nothing of its older version; an overlap with a different region panics with a message that contains S-DISJOINT"
        self.remove(region.id);
        if let Some(other) = self.overlapping(&region.start_key, &region.end_key).next() {
            panic!("invariant S-DISJOINT: {} overlaps {}", display::region(&region), display::region(other));
        }
        self.by_start.insert(region.start_key.clone(), region.id);
        self.regions.insert(region.id, region);
        // lab:end
    }

    /// Removes a region from both maps, and returns it.
    pub fn remove(&mut self, region_id: u64) -> Option<Arc<Region>> {
        let region = self.regions.remove(&region_id)?;
        self.largest_id = self.largest_id.max(largest_id(&region));
        self.by_start.remove(&region.start_key);
        Some(region)
    }

    /// Records an id that is or was in use, such as that of a removed peer or of a pending split.
    pub fn note_id(&mut self, id: u64) {
        self.largest_id = self.largest_id.max(id);
    }

    /// The largest store, region or peer id that this store has seen. The scheduler allocates only larger ids, unless
    /// it has lost state.
    pub fn largest_id(&self) -> u64 {
        let regions = self.regions.values().chain(self.reserved.values()).map(|region| largest_id(region));
        let peers = self.uninitialized.iter().map(|(region, peer)| *region.max(peer));
        regions.chain(peers).fold(self.largest_id, u64::max)
    }

    /// Removes every trace of a region whose peer has a tombstone on disk.
    pub fn remove_destroyed(&mut self, region_id: u64) {
        self.remove(region_id);
        self.release(region_id);
        self.ext.on_destroyed(region_id);
        let peer = self.uninitialized.remove(&region_id);
        self.note_id(region_id.max(peer.unwrap_or_default()));
    }

    /// Replaces a region by the results of its split, one of which keeps its id. Returns the ids of those that have an
    /// uninitialised peer here.
    ///
    /// # Panics
    /// If a result overlaps another region, or if a new region's id is already in the map.
    pub fn split<'a>(&mut self, parts: impl Iterator<Item = &'a Arc<Region>> + Clone) -> BTreeSet<u64> {
        // lab:begin 3B store_meta::split  hint="the parts replace their parent; panics with S-SPLIT-IDS unless exactly one id was in the map; parts with an uninitialised peer leave self.uninitialized and are returned"
        let known = parts.clone().filter_map(|part| self.remove(part.id)).count();
        assert!(known == 1, "invariant S-SPLIT-IDS: {known} regions of a split already existed, expected 1");
        let mut uninitialized = BTreeSet::new();
        for part in parts {
            self.put(part.clone());
            if self.uninitialized.remove(&part.id).is_some() {
                uninitialized.insert(part.id);
            }
        }
        uninitialized
        // lab:end
    }

    /// Reserves the range of a snapshot's region until the snapshot is restored (S-SNAP-RANGE).
    ///
    /// # Errors
    /// The id of another region that owns or has reserved a part of the range.
    pub fn reserve(&mut self, region: Arc<Region>) -> Result<(), u64> {
        // lab:begin 2C store_meta::reserve  hint="if a region or a reservation with another id overlaps the range, returns that id and changes nothing; otherwise self.reserved holds the region"
        let regions = self.overlapping(&region.start_key, &region.end_key);
        let reserved = self.reserved.values().filter(|other| overlap(other, &region));
        let taken =
            regions.chain(reserved.map(|other| &**other)).map(|other| other.id).find(|other| *other != region.id);
        taken.map_or(Ok(()), Err)?;
        self.reserved.insert(region.id, region);
        Ok(())
        // lab:end
    }

    /// Releases a region's reservation.
    pub fn release(&mut self, region_id: u64) {
        self.reserved.remove(&region_id);
    }

    /// Records the region of a restored snapshot, and releases its reservation.
    pub fn restored(&mut self, region: Arc<Region>) {
        self.reserved.remove(&region.id);
        self.uninitialized.remove(&region.id);
        self.ext.on_restored(region.id);
        self.put(region);
    }

    /// Id of the uninitialised peer of a region.
    pub fn uninitialized(&self, region_id: u64) -> Option<u64> {
        self.uninitialized.get(&region_id).copied()
    }

    /// How many uninitialised peers the store has.
    pub fn uninitialized_count(&self) -> usize {
        self.uninitialized.len()
    }

    /// Records that the store has an uninitialised peer of a region.
    pub fn put_uninitialized(&mut self, region_id: u64, peer_id: u64) {
        self.uninitialized.insert(region_id, peer_id);
    }

    /// Buffers the newest vote request for a region that has no peer here. The region may result from a split that this
    /// store has not yet applied, and a candidate asks only once per election timeout.
    pub fn keep_early_vote(&mut self, message: RaftMessage) {
        self.take_early_vote(message.region_id);
        if self.early_votes.len() >= MAX_EARLY_VOTES {
            self.early_votes.pop_front();
        }
        self.early_votes.push_back(message);
    }

    /// Removes and returns the buffered vote request of a region.
    pub fn take_early_vote(&mut self, region_id: u64) -> Option<RaftMessage> {
        let at = self.early_votes.iter().position(|message| message.region_id == region_id)?;
        self.early_votes.remove(at)
    }
}

#[cfg(test)]
mod tests;
