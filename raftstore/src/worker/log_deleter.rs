//! Keeps log deletion from waiting behind slow background tasks.
//!
//! Owner: the thread `log-gc`. It receives all background tasks, deletes logs itself, and forwards the rest to the
//! workers. Those run at low priority, and in a bulk load their split checks take long enough for gigabytes of log to
//! accumulate. Invariant: forwarded tasks keep their order.

use crossbeam_channel::{Sender, unbounded};
use storage::Engine;

use super::{TASKS_PER_ROUND, Task, Worker};
use crate::error::Result;

pub(crate) struct LogDeleter<E: Engine> {
    worker: Worker<E>,
    slow_tasks: Sender<Task<E::Snapshot>>,
}

impl<E: Engine> LogDeleter<E> {
    /// Takes over the queue that the workers share, and gives them a new one. `None` if there are no workers.
    #[allow(clippy::disallowed_methods, reason = "tasks carry no data, and are awaited or paced by ticks")]
    pub(crate) fn in_front_of(workers: &mut [Worker<E>]) -> Option<Self> {
        let worker = workers.first()?.clone();
        // Bounded by the senders, like the queue that it replaces.
        let (slow_tasks, queue) = unbounded();
        for worker in workers {
            worker.tasks = queue.clone();
        }
        Some(Self { worker, slow_tasks })
    }

    /// Runs until the queue is closed, and then closes the workers' queue.
    pub(crate) fn run(self) -> Result<()> {
        let tasks = &self.worker.tasks;
        while let Ok(first) = tasks.recv() {
            let mut compacted = Vec::new();
            for task in std::iter::once(first).chain(tasks.try_iter()).take(TASKS_PER_ROUND) {
                match task {
                    Task::LogGc(task) => compacted.push(task),
                    // Sending fails only after the workers have reported a fatal error.
                    task => _ = self.slow_tasks.send(task),
                }
            }
            self.worker.delete_logs(compacted)?;
        }
        Ok(())
    }
}
