//! Compacts a busy region's log at every tick, so that its entries are deleted before the Raft engine flushes them.
//!
//! In a bulk load, the engine's memtable fills several times between two periodic compactions. Every entry would be
//! written to an SST file, and be compacted there, only to be deleted.
//!
//! Owner: the leader. Invariant: it discards only entries that all members have, so it never causes a snapshot.

use std::sync::{
    Arc,
    atomic::{AtomicU64, Ordering::Relaxed},
};

use storage::Engine;

use crate::{
    batch::Router,
    peer::{Peer, admin::log_gc::ENTRIES_KEPT},
};

/// The store's part.
#[derive(Debug, Default)]
pub(crate) struct EarlyCompaction {
    /// The bytes of a log that justify a compaction; 0 disables it.
    min_bytes: AtomicU64,
    /// Each clone is a hold.
    holds: Arc<()>,
}

impl EarlyCompaction {
    /// While the result exists, no early compaction discards an entry that is applied from now on.
    pub(super) fn hold(&self) -> impl Send + use<> {
        self.holds.clone()
    }

    fn min_bytes(&self) -> Option<u64> {
        Some(self.min_bytes.load(Relaxed)).filter(|bytes| *bytes > 0 && Arc::strong_count(&self.holds) == 1)
    }
}

impl<E: Engine> Router<E> {
    /// Makes leaders compact a log at the next tick once that frees `min_bytes`. With 0, they only do so periodically.
    pub fn compact_logs_early(&self, min_bytes: u64) {
        self.meta().ext.early_compaction.min_bytes.store(min_bytes, Relaxed);
    }
}

impl<E: Engine> Peer<E> {
    /// Called at every tick.
    pub(in crate::ext) fn compact_log_early(&mut self) {
        let Some(min_bytes) = self.context.meta.ext.early_compaction.min_bytes() else { return };
        if self.node.store().log_bytes() < min_bytes {
            return;
        }
        let Some(log) = self.compactable_log() else { return };
        let (free, length) = (log.replicated.min(log.needed_after).min(log.applied), log.last + 1 - log.first);
        if length > ENTRIES_KEPT && log.bytes / length * free.saturating_sub(log.first) >= min_bytes {
            self.propose_tick_compaction(free - 1);
        }
    }
}
