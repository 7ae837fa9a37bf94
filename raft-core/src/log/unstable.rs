//! The log's in-memory tail: the entries that are not yet durable, or not yet returned for applying.
//!
//! ```text
//!      durable and applying    durable or being written       in no Ready yet
//!                ... offset-1 | offset ........ write_from-1 | write_from ..... last
//! ```
//!
//! An entry stays here until it is durable and moves to the state machine, so a new entry is never read back from the
//! storage.
//!
//! A new leader may overwrite entries while they are being written. That write's completion then proves nothing about
//! those indices, even if entries with the same terms return, because a write in between may still replace them (the
//! ABA problem). So each write in flight records its last valid index, which a truncation lowers permanently.

use std::collections::VecDeque;

use eraftpb::{Entry, Snapshot};

/// A write in flight.
#[derive(Clone, Copy, Debug)]
struct Write {
    /// The Ready that carries it.
    number: u64,
    /// The index up to which its completion makes the log durable; 0 if a snapshot has superseded it.
    tail: u64,
    /// Index of the snapshot it carries, 0 if none.
    snapshot: u64,
}

/// The effect of completed writes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Persisted {
    /// The log is now durable up to this index; 0 if the writes prove nothing.
    pub tail: u64,
    /// Index of a snapshot that is on disk now, 0 if none.
    pub snapshot: u64,
}

/// The log's in-memory tail, with the writes in flight.
#[derive(Clone, Debug)]
pub struct Unstable {
    /// Index of the first entry, or of the one that will be first.
    offset: u64,
    entries: VecDeque<Entry>,
    /// The first index that no Ready has carried. `offset <= write_from <= offset + entries.len()`.
    write_from: u64,
    /// Received and not yet on disk.
    snapshot: Option<Box<Snapshot>>,
    is_writing_snapshot: bool,
    writes: VecDeque<Write>,
}

impl Unstable {
    /// Nothing unstable; the next entry has index `offset`.
    pub fn new(offset: u64) -> Self {
        Unstable {
            offset,
            entries: VecDeque::new(),
            write_from: offset,
            snapshot: None,
            is_writing_snapshot: false,
            writes: VecDeque::new(),
        }
    }

    /// Hashes the whole state. Ready numbers are hashed relative to `newest`.
    pub fn fingerprint(&self, newest: u64, state: &mut impl std::hash::Hasher) {
        use std::hash::Hash;

        let Unstable { offset, entries, write_from, snapshot, is_writing_snapshot, writes } = self;
        (offset, entries, write_from, snapshot, is_writing_snapshot, writes.len()).hash(state);
        for Write { number, tail, snapshot } in writes {
            (newest - number, tail, snapshot).hash(state);
        }
    }

    /// Index of the first entry in memory. Smaller indices are on disk (or in the pending snapshot).
    pub fn offset(&self) -> u64 {
        self.offset
    }

    /// Last index of the whole log.
    pub fn last_index(&self) -> u64 {
        self.offset + self.entries.len() as u64 - 1
    }

    /// The snapshot that is not on disk yet.
    pub fn snapshot(&self) -> Option<&Snapshot> {
        self.snapshot.as_deref()
    }

    /// Index and term of the snapshot that is not on disk yet.
    pub fn snapshot_position(&self) -> Option<(u64, u64)> {
        self.snapshot.as_ref().and_then(|s| s.metadata.as_ref()).map(|m| (m.index, m.term))
    }

    /// The term at `index`, if it is known here.
    pub fn term(&self, index: u64) -> Option<u64> {
        if index >= self.offset {
            return self.entries.get((index - self.offset) as usize).map(|e| e.term);
        }
        self.snapshot_position().filter(|(at, _)| *at == index).map(|(_, term)| term)
    }

    /// The entries in `[low, high)`, which must be in memory.
    pub fn range(&self, low: u64, high: u64) -> impl Iterator<Item = &Entry> {
        self.entries.range((low - self.offset) as usize..(high - self.offset) as usize)
    }

    /// Adds the next entry to the log.
    pub fn push(&mut self, entry: Entry) {
        self.entries.push_back(entry);
    }

    /// Truncates the log from the index of the first of `entries`, and appends them.
    pub fn truncate_and_append(&mut self, entries: Vec<Entry>) {
        let Some(first) = entries.first().map(|e| e.index) else { return };
        for write in &mut self.writes {
            write.tail = write.tail.min(first - 1);
        }
        if first <= self.offset {
            self.offset = first;
            self.entries.clear();
        } else {
            self.entries.truncate((first - self.offset) as usize);
        }
        self.write_from = self.write_from.min(first);
        self.entries.extend(entries);
    }

    /// Replaces the whole log by a snapshot.
    pub fn restore(&mut self, index: u64, snapshot: Box<Snapshot>) {
        self.offset = index + 1;
        self.write_from = index + 1;
        self.entries.clear();
        self.snapshot = Some(snapshot);
        self.is_writing_snapshot = false;
        for write in &mut self.writes {
            *write = Write { tail: 0, snapshot: 0, ..*write };
        }
    }

    /// True if there is an entry or a snapshot that no Ready has carried.
    pub fn has_next(&self) -> bool {
        self.write_from <= self.last_index() || (self.snapshot.is_some() && !self.is_writing_snapshot)
    }

    /// Returns the snapshot and entries that no Ready has carried, and records that Ready `number` writes them.
    pub fn start_write(&mut self, number: u64) -> (Option<Box<Snapshot>>, Vec<Entry>) {
        if !self.has_next() {
            return (None, Vec::new());
        }
        let snapshot = if self.is_writing_snapshot { None } else { self.snapshot.clone() };
        let snapshot_index = snapshot.as_ref().and(self.snapshot_position()).map_or(0, |(index, _)| index);
        let entries: Vec<Entry> = self.range(self.write_from, self.last_index() + 1).cloned().collect();
        self.write_from = self.last_index() + 1;
        self.is_writing_snapshot = self.snapshot.is_some();
        self.writes.push_back(Write { number, tail: self.last_index(), snapshot: snapshot_index });
        (snapshot, entries)
    }

    /// Takes out the first `count` entries. They must be on disk.
    pub fn take(&mut self, count: usize) -> Vec<Entry> {
        let entries = self.entries.drain(..count).collect();
        self.offset += count as u64;
        self.shrink();
        entries
    }

    /// Drops the entries up to `index`. They must be on disk.
    pub fn forget(&mut self, index: u64) {
        let count = (index + 1).saturating_sub(self.offset);
        if count == 0 {
            return; // The common case: `take` has removed them.
        }
        self.entries.drain(..count as usize);
        self.offset += count;
        self.shrink();
    }

    /// Records that the Readies up to `number` are durable.
    pub fn on_persisted(&mut self, number: u64) -> Persisted {
        let mut persisted = Persisted::default();
        while let Some(write) = self.writes.front().copied() {
            if write.number > number {
                break;
            }
            self.writes.pop_front();
            persisted.tail = persisted.tail.max(write.tail);
            persisted.snapshot = persisted.snapshot.max(write.snapshot);
        }
        if persisted.snapshot > 0 {
            self.snapshot = None;
            self.is_writing_snapshot = false;
        }
        persisted
    }

    /// A burst must not leave every group of a store with a large empty buffer.
    fn shrink(&mut self) {
        const KEEP: usize = 512;
        if self.entries.is_empty() && self.entries.capacity() > KEEP {
            self.entries.shrink_to(KEEP);
        }
    }
}
