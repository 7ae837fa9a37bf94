//! Deletes compacted log entries.
//!
//! Owner: a background worker. Applying a compaction only moves the truncated index in the apply state. No crash may
//! lose an applied write (invariant WRITE-ORDER). The deletion itself need not be durable: entries that reappear after
//! a crash are below the truncated index, and are never read.

use storage::{Cf, Durability, Engine, WriteBatch};

use super::Worker;
use crate::{
    error::Result,
    keys,
    message::{LogGcTask, PeerMessage},
};

impl<E: Engine> Worker<E> {
    /// Deletes the entries of these tasks, and notifies their peers.
    pub(super) fn delete_logs(&self, tasks: Vec<LogGcTask>) -> Result<()> {
        if tasks.is_empty() {
            return Ok(());
        }
        // lab:begin 2C worker::delete_logs  hint="the tasks' entries are deleted, and no crash loses an applied write; each peer gets PeerMessage::LogDeleted as the confirmation"
        // The apply state is not synced when a compaction is applied. The entries may be deleted only after it is
        // durable; otherwise a restart would try to replay entries that are gone.
        self.engines.kv.sync()?;
        let mut batch = WriteBatch::new();
        for LogGcTask { region_id, entries } in &tasks {
            let (start, end) = (keys::raft_log(*region_id, entries.start), keys::raft_log(*region_id, entries.end));
            batch.delete_range(Cf::Default, start, end);
        }
        self.engines.raft.write(batch, Durability::Buffered)?;
        for LogGcTask { region_id, entries } in tasks {
            // Delivery fails only if the peer is gone, which is harmless.
            let _ = self.router.deliver(region_id, PeerMessage::LogDeleted { to: entries.end });
        }
        Ok(())
        // lab:end
    }
}
