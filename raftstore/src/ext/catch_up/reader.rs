//! The stage that grants batches to lagging followers, and reads their entries away from the threads that step peers.
//!
//! Owner: the thread `log-reader`. Invariant: a batch is charged to its destination before it is read.

use crossbeam_channel::{Receiver, bounded, select};
use raft_core::entry_size;
use storage::Engine;

use super::budget::lock;
use crate::{batch::Router, build::StoreParts, env::Transport, peer_storage::read_entries};

/// Reads old entries for lagging followers.
pub struct LogReader<E: Engine> {
    raft: E,
    router: Router<E>,
    wakeups: Receiver<()>,
}

impl<E: Engine> LogReader<E> {
    /// Makes a store pace its lagging followers. The driver must then run the reader. Without one, each leader reads
    /// and sends old entries by itself.
    ///
    /// # Panics
    /// If the store has no poller, or already has a reader.
    pub fn attach<T: Transport>(parts: &StoreParts<E, T>) -> Self {
        let (sender, wakeups) = bounded(1);
        parts.router.meta().ext.catch_up.reader.set(sender).expect("invariant: a store has one log reader");
        Self { raft: parts.pollers[0].context.engines.raft.clone(), router: parts.router.clone(), wakeups }
    }

    /// Whether a round is due.
    pub fn has_work(&self) -> bool {
        !self.wakeups.is_empty()
    }

    /// Serves one request of each destination that has room, and returns how many it served.
    pub fn round(&mut self) -> usize {
        let _was_due = self.wakeups.try_recv();
        let mut served = 0;
        for budget in self.router.meta().ext.catch_up.all() {
            let Some((request, mut grant)) = budget.grant() else { continue };
            let entries = read_entries(&self.raft, request.region_id, request.on_disk.clone(), grant.bytes());
            grant.raise_to(entries.iter().flatten().map(entry_size).sum());
            *lock(&request.result) = Some((grant, entries));
            self.router.schedule_round(request.region_id);
            budget.wake_reader();
            served += 1;
        }
        served
    }

    pub(crate) fn run(mut self, stopped: &Receiver<()>) {
        while select! { recv(self.wakeups) -> _ => true, recv(stopped) -> _ => false } {
            self.round();
        }
    }
}
