//! The keys with all their versions since the last compaction, and the order in which they were changed.
//!
//! A *revision* is one request that has changed something. Changes are first open: they count for whoever reads inside
//! the request, and are sealed into a revision when they are durable, or undone.
//!
//! Invariants: the versions of a key stand in the order of their revisions, `changes` names each of them once, and no
//! key is changed twice in a revision.

use std::collections::BTreeMap;
use std::ops::{Bound, RangeBounds};

use bytes::Bytes;
use proto::etcdserverpb::{Event, KeyValue, event::EventType};

/// What a version takes in memory beside its key and its value, roughly.
pub(super) const VERSION_BYTES: usize = 250;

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
    /// Of what a compaction removes.
    pub past: usize,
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

/// The multi-version key store.
#[derive(Debug, PartialEq)]
pub(super) struct History {
    versions: BTreeMap<Bytes, Vec<Version>>,
    changes: BTreeMap<Position, Bytes>,
    /// The newest sealed revision.
    revision: i64,
    /// Open changes.
    open: u32,
    compacted: i64,
    sizes: Sizes,
    sealed_sizes: Sizes,
}

impl History {
    /// What was durable, in its order. An empty store is at revision 1.
    pub(super) fn load(versions: Vec<Version>, compacted: i64) -> Self {
        let newest = versions.last().map_or(1, |version| version.kv.mod_revision);
        let mut history = Self {
            versions: BTreeMap::new(),
            changes: BTreeMap::new(),
            revision: newest.max(compacted),
            open: 0,
            compacted,
            sizes: Sizes::default(),
            sealed_sizes: Sizes::default(),
        };
        versions.into_iter().for_each(|version| history.push(version));
        history.sealed_sizes = history.sizes;
        history
    }

    /// Adds whole revisions that are durable already, in their order.
    pub(super) fn append(&mut self, versions: Vec<Version>) {
        for version in versions {
            self.revision = version.kv.mod_revision;
            self.push(version);
        }
        self.sealed_sizes = self.sizes;
    }

    /// The newest revision that is sealed.
    pub(super) fn revision(&self) -> i64 {
        self.revision
    }

    /// The revision that a reader inside of the request sees.
    pub(super) fn open_revision(&self) -> i64 {
        self.revision + i64::from(self.open > 0)
    }

    /// What was before this revision cannot be read.
    pub(super) fn compacted(&self) -> i64 {
        self.compacted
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
        let revision = self.revision + 1;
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
        self.push_open(KeyValue { key, mod_revision: self.revision + 1, ..KeyValue::default() });
    }

    fn push_open(&mut self, kv: KeyValue) {
        let place = self.open;
        self.open += 1;
        self.push(Version { kv, place });
    }

    fn push(&mut self, version: Version) {
        let key = version.kv.key.clone();
        self.changes.insert(version.position(), key.clone());
        let versions = self.versions.entry(key).or_default();
        if let Some(before) = versions.last().filter(|before| !before.is_deletion()) {
            *self.sizes.current(&before.kv.key) -= before.bytes();
            self.sizes.past += before.bytes();
        }
        let kept = if version.is_deletion() { &mut self.sizes.past } else { self.sizes.current(&version.kv.key) };
        *kept += version.bytes();
        versions.push(version);
    }

    #[cfg(feature = "shell")]
    pub(super) fn last_changed_keys(&self) -> impl Iterator<Item = &Bytes> {
        self.changes.range((self.revision, 0)..).map(|(_, key)| key)
    }

    /// The open changes in their order, each with the key as it was before.
    pub(super) fn open_changes(&self) -> impl Iterator<Item = (&Version, Option<&KeyValue>)> {
        self.changes.range((self.revision + 1, 0)..).filter_map(|(position, key)| self.change(*position, key))
    }

    fn change(&self, position: Position, key: &Bytes) -> Option<(&Version, Option<&KeyValue>)> {
        let versions = self.versions.get(key)?;
        let index = versions.binary_search_by_key(&position, Version::position).ok()?;
        let before = index.checked_sub(1).map(|before| &versions[before]).filter(|before| !before.is_deletion());
        Some((&versions[index], before.map(|before| &before.kv)))
    }

    /// The open changes are durable: they are a revision now.
    pub(super) fn seal(&mut self) {
        (self.revision, self.open, self.sealed_sizes) = (self.open_revision(), 0, self.sizes);
    }

    /// Takes the open changes back.
    pub(super) fn undo(&mut self) {
        for key in self.changes.split_off(&(self.revision + 1, 0)).into_values() {
            let Some(versions) = self.versions.get_mut(&key) else { continue };
            versions.pop();
            if versions.is_empty() {
                self.versions.remove(&key);
            }
        }
        (self.open, self.sizes) = (0, self.sealed_sizes);
    }

    /// What happened to some keys from a revision on, in order: whole revisions, until there are `most` bytes. Returns
    /// the revision to go on from, too.
    pub(super) fn events(&self, keys: &Keys, from: i64, most: usize) -> (Vec<Event>, i64) {
        let (mut events, mut bytes, mut last) = (Vec::new(), 0, from);
        for (position, key) in self.changes.range((from, 0)..) {
            if bytes >= most && position.0 != last {
                return (events, position.0);
            }
            last = position.0;
            let Some((version, before)) = self.change(*position, key).filter(|_| keys.contains(key)) else { continue };
            let kind = if version.is_deletion() { EventType::Delete } else { EventType::Put };
            bytes += version.bytes() + before.map_or(0, |before| before.value.len());
            events.push(Event { r#type: kind as i32, kv: Some(version.kv.clone()), prev_kv: before.cloned() });
        }
        (events, from.max(self.revision + 1))
    }

    /// The versions that no read or watch at `revision` or later needs.
    pub(super) fn obsolete(&self, revision: i64) -> Vec<Position> {
        let is_obsolete = |(position, key): &(&Position, &Bytes)| {
            let versions = self.versions.get(*key).map_or(&[][..], Vec::as_slice);
            let newest = versions[..versions.partition_point(|version| version.kv.mod_revision <= revision)].last();
            newest.is_some_and(|newest| {
                newest.position() != **position || newest.is_deletion() && newest.kv.mod_revision < revision
            })
        };
        self.changes.range(..(revision + 1, 0)).filter(is_obsolete).map(|(position, _)| *position).collect()
    }

    /// Forgets what is [`History::obsolete`].
    pub(super) fn compact(&mut self, revision: i64, obsolete: &[Position]) {
        for position in obsolete {
            let Some(key) = self.changes.remove(position) else { continue };
            let Some(versions) = self.versions.get_mut(&key) else { continue };
            if let Ok(index) = versions.binary_search_by_key(position, Version::position) {
                self.sizes.past -= versions.remove(index).bytes();
            }
            if versions.is_empty() {
                self.versions.remove(&key);
            }
        }
        (self.compacted, self.sealed_sizes) = (revision, self.sizes);
    }
}

/// The version that a key had at a revision, unless it was deleted.
fn at(versions: &[Version], revision: i64) -> Option<&KeyValue> {
    let newest = match versions.last() {
        Some(newest) if newest.kv.mod_revision <= revision => newest,
        _ => versions[..versions.partition_point(|version| version.kv.mod_revision <= revision)].last()?,
    };
    (!newest.is_deletion()).then_some(&newest.kv)
}
