//! Runs the rounds of GC and expiry ([`store_gc`]) with the real clocks and the scheduler client.
//!
//! Owner: the thread `gc`, which has a lower priority than those that serve clients.

use std::sync::{Arc, LazyLock};
use std::thread::JoinHandle;
use std::time::Duration;

use client::{Client, Collection};
use proto::kvrpcpb::Context;
use proto::pdpb::GetAllKeyspacesGcStatesResponse;
use raftstore::Router;
use raftstore::peer::PeerStatus;
use raftstore::threads::give_way;
use slog::{Logger, info};
use storage::Engine;
use storage::kv::AnyStorage;
use storage::txn::TxnStore;
use store_gc::{Event, Host, Settings};
use tokio::runtime::Handle;
use tokio::time::Instant;

use super::cluster_time::ClusterTime;
use super::replicated::EngineExtras;
use crate::config::GcConfig;
use crate::maintenance::paced_maintenance;
use crate::metrics::Metrics;
use crate::remedies::{call_failure, scheduler_failure};
use crate::stop::StopSignal;

/// The [`Host`] of a running store.
pub(super) struct Collector<S, E: Engine> {
    pub(super) store: TxnStore<S>,
    pub(super) router: Router<E>,
    pub(super) client: Client,
    pub(super) time: Arc<ClusterTime>,
    /// The one with the data.
    pub(super) engine: Option<Arc<dyn EngineExtras>>,
    pub(super) config: GcConfig,
    pub(super) max_entry_bytes: usize,
    pub(super) metrics: Arc<Metrics>,
    pub(super) log: Logger,
}

impl<S: AnyStorage, E: Engine> Collector<S, E> {
    /// Works until `stop`, on a thread of its own.
    ///
    /// # Errors
    /// The operating system gives no thread.
    pub(super) fn start(self, stop: StopSignal) -> std::io::Result<JoinHandle<()>> {
        let settings = Settings::new(self.config.interval.duration())
            .life_time(self.config.keep.duration())
            .region_pause(self.config.region_pause.duration())
            .rate(self.config.rate.0)
            .max_entry_bytes(self.max_entry_bytes);
        // The store may serve reads before the thread runs.
        store_gc::suspect(&self, &self.store, settings);
        let runtime = Handle::current();
        let run = move || {
            give_way();
            let rounds = store_gc::run(&self, self.store.clone(), self.router.clone(), settings, self.log.clone());
            runtime.block_on(async {
                tokio::select! {
                    () = Box::pin(rounds) => {}
                    () = stop.stopped() => {}
                }
            });
        };
        std::thread::Builder::new().name("gc".to_owned()).spawn(run)
    }
}

impl<S: AnyStorage, E: Engine> Host for Collector<S, E> {
    fn now(&self) -> Duration {
        static START: LazyLock<Instant> = LazyLock::new(Instant::now);
        START.elapsed()
    }

    fn unix_ms(&self) -> u64 {
        self.time.unix_ms()
    }

    async fn sleep(&self, time: Duration) {
        tokio::time::sleep(time).await;
    }

    async fn timestamp(&self) -> Result<u64, String> {
        let now = self.client.scheduler().tso(1).await.map_err(|error| error.to_string())?;
        Ok(storage::mvcc::timestamp(now.physical as u64, now.logical as u64))
    }

    async fn gc_states(&self) -> Result<GetAllKeyspacesGcStatesResponse, String> {
        self.client.scheduler().all_gc_states(true).await.map_err(|error| error.to_string())
    }

    async fn collect(&self, keyspace: Option<u32>, wanted: u64, pause: Duration) -> Result<Collection, String> {
        let client = self.client.in_keyspace_id(keyspace);
        let maintenance = paced_maintenance(&client, pause).await.map_err(|error| scheduler_failure(&error))?;
        maintenance.collect_garbage(wanted, pause).await.map_err(call_failure)
    }

    async fn republish(&self, keyspace: Option<u32>, ts: u64) -> Result<(), String> {
        let maintenance = self.client.in_keyspace_id(keyspace).maintenance();
        maintenance.republish_safe_point(ts).await.map_err(call_failure)
    }

    fn observe(&self, event: Event) {
        if let Event::Swept { records, .. } = event {
            self.metrics.gc_removed.inc_by(records as u64);
        } else if let Event::Expired { keys, .. } = event {
            self.metrics.raw_expired.inc_by(keys as u64);
        } else if event == Event::SweepsFinished
            && let Some(Err(error)) = self.engine.as_ref().map(|engine| engine.reclaim())
        {
            info!(self.log, "cannot reclaim disk space"; "error" => %error);
        }
    }
}

/// The context of a request to the store's own peer.
pub(super) fn context_of(status: &PeerStatus) -> Context {
    let (region_id, region_epoch) = (status.region.id, status.region.region_epoch);
    Context { region_id, region_epoch, peer: Some(status.peer), ..Default::default() }
}
