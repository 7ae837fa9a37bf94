//! The tasks of the log writer.

use std::ops::Range;

use proto::{
    eraftpb::Entry,
    raft_serverpb::{RaftLocalState, RaftMessage},
};
use storage::WriteBatch;

/// The disk writes of one `Ready`, and the messages that wait for them.
#[derive(Debug)]
pub struct PersistTask {
    /// The region.
    pub region_id: u64,
    /// Number of the `Ready`.
    pub ready: u64,
    /// Entries to write; they replace those at the same indexes.
    pub entries: Vec<Entry>,
    /// The Raft state that includes these entries. `None` if the task has nothing to sync and only orders its messages
    /// after earlier tasks.
    pub raft_state: Option<RaftLocalState>,
    /// Indexes beyond the new end of the log, whose entries are deleted.
    pub stale: Range<u64>,
    /// For a snapshot: records that are synced to the KV engine before all older entries are deleted.
    pub restore: Option<WriteBatch>,
    /// Messages that may leave once this task and all before it are durable.
    pub messages: Vec<RaftMessage>,
    /// Whether to delete the region's whole log and its Raft state.
    pub clear: bool,
}

impl PersistTask {
    /// Panics if the Raft state's last index is not that of the last entry. Otherwise only a restart would detect it.
    pub(crate) fn assert_last_index(&self) {
        let (Some(state), Some(last)) = (&self.raft_state, self.entries.last()) else { return };
        assert!(
            state.last_index == last.index,
            "invariant R-ORDER: region {}: the last appended entry has index {}, but last_index in the Raft state is {}",
            self.region_id,
            last.index,
            state.last_index
        );
    }

    /// Whether the task only orders its messages after earlier tasks.
    pub(crate) fn writes_nothing(&self) -> bool {
        let changes_log = !self.entries.is_empty() || !self.stale.is_empty() || self.clear;
        !changes_log && self.raft_state.is_none() && self.restore.is_none()
    }

    /// The last task of a destroyed peer, which deletes its log and Raft state. The tombstone must already be durable
    /// (invariant WRITE-ORDER).
    pub fn clear(region_id: u64, ready: u64) -> Self {
        let (entries, messages) = (Vec::new(), Vec::new());
        PersistTask { region_id, ready, entries, raft_state: None, stale: 0..0, restore: None, messages, clear: true }
    }
}
