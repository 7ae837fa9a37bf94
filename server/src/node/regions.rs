//! From the engines to regions at work: their settings, their threads, and what connects them with other stores and with the scheduler.

use std::sync::Arc;

use client::SchedulerClient;
use raftstore::snapshot::SnapshotStore;
use raftstore::split::SplitLimits;
use raftstore::store::Layout;
use raftstore::threads::{self, RunningStore};
use raftstore::{Engines, Router};
use slog::Logger;
use storage::Engine;
use tokio::runtime::Handle;

use super::addresses::StoreAddresses;
use super::bootstrap::raftstore_error;
use super::inbox::LostMessages;
use super::load::Load;
use super::registration::{Registration, random};
use super::scheduler_link::{Link, LinkTask};
use super::scheduler_pings::SchedulerPings;
use super::starts::Starts;
use crate::Result;
use crate::clock::SystemClock;
use crate::config::{Config, Millis, RaftstoreConfig};
use crate::metrics::Metrics;
use crate::snapshot_folder::SnapshotFolder;
use crate::snapshots::SnapshotTraffic;
use crate::transport::{Dialer, RaftTransport};

/// A log keeps what a member needs that is restoring a snapshot, for this long.
const SNAPSHOT_WAIT: Millis = Millis(60_000);
/// How often files of snapshots that nobody needs are looked for.
const SNAPSHOT_GC: Millis = Millis(60_000);

/// The regions of a store at work, and what connects them with others.
pub(super) struct Regions<E: Engine> {
    pub(super) running: RunningStore<E>,
    pub(super) router: Router<E>,
    pub(super) transport: RaftTransport<StoreAddresses, LostMessages<E>>,
    pub(super) traffic: SnapshotTraffic,
    pub(super) link_task: LinkTask,
}

impl<E: Engine> Regions<E> {
    /// Loads them, and starts their threads.
    ///
    /// # Errors
    /// A region that cannot be loaded, the engines, the operating system.
    pub(super) fn start(
        engines: Engines<E>,
        dialer: Dialer,
        registration: &Registration,
        (scheduler, addresses, metrics): (&SchedulerClient, &StoreAddresses, &Arc<Metrics>),
        config: &Config,
        log: &Logger,
    ) -> Result<Self> {
        let (data_dir, raft) = (&config.storage.data_dir, &config.raftstore);
        let tick = raft.raft_tick.duration();
        let settings = raft_settings(raft, random());
        let snapshots = Arc::new(SnapshotFolder::open(data_dir.join("snap"))?);
        let snapshots = SnapshotStore::new(snapshots, engines.kv.clone());
        let max_message_size = config.server.grpc_max_message_size.as_usize();
        let traffic = SnapshotTraffic::new(snapshots.clone(), raft, max_message_size, metrics, log.clone());
        let pings = SchedulerPings::start(scheduler.clone(), dialer.clone());
        let lost = LostMessages::<E>::default();
        let transport = RaftTransport::new(
            dialer,
            addresses.clone(),
            lost.clone(),
            metrics.clone(),
            log.clone(),
            Handle::current(),
            raft.send_queue_capacity,
            max_message_size,
            traffic.clone(),
        );
        let (link, orders) = Link::new(scheduler, registration.admission(), tick, log);
        if raft.store_io_threads == 0 {
            // A Raft thread that waits for a slow disk gets no ticks, and sends no heartbeats or votes.
            slog::warn!(log, "raftstore.store-io-threads = 0 is deprecated and acts like 1; remove the setting");
        }
        let layout = Layout { background_workers: raft.background_threads, ..Layout::default() };
        let parts =
            raftstore::build(settings.clone(), layout, engines, snapshots, transport.clone(), link.clone(), log)
                .map_err(raftstore_error)?;
        let router = parts.router.clone();
        router.disk_monitor().watch(data_dir.display().to_string());
        super::request_threads::register(router.disk_monitor());
        router.features().forget();
        if data_dir.join(storage::engine::folder::ACCEPT_LOSS).exists() {
            router.accept_loss();
        }
        router.leases().start_with(Arc::new(SystemClock), &settings, tick);
        router.concurrency().took(Starts::of(data_dir).newest_timestamp()?);
        let load = Load::new(metrics.clone()).with_snapshots(traffic.clone());
        let link_task = link.start(orders, router.clone(), &config.storage, registration.clone(), load, pings);
        lost.0.set(router.clone()).unwrap_or_else(|_| unreachable!("invariant: the router is set once"));
        let running = threads::start(parts, tick, log).map_err(raftstore_error)?;
        Ok(Self { running, router, transport, traffic, link_task })
    }
}

fn raft_settings(config: &RaftstoreConfig, seed: u64) -> raftstore::Config {
    let ticks = |time: Millis| (time.0 / config.raft_tick.0).max(1);
    raftstore::Config {
        election_ticks: config.election_ticks,
        heartbeat_ticks: config.heartbeat_ticks,
        hibernate_ticks: match config.hibernate_after {
            Millis(0) => 0,
            after => ticks(after).max(config.election_ticks as u64),
        },
        max_clock_drift: config.max_clock_drift,
        region_heartbeat_ticks: ticks(config.region_heartbeat),
        store_heartbeat_ticks: ticks(config.store_heartbeat),
        log_gc_ticks: ticks(config.log_gc_interval),
        log_gc_threshold: config.log_gc_threshold,
        split_check_ticks: ticks(config.split_check_interval),
        split: SplitLimits {
            max_bytes: config.region_max_size.0,
            split_bytes: config.region_split_size.0,
            max_keys: config.region_max_keys,
            split_keys: config.region_split_keys,
            ..SplitLimits::default()
        },
        log_gc_count_limit: config.log_gc_count_limit,
        log_gc_size_limit: config.log_gc_size_limit.0,
        snapshot_wait_ticks: ticks(SNAPSHOT_WAIT),
        snapshot_gc_ticks: ticks(SNAPSHOT_GC),
        max_leader_missing_ticks: ticks(config.max_leader_missing),
        lock_memory: config.lock_memory.as_usize(),
        mailbox_capacity: config.mailbox_capacity,
        max_entry_bytes: config.max_entry_size.0,
        seed,
        ..raftstore::Config::default()
    }
}
