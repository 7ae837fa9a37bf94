//! Garbage collection on a running store, in rounds: it learns the cluster's safe point, and removes what lies behind it from the regions
//! that it leads. One of the stores, the leader of the first region, also moves the safe point forward.
//!
//! Readers are refused from the moment that the store knows of a safe point. What lies behind one is removed two rounds later: by then the other
//! stores know it too, of which one may lead the region next. A store that cannot ask the scheduler does not know it. It takes for removed what
//! the others may have removed by then, and has clients wait who need that.
//!
//! To sweep and to move the safe point may take hours, and learning must not wait for either: these are three loops.
//!
//! Owner: the thread `gc`, which gives way to those that work for clients, and waits after each step (`gc.rate`) and between regions that it wakes
//! (`gc.region-pause`).

use std::collections::BTreeMap;
use std::sync::Arc;
use std::thread::JoinHandle;
use std::time::Duration;

use client::SchedulerClient;
use proto::kvrpcpb::Context;
use raftstore::Router;
use raftstore::peer::PeerStatus;
use raftstore::threads::give_way;
use slog::{Logger, debug, info};
use storage::mvcc::timestamp;
use storage::raw::WallClock as _;
use storage::txn::TxnStore;
use storage::{Engine, Result, Storage};
use tokio::runtime::Handle;
use tokio::sync::watch;
use tokio::time::Instant;

use super::replicated::EngineExtras;
use crate::clock::SystemClock;
use crate::config::GcConfig;
use crate::ctl::Ctl;
use crate::metrics::Metrics;
use crate::snapshots::Throttle;
use crate::stop::StopSignal;

/// How often a store that does not know the safe point asks for it.
const ASK_AGAIN: Duration = Duration::from_secs(1);

/// See the module.
pub(super) struct Collector<S, E: Engine> {
    pub(super) store: TxnStore<S>,
    pub(super) router: Router<E>,
    pub(super) scheduler: SchedulerClient,
    pub(super) ctl: Ctl,
    /// The one with the data.
    pub(super) engine: Option<Arc<dyn EngineExtras>>,
    pub(super) config: GcConfig,
    pub(super) metrics: Arc<Metrics>,
    pub(super) log: Logger,
}

/// A region as the last sweep has left it.
#[derive(Clone, Copy, PartialEq)]
struct Clean {
    /// Term, and the last entry that was applied before the sweep.
    state: (u64, u64),
    /// The sweep's, if a later one makes more garbage.
    safe_point: Option<u64>,
}

impl<S: Storage, E: Engine> Collector<S, E> {
    /// Works until `stop`, on a thread of its own.
    ///
    /// # Errors
    /// The operating system gives no thread.
    pub(super) fn start(self, stop: StopSignal) -> std::io::Result<JoinHandle<()>> {
        // It may have been away for months.
        self.suspect();
        let runtime = Handle::current();
        let run = move || {
            give_way();
            runtime.block_on(async {
                tokio::select! {
                    () = self.run() => {}
                    () = stop.stopped() => {}
                }
            });
        };
        std::thread::Builder::new().name("gc".to_owned()).spawn(run)
    }

    async fn run(self) {
        let (shared, is_shared) = watch::channel(0);
        tokio::join!(self.keep_learning(shared), self.keep_sweeping(is_shared), self.keep_moving());
    }

    /// Tells in each round which safe point all stores know by now.
    async fn keep_learning(&self, shared: watch::Sender<u64>) {
        // The safe points that were known one and two rounds ago.
        let (mut last, mut before) = (0, 0);
        loop {
            let mut is_sure = self.learn().await;
            self.store.safe_point().share(before);
            shared.send_replace(before);
            (last, before) = (self.store.safe_point().get(), last);
            let next = Instant::now() + self.config.interval.duration();
            while !is_sure && Instant::now() + ASK_AGAIN < next {
                tokio::time::sleep(ASK_AGAIN).await;
                is_sure = self.learn().await;
            }
            tokio::time::sleep_until(next).await;
        }
    }

    async fn keep_sweeping(&self, mut shared: watch::Receiver<u64>) {
        let throttle = Throttle::new(self.config.rate.0);
        let mut clean = BTreeMap::new();
        while shared.changed().await.is_ok() {
            let safe_point = *shared.borrow_and_update();
            if safe_point > 0 {
                clean = self.sweep_all(safe_point, &clean, &throttle).await;
            }
            if let Some(Err(error)) = self.engine.as_ref().map(|engine| engine.reclaim()) {
                info!(self.log, "cannot reclaim disk space"; "error" => %error);
            }
        }
    }

    async fn keep_moving(&self) {
        let GcConfig { keep, interval, region_pause, .. } = self.config;
        let mut held_back_by = None;
        loop {
            tokio::time::sleep(interval.duration()).await;
            if keep.0 > 0 && self.leads_first_region() {
                match self.ctl.advance_safe_point(keep.duration(), region_pause.duration()).await {
                    Ok(done) => {
                        debug!(self.log, "GC round finished"; "safe_point" => done.safe_point, "locks" => done.locks);
                        if let Some(service) = done.held_back_by.as_ref().filter(|_| done.held_back_by != held_back_by)
                        {
                            info!(self.log, "a service holds the GC safe point back; see `tinykv-ctl gc status`"; "service" => service);
                        }
                        held_back_by = done.held_back_by;
                    }
                    Err(error) => info!(self.log, "cannot advance the GC safe point"; "error" => %error),
                }
            }
        }
    }

    /// Returns whether the safe point is known now.
    async fn learn(&self) -> bool {
        match self.scheduler.get_gc_safe_point().await {
            Ok(safe_point) => self.store.safe_point().advance(safe_point),
            Err(error) => {
                debug!(self.log, "cannot fetch the GC safe point"; "error" => %error);
                self.suspect();
                return false;
            }
        }
        true
    }

    /// What others remove until the next round lies behind a safe point that they have known for two intervals, so it is an interval old by now.
    fn suspect(&self) {
        let now = SystemClock.unix_seconds().saturating_mul(1000);
        let interval = u64::try_from(self.config.interval.duration().as_millis()).unwrap_or(u64::MAX);
        self.store.safe_point().suspect(timestamp(now.saturating_sub(interval), 0));
    }

    fn leads_first_region(&self) -> bool {
        self.led_regions().any(|status| status.region.start_key.is_empty())
    }

    fn led_regions(&self) -> impl Iterator<Item = PeerStatus> {
        let leads = |status: &PeerStatus| status.leader.is_some_and(|leader| leader.id == status.peer.id);
        self.router.statuses().into_iter().filter(leads)
    }

    /// Sweeps the regions that have garbage for all that is known, and says how they were left.
    async fn sweep_all(
        &self,
        safe_point: u64,
        clean: &BTreeMap<u64, Clean>,
        throttle: &Throttle,
    ) -> BTreeMap<u64, Clean> {
        let mut left = BTreeMap::new();
        for status in self.led_regions() {
            let (id, state) = (status.region.id, (status.term, status.applied));
            let is_clean =
                |before: &&Clean| before.state == state && before.safe_point.is_none_or(|ts| ts == safe_point);
            if let Some(before) = clean.get(&id).filter(is_clean) {
                left.insert(id, *before);
                continue;
            }
            if status.asleep {
                tokio::time::sleep(self.config.region_pause.duration()).await;
            }
            match self.sweep(&status, safe_point, throttle).await {
                Ok(leaves_garbage) => {
                    left.insert(id, Clean { state, safe_point: leaves_garbage.then_some(safe_point) });
                }
                // It was split, or somebody else leads it now.
                Err(error) => debug!(self.log, "GC of a region failed"; "region" => id, "error" => %error),
            }
        }
        left
    }

    /// Removes the garbage of one region. Returns whether a later safe point makes more of it.
    async fn sweep(&self, status: &PeerStatus, safe_point: u64, throttle: &Throttle) -> Result<bool> {
        let region = &status.region;
        let (region_epoch, peer) = (region.region_epoch, Some(status.peer));
        let ctx = Context { region_id: region.id, region_epoch, peer, ..Default::default() };
        let (mut from, mut leaves_garbage) = (region.start_key.clone(), false);
        loop {
            let swept = self.store.sweep(&ctx, &from, safe_point).await?;
            self.metrics.gc_removed.inc_by(swept.removed as u64);
            leaves_garbage |= swept.leaves_garbage;
            throttle.take(swept.passed).await;
            // Nothing above need have waited, and the other loops want their turn.
            tokio::task::yield_now().await;
            match swept.next {
                Some(next) => from = next,
                None => return Ok(leaves_garbage),
            }
        }
    }
}
