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
mod tests {
    use super::*;

    impl SharedMeta {
        pub(crate) fn is_locked(&self) -> bool {
            self.map.try_lock().is_err()
        }
    }

    fn region(id: u64, start: &'static str, end: &'static str) -> Arc<Region> {
        Arc::new(Region { id, start_key: start.into(), end_key: end.into(), ..Default::default() })
    }

    fn ids<'a>(regions: impl Iterator<Item = &'a Region>) -> Vec<u64> {
        regions.map(|region| region.id).collect()
    }

    #[test]
    fn a_split_leaves_every_key_in_one_region_3b() {
        let mut meta = StoreMeta::default();
        meta.put(region(1, "", "m"));
        meta.put(region(2, "m", ""));
        meta.put_uninitialized(4, 40);
        let uninitialized = meta.split([region(3, "", "c"), region(4, "c", "g"), region(1, "g", "m")].iter());
        assert_eq!((uninitialized, meta.uninitialized(4)), (BTreeSet::from([4]), None));
        assert_eq!(ids(meta.overlapping(b"", b"")), [3, 4, 1, 2]);
        assert_eq!(ids(meta.overlapping(b"c", b"g")), [4]);
        assert_eq!(ids(meta.overlapping(b"d", b"ga")), [4, 1]);
        assert_eq!(ids(meta.overlapping(b"z", b"")), [2]);
        assert_eq!(meta.region(1), Some(&*region(1, "g", "m")));
        meta.remove(4);
        assert_eq!(ids(meta.overlapping(b"c", b"g")), Vec::<u64>::new());
        assert_eq!(ids(meta.overlapping(b"b", b"h")), [3, 1]);
    }

    #[test]
    #[should_panic(expected = "S-DISJOINT")]
    fn regions_that_overlap_are_found_out_2b() {
        let mut meta = StoreMeta::default();
        meta.put(region(1, "", "m"));
        meta.put(region(2, "l", ""));
    }

    #[test]
    #[should_panic(expected = "S-DISJOINT")]
    fn a_region_cannot_grow_into_the_next_2b() {
        let mut meta = StoreMeta::default();
        meta.put(region(1, "", "g"));
        meta.put(region(2, "g", "m"));
        meta.put(region(1, "", "h"));
    }

    #[test]
    #[should_panic(expected = "S-DISJOINT")]
    fn regions_cannot_share_a_start_key_2b() {
        let mut meta = StoreMeta::default();
        meta.put(region(1, "g", "m"));
        meta.put(region(2, "g", "h"));
    }

    #[test]
    fn the_region_map_replaces_an_older_version_of_a_region_2b() {
        let mut meta = StoreMeta::default();
        meta.put(region(1, "", "m"));
        meta.put(region(1, "g", "m"));
        assert_eq!(meta.region(1), Some(&*region(1, "g", "m")), "the map by id must have the new version");
        assert_eq!(
            meta.by_start,
            BTreeMap::from([("g".into(), 1)]),
            "the map by start key must have only the new start"
        );
    }

    #[test]
    #[should_panic(expected = "S-SPLIT-IDS")]
    fn a_new_part_that_is_known_is_found_out_3b() {
        let mut meta = StoreMeta::default();
        meta.put(region(1, "", "m"));
        meta.put(region(2, "m", ""));
        meta.split([region(2, "", "c"), region(1, "c", "m")].iter());
    }

    #[test]
    #[should_panic(expected = "S-SPLIT-IDS")]
    fn split_of_an_unknown_parent_panics_3b() {
        StoreMeta::default().split([region(2, "", "c"), region(1, "c", "m")].iter());
    }

    #[test]
    fn a_region_with_another_start_stands_in_the_index_once_3b() {
        let mut meta = StoreMeta::default();
        meta.put(region(1, "", "m"));
        meta.put(region(1, "g", "m"));
        assert_eq!(ids(meta.overlapping(b"", b"")), [1]);
        meta.split([region(2, "g", "k"), region(1, "k", "m")].iter());
        assert_eq!(ids(meta.overlapping(b"", b"")), [2, 1]);
    }

    #[test]
    fn a_snapshot_cannot_reserve_the_keys_of_another_region_or_snapshot_2c() {
        let mut meta = StoreMeta::default();
        meta.put(region(1, "", "g"));
        meta.put(region(2, "g", "m"));
        for (case, wanted, expected) in [
            ("the region's own range", region(1, "", "g"), Ok(())),
            ("its own range and a part of the next region", region(1, "", "h"), Err(2)),
            ("a part of another region", region(3, "a", "b"), Err(1)),
            ("a free range", region(3, "m", "s"), Ok(())),
            ("its own reservation", region(3, "m", "t"), Ok(())),
            ("its own range and a part of a reservation", region(2, "g", "p"), Err(3)),
            ("a part of a reservation", region(4, "p", ""), Err(3)),
            ("a range that only a rejected snapshot wanted", region(5, "t", ""), Ok(())),
        ] {
            let mut reserved = meta.reserved.clone();
            reserved.extend(expected.is_ok().then(|| (wanted.id, wanted.clone())));
            assert_eq!(meta.reserve(wanted), expected, "wrong result for a snapshot that covers {case}");
            assert_eq!(meta.reserved, reserved, "wrong reservations after a snapshot that covers {case}");
        }
    }

    #[test]
    fn a_reserved_range_is_taken_until_it_is_given_up_or_the_region_is_there() {
        let mut meta = StoreMeta::default();
        meta.put(region(1, "", "g"));
        assert_eq!(meta.reserve(region(1, "", "m")), Ok(()));
        assert_eq!(meta.reserve(region(2, "h", "z")), Err(1));
        meta.release(1);
        assert_eq!(meta.reserve(region(2, "h", "z")), Ok(()));
        assert_eq!(meta.reserve(region(1, "", "m")), Err(2));
        meta.restored(region(2, "n", "z"));
        assert_eq!(meta.reserve(region(1, "", "m")), Ok(()));
    }

    #[test]
    fn what_no_region_has_is_free() {
        let mut meta = StoreMeta::default();
        let free = |meta: &StoreMeta, start: &'static str, end: &'static str| {
            let text = |bytes: &Bytes| String::from_utf8_lossy(bytes).into_owned();
            let parts = meta.free_parts(&start.into(), &end.into());
            parts.iter().map(|(start, end)| format!("{}-{}", text(start), text(end))).collect::<Vec<_>>()
        };
        assert_eq!(free(&meta, "b", "x"), ["b-x"]);
        meta.put(region(1, "c", "f"));
        meta.put(region(2, "h", "m"));
        assert_eq!(meta.reserve(region(3, "m", "p")), Ok(()));
        assert_eq!(free(&meta, "", ""), ["-c", "f-h", "p-"]);
        assert_eq!(free(&meta, "d", "k"), ["f-h"]);
        assert_eq!(free(&meta, "d", "f"), [""; 0]);
        assert_eq!(free(&meta, "f", "g"), ["f-g"]);
        meta.put(region(4, "p", ""));
        assert_eq!(free(&meta, "n", ""), [""; 0]);
    }

    #[test]
    fn ids_are_remembered_when_what_had_them_is_gone() {
        let mut meta = StoreMeta::default();
        let peers = vec![proto::metapb::Peer { id: 9, store_id: 4, ..Default::default() }];
        meta.put(Arc::new(Region { peers, ..(*region(1, "", "m")).clone() }));
        assert_eq!(meta.largest_id(), 9);
        meta.put(region(1, "", "m"));
        meta.put_uninitialized(3, 12);
        assert_eq!(meta.largest_id(), 12);
        meta.remove_destroyed(3);
        meta.remove_destroyed(1);
        assert_eq!(meta.largest_id(), 12);
        meta.note_id(20);
        assert_eq!(meta.largest_id(), 20);
    }

    #[test]
    fn the_newest_vote_of_a_region_is_kept_and_old_ones_make_room() {
        let vote = |region_id: u64, start: &'static str| RaftMessage {
            region_id,
            start_key: start.into(),
            ..Default::default()
        };
        let mut meta = StoreMeta::default();
        meta.keep_early_vote(vote(0, "first"));
        meta.keep_early_vote(vote(0, "second"));
        assert_eq!(meta.take_early_vote(0), Some(vote(0, "second")));
        assert_eq!(meta.take_early_vote(0), None);
        for id in 0..=MAX_EARLY_VOTES as u64 {
            meta.keep_early_vote(vote(id, ""));
        }
        assert_eq!(meta.take_early_vote(0), None);
        assert!(meta.take_early_vote(1).is_some() && meta.take_early_vote(MAX_EARLY_VOTES as u64).is_some());
    }
}
