//! Snapshots between stores: their transfers, faults and counters.

mod faults;
pub(crate) mod transfers;

use raftstore::metrics::Metrics;

use super::driver::{Broken, Simulation};

/// What became of the snapshots of a run.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct SnapshotCounters {
    /// Handed to the network.
    pub sent: u64,
    /// Arrived whole.
    pub arrived: u64,
    /// Lost, cut short or damaged on their way.
    pub failed: u64,
    /// Begun, and given up before they were made.
    pub cancelled: u64,
    /// Damaged, or gone, on the disk of their sender.
    pub damaged: u64,
    /// Broken off, with a thread at the receiver that did not know it yet.
    pub late: u64,
    /// Received, and of no use.
    pub refused: u64,
    /// Restored.
    pub restored: u64,
    /// Peers that messages have made.
    pub created: u64,
    /// Such peers that a split has initialised.
    pub adopted: u64,
    /// Stores that crashed while a snapshot was being restored.
    pub interrupted: u64,
}

impl SnapshotCounters {
    /// Adds what another run, or another life of a store, came to.
    pub fn add(&mut self, other: &Self) {
        let pairs = [
            (&mut self.sent, other.sent),
            (&mut self.arrived, other.arrived),
            (&mut self.failed, other.failed),
            (&mut self.cancelled, other.cancelled),
            (&mut self.damaged, other.damaged),
            (&mut self.late, other.late),
            (&mut self.refused, other.refused),
            (&mut self.restored, other.restored),
            (&mut self.created, other.created),
            (&mut self.adopted, other.adopted),
            (&mut self.interrupted, other.interrupted),
        ];
        pairs.into_iter().for_each(|(sum, part)| *sum += part);
    }

    /// What a store has counted in its present life.
    pub fn of_store(metrics: &Metrics) -> Self {
        Self {
            cancelled: metrics.snapshots_cancelled.get(),
            refused: metrics.snapshots_refused.get(),
            restored: metrics.snapshots_restored.get(),
            created: metrics.peers_created.get(),
            adopted: metrics.peers_adopted.get(),
            ..Self::default()
        }
    }
}

impl Simulation {
    /// What became of all snapshots so far.
    pub(crate) fn all_snapshots(&self) -> SnapshotCounters {
        let mut all = self.snapshots;
        for running in self.stores.values().filter_map(|store| store.running.as_ref()) {
            all.add(&SnapshotCounters::of_store(running.parts.router.metrics()));
        }
        all
    }

    /// SNAP-OWNER: what has arrived whole is whole when it is restored. Nothing here damages the tables of received
    /// snapshots, so nobody but the store itself can have done it.
    pub(crate) fn check_restored(&self, store: u64) -> Result<(), Broken> {
        let running = self.stores.get(&store).and_then(|store| store.running.as_ref());
        if running.is_none_or(|running| running.parts.router.metrics().snapshots_damaged.get() == 0) {
            return Ok(());
        }
        let details = format!("store {store} lost SST files of a received snapshot before restoring it");
        Err(Broken::safety("SNAP-OWNER", details))
    }
}
