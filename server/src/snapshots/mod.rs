//! Snapshots on their way between stores: `tikvpb.Tikv/Snapshot`, a stream that begins with the raft message and goes on with the bytes
//! of the snapshot's files, in the order in which its meta lists them.
//!
//! Each transfer has a connection of its own, so that heartbeats do not wait behind a gigabyte, and files and tables of its own, so that
//! transfers of the same snapshot do not meet ([`raftstore::snapshot`]). How many run at a time, and how many
//! bytes a second they move together, is limited in each direction; gRPC's windows slow down a sender whose receiver cannot keep up.
//! Whoever reads or writes files does so on a thread of its own that gives way to clients, a few pieces ahead of the network at most.
//!
//! | file | what it holds |
//! |---|---|
//! | `send.rs` | from files to a stream |
//! | `receive.rs` | from a stream to tables, verified |
//! | `progress.rs` | which incoming transfers advance |
//! | `throttle.rs` | so many bytes a second |
//! | `aside.rs` | the thread of a transfer |
//!
//! Raft hears in any case how a transfer went: the sender's drop guard reports what nobody else has reported.

mod aside;
mod progress;
mod receive;
mod send;
#[cfg(test)]
mod tests;
mod throttle;

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::{Duration, Instant};

use raftstore::snapshot::SnapshotStore;
use slog::Logger;
use tokio::sync::Semaphore;

use crate::config::RaftstoreConfig;
use crate::metrics::Metrics;
use progress::Progress;
pub use throttle::Throttle;

/// Bytes of a piece of a snapshot: small, so that nothing else waits long behind one. Whoever reads or writes files lets others run after
/// each of them.
const PIECE: usize = 64 << 10;
/// Pieces that wait between the disk and the network.
const PIECES_AHEAD: usize = 16;
/// A stream that needs so long for a piece is given up: it has a place that others wait for.
const STALLED: Duration = Duration::from_secs(30);
/// How long a snapshot waits for a slot, at the sender and again at the receiver. Raft retries later.
const TURN: Duration = Duration::from_secs(60);
/// The incoming streams that may wait for each slot. Each holds one flow-control window of data.
const WAITING_PER_SLOT: usize = 4;
/// The pause after a rejection. Raft retries at its next heartbeat, and each attempt wastes a window of data.
const REJECTION_BACKOFF: Duration = Duration::from_secs(1);
/// A sender aborts if the network takes no piece for this long. It includes the time in which the buffers drain.
const SEND_STALLED: Duration = Duration::from_secs(90);

/// One direction of a store's snapshot traffic.
struct Lane {
    name: &'static str,
    slots: Arc<Semaphore>,
    throttle: Throttle,
    metrics: Arc<Metrics>,
}

impl Lane {
    fn new(name: &'static str, config: &RaftstoreConfig, metrics: &Arc<Metrics>) -> Self {
        let (places, rate) = (config.snapshot_concurrency, config.snapshot_rate.0);
        let (slots, throttle) = (Arc::new(Semaphore::new(places)), Throttle::new(rate));
        Self { name, slots, throttle, metrics: metrics.clone() }
    }

    /// Counts a transfer that has ended.
    fn record(&self, began: Instant, ok: bool) {
        let outcome = if ok { "ok" } else { "failed" };
        self.metrics.snapshots.with_label_values(&[self.name, outcome]).inc();
        if ok {
            self.metrics.snapshot_seconds.with_label_values(&[self.name]).observe(began.elapsed().as_secs_f64());
        }
    }

    /// Waits until `bytes` more may move, and counts them.
    async fn pass(&self, bytes: usize) {
        self.throttle.take(bytes).await;
        self.metrics.snapshot_bytes.with_label_values(&[self.name]).inc_by(bytes as u64);
    }
}

/// The snapshot traffic of one store. Clones share its limits.
#[derive(Clone)]
pub struct SnapshotTraffic {
    shared: Arc<Shared>,
}

struct Shared {
    store: SnapshotStore,
    sending: Lane,
    receiving: Lane,
    /// Limits the incoming streams that wait for a slot.
    waiting: Semaphore,
    /// The sending slots that one destination may use, and those of each address that is being sent to.
    share: usize,
    shares: Mutex<BTreeMap<String, Arc<Semaphore>>>,
    progress: Mutex<Progress>,
    max_message_size: usize,
    log: Logger,
}

impl SnapshotTraffic {
    /// The traffic of a store whose snapshots are in `store`.
    pub fn new(
        store: SnapshotStore,
        config: &RaftstoreConfig,
        max_message_size: usize,
        metrics: &Arc<Metrics>,
        log: Logger,
    ) -> Self {
        let lane = |name| Lane::new(name, config, metrics);
        let (sending, receiving) = (lane("sent"), lane("received"));
        let (waiting, progress) = (Semaphore::new(WAITING_PER_SLOT * config.snapshot_concurrency), Mutex::default());
        let (share, shares) = (config.snapshot_concurrency.div_ceil(2), Mutex::default());
        let shared = Shared { store, sending, receiving, waiting, share, shares, progress, max_message_size, log };
        Self { shared: Arc::new(shared) }
    }

    /// How many incoming snapshots have advanced since the last call.
    pub(crate) fn take_advanced(&self) -> u32 {
        self.progress().take_advanced()
    }

    /// Records the applied index of a peer that is about to receive a snapshot.
    pub(crate) fn note_applied(&self, peer_id: u64, applied: u64) {
        self.progress().note_applied(peer_id, applied);
    }

    fn progress(&self) -> MutexGuard<'_, Progress> {
        self.shared.progress.lock().expect("invariant: the lock is not poisoned")
    }
}
