//! What the store tells the scheduler, and what the scheduler orders.
//!
//! Reports are fire and forget: raft threads hand them over without waiting. Region reports go through the client's stream, which
//! keeps the newest of each region while the scheduler is away; of the store's own reports only the newest is kept.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use client::{Error as SchedulerError, RegionHeartbeatSender, SchedulerClient};
use proto::raft_cmdpb::{AdminRequest, AdminResponse};
use proto::{metapb, pdpb};
use raftstore::orders::command_of;
use raftstore::{AdminCommand, KnownRegion, RequestHeader, Router};
use slog::{Logger, debug, info, warn};
use storage::Engine;
use tokio::runtime::Handle;
use tokio::sync::{Semaphore, mpsc, oneshot, watch};
use tokio::task::{AbortHandle, JoinHandle};

use super::load::Load;
use super::registration::Registration;
use super::scheduler_pings::SchedulerPings;
use crate::clock::SystemClock;
use crate::command_name;
use crate::config::StorageConfig;
use storage::raw::WallClock as _;

/// Implements raftstore's link over the scheduler's client.
pub(super) struct Link {
    scheduler: SchedulerClient,
    runtime: Handle,
    log: Logger,
    regions: RegionHeartbeatSender,
    store: watch::Sender<Option<pdpb::StoreStats>>,
    is_admitted: Arc<AtomicBool>,
    tick: Duration,
    /// Its only permit belongs to the probe in flight.
    probing: Arc<Semaphore>,
}

/// The tasks behind a [`Link`]; they end when it is dropped.
pub(super) struct LinkTask {
    reporter: JoinHandle<SchedulerError>,
    orders: JoinHandle<()>,
    _pings: SchedulerPings,
}

impl LinkTask {
    /// Waits until the scheduler says that this process must not be the store any more. Not to be called again then.
    pub(super) async fn refused(&mut self) -> SchedulerError {
        match (&mut self.reporter).await {
            Ok(refusal) => refusal,
            Err(_) => std::future::pending().await,
        }
    }
}

impl Drop for LinkTask {
    fn drop(&mut self) {
        self.reporter.abort();
        self.orders.abort();
    }
}

/// What the scheduler wants done with regions, in its answers to their leaders' reports.
pub(super) struct Orders(mpsc::Receiver<pdpb::RegionHeartbeatResponse>);

/// Hands the orders to the regions, as commands like those of anybody else. Each answer says all that is wanted of its region, so it ends what is
/// still being tried for the one before.
async fn follow<E: Engine>(mut orders: Orders, scheduler: SchedulerClient, router: Router<E>, log: Logger) {
    let mut tried = BTreeMap::<u64, AbortHandle>::new();
    while let Some(answer) = orders.0.recv().await {
        if answer.header.as_ref().is_some_and(|header| header.error.is_some()) {
            // The region may have gone on without this leader, and without all that follow it.
            let region = router.meta().lock().region(answer.region_id).cloned();
            if let Some(region) = region {
                let (scheduler, router) = (scheduler.clone(), router.clone());
                tokio::spawn(async move {
                    // If this fails, the next report is refused as well.
                    if let Ok(known) = ask_region(&scheduler, &region).await {
                        router.region_known(known);
                    }
                });
            }
        }
        if let Some(before) = tried.remove(&answer.region_id) {
            before.abort();
        }
        tried.retain(|_, order| !order.is_finished());
        if let Some((header, request)) = command_of(answer) {
            let region_id = header.region_id;
            let task = tokio::spawn(carry_out(header, request, router.clone(), log.clone()));
            tried.insert(region_id, task.abort_handle());
        }
    }
}

/// How long one order is tried. By then the region has reported again, and the order was repeated or taken back.
const PATIENCE: Duration = Duration::from_secs(60);
/// Between the first two tries, and between any two.
const PAUSE: Duration = Duration::from_millis(100);
const LONGEST_PAUSE: Duration = Duration::from_secs(1);

/// A region that is busy, such as one whose leader has just been elected, or one that has to catch up first, is asked again soon: the next report
/// may be a minute away. The epoch in the order sees to it that nothing is done twice.
async fn carry_out<E: Engine>(header: RequestHeader, request: AdminRequest, router: Router<E>, log: Logger) {
    let (region_id, what) = (header.region_id, command_name::of(&request));
    let (start, mut pause, mut said) = (Instant::now(), PAUSE, String::new());
    while start.elapsed() < PATIENCE {
        let (answer, outcome) = oneshot::channel();
        let callback = Box::new(move |result: raftstore::Result<AdminResponse, raftstore::Refusal>| {
            // Nobody waits any more when the store stops.
            let _ = answer.send(result);
        });
        router.admin(AdminCommand { header: header.clone(), request: request.clone(), callback });
        let refusal = match outcome.await {
            Ok(Ok(_)) => return info!(log, "executed an operator step"; "region" => region_id, "command" => what),
            Ok(Err(refusal)) => refusal,
            Err(_) => return,
        };
        let why = refusal.to_string();
        if why != said {
            info!(log, "rejected an operator step"; "region" => region_id, "command" => what, "reason" => &why);
            said = why;
        }
        if !matches!(refusal, raftstore::Refusal::ServerIsBusy { .. }) {
            return;
        }
        tokio::time::sleep(pause).await;
        pause = (pause * 2).min(LONGEST_PAUSE);
    }
}

impl Link {
    /// A link over which nothing is reported yet. `is_admitted`: see [`Registration::admission`].
    pub(super) fn new(
        scheduler: &SchedulerClient,
        is_admitted: Arc<AtomicBool>,
        tick: Duration,
        log: &Logger,
    ) -> (Arc<Self>, Orders) {
        let (regions, orders) = scheduler.region_heartbeats();
        let store = watch::Sender::new(None);
        let (scheduler, runtime) = (scheduler.clone(), Handle::current());
        let (log, probing) = (log.clone(), Arc::new(Semaphore::new(1)));
        (Arc::new(Self { scheduler, runtime, log, regions, store, is_admitted, tick, probing }), Orders(orders))
    }

    /// Starts reporting, and following the scheduler's orders. `storage` says where free space is measured, and how much is not for writes.
    pub(super) fn start<E: Engine>(
        &self,
        orders: Orders,
        router: Router<E>,
        storage: &StorageConfig,
        registration: Registration,
        load: Load,
        pings: SchedulerPings,
    ) -> LinkTask {
        let (reports, streams, log) = (self.store.subscribe(), self.regions.connections(), self.log.clone());
        let (storage, log) = (storage.clone(), log.clone());
        let reporter = Reporter { registration, router: router.clone(), storage, load, log: log.clone() };
        LinkTask {
            reporter: tokio::spawn(reporter.run(reports, streams)),
            orders: tokio::spawn(follow(orders, self.scheduler.clone(), router, log)),
            _pings: pings,
        }
    }
}

impl raftstore::SchedulerLink for Link {
    fn region_heartbeat(&self, mut heartbeat: pdpb::RegionHeartbeatRequest) {
        let seconds = |ticks: u64| (self.tick * ticks.try_into().unwrap_or(u32::MAX)).as_secs();
        heartbeat.interval = heartbeat.interval.map(|ticks| pdpb::TimeInterval {
            start_timestamp: seconds(ticks.start_timestamp),
            end_timestamp: seconds(ticks.end_timestamp),
        });
        self.regions.send(heartbeat);
    }

    fn store_heartbeat(&self, stats: pdpb::StoreStats) {
        self.store.send_replace(Some(stats));
    }

    /// A region asks once at a time and waits for the answer, so there are no more of these tasks than regions.
    fn ask_split(&self, region: metapb::Region, new_regions: u32, callback: raftstore::SplitIdsCallback) {
        let scheduler = self.scheduler.clone();
        self.runtime.spawn(async move {
            let ids = scheduler.ask_batch_split(region, new_regions).await;
            callback(ids.map_err(|error| error.to_string()));
        });
    }

    /// A region asks now and then, while it is without a leader.
    fn ask_region(&self, region: &metapb::Region, callback: raftstore::RegionCallback) {
        let (scheduler, log, region) = (self.scheduler.clone(), self.log.clone(), region.clone());
        self.runtime.spawn(async move {
            match ask_region(&scheduler, &region).await {
                Ok(known) => callback(known),
                Err(error) => {
                    debug!(log, "cannot look up a region at the scheduler"; "region" => region.id, "error" => %error);
                }
            }
        });
    }

    fn has_admitted(&self) -> bool {
        self.is_admitted.load(Ordering::Relaxed)
    }

    /// Takes a timestamp over the same stream as the store's transactions.
    fn probe(&self, on_success: raftstore::ProbeCallback) {
        let Ok(permit) = self.probing.clone().try_acquire_owned() else { return };
        let scheduler = self.scheduler.clone();
        self.runtime.spawn(async move {
            if scheduler.tso(1).await.is_ok() {
                on_success();
            }
            drop(permit);
        });
    }

    fn report_split(&self, parts: Vec<metapb::Region>) {
        let (scheduler, log) = (self.scheduler.clone(), self.log.clone());
        self.runtime.spawn(async move {
            if let Err(error) = scheduler.report_batch_split(parts).await {
                debug!(log, "cannot report a split to the scheduler"; "error" => %error);
            }
        });
    }
}

pub(super) async fn ask_region(
    scheduler: &SchedulerClient,
    asked: &metapb::Region,
) -> Result<KnownRegion, SchedulerError> {
    let known = scheduler.get_region_by_id(asked.id).await?.and_then(|known| known.region);
    let region = known.unwrap_or_else(|| metapb::Region { id: asked.id, ..Default::default() });
    let heirs = match asked.region_epoch {
        Some(_) => scheduler.scan_regions(&asked.start_key, &asked.end_key, 0).await?,
        None => Vec::new(),
    };
    let heirs = heirs.into_iter().filter_map(|heir| heir.region).collect();
    let all = scheduler.get_stores_of_all_times().await?;
    let (removed, there): (Vec<_>, Vec<_>) =
        all.iter().partition(|store| store.state() == metapb::StoreState::Tombstone);
    let ids = |stores: Vec<&metapb::Store>| stores.iter().map(|store| store.id).collect();
    Ok(KnownRegion { region, removed_stores: ids(removed), stores: ids(there), heirs })
}

/// Reports the store itself, at its intervals and whenever the scheduler is found again: a new one knows nothing of the store yet, and one that
/// was set back to an older state may have forgotten it.
struct Reporter<E: Engine> {
    registration: Registration,
    router: Router<E>,
    storage: StorageConfig,
    load: Load,
    log: Logger,
}

impl<E: Engine> Reporter<E> {
    /// Ends when this process must not be the store any more, and says why.
    async fn run(
        mut self,
        mut reports: watch::Receiver<Option<pdpb::StoreStats>>,
        mut streams: watch::Receiver<u64>,
    ) -> SchedulerError {
        let start_time = u32::try_from(SystemClock.unix_seconds()).unwrap_or(u32::MAX);
        loop {
            tokio::select! {
                Ok(()) = reports.changed() => {}
                Ok(()) = streams.changed() => {}
                else => std::future::pending().await,
            }
            let Some(stats) = reports.borrow_and_update().clone() else { continue };
            let reported = match self.report(pdpb::StoreStats { start_time, ..stats }).await {
                Ok(()) => {
                    // All that clients have brought so far are older.
                    if let Some(newest) = self.registration.timestamp().await {
                        self.router.concurrency().took(newest);
                    }
                    self.registration.step(self.router.concurrency().newest()).await
                }
                refused => refused,
            };
            match reported {
                Ok(()) => {}
                Err(refusal @ (SchedulerError::StoreRunsElsewhere { .. } | SchedulerError::StoreTombstone { .. })) => {
                    return refusal;
                }
                Err(error @ SchedulerError::Refused { .. }) => {
                    warn!(self.log, "the scheduler rejects this store, so clients are not routed to it";
                        "error" => %error);
                }
                Err(error) => debug!(self.log, "store heartbeat failed"; "error" => %error),
            }
        }
    }

    /// A scheduler that does not know this start is told of it.
    async fn report(&mut self, stats: pdpb::StoreStats) -> Result<(), SchedulerError> {
        let stats = self.complete(stats);
        match self.registration.report(stats.clone()).await {
            Err(SchedulerError::StoreNotFound { .. } | SchedulerError::StoreRunsElsewhere { .. }) => {
                self.registration.register().await?;
                info!(self.log, "registered again, as the scheduler did not know this incarnation");
                self.registration.report(stats).await
            }
            other => other,
        }
    }

    fn complete(&mut self, mut stats: pdpb::StoreStats) -> pdpb::StoreStats {
        stats.largest_id = self.router.meta().lock().largest_id();
        stats.newest_timestamp = self.router.concurrency().newest();
        if let Ok(space) = program::FreeSpace::of(&self.storage.data_dir) {
            (stats.capacity, stats.used_size) = (space.capacity, space.used);
            // What the store keeps for itself is not there for writes.
            stats.available = space.available.saturating_sub(self.storage.reserve_space.0);
        }
        self.load.add_to(&mut stats, SystemClock.unix_seconds());
        stats
    }
}
