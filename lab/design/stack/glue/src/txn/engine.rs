//! The engine of one shard: a map in memory, and a task that writes its changes to the journal.
//!
//! Invariant: the map holds exactly the batches that are durable. Batches that wait share one write (group commit).
//! Such groups take turns with the slices of a checkpoint, so a write waits for at most one slice.

use std::cell::RefCell;
use std::ops::Bound;
use std::rc::Rc;

use futures_channel::oneshot;
use txn_interface::host::{Disk, Task};
use txn_interface::{Batch, Bytes, Signal};

use super::journal::Journal;
use crate::batch::{self, Pairs};
use crate::gateway::Shared;

pub struct ShardEngine {
    pub pairs: RefCell<Pairs>,
    /// Each with the task that waits for it.
    queue: RefCell<Vec<(Batch, oneshot::Sender<oneshot::Sender<()>>)>>,
    queued: Signal,
}

impl ShardEngine {
    pub async fn recover(shared: &Rc<Shared>, shard: u8) -> Rc<Self> {
        let (journal, pairs) = Journal::recover(shared.clone(), shard).await;
        let engine = Rc::new(Self { pairs: pairs.into(), queue: RefCell::default(), queued: Signal::default() });
        shared.runtime.spawn(engine.clone().write_journal(journal));
        engine
    }

    async fn write_journal(self: Rc<Self>, mut journal: Journal) {
        loop {
            let group = self.queue.take();
            if group.is_empty() && !journal.needs_checkpoint() {
                self.queued.wait().await;
                continue;
            }
            let changes = batch::encode(group.iter().flat_map(|(batch, _)| batch.clone()).collect());
            journal.append(changes.clone()).await;
            for (batch, writer) in group {
                // A batch becomes visible exactly when its `write` returns, so that task applies it, in the journal's order.
                let (applied, has_applied) = oneshot::channel();
                if writer.send(applied).is_err() || has_applied.await.is_err() {
                    batch::apply(&mut self.pairs.borrow_mut(), batch);
                }
            }
            if journal.needs_checkpoint() {
                // A slice as large as the group keeps pace with any load, which bounds the journal.
                journal.advance_checkpoint(&self.pairs, changes.len()).await;
            }
        }
    }
}

impl Disk for ShardEngine {
    fn get(&self, key: &[u8]) -> Option<Bytes> {
        self.pairs.borrow().get(key).cloned()
    }

    fn seek(&self, start: &[u8]) -> Option<(Bytes, Bytes)> {
        let pairs = self.pairs.borrow();
        let (key, value) = pairs.range::<[u8], _>((Bound::Included(start), Bound::Unbounded)).next()?;
        Some((key.clone(), value.clone()))
    }

    fn write(&self, batch: Batch) -> Task<'_, ()> {
        Box::pin(async move {
            if batch.is_empty() {
                return;
            }
            let (writer, durable) = oneshot::channel();
            self.queue.borrow_mut().push((batch.clone(), writer));
            self.queued.notify_all();
            let applied = durable.await.expect("the journal's task ends only with the gateway");
            batch::apply(&mut self.pairs.borrow_mut(), batch);
            applied.send(()).expect("the journal's task waits for this");
        })
    }
}
