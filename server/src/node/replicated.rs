//! A member of a cluster: raftstore on threads of its own, the network and the scheduler around it.

use std::sync::Arc;
use std::thread::JoinHandle;
use std::time::Duration;

use client::{Endpoints, SchedulerClient};
use proto::raft_serverpb::StoreIdent;
use raftstore::threads::RunningStore;
use raftstore::{Engines, Router};
use slog::{Logger, info, warn};
use storage::Engine;
use tokio::sync::{Notify, mpsc, oneshot};

use super::addresses::{self, StoreAddresses, Upkeep};
use super::bootstrap::{self, raftstore_error, scheduler_error};
pub(super) use super::bootstrap::{identity, wrong_cluster};
use super::catch_up;
use super::cluster_time::ClusterTime;
use super::deadlocks::{self, DeadlockTask, Teller};
use super::features::Reporter;
use super::forwarding::Forwarder;
use super::garbage::Collector;
use super::guard::{KeyspaceNames, StoreGuard};
use super::inbox::{Inbox, LostMessages};
use super::member_status::ReplicatedStatus;
use super::regions::Regions;
use super::registration::Registration;
use super::resolver;
use super::scheduler_link::LinkTask;
use super::servers::MemberServices;
use super::storage::NodeStorage;
use super::{Node, Ports, Servers};
use crate::change_feed;
use crate::clock::FallbackClock;
#[cfg(not(without_compat))]
#[allow(deprecated)]
#[doc(no_inline)]
pub use crate::compat::node::{connect, serve_replicated as serve};
use crate::config::{Config, Settings};
use crate::data_dir::DataDir;
use crate::disk_space::DiskSpace;
use crate::identity::Identity;
use crate::maintenance::STEP_TIMEOUT;
use crate::metrics::Metrics;
use crate::service::TikvService;
use crate::service::answers::AnswerMemory;
use crate::service::deadlock::DeadlockService;
use crate::service::raw::RawCommands;
use crate::status::Readiness;
use crate::stop::StopSignal;
use crate::transport::{Dialer, RaftTransport};
use crate::{Error, Result, stop};

/// One try to reach the scheduler at the start, before it is said again that it is waited for.
const SCHEDULER_PATIENCE: Duration = Duration::from_secs(30);
/// How long a start waits for schedulers that are not configured. The search then continues in the background.
const REMEMBERED_WAIT: Duration = Duration::from_millis(500);
/// How long a store that stops waits for others to lead its regions. With a majority there it takes some milliseconds.
const HAND_OVER: Duration = Duration::from_secs(2);
/// After its transfers, a store that stops redirects clients until none has come for this long.
const REDIRECT_PAUSE: Duration = Duration::from_millis(20);
/// It does so for at most this many pauses.
const REDIRECT_PAUSES: usize = 25;

/// Why a store is not ready until the scheduler has responded.
pub(super) const UNREGISTERED: &str = "not registered: waiting for the scheduler";

/// What the engines of this process can tell beyond the [`Engine`] trait.
pub trait EngineExtras: Send + Sync + 'static {
    /// Bytes of memory, by part.
    fn memory(&self) -> Vec<(&'static str, u64)>;

    /// How long writes have waited for flushes and compactions, if the engine can tell.
    fn stall_time(&self) -> Option<Duration> {
        None
    }

    /// Gives the room of what was deleted back to the disk.
    ///
    /// # Errors
    /// Those of the engine.
    fn reclaim(&self) -> storage::Result<()>;
}

/// Which store of which cluster this is.
pub struct Membership {
    /// The identity in the engines.
    pub ident: StoreIdent,
    /// The cluster's scheduler.
    pub scheduler: SchedulerClient,
    /// It did not answer at the start. Then the store has joined before, and goes by what it knows.
    pub scheduler_away: bool,
}

/// Joins the cluster and serves `engines` on `ports`. `at_end` runs once raft has stopped, to write the engines out.
///
/// Waits for enough other stores if the cluster is new. A store that has been a member goes on without a scheduler while that is away.
///
/// # Errors
/// The store was removed from the cluster, the scheduler or the engines fail.
pub async fn start<E: Engine>(
    ports: Ports,
    engines: Engines<E>,
    Membership { ident, scheduler, scheduler_away }: Membership,
    extras: Vec<(&'static str, Arc<dyn EngineExtras>)>,
    Settings { config, slow_log, memory_limit, .. }: &Settings,
    log: &Logger,
    at_end: impl FnOnce() -> Result<()> + Send + 'static,
) -> Result<Node> {
    let (addr, status_addr) = (ports.addr(), ports.status_addr());
    let config = &with_real_ports(config, &ports);
    let registration = Registration::new(&ident, config, &engines, &scheduler, log)?;
    let addresses = StoreAddresses::open(&config.storage.data_dir, &scheduler, log);
    let readiness = ports.readiness();
    readiness.set_not_ready(UNREGISTERED);
    let start_clock = || ClusterTime::start(ident.store_id, scheduler.clone(), scheduler_away, log.clone());
    let has_joined = addresses.has_joined();
    let time = if has_joined {
        registration.renew(scheduler_away).await.map_err(scheduler_error)?;
        start_clock().await
    } else {
        bootstrap::retry(log, || registration.register()).await?;
        // The vote must be complete when a new cluster takes its first timestamp.
        let time = start_clock().await;
        readiness.set_not_ready("starting: a new cluster waits until it has as many stores as max-replicas");
        bootstrap::first_regions(&engines, &registration.store(), &scheduler, log).await?;
        addresses.update(bootstrap::retry(log, || scheduler.get_all_stores()).await?).await?;
        time
    };

    readiness.set_not_ready("starting: loading the replicas");
    let metrics = Arc::new(Metrics::new().with_slow_log(slow_log, log));
    let identity = Identity { cluster_id: ident.cluster_id, store_id: ident.store_id };
    let dialer = Dialer { identity, security: ports.security().clone() };
    let (kv, surroundings) = (engines.kv.clone(), (&scheduler, &addresses, &metrics));
    let Regions { running, router, transport, traffic, link_task } =
        Regions::start(engines, dialer.clone(), &registration, surroundings, config, log)?;
    if let Some(limit) = memory_limit {
        router.scale_entry_quotas(limit.percent());
    }
    router.compact_logs_early(config.raftstore.early_compaction_bytes());

    let limits = super::standalone::limits(config);
    let (servers_trigger, servers_stop) = stop::pair();
    let (data_dir, reserve) = (&config.storage.data_dir, config.storage.reserve_space.0);
    let space =
        DiskSpace::report_to(router.disk().clone(), data_dir, reserve, metrics.clone(), servers_stop.clone(), log);
    let storage = NodeStorage::replicated(router.clone());
    let regions = router.clone();
    let raw = RawCommands::new(storage, limits, time.clone(), ident.cluster_id, metrics.clone())
        .with_load_sink(move |region_id, keys| regions.count_keys_read(region_id, keys))
        .with_max_response_bytes(config.storage.max_response_size.as_usize());
    let inbox = Inbox {
        identity,
        router: router.clone(),
        transport: transport.clone(),
        space: space.clone(),
        log: log.clone(),
    };
    let answers = AnswerMemory::new(config.server.answer_memory.as_usize(), &metrics);
    let concurrency = config.server.batch_concurrency;
    let service = TikvService::new(raw, answers, inbox, concurrency, metrics.clone(), servers_stop.clone());
    let (waits, bell) = deadlocks::lock_waits();
    let timestamps = Arc::new(FallbackClock::new(&scheduler));
    let client = client::Client::with_scheduler(scheduler.clone(), ports.security().clone(), STEP_TIMEOUT)
        .tolerating_slow_disks();
    let service = service.with_snapshots(traffic).with_transactions(timestamps, waits.clone());
    let service = service.with_client(client.clone()).with_store_id(ident.store_id);
    let collector = Collector {
        store: service.transactions().store().clone(),
        router: router.clone(),
        client,
        time,
        engine: extras.iter().find(|(name, _)| *name == "kv").map(|(_, engine)| engine.clone()),
        config: config.gc.clone(),
        max_entry_bytes: config.raftstore.max_entry_size.as_usize(),
        metrics: metrics.clone(),
        log: log.clone(),
    };
    let resolver = resolver::start(collector.store.clone(), servers_stop.clone(), log.clone()).map_err(no_thread)?;
    let collector = collector.start(servers_stop.clone()).map_err(no_thread)?;
    let reporter = Reporter {
        store_id: ident.store_id,
        split_limits: proto::featurepb::SplitLimits {
            max_bytes: config.raftstore.region_max_size.0,
            max_keys: config.raftstore.region_max_keys,
        },
        kv: kv.clone(),
        router: router.clone(),
        store: service.transactions().store().clone(),
        scheduler: scheduler.clone(),
        log: log.clone(),
    };
    tokio::spawn(reporter.run(servers_stop.clone()));
    let load = super::load_reports::LoadReporter::new(ident.store_id, metrics.clone());
    tokio::spawn(load.run(scheduler.clone(), servers_stop.clone(), log.clone()));
    let report_health = Arc::new(Notify::new());
    tokio::spawn(super::health::run(
        ident.store_id,
        router.clone(),
        space,
        scheduler.clone(),
        report_health.clone(),
        servers_stop.clone(),
        log.clone(),
    ));
    let feeds = change_feed::Parts {
        cluster_id: ident.cluster_id,
        kv,
        router: router.clone(),
        store: service.transactions().store().clone(),
        memory: config.server.feed_memory.as_usize(),
        metrics: metrics.clone(),
    };
    let (changes, feeds) = change_feed::start(feeds, servers_stop.clone()).map_err(no_thread)?;
    let deadlock = DeadlockService::new(identity, servers_stop.clone());
    let checks = super::consistency::service(identity, router.clone(), servers_stop.clone());
    let catching_up = catch_up::run(
        ident.store_id,
        !has_joined,
        router.clone(),
        scheduler.clone(),
        readiness.clone(),
        servers_stop.clone(),
        log.clone(),
    );
    let source = ReplicatedStatus {
        store_id: ident.store_id,
        cluster_id: ident.cluster_id,
        addr: config.server.public_addr().to_owned(),
        scheduler: scheduler.clone(),
        router,
        extras,
    };
    let guard = Arc::new(StoreGuard(KeyspaceNames::new(scheduler.clone())));
    let teller = Teller { waits, bell, scheduler, addresses: addresses.clone(), dialer, log: log.clone() };
    let forwarder = Forwarder::new(addresses.clone(), ports.security().clone(), servers_stop.clone());
    let servers = Servers::start(
        ports,
        (service, Some(MemberServices { deadlock, changes, checks, forwarder, guard })),
        Arc::new(source),
        metrics,
        config,
        (servers_trigger, servers_stop),
        log,
    )
    .await;
    info!(log, "serving"; "mode" => "replicated", "store" => ident.store_id, "addr" => %addr,
        "status_addr" => status_addr.map_or_else(|| "none".to_owned(), |addr| addr.to_string()));
    tokio::spawn(catching_up);
    let (trigger, signal) = stop::pair();
    let (upkeep, teller) = (addresses.keep(), teller.start());
    let log = log.clone();
    let member = Member {
        servers,
        running,
        collector,
        resolver,
        feeds,
        transport,
        link_task,
        upkeep,
        teller,
        registration,
        report_health,
        log,
    };
    let task = tokio::spawn(async move {
        let result = member.run(signal, readiness).await;
        result.and(at_end())
    });
    Ok(Node { addr, status_addr, trigger, task })
}

/// A configuration that asked for port 0 gets the ports it was given, so that the registered addresses are right.
fn with_real_ports(config: &Config, ports: &Ports) -> Config {
    let mut config = config.clone();
    if config.server.addr.ends_with(":0") {
        config.server.addr = ports.addr().to_string();
    }
    if let Some(addr) = ports.status_addr().filter(|_| config.server.status_addr.ends_with(":0")) {
        config.server.status_addr = addr.to_string();
    }
    config
}

/// The scheduler, and whether it is away: a store that has joined its cluster does not wait for it.
///
/// # Errors
/// Something else answers at its address.
pub(super) async fn find_scheduler(
    dir: &DataDir,
    endpoints: Endpoints,
    log: &Logger,
) -> Result<(SchedulerClient, bool)> {
    let Some(owner) = dir.owner() else {
        let scheduler = wait_for_scheduler(endpoints.without_empty_minority(), log).await;
        return Ok((scheduler.map_err(scheduler_error)?, false));
    };
    let configured = endpoints.with_cluster_id(owner.cluster_id);
    let endpoints = configured.clone().with_remembered(&super::known_schedulers::read(dir.path()));
    let connected = match addresses::has_joined(dir.path(), log) {
        // The configured addresses come first, so that remembered ones do not hide a wrong configuration.
        true => match SchedulerClient::connect(configured, log.clone()).await {
            Err(error @ client::Error::Unreachable { .. }) => {
                let found = SchedulerClient::connect(endpoints.clone(), log.clone());
                tokio::time::timeout(REMEMBERED_WAIT, found).await.unwrap_or(Err(error))
            }
            connected => connected,
        },
        false => wait_for_scheduler(configured, log).await,
    };
    match connected {
        Ok(scheduler) => Ok((scheduler, false)),
        Err(client::Error::ClusterMismatch { expected, actual, .. }) => {
            Err(wrong_cluster(owner.store_id, expected, actual))
        }
        Err(error) if error.is_retryable() => {
            warn!(log, "starting without the scheduler"; "error" => %error);
            let scheduler = SchedulerClient::unconnected(endpoints, owner.cluster_id, log.clone());
            Ok((scheduler.map_err(scheduler_error)?, true))
        }
        Err(error) => Err(scheduler_error(error)),
    }
}

/// Connects to the scheduler, waiting for it as long as it takes.
///
/// # Errors
/// Something else answers at its address.
pub(crate) async fn wait_for_scheduler(endpoints: Endpoints, log: &Logger) -> client::Result<SchedulerClient> {
    loop {
        let connecting = SchedulerClient::connect_within(endpoints.clone(), SCHEDULER_PATIENCE, log.clone());
        match bootstrap::waiting_for_others(connecting).await {
            Ok(scheduler) => return Ok(scheduler),
            Err(error) if error.is_retryable() => {
                warn!(log, "still waiting for the scheduler"; "error" => %error);
            }
            Err(error) => return Err(error),
        }
    }
}

/// Everything of a running member that has to be stopped.
struct Member<E: Engine> {
    servers: Servers,
    running: RunningStore<E>,
    collector: JoinHandle<()>,
    resolver: JoinHandle<()>,
    feeds: JoinHandle<()>,
    transport: RaftTransport<StoreAddresses, LostMessages<E>>,
    link_task: LinkTask,
    upkeep: Upkeep,
    teller: DeadlockTask,
    registration: Registration,
    report_health: Arc<Notify>,
    log: Logger,
}

impl<E: Engine> Member<E> {
    async fn run(mut self, stop: StopSignal, readiness: Readiness) -> Result<()> {
        let (failed, failure) = oneshot::channel();
        let fatal = self.running.fatal().clone();
        // Its only job is to wait; it ends with the threads of the store.
        let waiter = std::thread::Builder::new().name("fatal".to_owned()).spawn(move || {
            if let Ok(error) = fatal.recv() {
                let _stopping = failed.send(error);
            }
        });
        waiter.map_err(no_thread)?;
        let (servers_trigger, servers_stop) = stop::pair();
        let serving = self.servers.run(servers_stop);
        tokio::pin!(serving);
        let begin_stop = || {
            // First, so that `can-stop` knows of it before `/ready` fails.
            self.running.router().announce_shutdown();
            self.report_health.notify_one();
            readiness.set_stopping();
        };
        let result = tokio::select! {
            served = &mut serving => served,
            () = stop.stopped() => {
                begin_stop();
                // While this store leads, it needs the streams of the others.
                hand_over(self.running.router(), &self.log).await;
                servers_trigger.stop();
                serving.await
            }
            Ok(error) = failure => {
                begin_stop();
                // If it is the disk with the data, raft still works.
                if matches!(error, raftstore::Error::Engine(_)) {
                    hand_over(self.running.router(), &self.log).await;
                }
                servers_trigger.stop();
                serving.await.and(Err(raftstore_error(error)))
            }
            refusal = self.link_task.refused() => {
                servers_trigger.stop();
                serving.await.and(Err(scheduler_error(refusal)))
            }
        };
        drop((self.link_task, self.upkeep, self.teller));
        let (running, collector, resolver, feeds) = (self.running, self.collector, self.resolver, self.feeds);
        let stop = move || {
            let joined = collector.join().and(resolver.join()).and(feeds.join());
            running.stop();
            joined
        };
        if !matches!(tokio::task::spawn_blocking(stop).await, Ok(Ok(()))) {
            warn!(self.log, "a thread panicked during shutdown");
        }
        self.transport.stop();
        self.registration.say_goodbye().await;
        result
    }
}

fn no_thread(error: std::io::Error) -> Error {
    Error::Raftstore(format!("cannot start a thread: {error}"))
}

/// Sees to it that others lead what this store leads, if there is anybody who can.
async fn hand_over<E: Engine>(router: &Router<E>, log: &Logger) {
    let (open, mut all_done) = mpsc::channel::<()>(1);
    let transfers = router.metrics().transfers_begun.get();
    for region_id in router.region_ids() {
        let open = open.clone();
        router.hand_over(region_id, Box::new(move || drop(open)));
    }
    drop(open);
    match tokio::time::timeout(HAND_OVER, all_done.recv()).await {
        Ok(_) => info!(log, "finished transferring leadership"),
        Err(_) => {
            warn!(log, "leader transfer timed out, shutting down anyway"; "waited" => %humantime::format_duration(HAND_OVER))
        }
    }
    if router.metrics().transfers_begun.get() > transfers {
        redirect_clients(|| router.metrics().commands_refused.get()).await;
    }
}

/// Keeps serving while clients still come. They follow `NotLeader` at once, but back off after a closed connection.
pub(super) async fn redirect_clients(rejected_commands: impl Fn() -> u64) {
    for _ in 0..REDIRECT_PAUSES {
        let before = rejected_commands();
        tokio::time::sleep(REDIRECT_PAUSE).await;
        if rejected_commands() == before {
            return;
        }
    }
}
