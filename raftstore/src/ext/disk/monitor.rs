//! Connects the detection of slow and hung disks ([`Detector`]) with the stages, the peers and the driver.
//!
//! Owner: shared; the poller that ticks the store advances it. Invariants: while the disk is healthy, no request and no
//! peer's tick takes the lock; a stage has at most one probe queued.

use std::sync::{
    Arc, Mutex, MutexGuard, OnceLock,
    atomic::{AtomicU32, Ordering},
};

use crossbeam_channel::{Receiver, Sender, bounded};
use slog::{Logger, error, info, warn};
use storage::{Cf, Engine, disk_latency::Detector};

use super::{DiskCondition, DiskState, Gauge, LatencyReport, gauge::ReaderGauge};
use crate::{
    apply::ApplyWorker,
    batch::Router,
    env::Transport,
    keys,
    message::{ApplyWork, PeerMessage, PersistTask},
    poller::{PersistRoute, RaftPoller},
};

/// No region has this id. A probe deletes one of its keys, which reaches the disk and changes no data.
const PROBE_REGION: u64 = 0;
/// Ticks between two probes while some store is suspect, and otherwise. They are prime, so that probes do not keep
/// missing a periodic stall.
const PROBE_TICKS: u64 = 7;
const IDLE_PROBE_TICKS: u64 = 97;
/// Shorter waits for the KV engine are ignored: they include CPU time and ordinary write stalls.
const MIN_KV_WAIT: u32 = 20;
/// A sync time counts as recurring if two periods of this length in a row have had it.
const SYNC_PERIOD_TICKS: u64 = 40;

/// Makes an idle apply worker write. It has its own queue, because the type of the task queue is released.
pub(crate) struct Probe;

/// Watches the latency of a store's disk.
#[derive(Debug, Default)]
pub struct DiskMonitor {
    pub(crate) log_gauge: Gauge,
    condition: AtomicU32,
    data_dir: OnceLock<String>,
    state: Mutex<State>,
}

#[derive(Debug, Default)]
struct State {
    ticks: u64,
    log_wait: u32,
    /// The longest `log_wait` of this period and of the two before it.
    longest_log_waits: [u32; 3],
    /// The gauge, the probe queue and the last sample of each apply worker.
    apply: Vec<(Arc<Gauge>, Sender<Probe>, u32)>,
    readers: Vec<ReaderGauge>,
    may_probe: bool,
    detector: Detector,
}

impl State {
    fn wait(&self) -> u32 {
        let kv = self.apply.iter().map(|(.., wait)| *wait).chain(self.readers.iter().map(|reader| reader.wait));
        kv.filter(|wait| *wait >= MIN_KV_WAIT).fold(self.log_wait, u32::max)
    }
}

/// The queues of the stages that write.
pub(crate) struct Queues<'a> {
    /// `None` if the pollers write the log themselves.
    pub(crate) log: Option<&'a Sender<PersistTask>>,
    pub(crate) apply: &'a [Sender<ApplyWork>],
}

impl DiskMonitor {
    /// The condition of this store's disk.
    pub fn condition(&self) -> DiskCondition {
        DiskCondition::from_wire(self.condition.load(Ordering::Relaxed))
    }

    /// Declares that the store runs on a real disk: the log names `data_dir`, and the disk is also probed now and then
    /// while the cluster is idle. A second call changes nothing.
    pub fn watch(&self, data_dir: String) {
        self.data_dir.get_or_init(|| data_dir);
    }

    /// Also watches a thread of the driver that reads from the KV engine. `progress` must not block. It returns `None`
    /// while the thread is idle, and otherwise a number that changes as long as the thread advances.
    pub fn watch_reader(&self, progress: impl Fn() -> Option<u64> + Send + 'static) {
        self.lock().readers.push(ReaderGauge::new(Box::new(progress)));
    }

    /// The gauge and the probe queue for a new apply worker. Workers are created in the order of their task queues.
    pub(crate) fn add_apply_worker(&self) -> (Arc<Gauge>, Receiver<Probe>) {
        let (gauge, (sender, probes)) = (Arc::<Gauge>::default(), bounded(1));
        self.lock().apply.push((gauge.clone(), sender, 0));
        (gauge, probes)
    }

    /// Samples the stages, and probes the idle ones if that is due. Returns whether there is a new successor.
    pub(crate) fn tick(&self, queues: &Queues<'_>, may_probe: bool, logger: &Logger) -> bool {
        let mut state = self.lock();
        state.ticks += 1;
        let is_due = match state.detector.is_probing() {
            true => state.ticks.is_multiple_of(PROBE_TICKS),
            false => state.ticks.is_multiple_of(IDLE_PROBE_TICKS) && self.data_dir.get().is_some(),
        };
        // A send fails only if the stage has stopped after an error, which the driver knows.
        if let Some(queue) = queues.log {
            state.log_wait = self.log_gauge.sample(state.log_wait, !queue.is_empty());
            if is_due && may_probe && state.log_wait == 0 {
                let _ = queue.send(PersistTask { stale: 0..1, clear: false, ..PersistTask::clear(PROBE_REGION, 0) });
            }
        }
        for ((gauge, probes, wait), queue) in state.apply.iter_mut().zip(queues.apply) {
            *wait = gauge.sample(*wait, !queue.is_empty() || !probes.is_empty());
            if is_due && may_probe && *wait == 0 {
                let _ = probes.try_send(Probe);
                #[cfg(not(without_compat))]
                crate::compat::wake_released_driver(queue, gauge.watches_probes.load(Ordering::Relaxed));
            }
        }

        state.readers.iter_mut().for_each(ReaderGauge::sample);
        let (log_wait, wait, known) = (state.log_wait, state.wait(), state.detector.successors().to_vec());
        state.detector.tick(log_wait, wait);
        let [current, last, earlier] = state.longest_log_waits;
        state.longest_log_waits = match state.ticks.is_multiple_of(SYNC_PERIOD_TICKS) {
            true => [log_wait, current, last],
            false => [current.max(log_wait), last, earlier],
        };
        state.may_probe = may_probe;
        let has_new_successor = state.detector.successors().iter().any(|store_id| !known.contains(store_id));
        let (condition, engine) = (state.detector.report().condition, if log_wait == wait { "raft" } else { "kv" });
        drop(state);
        self.set_condition(condition, engine, logger);
        has_new_successor
    }

    fn set_condition(&self, condition: DiskCondition, engine: &'static str, logger: &Logger) {
        let before = DiskCondition::from_wire(self.condition.swap(condition as u32, Ordering::Relaxed));
        let dir = self.data_dir.get().map(String::as_str);
        match condition {
            _ if condition == before => {}
            DiskCondition::Hung => {
                error!(logger, "disk is hung: a read or write does not finish; avoiding leadership; check the device";
                    "data_dir" => dir, "engine" => engine);
            }
            DiskCondition::Healthy => info!(logger, "disk has recovered"; "data_dir" => dir),
            _ if before == DiskCondition::Hung => {
                info!(logger, "disk responds again; avoiding leadership until it keeps up"; "data_dir" => dir);
            }
            _ => {
                warn!(logger, "disk is much slower than those of other stores; avoiding leadership; check the device";
                    "data_dir" => dir);
            }
        }
    }

    pub(crate) fn report(&self) -> LatencyReport {
        let state = self.lock();
        let mut report = state.detector.report();
        if !state.may_probe {
            report.ticks = 0; // an unused disk only seems fast
        }
        report
    }

    /// The whole ticks that syncs of the log keep taking. Any sync that runs at a tick yields a sample of 1.
    pub(crate) fn log_sync_ticks(&self) -> u32 {
        let [current, last, earlier] = self.lock().longest_log_waits;
        last.min(current.max(earlier)).saturating_sub(1)
    }

    /// Records another store's report, or with `None` that it is no longer heard.
    pub(crate) fn record(&self, store_id: u64, report: Option<LatencyReport>) {
        self.lock().detector.record(store_id, report);
    }

    /// The condition of another store's disk; healthy if it is unknown.
    pub(crate) fn condition_of(&self, store_id: u64) -> DiskCondition {
        self.lock().detector.condition_of(store_id)
    }

    /// See [`Detector::is_very_slow`].
    pub(crate) fn is_very_slow(&self) -> bool {
        self.lock().detector.is_very_slow()
    }

    /// The stores that should lead instead of this one, because their disks are much faster.
    pub(crate) fn successors(&self) -> Vec<u64> {
        if self.condition() == DiskCondition::Healthy { Vec::new() } else { self.lock().detector.successors().to_vec() }
    }

    /// Whether the KV engine hangs while the Raft log works, so that this store still counts for a quorum.
    pub(crate) fn is_only_kv_hung(&self) -> bool {
        let state = self.lock();
        self.condition() == DiskCondition::Hung && state.log_wait < MIN_KV_WAIT && state.wait() >= MIN_KV_WAIT
    }

    fn lock(&self) -> MutexGuard<'_, State> {
        self.state.lock().expect("invariant: the lock is not poisoned")
    }
}

impl<E: Engine> Router<E> {
    /// Tells whether this store's disk is slow or hung.
    pub fn disk_monitor(&self) -> &DiskMonitor {
        &self.meta().ext.disks.monitor
    }
}

impl<E: Engine> ApplyWorker<E> {
    /// Declares that the driver runs a round whenever [`has_work`](Self::has_work). Any other driver is woken for a
    /// disk probe by a task without effect.
    pub fn watch_probes(&self) {
        self.gauge.watches_probes.store(true, Ordering::Relaxed);
    }

    /// Adds the write of a probe that the driver has already received.
    pub(crate) fn add_probe(&mut self, _: Probe) {
        self.batch.delete(Cf::Raft, keys::apply_state(PROBE_REGION));
    }
}

/// Measures the disk's latency, before a poller ticks the store.
pub(crate) fn tick_monitor<E: Engine, T: Transport>(poller: &RaftPoller<E, T>) {
    let log = match &poller.persist {
        PersistRoute::Stage(queue) => Some(queue),
        PersistRoute::Inline(_) => None,
    };
    let queues = Queues { log, apply: &poller.downstream.apply };
    // A write that fails stops the store, which could otherwise still serve reads.
    let may_probe = poller.router.disk().state() != DiskState::Full;
    if poller.router.disk_monitor().tick(&queues, may_probe, &poller.context.logger) {
        // Wakes the hibernating leaders that can now transfer leadership.
        poller.router.broadcast(|| PeerMessage::Neighbour { store_id: poller.context.store_id, lives: true });
    }
}

/// Adds the write of a queued probe to the batch. Returns whether there was one.
pub(crate) fn take_probe<E: Engine>(worker: &mut ApplyWorker<E>) -> bool {
    worker.probes.try_recv().map(|probe| worker.add_probe(probe)).is_ok()
}
