//! What the log writer is given.

use std::ops::Range;

use proto::{
    eraftpb::Entry,
    raft_serverpb::{RaftLocalState, RaftMessage},
};
use storage::WriteBatch;

/// What one `Ready` of a region wants on disk.
#[derive(Debug)]
pub struct PersistTask {
    /// The region.
    pub region_id: u64,
    /// Number of the `Ready`.
    pub ready: u64,
    /// Entries to write; they replace those at the same indexes.
    pub entries: Vec<Entry>,
    /// The raft state after them. `None` if nothing has to be synced for this task: it only waits for its turn.
    pub raft_state: Option<RaftLocalState>,
    /// Indexes of entries past the new end of the log.
    pub stale: Range<u64>,
    /// A snapshot replaces the log: these records of the kv engine are synced first, then all older entries are removed.
    pub restore: Option<WriteBatch>,
    /// Messages that may leave once this task and all before it are durable.
    pub messages: Vec<RaftMessage>,
    /// Nothing of the region is to be left.
    pub clear: bool,
}

impl PersistTask {
    /// Panics if the raft state does not end the log where the entries do. Otherwise only a restart would show it.
    pub(crate) fn assert_whole(&self) {
        let (Some(state), Some(last)) = (&self.raft_state, self.entries.last()) else { return };
        assert!(
            state.last_index == last.index,
            "invariant R-ORDER: region {}: the last appended entry has index {}, but last_index in the Raft state is {}",
            self.region_id,
            last.index,
            state.last_index
        );
    }

    /// The last task of a peer: its log and its raft state go. Its tombstone is on disk (invariant WRITE-ORDER).
    pub fn clear(region_id: u64, ready: u64) -> Self {
        let (entries, messages) = (Vec::new(), Vec::new());
        PersistTask { region_id, ready, entries, raft_state: None, stale: 0..0, restore: None, messages, clear: true }
    }
}
