//! Tracks the entries that wait for the log writer, and bounds the memory of those that wait for the apply worker.
//!
//! Owner: the peer. No client waits for a follower to apply, so its queue would grow for as long as RocksDB stalls
//! writes. Invariant: the queue exceeds [`MAX_BYTES`] by at most one `Ready`; later entries wait in the log on disk.

use std::collections::VecDeque;

use raft_core::entry_size;
use storage::Engine;

use crate::{
    error::Result,
    ext,
    message::ApplyWork,
    peer::{Effects, Peer},
};

const MAX_BYTES: u64 = 8 << 20;
/// With more `Ready`s in flight, those that write nothing are not queued. Flow control bounds the others.
pub(crate) const MAX_READIES: u64 = 4096;

/// The tasks that the apply worker and the log writer have not finished.
#[derive(Default)]
pub(crate) struct Backlog {
    /// The last index and the bytes of each apply task.
    tasks: VecDeque<(u64, u64)>,
    bytes: u64,
    /// The numbers of the `Ready`s with entries, in order.
    appends: VecDeque<u64>,
    /// The latest run of `Ready`s that were not queued: the number before its first, and its last.
    skipped: Option<(u64, u64)>,
}

impl Backlog {
    /// The last `Ready` that is durable once this one is.
    pub(crate) fn durable_with(&self, ready: u64) -> u64 {
        self.skipped.filter(|(before, _)| *before == ready).map_or(ready, |(_, last)| last)
    }

    fn skip(&mut self, ready: u64) {
        let before = self.skipped.filter(|(_, last)| *last + 1 == ready).map_or(ready - 1, |(before, _)| before);
        self.skipped = Some((before, ready));
    }

    fn push(&mut self, last_index: u64, bytes: u64) {
        self.tasks.push_back((last_index, bytes));
        self.bytes += bytes;
    }

    fn applied_to(&mut self, index: u64) {
        let finished = self.tasks.partition_point(|(last_index, _)| *last_index <= index);
        self.bytes -= self.tasks.drain(..finished).map(|(_, bytes)| bytes).sum::<u64>();
    }
}

impl<E: Engine> Peer<E> {
    /// How many `Ready`s with entries wait for the disk. Those without must not delay proposals: behind a slow disk,
    /// heartbeats alone keep several in flight for ever.
    pub(crate) fn appends_in_flight(&self) -> usize {
        self.backlog.appends.iter().filter(|ready| **ready > self.readies.persisted).count()
    }

    /// Handles every `Ready`, without committed entries while the backlog is full.
    pub(crate) fn handle_readies(&mut self, effects: &mut Effects<E>) -> Result<()> {
        self.backlog.appends.retain(|ready| *ready > self.readies.persisted);
        self.backlog.applied_to(self.node.raft.applied());
        loop {
            let is_paused = self.backlog.bytes >= MAX_BYTES || !ext::memory::take_apply_turn(self);
            self.node.set_apply_paused(is_paused);
            if !self.may_take_ready() {
                return Ok(());
            }
            let (earlier, earlier_writes) = (effects.apply.len(), effects.persist.len());
            self.handle_ready(effects)?;
            // Heartbeats would fill the queue of a hung disk. Raft treats the task's messages as lost.
            if self.readies.in_flight() > MAX_READIES
                && effects.persist.len() > earlier_writes
                && let Some(task) = effects.persist.pop_if(|task| task.writes_nothing())
            {
                self.backlog.skip(task.ready);
            }
            ext::memory::charge_tasks(self, &effects.persist[earlier_writes..], &effects.apply[earlier..]);
            let appends = effects.persist.iter().skip(earlier_writes).filter(|task| !task.entries.is_empty());
            self.backlog.appends.extend(appends.map(|task| task.ready));
            for work in effects.apply.iter().skip(earlier) {
                if let ApplyWork::Entries(task) = work {
                    self.backlog.push(self.node.raft.applying(), task.entries.iter().map(entry_size).sum());
                }
            }
        }
    }
}
