//! The Raft log and Raft state of one peer, as raft-core reads them.
//!
//! Owner: the peer. This type only reads the engine; a [`PersistTask`](crate::message::PersistTask) carries the writes.
//! Its state in memory includes the last task, as raft-core expects. Entries that are not yet on disk are readable from
//! raft-core's unstable log and from the cache.
//!
//! Invariant R-ORDER: truncated index ≤ applied index ≤ last index. It is checked when the peer is loaded.

mod entry_cache;
mod generation;

use std::ops::Range;

use bytes::Bytes;
use proto::{
    eraftpb::{ConfState, Entry, HardState, Snapshot},
    metapb::Region,
    raft_serverpb::{RaftApplyState, RaftLocalState, RaftTruncatedState},
};
use raft_core::{RaftState, Storage, entry_size};
use storage::{Cf, Cursor, Engine};

use self::{entry_cache::EntryCache, generation::Generation};
use crate::{
    config::Config,
    entry::largest_id_of,
    env::Engines,
    error::{Error, Result},
    keys,
    membership::conf_state,
    records::{decode, read},
    region::{INITIAL_INDEX, INITIAL_TERM},
    snapshot::{SnapshotId, Ticket},
};

/// How many bytes of the log are read at once during startup.
const PIECE_BYTES: u64 = 1 << 20;

/// One peer's implementation of raft-core's [`Storage`].
pub struct PeerStorage<E: Engine> {
    raft: E,
    region_id: u64,
    conf_state: ConfState,
    raft_state: RaftLocalState,
    truncated: RaftTruncatedState,
    last_term: u64,
    pub(crate) cache: EntryCache,
    /// About how many bytes the log has, as far as it was written since the last start.
    log_bytes: u64,
    pub(crate) generation: Generation,
    pub(crate) catch_up_terms: crate::ext::catch_up::Terms,
    // lab:begin FIELDS PeerStorage  hint="your own fields; their initial values go into the next FIELDS block"
    // lab:end
}

impl<E: Engine> PeerStorage<E> {
    /// Loads a region's Raft state, and returns it with the applied index. A region without a Raft state, which
    /// bootstrap or a split has just created, starts at index 5 and term 5.
    ///
    /// # Errors
    /// [`Error::LogLost`] if the log ends before the applied index or lacks its last entry; [`Error::Corrupted`] if
    /// records do not decode or contradict each other; the engines' errors.
    pub fn load(engines: &Engines<E>, config: &Config, region: &Region) -> Result<(Self, u64)> {
        let mut storage = Self::empty(&engines.raft, config, region.id, conf_state(region));
        let applied = storage.recover(&engines.kv)?;
        Ok((storage, applied))
    }

    /// Sets `raft_state`, `truncated` and `last_term` from the two engines, and returns the applied index.
    fn recover(&mut self, kv: &E) -> Result<u64> {
        // lab:begin 2B peer_storage::recover  hint="the storage describes the log and the hard state that a crash left, and the result is the applied index; the commit index is not below it; records that are missing or contradict each other are an error"
        let id = self.region_id;
        let apply: RaftApplyState = read(kv, Cf::Raft, &keys::apply_state(id))?
            .ok_or_else(|| Error::Corrupted(format!("region {id} has no apply state")))?;
        self.truncated = apply.truncated_state.unwrap_or_default();
        self.raft_state = initial_raft_state(read(&self.raft, Cf::Default, &keys::raft_state(id))?);
        let (truncated, applied, last) = (self.truncated.index, apply.applied_index, self.raft_state.last_index);
        if truncated > applied {
            let reason = format!("region {id}: truncated index {truncated} is above applied index {applied}");
            return Err(Error::Corrupted(reason));
        }
        if applied > last {
            return Err(Error::LogLost(format!("region {id} has applied entry {applied}, but its log ends at {last}")));
        }
        // The commit index is written only together with entries, so the applied index may be higher.
        let hard_state = self.raft_state.hard_state.get_or_insert_default();
        hard_state.commit = hard_state.commit.max(applied);
        self.last_term = if truncated == last { self.truncated.term } else { self.read_entry(last)?.term };
        Ok(applied)
        // lab:end
    }

    /// The empty log of an uninitialised peer. It keeps the term and vote of an earlier uninitialised peer of the
    /// region.
    ///
    /// # Errors
    /// [`Error::Corrupted`] if the record does not decode; the engine's errors.
    pub fn uninitialized(raft: &E, config: &Config, region_id: u64) -> Result<Self> {
        let found: Option<RaftLocalState> = read(raft, Cf::Default, &keys::raft_state(region_id))?;
        let hard_state = found.and_then(|state| state.hard_state).unwrap_or_default();
        let mut storage = Self::empty(raft, config, region_id, ConfState::default());
        storage.set_hard_state(HardState { commit: 0, ..hard_state });
        Ok(storage)
    }

    fn empty(raft: &E, config: &Config, region_id: u64, conf_state: ConfState) -> Self {
        PeerStorage {
            raft: raft.clone(),
            region_id,
            conf_state,
            raft_state: RaftLocalState::default(),
            truncated: RaftTruncatedState::default(),
            last_term: 0,
            cache: EntryCache::new(config.entry_cache_bytes),
            log_bytes: 0,
            generation: Generation::default(),
            catch_up_terms: Default::default(),
            // lab:begin FIELDS PeerStorage::initial  hint="the initial values of your own fields"
            // lab:end
        }
    }

    /// The largest id in the entries after `applied`, or 0. No region state has these ids until the entries are
    /// applied.
    ///
    /// # Errors
    /// [`Error::LogLost`] if an entry is missing, as when the KV engine was restored from an older copy; the engine's
    /// errors.
    pub fn largest_id_after(&self, applied: u64) -> Result<u64> {
        let (mut next, end, mut largest) = (applied + 1, self.raft_state.last_index + 1, 0);
        while next < end {
            let entries = read_entries(&self.raft, self.region_id, next..end, PIECE_BYTES)?;
            next += entries.len() as u64;
            // An entry that does not decode is reported when it is applied.
            largest = entries.iter().filter_map(|entry| largest_id_of(entry).ok()).fold(largest, u64::max);
        }
        Ok(largest)
    }

    /// Index and term of the last compacted entry.
    pub fn truncated(&self) -> RaftTruncatedState {
        self.truncated
    }

    /// The Raft state to persist together with the last appended entries.
    pub fn raft_state(&self) -> &RaftLocalState {
        &self.raft_state
    }

    /// Records a new hard state in memory.
    pub fn set_hard_state(&mut self, hard_state: HardState) {
        self.raft_state.hard_state = Some(hard_state);
    }

    /// Records entries in memory, replacing the log from their first index on. Returns the indexes that are now beyond
    /// the end of the log, which the same write must delete.
    pub fn append(&mut self, entries: &[Entry]) -> Range<u64> {
        self.log_bytes += entries.iter().map(entry_size).sum::<u64>();
        self.catch_up_terms.append(self.truncated.index, (self.raft_state.last_index, self.last_term), entries);
        // lab:begin 2B peer_storage::append  hint="last_index, last_term and the cache describe the log that ends with these entries, even if it became shorter; returns the old indexes beyond its new end; no entries, no change"
        let Some(last) = entries.last() else { return 0..0 };
        let stale = last.index + 1..self.raft_state.last_index + 1;
        self.raft_state.last_index = last.index;
        self.last_term = last.term;
        self.cache.append(entries);
        stale
        // lab:end
    }

    /// Records an applied compaction up to `truncated`. Returns the number of compacted entries.
    pub fn compact(&mut self, truncated: RaftTruncatedState, applied: u64) -> u64 {
        assert!(
            self.truncated.index < truncated.index && truncated.index <= applied,
            "invariant R-ORDER: region {}: compact index {} must be above truncated index {} and at most applied index {}",
            self.region_id,
            truncated.index,
            self.truncated.index,
            applied
        );
        let last = self.raft_state.last_index;
        let (before, after) = (last - self.truncated.index, last - truncated.index);
        self.log_bytes = self.log_bytes * after / before.max(1);
        self.truncated = truncated;
        self.cache.evict_to(truncated.index);
        self.generation.compacted(truncated.index);
        before - after
    }

    /// About how many bytes the log has, as far as it was written since the last start.
    pub fn log_bytes(&self) -> u64 {
        self.log_bytes
    }

    /// Takes raft-core's request to generate a snapshot, if there is one.
    pub fn take_up_generation(&mut self) -> Option<Ticket> {
        self.generation.take_up()
    }

    /// Records the result of that request.
    pub fn generated(&mut self, ticket: &Ticket, snapshot: Option<Box<Snapshot>>) {
        self.generation.made(ticket, snapshot);
    }

    /// Cancels the generation of a snapshot.
    pub fn cancel_generation(&mut self) {
        self.generation.cancel();
    }

    /// Replaces the log in memory by a snapshot. The truncated state stays until the data is restored too; raft-core
    /// does not read this log in between.
    pub fn begin_restore(&mut self, id: SnapshotId) {
        self.raft_state.last_index = id.index;
        self.last_term = id.term;
        self.log_bytes = 0;
        self.cache.clear();
        std::mem::take(&mut self.catch_up_terms);
        self.generation.cancel();
    }

    /// Records that the snapshot's data is restored.
    pub fn finish_restore(&mut self, id: SnapshotId) {
        self.truncated = RaftTruncatedState { index: id.index, term: id.term };
    }

    /// Evicts applied entries from the cache if the region was idle since the last tick.
    pub fn on_tick(&mut self, applied: u64) {
        self.cache.evict_idle(applied);
    }

    fn read_entry(&self, index: u64) -> Result<Entry> {
        let entry = read(&self.raft, Cf::Default, &keys::raft_log(self.region_id, index))?;
        entry.iter().for_each(|entry| self.catch_up_terms.remember(entry));
        entry.ok_or_else(|| missing(self.region_id, index))
    }
}

fn missing(region_id: u64, index: u64) -> Error {
    Error::LogLost(format!("log entry {index} of region {region_id} is missing"))
}

/// Reads entries from the disk, up to `max_bytes`. The first one is returned whatever its size.
pub(crate) fn read_entries(
    raft: &impl Engine,
    region_id: u64,
    range: Range<u64>,
    max_bytes: u64,
) -> Result<Vec<Entry>> {
    if range.is_empty() {
        return Ok(Vec::new());
    }
    let (start, end) = (keys::raft_log(region_id, range.start), keys::raft_log(region_id, range.end));
    let mut cursor = raft.passing_cursor(Cf::Default, Some(&start), Some(&end))?;
    let (mut entries, mut bytes) = (Vec::new(), 0);
    cursor.seek_to_first();
    while cursor.valid() {
        bytes += cursor.value().len() as u64;
        if bytes > max_bytes && !entries.is_empty() {
            break;
        }
        let entry = decode::<Entry>(Bytes::copy_from_slice(cursor.value()), cursor.key())?;
        let expected = range.start + entries.len() as u64;
        if entry.index != expected {
            return Err(missing(region_id, expected));
        }
        entries.push(entry);
        if bytes >= max_bytes {
            break;
        }
        cursor.next();
    }
    cursor.status()?;
    if entries.is_empty() { Err(missing(region_id, range.start)) } else { Ok(entries) }
}

impl<E: Engine> Storage for PeerStorage<E> {
    fn initial_state(&self) -> raft_core::Result<RaftState> {
        Ok(RaftState {
            hard_state: self.raft_state.hard_state.unwrap_or_default(),
            conf_state: self.conf_state.clone(),
        })
    }

    fn entries(&self, low: u64, high: u64, max_size: u64) -> raft_core::Result<Vec<Entry>> {
        if low <= self.truncated.index {
            return Err(raft_core::Error::Compacted { index: low, first: self.truncated.index + 1 });
        }
        if high > self.raft_state.last_index + 1 {
            return Err(raft_core::Error::Unavailable { index: high - 1, last: self.raft_state.last_index });
        }
        if let Some(entries) = self.cache.entries(low, high, max_size) {
            return Ok(entries);
        }
        let from_engine = high.min(self.cache.first_index().unwrap_or(high).max(low));
        read_entries(&self.raft, self.region_id, low..from_engine, max_size).map_err(to_raft_error)
    }

    fn term(&self, index: u64) -> raft_core::Result<u64> {
        if index == self.raft_state.last_index {
            return Ok(self.last_term);
        }
        if index == self.truncated.index {
            return Ok(self.truncated.term);
        }
        if index < self.truncated.index {
            return Err(raft_core::Error::Compacted { index, first: self.truncated.index + 1 });
        }
        if index > self.raft_state.last_index {
            return Err(raft_core::Error::Unavailable { index, last: self.raft_state.last_index });
        }
        if let Some(term) = self.catch_up_terms.get(index, self.truncated.term) {
            return Ok(term);
        }
        match self.cache.term(index) {
            Some(term) => Ok(term),
            None => self.read_entry(index).map(|e| e.term).map_err(to_raft_error),
        }
    }

    fn first_index(&self) -> raft_core::Result<u64> {
        Ok(self.truncated.index + 1)
    }

    fn last_index(&self) -> raft_core::Result<u64> {
        Ok(self.raft_state.last_index)
    }

    fn snapshot(&self, request_index: u64, _to: u64) -> raft_core::Result<Snapshot> {
        self.generation.ask(request_index).ok_or(raft_core::Error::SnapshotTemporarilyUnavailable)
    }
}

fn to_raft_error(error: Error) -> raft_core::Error {
    raft_core::Error::Storage(Box::new(error))
}

/// The stored Raft state, or that of a new region, whose log is committed up to the initial index. The term and vote of
/// an earlier uninitialised peer are kept, because other peers rely on them.
fn initial_raft_state(found: Option<RaftLocalState>) -> RaftLocalState {
    let before = match found {
        Some(state) if state.last_index > 0 => return state,
        found => found.and_then(|state| state.hard_state).unwrap_or_default(),
    };
    let vote = if before.term >= INITIAL_TERM { before.vote } else { 0 };
    let hard_state = HardState { term: before.term.max(INITIAL_TERM), vote, commit: INITIAL_INDEX };
    RaftLocalState { hard_state: Some(hard_state), last_index: INITIAL_INDEX }
}
