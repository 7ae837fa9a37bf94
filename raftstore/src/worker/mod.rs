//! Work that may take long, away from the raft and apply stages.
//!
//! Owner: the background threads; all of them take tasks from one queue. A task is a plain value, and what came of it
//! goes back to the region's mailbox as a message. The queue is bounded by its senders: a peer hands out one task of a
//! kind at a time, and waits for its result before the next.
//!
//! | task | file | what it does |
//! |---|---|---|
//! | [`Task::LogGc`] | `log_gc.rs` | deletes the log entries that were compacted |
//! | [`Task::SplitCheck`] | `split_check.rs` | scans a region that may be too large |
//! | [`Task::Generate`] | `generate.rs` | writes the files of a snapshot |
//! | [`Task::Restore`] | `restore.rs` | replaces a region's data by a received snapshot |
//! | [`Task::CollectSnapshots`] | here | removes snapshot files that nobody needs |

mod generate;
mod log_deleter;
mod log_gc;
mod restore;
mod split_check;
#[cfg(test)]
mod tests;

use crossbeam_channel::Receiver;
use slog::{Logger, warn};
use storage::Engine;

pub(crate) use self::log_deleter::LogDeleter;
pub use crate::message::{GenerateTask, LogGcTask, SplitCheckTask, Task};
pub use crate::snapshot::{RestoreTask, Ticket};
use crate::{batch::Router, config::Config, env::Engines, error::Result, snapshot::SnapshotStore};

/// Tasks that are taken into one round, so that they can share a sync.
const TASKS_PER_ROUND: usize = 64;

/// A background worker.
#[derive(Clone)]
pub struct Worker<E: Engine> {
    engines: Engines<E>,
    router: Router<E>,
    snapshots: SnapshotStore,
    tasks: Receiver<Task<E::Snapshot>>,
    snapshot_gc_patience: u32,
    logger: Logger,
    // lab:begin FIELDS Worker  hint="your own fields; their initial values go into the next FIELDS block"
    // lab:end
}

impl<E: Engine> Worker<E> {
    /// A worker that takes its tasks from `tasks`.
    pub fn new(
        config: &Config,
        engines: Engines<E>,
        router: Router<E>,
        snapshots: SnapshotStore,
        tasks: Receiver<Task<E::Snapshot>>,
        logger: Logger,
    ) -> Self {
        Worker {
            engines,
            router,
            snapshots,
            tasks,
            snapshot_gc_patience: config.snapshot_gc_patience,
            logger,
            // lab:begin FIELDS Worker::initial  hint="the initial values of your own fields"
            // lab:end
        }
    }

    /// Where the worker's tasks come from, for the driver to wait on.
    pub fn tasks(&self) -> &Receiver<Task<E::Snapshot>> {
        &self.tasks
    }

    /// Does what waits. Returns how many tasks that were.
    ///
    /// # Errors
    /// The engines' errors; they are fatal for the store.
    pub fn round(&mut self) -> Result<usize> {
        match self.tasks.try_recv() {
            Ok(first) => self.round_from(first),
            Err(_) => Ok(0),
        }
    }

    /// A round that starts with a task the driver has already received.
    ///
    /// # Errors
    /// See [`Worker::round`].
    pub fn round_from(&mut self, first: Task<E::Snapshot>) -> Result<usize> {
        let mut tasks = vec![first];
        while tasks.len() < TASKS_PER_ROUND {
            let Ok(task) = self.tasks.try_recv() else { break };
            tasks.push(task);
        }
        let count = tasks.len();
        let mut compacted = Vec::new();
        for task in tasks {
            match task {
                Task::LogGc(task) => compacted.push(task),
                Task::SplitCheck(task) => self.check_split(&task)?,
                Task::Generate(task) => self.generate(*task),
                Task::Restore { task, last_copies } => self.restore(*task, &last_copies)?,
                Task::CollectSnapshots => self.collect_snapshots(),
            }
        }
        self.delete_logs(compacted)?;
        Ok(count)
    }

    fn collect_snapshots(&self) {
        if let Err(error) = self.snapshots.collect(self.snapshot_gc_patience) {
            warn!(self.logger, "cannot remove old snapshot files"; "error" => %error);
        }
    }
}
