//! A store's rounds of garbage collection (GC) and expiry.
//!
//! [`run`] is one future that needs no runtime: time and the scheduler come from a [`Host`]. The server polls it on its
//! thread `gc`, and the simulator in virtual time.
//!
//! | File | Decides |
//! |---|---|
//! | `learn.rs` | which safe points the store enforces, saves and may sweep to |
//! | `advance.rs` | which store advances which safe points |
//! | `sweep.rs` | which regions are swept for old versions |
//! | `expire.rs` | when expired raw keys are deleted |
//! | `jobs.rs` | the pace of a round, and when it moves on from a blocked region |
//!
//! Invariants: no loop waits for another, and no error ends one. What fails is tried again in the next round.

mod advance;
mod expire;
mod jobs;
mod learn;
mod sweep;

use std::{cell::Cell, time::Duration};

use client_core::maintenance::Collection;
use futures_util::future::{join, join5};
use proto::pdpb::GetAllKeyspacesGcStatesResponse;
use raftstore::{Router, peer::PeerStatus};
use slog::Logger;
use storage::Engine;
use storage::kv::AnyStorage;
use storage::txn::TxnStore;

/// The clocks and the cluster. Every call must end eventually; its error is only logged. A `keyspace` of `None` means
/// API V1 data.
pub trait Host {
    /// Monotonic time.
    fn now(&self) -> Duration;

    /// The store's copy of the cluster time, in milliseconds since the Unix epoch.
    fn unix_ms(&self) -> u64;

    /// Waits.
    fn sleep(&self, time: Duration) -> impl Future<Output = ()>;

    /// A new timestamp from the scheduler.
    fn timestamp(&self) -> impl Future<Output = Result<u64, String>>;

    /// All safe points and barriers, as the scheduler lists them for [`proto::GC_CALLER_COMPONENT`].
    fn gc_states(&self) -> impl Future<Output = Result<GetAllKeyspacesGcStatesResponse, String>>;

    /// Calls [`client_core::Maintenance::collect_garbage`].
    fn collect(
        &self,
        keyspace: Option<u32>,
        wanted: u64,
        pause: Duration,
    ) -> impl Future<Output = Result<Collection, String>>;

    /// Calls [`client_core::Maintenance::republish_safe_point`].
    fn republish(&self, keyspace: Option<u32>, ts: u64) -> impl Future<Output = Result<(), String>>;

    /// Receives the progress of the rounds.
    fn observe(&self, _event: Event) {}
}

/// The progress of the rounds.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Event {
    /// A step of a sweep has finished.
    Swept {
        /// The region.
        region_id: u64,
        /// The number of deleted write records.
        records: usize,
    },
    /// A step of a scan for expired keys has finished.
    Expired {
        /// The region.
        region_id: u64,
        /// The number of deleted keys.
        keys: usize,
    },
    /// A round of sweeps has finished, except in blocked regions.
    SweepsFinished,
}

/// The settings of the rounds.
#[derive(Clone, Copy, Debug)]
#[must_use]
pub struct Settings {
    interval: Duration,
    life_time: Duration,
    region_pause: Duration,
    rate: u64,
    max_entry_bytes: usize,
}

impl Settings {
    /// A round every `interval`, at full speed and without automatic GC.
    pub fn new(interval: Duration) -> Self {
        Self { interval, life_time: Duration::ZERO, region_pause: Duration::ZERO, rate: 0, max_entry_bytes: usize::MAX }
    }

    /// The history that automatic GC keeps. With zero, the store only follows the safe points that others set.
    pub fn life_time(self, life_time: Duration) -> Self {
        Self { life_time, ..self }
    }

    /// The pause for each region that a round wakes.
    pub fn region_pause(self, region_pause: Duration) -> Self {
        Self { region_pause, ..self }
    }

    /// The bytes per second that sweeps scan, and likewise expiry; 0 is unlimited.
    pub fn rate(self, rate: u64) -> Self {
        Self { rate, ..self }
    }

    /// The raftstore's limit on a write.
    pub fn max_entry_bytes(self, max_entry_bytes: usize) -> Self {
        Self { max_entry_bytes, ..self }
    }
}

/// Runs the rounds until it is dropped. `store` must send its requests to `router`.
pub async fn run<H: Host, S: AnyStorage, E: Engine>(
    host: &H,
    store: TxnStore<S>,
    router: Router<E>,
    settings: Settings,
    log: Logger,
) {
    suspect(host, &store, settings);
    let rounds = Rounds { host, store, router, settings, log, forgotten: Cell::default(), lead: Cell::default() };
    let (learned, on_learned) = futures_channel::mpsc::channel(0);
    let advancing = join(rounds.keep_advancing(), rounds.keep_advancing_keyspaces());
    let (learning, sweeping) = (rounds.keep_learning(learned), rounds.keep_sweeping(on_learned));
    join5(learning, sweeping, advancing, rounds.keep_republishing(), rounds.keep_expiring()).await;
}

/// Delays the reads whose versions may have been deleted, until [`run`] has reached the scheduler. Before the next
/// round, other stores sweep only to safe points that are already an interval old.
pub fn suspect<S: AnyStorage>(host: &impl Host, store: &TxnStore<S>, settings: Settings) {
    store.safe_point().suspect(ago(host.unix_ms(), settings.interval));
}

/// What the loops share.
struct Rounds<'a, H, S, E: Engine> {
    host: &'a H,
    store: TxnStore<S>,
    router: Router<E>,
    settings: Settings,
    log: Logger,
    /// The stored safe points that were above the scheduler's at the last poll.
    forgotten: Cell<Vec<(Option<u32>, u64)>>,
    /// By how many milliseconds timestamps have jumped ahead of the cluster time, and when that was first seen.
    lead: Cell<Option<(u64, Duration)>>,
}

impl<H: Host, S: AnyStorage, E: Engine> Rounds<'_, H, S, E> {
    fn led_regions(&self) -> impl Iterator<Item = PeerStatus> {
        let leads = |status: &PeerStatus| status.leader.is_some_and(|leader| leader.id == status.peer.id);
        self.router.statuses().into_iter().filter(leads)
    }
}

/// The timestamp of `time` before `unix_ms`.
fn ago(unix_ms: u64, time: Duration) -> u64 {
    storage::mvcc::timestamp(unix_ms.saturating_sub(u64::try_from(time.as_millis()).unwrap_or(u64::MAX)), 0)
}
