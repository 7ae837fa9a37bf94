//! Makes the Raft log durable, with one write batch and one sync for the queued `Ready`s of all regions.
//!
//! Owner: the log writer's thread, or a poller that writes at the end of its own round. A round syncs the batch, then
//! sends the messages that depend on it, and then notifies the peers (invariant R-PERSIST-ORDER). The tasks of a region
//! are written in the order of its `Ready`s.

use std::{collections::BTreeMap, sync::Arc};

use crossbeam_channel::Receiver;
use prost::Message;
use proto::raft_serverpb::RaftMessage;
use storage::{Cf, Durability, Engine, WriteBatch};

use crate::{
    batch::Router,
    env::{Engines, Transport},
    error::Result,
    ext, keys,
    message::PeerMessage,
    metrics::Metrics,
    records::{clear_log, clear_region},
};

pub use crate::message::PersistTask;

/// The stage that persists `Ready`s.
pub struct LogWriter<E: Engine, T: Transport> {
    engines: Engines<E>,
    transport: T,
    router: Router<E>,
    tasks: Receiver<PersistTask>,
    max_batch_bytes: usize,
    metrics: Arc<Metrics>,
}

impl<E: Engine, T: Transport> LogWriter<E, T> {
    /// A writer to the raft engine that takes its tasks from `tasks`.
    pub fn new(
        engines: Engines<E>,
        transport: T,
        router: Router<E>,
        tasks: Receiver<PersistTask>,
        max_batch_bytes: usize,
    ) -> Self {
        let metrics = router.metrics().clone();
        LogWriter { engines, transport, router, tasks, max_batch_bytes, metrics }
    }

    /// The writer's task queue, for the driver to wait on.
    pub fn tasks(&self) -> &Receiver<PersistTask> {
        &self.tasks
    }

    /// Writes the queued tasks, up to the batch limit, and returns their number.
    ///
    /// # Errors
    /// The engine's errors. They are fatal for the store.
    pub fn round(&mut self) -> Result<usize> {
        match self.tasks.try_recv() {
            Ok(first) => self.round_from(first),
            Err(_) => Ok(0),
        }
    }

    /// A round that starts with a task the driver has already received.
    pub fn round_from(&mut self, first: PersistTask) -> Result<usize> {
        let mut bytes = task_bytes(&first);
        let mut tasks = vec![first];
        while bytes < self.max_batch_bytes {
            let Ok(task) = self.tasks.try_recv() else { break };
            bytes += task_bytes(&task);
            tasks.push(task);
        }
        let count = tasks.len();
        self.write(tasks)?;
        Ok(count)
    }

    /// Writes these tasks in one batch, then sends their messages and notifies their peers.
    ///
    /// # Errors
    /// See [`LogWriter::round`].
    pub fn write(&mut self, tasks: Vec<PersistTask>) -> Result<()> {
        self.router.disk_monitor().log_gauge.begin();
        let (mut batch, mut kv) = (WriteBatch::new(), WriteBatch::new());
        let mut raft_states = BTreeMap::new();
        let mut persisted = BTreeMap::new();
        let mut messages = Vec::new();
        for task in tasks {
            if let Some(restore) = task.restore {
                kv.append(restore);
                clear_log(&mut batch, task.region_id);
            }
            self.metrics.entries_written.add(task.entries.len() as u64);
            for entry in &task.entries {
                batch.put(Cf::Default, keys::raft_log(task.region_id, entry.index), entry.encode_to_vec());
            }
            for index in task.stale {
                batch.delete(Cf::Default, keys::raft_log(task.region_id, index));
            }
            if task.clear {
                raft_states.remove(&task.region_id);
                clear_region(&mut batch, task.region_id);
            }
            if let Some(state) = task.raft_state {
                raft_states.insert(task.region_id, state); // only the last one of a region counts
            }
            persisted.insert(task.region_id, task.ready);
            messages.extend(task.messages);
            ext::recovery::copy_uninitialized_vote(&mut kv, task.region_id, task.raft_state);
        }
        for (region_id, state) in raft_states {
            batch.put(Cf::Default, keys::raft_state(region_id), state.encode_to_vec());
        }
        if !kv.is_empty() {
            self.engines.kv.write(kv, Durability::Sync)?;
        }
        if !batch.is_empty() {
            self.engines.raft.write(batch, Durability::Sync)?;
            self.metrics.log_syncs.inc();
        }
        self.announce(messages, persisted);
        Ok(())
    }

    fn announce(&mut self, messages: Vec<RaftMessage>, persisted: BTreeMap<u64, u64>) {
        self.router.disk_monitor().log_gauge.end();
        for message in messages {
            self.transport.send(message);
        }
        self.transport.flush();
        for (region_id, ready) in persisted {
            // Delivery fails only if the peer is gone, which is harmless.
            let _ = self.router.deliver(region_id, PeerMessage::Persisted { ready });
        }
    }
}

fn task_bytes(task: &PersistTask) -> usize {
    64 + task.entries.iter().map(|e| e.data.len() + 32).sum::<usize>()
}
