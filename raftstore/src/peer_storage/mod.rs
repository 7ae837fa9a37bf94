//! The raft log and raft state of one peer, as raft-core reads them.
//!
//! Owner: the peer. Reading only: what is to be written leaves with a [`PersistTask`](crate::message::PersistTask). The
//! in-memory state is that of the last write handed out, which is what raft-core expects: entries that are not on disk yet are
//! readable from its own unstable log and from the cache here.
//!
//! Keeps R-ORDER: truncated ≤ applied ≤ last, checked when the peer is loaded.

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

/// Bytes of the log that are read together at a start.
const PIECE_BYTES: u64 = 1 << 20;

/// See the module.
pub struct PeerStorage<E: Engine> {
    raft: E,
    region_id: u64,
    conf_state: ConfState,
    raft_state: RaftLocalState,
    truncated: RaftTruncatedState,
    last_term: u64,
    cache: EntryCache,
    /// About how many bytes the log has, as far as it was written since the last start.
    log_bytes: u64,
    generation: Generation,
}

impl<E: Engine> PeerStorage<E> {
    /// Loads the state of a region, and tells up to which entry it is applied; from then on raft-core knows that. A region that never had a raft
    /// state (it was just made by bootstrap) starts at index 5, term 5.
    ///
    /// # Errors
    /// [`Error::LogLost`] if the log lacks what is applied, or its last entry; [`Error::Corrupted`] if records do not decode or contradict each other otherwise; the
    /// engines' errors.
    pub fn load(engines: &Engines<E>, config: &Config, region: &Region) -> Result<(Self, u64)> {
        let apply: RaftApplyState = read(&engines.kv, Cf::Raft, &keys::apply_state(region.id))?
            .ok_or_else(|| Error::Corrupted(format!("region {} has no apply state", region.id)))?;
        let truncated = apply.truncated_state.unwrap_or_default();
        let raft_state = read(&engines.raft, Cf::Default, &keys::raft_state(region.id))?;
        let mut raft_state = initial_raft_state(raft_state);
        let last = raft_state.last_index;
        let (id, truncated_index, applied) = (region.id, truncated.index, apply.applied_index);
        if truncated_index > applied {
            return Err(Error::Corrupted(format!(
                "region {id}: truncated index {truncated_index} is above applied index {applied}"
            )));
        }
        if applied > last {
            return Err(Error::LogLost(format!("region {id} has applied entry {applied}, but its log ends at {last}")));
        }
        // The commit index is written along with entries only, so what is applied may be ahead of it.
        let hard_state = raft_state.hard_state.get_or_insert_default();
        hard_state.commit = hard_state.commit.max(applied);
        let mut storage = PeerStorage {
            raft: engines.raft.clone(),
            region_id: region.id,
            conf_state: conf_state(region),
            raft_state,
            truncated,
            last_term: 0,
            cache: EntryCache::new(config.entry_cache_bytes),
            log_bytes: 0,
            generation: Generation::default(),
        };
        storage.last_term = match storage.truncated.index == last {
            true => storage.truncated.term,
            false => storage.read_entry(last)?.term,
        };
        Ok((storage, applied))
    }

    /// The state of a region that this store knows nothing of: an empty log. Term and vote are those of the last peer of the region
    /// here that had no more than this.
    ///
    /// # Errors
    /// [`Error::Corrupted`] if the record does not decode; the engine's errors.
    pub fn uninitialized(raft: &E, config: &Config, region_id: u64) -> Result<Self> {
        let found: Option<RaftLocalState> = read(raft, Cf::Default, &keys::raft_state(region_id))?;
        let hard_state = found.and_then(|state| state.hard_state).unwrap_or_default();
        let hard_state = Some(HardState { commit: 0, ..hard_state });
        Ok(PeerStorage {
            raft: raft.clone(),
            region_id,
            conf_state: ConfState::default(),
            raft_state: RaftLocalState { hard_state, last_index: 0 },
            truncated: RaftTruncatedState::default(),
            last_term: 0,
            cache: EntryCache::new(config.entry_cache_bytes),
            log_bytes: 0,
            generation: Generation::default(),
        })
    }

    /// The largest id that the entries after `applied` bring with them, or 0. No record of a region names it before they are applied.
    ///
    /// # Errors
    /// [`Error::LogLost`] if one of them is missing: an older copy of the kv engine may stand beside this log, which was compacted since. The engine's errors.
    pub fn largest_id_after(&self, applied: u64) -> Result<u64> {
        let (mut next, end, mut largest) = (applied + 1, self.raft_state.last_index + 1, 0);
        while next < end {
            let entries = self.read_entries(next, end, PIECE_BYTES)?;
            next += entries.len() as u64;
            // What cannot be applied is found out when its turn comes.
            largest = entries.iter().filter_map(|entry| largest_id_of(entry).ok()).fold(largest, u64::max);
        }
        Ok(largest)
    }

    /// Index and term of the last entry that is no longer in the log.
    pub fn truncated(&self) -> RaftTruncatedState {
        self.truncated
    }

    /// The raft state to write along with what was appended last.
    pub fn raft_state(&self) -> &RaftLocalState {
        &self.raft_state
    }

    /// Notes a new hard state.
    pub fn set_hard_state(&mut self, hard_state: HardState) {
        self.raft_state.hard_state = Some(hard_state);
    }

    /// Notes entries that are handed to the log writer; they replace what stands at their indexes and after. Returns the indexes
    /// that stand in the engine and are now past the end of the log: they have to be deleted in the same write.
    pub fn append(&mut self, entries: &[Entry]) -> Range<u64> {
        self.log_bytes += entries.iter().map(entry_size).sum::<u64>();
        // lab:begin 2B peer_storage::append  hint="self.cache has the entries until they are written; the log may become shorter: what stands in the engine after its new end?"
        let Some(last) = entries.last() else { return 0..0 };
        let stale = last.index + 1..self.raft_state.last_index + 1;
        self.raft_state.last_index = last.index;
        self.last_term = last.term;
        self.cache.append(entries);
        stale
        // lab:end
    }

    /// Notes that compaction was applied, as was everything up to `applied`: nobody asks for the entries up to `truncated` any more. Returns how
    /// many of them there were.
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

    /// Takes up raft-core's wish for a snapshot, if there is one.
    pub fn take_up_generation(&mut self) -> Option<Ticket> {
        self.generation.take_up()
    }

    /// What became of that wish.
    pub fn generated(&mut self, ticket: &Ticket, snapshot: Option<Box<Snapshot>>) {
        self.generation.made(ticket, snapshot);
    }

    /// Nobody wants a snapshot of this region any more.
    pub fn cancel_generation(&mut self) {
        self.generation.cancel();
    }

    /// A snapshot is about to replace the log. What is applied and truncated stays as it is until it has replaced the data, too;
    /// until then raft-core reads nothing of this log.
    pub fn begin_restore(&mut self, id: SnapshotId) {
        self.raft_state.last_index = id.index;
        self.last_term = id.term;
        self.log_bytes = 0;
        self.cache.clear();
        self.generation.cancel();
    }

    /// The snapshot has replaced the data.
    pub fn finish_restore(&mut self, id: SnapshotId) {
        self.truncated = RaftTruncatedState { index: id.index, term: id.term };
    }

    /// Lets the cache of an idle region go: entries that are applied and were not asked for since the last tick.
    pub fn on_tick(&mut self, applied: u64) {
        self.cache.evict_idle(applied);
    }

    fn missing(&self, index: u64) -> Error {
        Error::LogLost(format!("log entry {index} of region {} is missing", self.region_id))
    }

    fn read_entry(&self, index: u64) -> Result<Entry> {
        let entry = read(&self.raft, Cf::Default, &keys::raft_log(self.region_id, index))?;
        entry.ok_or_else(|| self.missing(index))
    }

    fn read_entries(&self, low: u64, high: u64, max_bytes: u64) -> Result<Vec<Entry>> {
        let (start, end) = (keys::raft_log(self.region_id, low), keys::raft_log(self.region_id, high));
        let mut cursor = self.raft.cursor(Cf::Default, Some(&start), Some(&end))?;
        let (mut entries, mut bytes) = (Vec::new(), 0);
        cursor.seek_to_first();
        while cursor.valid() {
            bytes += cursor.value().len() as u64;
            if bytes > max_bytes && !entries.is_empty() {
                break;
            }
            let entry = decode::<Entry>(Bytes::copy_from_slice(cursor.value()), cursor.key())?;
            let expected = low + entries.len() as u64;
            if entry.index != expected {
                return Err(self.missing(expected));
            }
            entries.push(entry);
            cursor.next();
        }
        cursor.status()?;
        if entries.is_empty() && low < high {
            return Err(self.missing(low));
        }
        Ok(entries)
    }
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
        self.read_entries(low, from_engine, max_size).map_err(to_raft_error)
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

/// Raft state of a region whose records were made without one, by bootstrap or split: its log is taken for committed up to the initial
/// index. If an uninitialised peer was here before, its term and vote stand: it has told others of them.
fn initial_raft_state(found: Option<RaftLocalState>) -> RaftLocalState {
    let before = match found {
        Some(state) if state.last_index > 0 => return state,
        found => found.and_then(|state| state.hard_state).unwrap_or_default(),
    };
    let vote = if before.term >= INITIAL_TERM { before.vote } else { 0 };
    let hard_state = HardState { term: before.term.max(INITIAL_TERM), vote, commit: INITIAL_INDEX };
    RaftLocalState { hard_state: Some(hard_state), last_index: INITIAL_INDEX }
}
