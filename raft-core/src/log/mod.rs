//! The Raft log: the persisted entries in [`Storage`] and the unstable tail in memory, presented as one sequence.
//!
//! ```text
//!   truncated <= applied <= applying <= committed <= last      (R-ORDER)
//!                           applying <= persisted <= last      (unless `apply_unpersisted_limit` allows more)
//! ```
//!
//! `applying` is the highest index that a Ready has returned for applying. Owner: [`crate::Raft`]. This module sends no
//! messages.

mod unstable;

pub use unstable::Unstable;

use eraftpb::{Entry, HardState, Snapshot};

use crate::invariant::invariant;
use crate::util::{entry_size, limit_size};
use crate::{Error, Result, Storage};

/// The log of one node. Indices start at 1; index 0 is the last index of an empty log and has term 0. The fields that
/// [`RaftLog::has_next_committed`] reads come first in memory, see [`crate::Raft`].
#[derive(Clone, Debug)]
#[repr(C)]
pub struct RaftLog<S> {
    committed: u64,
    /// The highest index that is durable on this node.
    persisted: u64,
    /// The highest index that a Ready has returned for applying.
    applying: u64,
    /// The highest index that the state machine has applied.
    applied: u64,
    /// How far past `persisted` committed entries may be applied.
    apply_unpersisted_limit: u64,
    unstable: Unstable,
    store: S,
    /// This node's id, for invariant violation messages.
    id: u64,
    /// Whether committed entries wait in the storage instead of being returned in a Ready.
    is_apply_paused: bool,
    // lab:begin FIELDS RaftLog  hint="your own fields; their initial values go into the next FIELDS block"
    // lab:end
}

impl<S: Storage> RaftLog<S> {
    /// Opens the log in `store`. All of it is durable, and it is committed up to the hard state's commit index or
    /// `applied`, whichever is higher.
    pub fn new(id: u64, store: S, hard_state: &HardState, applied: u64) -> Result<Self> {
        let (first, last) = (store.first_index()?, store.last_index()?);
        // The commit index may be written lazily, but every applied entry was committed.
        let applied = applied.max(first - 1);
        let committed = hard_state.commit.max(applied);
        if committed > last {
            return Err(Error::StateInvalid(format!(
                "commit index {} or applied index {applied} is above last index {last}",
                hard_state.commit
            )));
        }
        let unstable = Unstable::new(last + 1);
        Ok(RaftLog {
            id,
            store,
            unstable,
            committed,
            persisted: last,
            applying: applied,
            applied,
            apply_unpersisted_limit: 0,
            is_apply_paused: false,
            // lab:begin FIELDS RaftLog::initial  hint="the initial values of your own fields"
            // lab:end
        })
    }

    /// The storage.
    pub fn store(&self) -> &S {
        &self.store
    }

    /// The storage.
    pub fn store_mut(&mut self) -> &mut S {
        &mut self.store
    }

    /// The tail in memory.
    pub fn unstable(&self) -> &Unstable {
        &self.unstable
    }

    /// Highest committed index.
    pub fn committed(&self) -> u64 {
        self.committed
    }

    /// Highest index on this node's disk.
    pub fn persisted(&self) -> u64 {
        self.persisted
    }

    /// Highest index that a Ready has returned for applying.
    pub fn applying(&self) -> u64 {
        self.applying
    }

    /// Highest applied index.
    pub fn applied(&self) -> u64 {
        self.applied
    }

    /// First index that is not compacted.
    pub fn first_index(&self) -> Result<u64> {
        match self.unstable.snapshot_position() {
            Some((index, _)) => Ok(index + 1),
            None => self.store.first_index(),
        }
    }

    /// Last index.
    pub fn last_index(&self) -> u64 {
        self.unstable.last_index()
    }

    /// Term of the last entry; 0 if the log is empty.
    pub fn last_term(&self) -> u64 {
        self.term(self.last_index()).unwrap_or(0)
    }

    /// The term at `index`, for indices in `[first - 1, last]`.
    pub fn term(&self, index: u64) -> Result<u64> {
        if let Some(term) = self.unstable.term(index) {
            return Ok(term);
        }
        if index > self.last_index() {
            return Err(Error::Unavailable { index, last: self.last_index() });
        }
        if self.unstable.snapshot().is_some() {
            // The storage still shows the log that the pending snapshot replaces.
            return Err(Error::Compacted { index, first: self.first_index()? });
        }
        self.store.term(index)
    }

    /// True if the entry at `index` is there and has this term.
    pub fn match_term(&self, index: u64, term: u64) -> bool {
        self.term(index).is_ok_and(|t| t == term)
    }

    /// True if a log whose last entry has `last_index` and `term` is at least as up to date as this one (Raft paper,
    /// 5.4.1).
    pub fn is_up_to_date(&self, last_index: u64, term: u64) -> bool {
        // lab:begin 2AA log::is_up_to_date  hint="true if and only if the other log is at least as up to date as this one, as section 5.4.1 of the paper defines it"
        let own_term = self.last_term();
        term > own_term || (term == own_term && last_index >= self.last_index())
        // lab:end
    }

    /// The entries in `[low, high)`, limited to `max_size` bytes. The first entry is returned whatever its size.
    pub fn slice(&self, low: u64, high: u64, max_size: u64) -> Result<Vec<Entry>> {
        if low >= high {
            return Ok(Vec::new());
        }
        if high > self.last_index() + 1 {
            return Err(Error::Unavailable { index: high - 1, last: self.last_index() });
        }
        if self.unstable.snapshot().is_some() && low < self.unstable.offset() {
            return Err(Error::Compacted { index: low, first: self.unstable.offset() });
        }
        let split = self.unstable.offset().clamp(low, high);
        let mut entries = Vec::new();
        let mut budget = max_size;
        if low < split {
            entries = self.store.entries(low, split, max_size)?;
            if (entries.len() as u64) < split - low {
                return Ok(entries);
            }
            budget = budget.saturating_sub(entries.iter().map(entry_size).sum());
        }
        if split < high {
            let mut count = limit_size(self.unstable.range(split, high), budget);
            if !entries.is_empty() && count == 1 {
                // `limit_size` always admits its first entry, but only the first entry of the whole result is exempt.
                count = usize::from(self.unstable.range(split, split + 1).all(|e| entry_size(e) <= budget));
            }
            entries.extend(self.unstable.range(split, split + count as u64).cloned());
        }
        Ok(entries)
    }

    /// The entries from `low` to the end, limited like [`RaftLog::slice`].
    pub fn entries(&self, low: u64, max_size: u64) -> Result<Vec<Entry>> {
        self.slice(low, self.last_index() + 1, max_size)
    }

    /// Appends one entry after the last.
    ///
    /// # Panics
    /// If its index is not the next one.
    pub fn push(&mut self, entry: Entry) {
        let (index, last) = (entry.index, self.last_index());
        invariant!("R-ORDER", self.id, index == last + 1, "entry {index} does not follow last index {last}");
        self.unstable.push(entry);
    }

    /// Truncates the log from the index of the first of `entries`, and appends them.
    ///
    /// # Panics
    /// If that would remove committed entries or leave a gap.
    pub fn append(&mut self, entries: Vec<Entry>) {
        let Some(first) = entries.first().map(|e| e.index) else { return };
        let (committed, last) = (self.committed, self.last_index());
        invariant!(
            "R-ORDER",
            self.id,
            first > committed,
            "append at index {first} replaces committed entries (commit index {committed})"
        );
        invariant!("R-ORDER", self.id, first <= last + 1, "append at index {first} leaves a gap after index {last}");
        self.persisted = self.persisted.min(first - 1);
        self.unstable.truncate_and_append(entries);
    }

    /// The follower's side of AppendEntries (Raft paper, figure 2). `index` and `log_term` are prevLogIndex and
    /// prevLogTerm, and `commit` is leaderCommit. Returns the last index that this request proves to match the leader's
    /// log, or `None` if the consistency check fails.
    pub fn maybe_append(&mut self, index: u64, log_term: u64, commit: u64, mut entries: Vec<Entry>) -> Option<u64> {
        // lab:begin 2AB log::maybe_append  hint="on a match, the log holds all the entries, loses none that may match the leader's log, and commits no further than this request proves; otherwise nothing changes"
        if !self.match_term(index, log_term) {
            return None;
        }
        let last_new = index + entries.len() as u64;
        if let Some(position) = self.find_conflict(&entries) {
            entries.drain(..position);
            self.append(entries);
        }
        self.commit_to(commit.min(last_new));
        Some(last_new)
        // lab:end
    }

    /// The position in `entries` of the first one that this log lacks or has with another term. `None` if it has them
    /// all.
    fn find_conflict(&self, entries: &[Entry]) -> Option<usize> {
        entries.iter().position(|entry| !self.match_term(entry.index, entry.term))
    }

    /// The last index at which this log may match another log that has `term` at `index`, and this log's term there.
    /// The term is 0 if it is compacted.
    pub fn find_conflict_by_term(&self, index: u64, term: u64) -> (u64, u64) {
        // lab:begin 2AB log::find_conflict_by_term  hint="returns the highest index of this log, at most index, at which the two logs can still match, with its term; a compacted index cannot be ruled out and has term 0"
        let mut index = index.min(self.last_index());
        loop {
            match self.term(index) {
                Ok(own) if own > term => index -= 1,
                Ok(own) => return (index, own),
                Err(_) => return (index, 0),
            }
        }
        // lab:end
    }

    /// Raises the commit index to `index`. Does nothing if it is already at least that high.
    ///
    /// # Panics
    /// If `index` is above the last index.
    pub fn commit_to(&mut self, index: u64) {
        if index <= self.committed {
            return;
        }
        let last = self.last_index();
        invariant!("R-ORDER", self.id, index <= last, "commit index {index} is above last index {last}");
        self.committed = index;
    }

    /// The leader's commit rule (Raft paper, 5.4.2): `index` is durable on a quorum, and `term` is the leader's term.
    /// Returns true if the commit index advanced.
    pub fn maybe_commit(&mut self, index: u64, term: u64) -> bool {
        // lab:begin 2AB log::maybe_commit  hint="commitIndex rises to index, and the result is true, if that is an advance which section 5.4.2 allows"
        if index <= self.committed || !self.match_term(index, term) {
            return false;
        }
        self.commit_to(index);
        true
        // lab:end
    }

    /// See [`crate::Config::apply_unpersisted_limit`].
    pub fn set_apply_unpersisted_limit(&mut self, limit: u64) {
        self.apply_unpersisted_limit = limit;
    }

    pub(crate) fn evict_persisted_entries(&mut self) {
        self.unstable.forget(self.persisted);
    }

    /// See [`crate::RawNode::set_apply_paused`].
    pub fn set_apply_paused(&mut self, is_paused: bool) {
        self.is_apply_paused = is_paused;
    }

    /// The highest index that may be applied: committed, and durable on this node or within `apply_unpersisted_limit`
    /// of that.
    fn apply_limit(&self) -> u64 {
        self.committed.min(self.persisted.saturating_add(self.apply_unpersisted_limit))
    }

    /// True when there are entries to apply.
    pub fn has_next_committed(&self) -> bool {
        self.unstable.snapshot().is_none() && self.applying < self.apply_limit() && !self.is_apply_paused
    }

    /// Returns the next entries to apply and advances `applying`. They are limited to `max_size` bytes, but the
    /// first is returned whatever its size.
    ///
    /// # Panics
    /// If the storage cannot read entries that were reported as persisted.
    pub fn next_committed(&mut self, max_size: u64) -> Vec<Entry> {
        if !self.has_next_committed() {
            return Vec::new();
        }
        let (low, high) = (self.applying + 1, self.apply_limit() + 1);
        let in_memory = self.unstable.offset();
        let entries = if low >= in_memory {
            let count = limit_size(self.unstable.range(low, high), max_size) as u64;
            if low == in_memory && low + count <= self.persisted + 1 {
                self.unstable.take(count as usize)
            } else {
                // These entries are not durable yet, so they must stay in memory.
                self.unstable.range(low, low + count).cloned().collect()
            }
        } else {
            // After a restart or a pause. The entries in memory follow in the next Ready.
            match self.slice(low, high.min(in_memory), max_size) {
                Ok(entries) => entries,
                Err(error) => {
                    panic!("R-ORDER violated on n{}: cannot read committed entries [{low}, {high}): {error}", self.id)
                }
            }
        };
        self.applying += entries.len() as u64;
        entries
    }

    /// Records that the state machine has applied all entries up to `index`.
    ///
    /// # Panics
    /// If `index` is below the applied index or above the last one that a Ready has returned.
    pub fn applied_to(&mut self, index: u64) {
        let (applied, applying) = (self.applied, self.applying);
        invariant!("R-MONO", self.id, index >= applied, "applied index decreased from {applied} to {index}");
        invariant!(
            "R-ORDER",
            self.id,
            index <= applying,
            "applied index {index} is above index {applying}, the last one returned in a Ready"
        );
        self.applied = index;
    }

    /// A snapshot for node `to` with an index of at least `wanted`, recent enough for the log to continue after it.
    ///
    /// Errors: [`Error::SnapshotTemporarilyUnavailable`] while it is being generated, or an error of the storage.
    pub fn snapshot(&self, wanted: u64, to: u64) -> Result<Snapshot> {
        match self.unstable.snapshot() {
            Some(_) => Err(Error::SnapshotTemporarilyUnavailable),
            None => self.store.snapshot(wanted.max(self.first_index()? - 1), to),
        }
    }

    /// Replaces the whole log with a snapshot at `index`, which becomes the commit index.
    ///
    /// # Panics
    /// If the commit index is above `index`.
    pub fn restore(&mut self, index: u64, snapshot: Box<Snapshot>) {
        let committed = self.committed;
        invariant!("R-MONO", self.id, index >= committed, "snapshot index {index} is below commit index {committed}");
        // Durable entries above the old commit index are about to be discarded.
        self.persisted = self.persisted.min(committed);
        self.committed = index;
        self.unstable.restore(index, snapshot);
    }

    /// Discards the entries that are not persisted.
    #[cfg(test)]
    pub fn forget_unstable(&mut self) {
        self.unstable = Unstable::new(self.persisted + 1);
    }

    /// Returns the snapshot and entries that no Ready has carried yet, and records that Ready `number` writes them.
    pub fn next_unstable(&mut self, number: u64) -> (Option<Box<Snapshot>>, Vec<Entry>) {
        let (snapshot, entries) = self.unstable.start_write(number);
        if let Some((index, _)) = self.unstable.snapshot_position().filter(|_| snapshot.is_some()) {
            // The state machine receives the snapshot before any later entry.
            self.applying = self.applying.max(index);
        }
        (snapshot, entries)
    }

    /// Records that the Readies up to `number` are durable. Returns true if the persisted index advanced.
    pub fn on_persisted(&mut self, number: u64) -> bool {
        let done = self.unstable.on_persisted(number);
        let before = self.persisted;
        self.persisted = self.persisted.max(done.tail).max(done.snapshot);
        let unneeded = if self.is_apply_paused { self.committed } else { self.applying };
        self.unstable.forget(self.persisted.min(unneeded));
        self.persisted > before
    }
}
