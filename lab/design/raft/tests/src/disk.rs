//! A node's disk: what the node has written, and the part of it that a crash would keep.

use std::collections::VecDeque;

use raft_interface::eraftpb::{Entry, Snapshot};
use raft_interface::{Stored, Write};

/// The index and term of a snapshot.
pub fn position(snapshot: &Snapshot) -> (u64, u64) {
    snapshot.metadata.as_ref().map_or((0, 0), |metadata| (metadata.index, metadata.term))
}

/// The contents of a disk at one moment.
#[derive(Clone)]
pub struct Image(pub Stored);

impl Image {
    /// The term of the hard state.
    pub fn term(&self) -> u64 {
        self.0.hard_state.term
    }

    /// The index of the snapshot.
    pub fn snapshot_index(&self) -> u64 {
        position(&self.0.snapshot).0
    }

    /// The index of the last entry, or of the snapshot if the log is empty.
    pub fn last_index(&self) -> u64 {
        self.snapshot_index() + self.0.entries.len() as u64
    }

    /// The term at the last index.
    pub fn last_term(&self) -> u64 {
        self.0.entries.last().map_or(position(&self.0.snapshot).1, |entry| entry.term)
    }

    /// The entry at `index`.
    pub fn entry(&self, index: u64) -> Option<&Entry> {
        self.0.entries.get(index.checked_sub(self.snapshot_index() + 1)? as usize)
    }

    /// The term at `index`, from the snapshot's index to the last.
    pub fn term_at(&self, index: u64) -> Option<u64> {
        let (snapshot_index, snapshot_term) = position(&self.0.snapshot);
        if index == snapshot_index { Some(snapshot_term) } else { self.entry(index).map(|entry| entry.term) }
    }

    /// Whether the log has this entry, or has compacted its index.
    pub fn holds(&self, index: u64, term: u64) -> bool {
        index < self.snapshot_index() || self.term_at(index) == Some(term)
    }

    /// Performs a write. The error says why the disk cannot.
    pub fn write(&mut self, write: &Write) -> Result<(), String> {
        self.perform(write)?;
        self.inconsistency().map_or(Ok(()), |(_, what)| Err(what))
    }

    fn perform(&mut self, write: &Write) -> Result<(), String> {
        self.0.hard_state = write.hard_state.unwrap_or(self.0.hard_state);
        if let Some(snapshot) = &write.snapshot {
            let (index, term) = position(snapshot);
            if index < self.snapshot_index() {
                return Err(format!("a snapshot at index {index} over one at index {}", self.snapshot_index()));
            }
            let is_prefix = self.term_at(index) == Some(term);
            self.0.entries.retain(|entry| is_prefix && entry.index > index);
            self.0.snapshot = snapshot.clone();
        }
        if let Some(first) = write.entries.first() {
            let (index, low, high) = (first.index, self.snapshot_index() + 1, self.last_index() + 1);
            if !(low..=high).contains(&index) {
                return Err(format!("entries from index {index}; the first index must be in {low}..={high}"));
            }
            self.0.entries.truncate((index - low) as usize);
        }
        for entry in &write.entries {
            let (last, last_term) = (self.last_index(), self.last_term());
            if entry.index != last + 1 || entry.term < last_term.max(1) {
                let Entry { index, term, .. } = entry;
                return Err(format!("entry {index} of term {term} directly after entry {last} of term {last_term}"));
            }
            self.0.entries.push(entry.clone());
        }
        Ok(())
    }

    /// How the hard state contradicts the log, and the rule against that.
    pub(crate) fn inconsistency(&self) -> Option<(&'static str, String)> {
        let (term, commit, last, last_term) =
            (self.term(), self.0.hard_state.commit, self.last_index(), self.last_term());
        if term < last_term {
            return Some((
                "raft-17",
                format!("a log that ends in term {last_term} while its hard state has term {term}"),
            ));
        }
        (commit > last).then(|| ("raft-18", format!("commit index {commit} while its log ends at index {last}")))
    }
}

/// A disk with its unsynced writes.
pub struct Disk {
    /// The contents with all writes.
    pub written: Image,
    /// The contents with the synced writes.
    pub durable: Image,
    unsynced: VecDeque<Write>,
    /// The number of writes that have left `unsynced`.
    synced: usize,
    /// The token of each sync in progress, and the number of writes before it.
    syncs: VecDeque<(u64, usize)>,
}

impl Disk {
    pub(crate) fn new(stored: Stored) -> Self {
        let image = Image(stored);
        Self { written: image.clone(), durable: image, unsynced: VecDeque::new(), synced: 0, syncs: VecDeque::new() }
    }

    pub(crate) fn write(&mut self, write: Write) -> Result<(), String> {
        self.written.perform(&write)?;
        self.unsynced.push_back(write);
        Ok(())
    }

    pub(crate) fn start_sync(&mut self, token: u64) {
        self.syncs.push_back((token, self.synced + self.unsynced.len()));
    }

    /// Completes the oldest sync, and returns its token.
    pub(crate) fn complete_sync(&mut self) -> u64 {
        let (token, writes) = self.syncs.pop_front().expect("a sync is in progress");
        self.make_durable(writes - self.synced);
        token
    }

    pub(crate) fn unsynced_writes(&self) -> usize {
        self.unsynced.len()
    }

    /// Keeps the first `kept` unsynced writes, and loses the others.
    pub(crate) fn crash(&mut self, kept: usize) {
        self.make_durable(kept);
        *self = Self::new(self.durable.0.clone());
    }

    fn make_durable(&mut self, count: usize) {
        for write in self.unsynced.drain(..count) {
            self.durable.perform(&write).expect("the same write succeeded on the same contents");
        }
        self.synced += count;
    }
}
