//! The keys with their recent versions, and the order in which they were changed.
//!
//! A *revision* is one request that has changed something. Its changes pass through three stages:
//!
//! | Stage | Who sees them |
//! |---|---|
//! | open | the request itself, which may still be undone |
//! | sealed | later writes, whose responses wait for the commit |
//! | committed | reads and watches |
//!
//! Invariants: the versions of a key are in the order of their revisions, `changes` has every change from revision
//! `first` on, and no key is changed twice in a revision.

use std::collections::{BTreeMap, VecDeque};
use std::ops::{Bound, Range, RangeBounds};

use bytes::Bytes;
use proto::etcdserverpb::{Event, KeyValue, event::EventType};

/// What a version takes in memory beside its key and its value, roughly.
pub(super) const VERSION_BYTES: usize = 250;

/// About as many small changes as a batch of events holds.
const WINDOW_CHANGES: usize = if cfg!(test) { 3 } else { 4096 };

/// Keys of a request.
pub(crate) type Keys = (Bound<Bytes>, Bound<Bytes>);

/// The keys that a request means: one, or those before `range_end`, or, with a `range_end` of one zero byte, all from
/// `key` on.
pub(crate) fn keys(key: &Bytes, range_end: &Bytes) -> Keys {
    let end = match &range_end[..] {
        [] => Bound::Included(key.clone()),
        [0] => Bound::Unbounded,
        // An end before the beginning means no key.
        _ => Bound::Excluded(range_end.max(key).clone()),
    };
    (Bound::Included(key.clone()), end)
}

/// One change of a key. On disk it is a record of its own.
#[derive(Clone, PartialEq, prost::Message)]
pub(super) struct Version {
    /// The key as it is since. Of a deleted one only the key and the revision are set.
    #[prost(message, required, tag = "1")]
    pub kv: KeyValue,
    /// Counts the changes of the revision.
    #[prost(uint32, tag = "2")]
    pub place: u32,
}

impl Version {
    pub(super) fn position(&self) -> Position {
        (self.kv.mod_revision, self.place)
    }

    pub(super) fn is_deletion(&self) -> bool {
        self.kv.version == 0
    }

    pub(super) fn bytes(&self) -> usize {
        VERSION_BYTES + self.kv.key.len() + self.kv.value.len()
    }
}

/// Revision, and place in it.
pub(super) type Position = (i64, u32);

/// Bytes of memory.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Sizes {
    /// Of the applications' keys as they are.
    pub live: usize,
    /// Of the cluster's own keys as they are; see [`proto::is_reserved_etcd_key`].
    pub reserved: usize,
    /// Of those under [`DELETED_RANGES_PREFIX`](super::DELETED_RANGES_PREFIX), which `reserved` does not include.
    pub deleted_ranges: usize,
    /// Of all versions that have become old, including those that are forgotten.
    past: usize,
}

impl Sizes {
    #[cfg(feature = "shell")]
    pub(super) fn usage(self, quota: usize) -> super::Usage {
        super::Usage { used: self.live, quota, reserved: self.reserved }
    }

    /// The size that the current version of a key counts towards.
    fn current(&mut self, key: &[u8]) -> &mut usize {
        if key.starts_with(super::DELETED_RANGES_PREFIX.as_bytes()) {
            &mut self.deleted_ranges
        } else if proto::is_reserved_etcd_key(key) {
            &mut self.reserved
        } else {
            &mut self.live
        }
    }
}

#[derive(Clone, Debug)]
struct Change {
    position: Position,
    key: Bytes,
    /// [`Sizes::past`] before this change.
    past_before: usize,
}

/// The multi-version key store.
#[derive(Clone, Debug)]
pub(super) struct History {
    versions: BTreeMap<Bytes, VecDeque<Version>>,
    changes: VecDeque<Change>,
    /// The oldest revision whose events are all known. It is not after `compacted`.
    first: i64,
    compacted: i64,
    committed: i64,
    sealed: i64,
    /// Open changes.
    open: u32,
    sizes: Sizes,
    sealed_sizes: Sizes,
}

impl History {
    /// What was durable, in its order. An empty store is at revision 1.
    pub(super) fn load(versions: Vec<Version>, compacted: i64) -> Self {
        let mut history = Self {
            versions: BTreeMap::new(),
            changes: VecDeque::new(),
            first: compacted,
            compacted,
            committed: 0,
            sealed: compacted.max(1),
            open: 0,
            sizes: Sizes::default(),
            sealed_sizes: Sizes::default(),
        };
        history.append(versions);
        history
    }

    /// Adds whole revisions that are durable already, in their order.
    pub(super) fn append(&mut self, versions: Vec<Version>) {
        for version in versions {
            self.sealed = self.sealed.max(version.kv.mod_revision);
            self.push(version);
        }
        (self.committed, self.sealed_sizes) = (self.sealed, self.sizes);
    }

    pub(super) fn first(&self) -> i64 {
        self.first
    }

    /// What was before this revision cannot be read.
    pub(super) fn compacted(&self) -> i64 {
        self.compacted
    }

    pub(super) fn committed(&self) -> i64 {
        self.committed
    }

    pub(super) fn sealed(&self) -> i64 {
        self.sealed
    }

    pub(super) fn has_open_changes(&self) -> bool {
        self.open > 0
    }

    pub(super) fn sizes(&self) -> Sizes {
        self.sizes
    }

    /// Whether the open changes have increased one of the sizes, and left it above `limit`.
    pub(super) fn has_outgrown(&self, size: fn(Sizes) -> usize, limit: usize) -> bool {
        size(self.sizes) > size(self.sealed_sizes).max(limit)
    }

    /// The key as it was at a revision.
    pub(super) fn get(&self, key: &Bytes, revision: i64) -> Option<&KeyValue> {
        self.versions.get(key).and_then(|versions| at(versions, revision))
    }

    /// The keys that there were at a revision, in order.
    pub(super) fn range(&self, keys: Keys, revision: i64) -> impl Iterator<Item = &KeyValue> {
        self.versions.range(keys).filter_map(move |(_, versions)| at(versions, revision))
    }

    /// Changes a key.
    pub(super) fn put(&mut self, key: &Bytes, value: &Bytes, lease: i64) {
        let revision = self.sealed + 1;
        let before = self.get(key, revision);
        let kv = KeyValue {
            // Copies: the request may be much larger than what is kept of it.
            key: Bytes::copy_from_slice(key),
            value: Bytes::copy_from_slice(value),
            create_revision: before.map_or(revision, |before| before.create_revision),
            mod_revision: revision,
            version: before.map_or(1, |before| before.version + 1),
            lease,
        };
        self.push_open(kv);
    }

    /// Deletes a key that exists.
    pub(super) fn delete(&mut self, key: Bytes) {
        self.push_open(KeyValue { key, mod_revision: self.sealed + 1, ..KeyValue::default() });
    }

    fn push_open(&mut self, kv: KeyValue) {
        let place = self.open;
        self.open += 1;
        self.push(Version { kv, place });
    }

    fn push(&mut self, version: Version) {
        let key = version.kv.key.clone();
        self.changes.push_back(Change { position: version.position(), key: key.clone(), past_before: self.sizes.past });
        // Most keys have one version.
        let versions = self.versions.entry(key).or_insert_with(|| VecDeque::with_capacity(1));
        if let Some(before) = versions.back().filter(|before| !before.is_deletion()) {
            *self.sizes.current(&before.kv.key) -= before.bytes();
            self.sizes.past += before.bytes();
        }
        let kept = if version.is_deletion() { &mut self.sizes.past } else { self.sizes.current(&version.kv.key) };
        *kept += version.bytes();
        versions.push_back(version);
    }

    /// The index of the first change that is not before `revision`.
    fn index_of(&self, revision: i64) -> usize {
        self.changes.partition_point(|change| change.position.0 < revision)
    }

    fn changes_in(&self, revisions: Range<i64>) -> impl ExactSizeIterator<Item = &Change> {
        let start = self.index_of(revisions.start);
        self.changes.range(start..self.index_of(revisions.end).max(start))
    }

    /// The keys that these revisions have changed. A key may come several times.
    pub(super) fn changed_keys(&self, revisions: Range<i64>) -> impl ExactSizeIterator<Item = &Bytes> {
        self.changes_in(revisions).map(|change| &change.key)
    }

    /// The open changes in their order, each with the key as it was before.
    pub(super) fn open_changes(&self) -> impl Iterator<Item = (&Version, Option<&KeyValue>)> {
        let open = self.changes.range(self.changes.len() - self.open as usize..);
        open.map(|change| self.change(change.position, &change.key))
            .map(|(version, before)| (version, before.map(|before| &before.kv)))
    }

    /// The version that a change has written, and the one that it has replaced.
    fn change(&self, position: Position, key: &Bytes) -> (&Version, Option<&Version>) {
        let versions = &self.versions[key];
        let index = versions.partition_point(|version| version.position() < position);
        let before = index.checked_sub(1).map(|before| &versions[before]).filter(|before| !before.is_deletion());
        (&versions[index], before)
    }

    /// Makes the open changes a revision.
    pub(super) fn seal(&mut self) {
        self.sealed += i64::from(self.has_open_changes());
        (self.open, self.sealed_sizes) = (0, self.sizes);
    }

    /// Takes the open changes back.
    pub(super) fn undo(&mut self) {
        for Change { key, .. } in self.changes.drain(self.changes.len() - self.open as usize..) {
            let versions = self.versions.get_mut(&key).expect("invariant: a change has a version");
            versions.pop_back();
            if versions.is_empty() {
                self.versions.remove(&key);
            }
        }
        (self.open, self.sizes) = (0, self.sealed_sizes);
    }

    /// The revisions up to this one are durable.
    pub(super) fn commit(&mut self, revision: i64) {
        self.committed = revision;
    }

    /// What happened to some keys in these revisions, in order: whole revisions, until there are `most` bytes. Returns
    /// the revision to go on from, too.
    pub(super) fn events(&self, keys: &Keys, revisions: Range<i64>, most: usize) -> (Vec<Event>, i64) {
        let (mut events, mut bytes, mut last) = (Vec::new(), 0, revisions.start);
        for (position, key) in self.windows(revisions.clone()).flat_map(|window| self.changes_of(keys, window)) {
            if bytes >= most && position.0 != last {
                return (events, position.0);
            }
            last = position.0;
            let (version, before) = self.change(position, key);
            let kind = if version.is_deletion() { EventType::Delete } else { EventType::Put };
            bytes += version.bytes() + before.map_or(0, |before| before.kv.value.len());
            let (kv, prev_kv) = (Some(version.kv.clone()), before.map(|before| before.kv.clone()));
            events.push(Event { r#type: kind as i32, kv, prev_kv });
        }
        (events, revisions.end)
    }

    /// Divides revisions into ranges of about [`WINDOW_CHANGES`], so that a batch of events costs little more than its size.
    fn windows(&self, mut rest: Range<i64>) -> impl Iterator<Item = Range<i64>> {
        std::iter::from_fn(move || {
            let last = self.changes.get(self.index_of(rest.start) + WINDOW_CHANGES);
            let end = last.map_or(rest.end, |last| rest.end.min(last.position.0 + 1));
            Some(std::mem::replace(&mut rest.start, end)..end).filter(|window| !window.is_empty())
        })
    }

    /// Visits the changes or the keys, whichever are fewer: many watches of single keys may follow one large revision.
    fn changes_of<'a>(
        &'a self,
        keys: &'a Keys,
        revisions: Range<i64>,
    ) -> Box<dyn Iterator<Item = (Position, &'a Bytes)> + 'a> {
        let (changes, by_key) = (self.changes_in(revisions.clone()), self.versions.range(keys.clone()));
        if by_key.clone().nth(changes.len()).is_some() {
            let changes = changes.filter(|change| keys.contains(&change.key));
            return Box::new(changes.map(|change| (change.position, &change.key)));
        }
        let mut found = Vec::new();
        for (key, versions) in by_key {
            let later = versions.range(versions.partition_point(|version| version.kv.mod_revision < revisions.start)..);
            let within = later.take_while(|version| version.kv.mod_revision < revisions.end);
            found.extend(within.map(|version| (version.position(), key)));
        }
        found.sort_by_key(|(position, _)| *position);
        Box::new(found.into_iter())
    }

    /// The memory of the old versions that the changes from `revision` on need.
    pub(super) fn past_bytes_from(&self, revision: i64) -> usize {
        self.changes.get(self.index_of(revision)).map_or(0, |change| self.sizes.past - change.past_before)
    }

    /// The oldest revision from which on the changes need at most `bytes` for old versions.
    pub(super) fn oldest_within(&self, bytes: usize) -> i64 {
        let too_old = self.changes.partition_point(|change| self.sizes.past - change.past_before > bytes);
        too_old.checked_sub(1).map_or(0, |last| self.changes[last].position.0 + 1)
    }

    /// The versions that the changes of these revisions have replaced, and their deletions.
    pub(super) fn obsolete(&self, revisions: Range<i64>) -> Vec<Position> {
        let changes = self.changes_in(revisions).map(|change| self.change(change.position, &change.key));
        let obsolete =
            changes.flat_map(|(version, before)| before.into_iter().chain(version.is_deletion().then_some(version)));
        obsolete.map(Version::position).collect()
    }

    /// Makes the revisions before this one unreadable.
    pub(super) fn compact(&mut self, revision: i64) {
        self.compacted = revision;
    }

    /// Forgets the changes before a revision that is not after the compacted one, and what is [`History::obsolete`].
    pub(super) fn forget_before(&mut self, revision: i64) {
        while let Some(Change { position, key, .. }) = self.changes.pop_front_if(|change| change.position.0 < revision)
        {
            let versions = self.versions.get_mut(&key).expect("invariant: a change has a version");
            versions.pop_front_if(|replaced| replaced.position() < position);
            versions.pop_front_if(|own| own.is_deletion());
            if versions.is_empty() {
                self.versions.remove(&key);
            } else if versions.capacity() > 4 * versions.len() {
                versions.shrink_to(2 * versions.len());
            }
        }
        self.first = self.first.max(revision);
    }

    /// What a member that loads the committed state must agree with.
    #[cfg(test)]
    pub(super) fn readable(&self) -> impl PartialEq + std::fmt::Debug + use<> {
        let mut history = self.clone();
        history.forget_before(self.compacted);
        let past = history.past_bytes_from(0);
        (history.versions, history.compacted, history.committed, Sizes { past, ..history.sizes })
    }
}

/// The version that a key had at a revision, unless it was deleted.
fn at(versions: &VecDeque<Version>, revision: i64) -> Option<&KeyValue> {
    let newest = match versions.back() {
        Some(newest) if newest.kv.mod_revision <= revision => newest,
        _ => &versions[versions.partition_point(|version| version.kv.mod_revision <= revision).checked_sub(1)?],
    };
    (!newest.is_deletion()).then_some(&newest.kv)
}
