//! Constructs a store's stages and the queues between them. A driver then runs the stages.

use std::sync::Arc;

use crossbeam_channel::unbounded;
use slog::{Logger, o};
use storage::{Engine, ext::in_memory_locks::InMemoryLocks};

use crate::{
    apply::ApplyWorker,
    batch::Router,
    config::{Config, Layout},
    env::{Engines, SchedulerLink, Transport},
    error::{Error, Result},
    ext::{self, lease::Leases, liveness::LivingStores},
    log_writer::LogWriter,
    metrics::Metrics,
    peer::PeerContext,
    poller::{Downstream, PersistRoute, RaftPoller},
    snapshot::SnapshotStore,
    store::{StoreMachine, bootstrap, load_peers},
    worker::Worker,
};

/// The stages of a store.
pub struct StoreParts<E: Engine, T: Transport> {
    /// The router to the peers.
    pub router: Router<E>,
    /// The raft stage.
    pub pollers: Vec<RaftPoller<E, T>>,
    /// The persist stage, if it is one of its own.
    pub log_writer: Option<LogWriter<E, T>>,
    /// The apply stage.
    pub apply_workers: Vec<ApplyWorker<E>>,
    /// The background workers.
    pub workers: Vec<Worker<E>>,
}

/// Loads the store whose data is in `engines` and makes its stages.
///
/// # Errors
/// [`Error::Config`] for settings that make no sense, [`Error::Corrupted`] for data that makes none, the engines'
/// errors.
#[allow(clippy::disallowed_methods, reason = "quotas bound the entries, and ticks pace the background tasks")]
pub fn build<E: Engine, T: Transport>(
    config: Config,
    layout: Layout,
    engines: Engines<E>,
    snapshots: SnapshotStore,
    transport: T,
    scheduler: Arc<dyn SchedulerLink>,
    logger: &Logger,
) -> Result<StoreParts<E, T>> {
    config.validate()?;
    let ident = bootstrap::read_ident(&engines)?
        .ok_or_else(|| Error::Corrupted("the engines have no store identity; bootstrap the store first".to_owned()))?;
    let logger = logger.new(o!("store" => ident.store_id));
    let (config, metrics) = (Arc::new(config), Arc::new(Metrics::default()));
    let living = Arc::new(LivingStores::default());
    let machine = StoreMachine::new(ident.store_id, &config, living.clone(), scheduler.clone());
    let leases = Arc::new(Leases::new(engines.kv.clone(), metrics.clone()));
    let locks = InMemoryLocks::new(config.lock_memory);
    let (router, ready) = Router::new(Box::new(machine), &config, metrics.clone(), leases.clone(), locks.clone());
    ext::safe_points::load(&engines.kv, router.concurrency())?;
    let context = Arc::new(PeerContext {
        store_id: ident.store_id,
        engines: engines.clone(),
        config: config.clone(),
        metrics,
        meta: router.meta().clone(),
        subscribers: router.subscribers().clone(),
        scheduler: scheduler.clone(),
        leases,
        locks,
        concurrency: router.concurrency().clone(),
        living,
        logger: logger.clone(),
    });
    let (persist_sender, persist_tasks) = unbounded();
    let writer = || {
        let max_bytes = config.max_write_batch_bytes;
        LogWriter::new(engines.clone(), transport.clone(), router.clone(), persist_tasks.clone(), max_bytes)
    };
    let (background, background_tasks) = unbounded();
    let (apply_senders, apply_workers): (Vec<_>, Vec<_>) = (0..layout.apply_workers.max(1))
        .map(|_| {
            let (sender, tasks) = unbounded();
            let (kv, router) = (engines.kv.clone(), router.clone());
            (sender, ApplyWorker::new(ident.store_id, kv, router, tasks, background.clone(), logger.clone()))
        })
        .unzip();
    let worker = || {
        let (engines, snapshots, tasks) = (engines.clone(), snapshots.clone(), background_tasks.clone());
        Worker::new(&config, engines, router.clone(), snapshots, tasks, logger.clone())
    };
    let workers = (0..layout.background_workers.max(1)).map(|_| worker()).collect();
    let downstream = Downstream { apply: apply_senders, background };
    let pollers = (0..layout.pollers.max(1))
        .map(|_| {
            let persist = match layout.log_writer {
                true => PersistRoute::Stage(persist_sender.clone()),
                false => PersistRoute::Inline(writer()),
            };
            let (router, ready, transport) = (router.clone(), ready.clone(), transport.clone());
            RaftPoller::new(context.clone(), router, ready, transport, persist, downstream.clone(), scheduler.clone())
        })
        .collect();
    let log_writer = layout.log_writer.then(writer);
    load_peers(&context, &snapshots, &router)?;
    Ok(StoreParts { router, pollers, log_writer, apply_workers, workers })
}
