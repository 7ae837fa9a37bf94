//! Garbage collection on a running store, in rounds: it learns the cluster's safe point, and removes what lies behind it from the regions
//! that it leads. One of the stores, the leader of the first region, also moves the safe point forward. Each keyspace has a safe point of
//! its own, to which all of this applies too.
//!
//! Readers are refused from the moment that the store knows of a safe point. What lies behind one is removed two rounds later: by then the other
//! stores know it too, of which one may lead the region next. A store that cannot ask the scheduler does not know it. It takes for removed what
//! the others may have removed by then, and has clients wait who need that.
//!
//! To sweep and to move the safe point may take hours, and learning must not wait for either: these are separate loops.
//!
//! Owner: the thread `gc`, which gives way to those that work for clients, and waits after each step (`gc.rate`) and between regions that it wakes
//! (`gc.region-pause`).

use std::collections::BTreeMap;
use std::sync::Arc;
use std::thread::JoinHandle;
use std::time::Duration;

use client::{Collection, KeyspaceRotation, SchedulerClient, ScopeSafePoint};
use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use proto::kvrpcpb::Context;
use raftstore::Router;
use raftstore::expiry::Expirer;
use raftstore::peer::PeerStatus;
use raftstore::threads::give_way;
use slog::{Logger, debug, info};
use storage::mvcc::timestamp;
use storage::raw::WallClock as _;
use storage::txn::TxnStore;
use storage::{Engine, Result, Storage};
use tokio::runtime::Handle;
use tokio::sync::watch;
use tokio::time::{Instant, MissedTickBehavior};

use super::expiry::keep_expiring;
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
    pub(super) max_entry_bytes: usize,
    pub(super) metrics: Arc<Metrics>,
    pub(super) log: Logger,
}

/// The safe points that the scheduler has listed.
#[derive(Clone, Default)]
struct Learned {
    cluster: u64,
    keyspaces: BTreeMap<u32, u64>,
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
        let (rounds, new_rounds) = watch::channel(());
        let (learning, sweeping) = (self.keep_learning(rounds), self.keep_sweeping(new_rounds));
        let expirer = Expirer::new(self.router.clone(), self.store.storage().clone(), self.max_entry_bytes);
        let expiring = keep_expiring(expirer, &self.scheduler, &self.config, &self.metrics, &self.log);
        tokio::join!(learning, sweeping, expiring, self.keep_moving(), self.keep_moving_keyspaces());
    }

    /// Records in each round which safe points all stores know by now, and signals `rounds`.
    async fn keep_learning(&self, rounds: watch::Sender<()>) {
        // The safe points that were known one and two rounds ago.
        let (mut last, mut before) = (Learned::default(), Learned::default());
        loop {
            let learned = self.learn().await;
            let mut is_sure = learned.is_some();
            self.store.safe_point().share(before.cluster);
            self.store.safe_point().share_keyspaces(&before.keyspaces);
            rounds.send_replace(());
            (last, before) = (learned.unwrap_or_else(|| last.clone()), last);
            let next = Instant::now() + self.config.interval.duration();
            while !is_sure && Instant::now() + ASK_AGAIN < next {
                tokio::time::sleep(ASK_AGAIN).await;
                is_sure = self.learn().await.is_some();
            }
            tokio::time::sleep_until(next).await;
        }
    }

    async fn keep_sweeping(&self, mut rounds: watch::Receiver<()>) {
        let throttle = Throttle::new(self.config.rate.0);
        let mut clean = BTreeMap::new();
        while rounds.changed().await.is_ok() {
            clean = self.sweep_all(&clean, &throttle).await;
            if let Some(Err(error)) = self.engine.as_ref().map(|engine| engine.reclaim()) {
                info!(self.log, "cannot reclaim disk space"; "error" => %error);
            }
        }
    }

    async fn keep_moving(&self) {
        let mut held_back_by = None;
        loop {
            tokio::time::sleep(self.config.interval.duration()).await;
            if self.leads_first_region() {
                match self.collect(None).await {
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

    /// Collects in the keyspaces side by side, so that a large or failing one does not delay the others.
    async fn keep_moving_keyspaces(&self) {
        let (mut rotation, mut running) = (KeyspaceRotation::default(), FuturesUnordered::new());
        let interval = self.config.interval.duration();
        let mut rounds = tokio::time::interval_at(Instant::now() + interval, interval);
        rounds.set_missed_tick_behavior(MissedTickBehavior::Delay);
        loop {
            tokio::select! {
                Some(keyspace) = running.next() => rotation.finish(keyspace),
                _ = rounds.tick() => {
                    let due = self.due_keyspaces().await;
                    let started = (0..).zip(rotation.start(&due));
                    running.extend(started.map(|(position, keyspace)| self.collect_keyspace(keyspace, position)));
                }
            }
        }
    }

    /// The keyspaces whose safe point this store should advance now, by ascending id.
    async fn due_keyspaces(&self) -> Vec<u32> {
        if !self.leads_first_region() {
            return Vec::new();
        }
        let listed = self.scheduler.list_safe_points().await.unwrap_or_else(|error| {
            debug!(self.log, "cannot list the keyspaces' GC safe points"; "error" => %error);
            Vec::new()
        });
        let is_due = |scope: &&ScopeSafePoint| scope.is_due(self.config.keep.0 > 0);
        listed.iter().filter(is_due).filter_map(|scope| scope.keyspace).collect()
    }

    /// One collection in a keyspace, the one at this `position` of its round. Returns the keyspace.
    async fn collect_keyspace(&self, keyspace: u32, position: u32) -> u32 {
        tokio::time::sleep(self.config.region_pause.duration().saturating_mul(position)).await;
        let log = self.log.new(slog::o!("keyspace" => keyspace));
        match self.collect(Some(keyspace)).await {
            Ok(done) => debug!(log, "GC round finished";
                "safe_point" => done.safe_point, "locks" => done.locks, "held_back_by" => done.held_back_by),
            Err(error) => info!(log, "cannot advance the GC safe point"; "error" => %error),
        }
        keyspace
    }

    /// Without automatic GC, the stores still have to follow the safe points that applications set.
    async fn collect(&self, keyspace: Option<u32>) -> crate::ctl::Result<Collection> {
        let GcConfig { keep, region_pause, .. } = self.config;
        let keep = if keep.0 > 0 { keep.duration() } else { Duration::MAX };
        self.ctl.in_keyspace_id(keyspace).advance_safe_point(keep, region_pause.duration()).await
    }

    /// Returns the safe points, if they are known now.
    async fn learn(&self) -> Option<Learned> {
        let listed = self.scheduler.list_safe_points().await.inspect_err(|error| {
            debug!(self.log, "cannot fetch the GC safe point"; "error" => %error);
            self.suspect();
        });
        let mut learned = Learned::default();
        for scope in listed.ok()? {
            match scope.keyspace {
                None => learned.cluster = scope.safe_point,
                Some(id) => learned.keyspaces.extend([(id, scope.safe_point)]),
            }
        }
        self.store.safe_point().advance(learned.cluster);
        self.store.safe_point().advance_keyspaces(&learned.keyspaces);
        Some(learned)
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
    async fn sweep_all(&self, clean: &BTreeMap<u64, Clean>, throttle: &Throttle) -> BTreeMap<u64, Clean> {
        let mut left = BTreeMap::new();
        for status in self.led_regions() {
            let safe_point = self.store.safe_point().shared_in(&context_of(&status));
            if safe_point == 0 {
                continue;
            }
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
        let ctx = context_of(status);
        let (mut from, mut leaves_garbage) = (status.region.start_key.clone(), false);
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

/// The epoch says which keyspace's safe point applies. A sweep fails if the region was assigned to one meanwhile.
pub(super) fn context_of(status: &PeerStatus) -> Context {
    let (region_id, region_epoch) = (status.region.id, status.region.region_epoch);
    Context { region_id, region_epoch, peer: Some(status.peer), ..Default::default() }
}
