//! The gateway: the only client of the stores. It schedules their regions and runs the transactions.
//!
//! Invariant: its disk holds only counters. All data is in the stores, and it learns the regions from their reports.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::rc::Rc;
use std::time::Duration;

use futures_channel::oneshot;
use futures_executor::LocalPool;
use store_interface::{Engine, Input, Refusal, Region, Reply};

use crate::counter::Counter;
use crate::regions::Regions;
use crate::runtime::Runtime;
use crate::{Database, Layers, scheduler};

/// How a gateway behaves. The simulator uses small sizes, so that a short run reaches them.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Settings {
    /// The layers of the cluster.
    pub layers: Layers,
    /// The seed of its random numbers.
    pub seed: u64,
    /// The scheduler splits a region whose keys and values exceed this size.
    pub region_bytes: usize,
    /// The size of one record in a shard's journal. Larger batches take several.
    pub record_bytes: usize,
    /// A message between a transaction and a shard's server takes a random time up to this.
    pub message_delay: Duration,
}

impl Settings {
    /// The settings of a real cluster.
    pub fn new(layers: Layers, seed: u64) -> Self {
        Self { layers, seed, region_bytes: 1 << 20, record_bytes: 32 << 10, message_delay: Duration::ZERO }
    }
}

/// What a store sends to the gateway.
#[derive(Clone, Debug)]
#[non_exhaustive]
#[allow(missing_docs)]
pub enum Event {
    /// A call of `Outbox::respond`. A driver that is certain that a request never left may refuse it in the store's name.
    Response { request_id: u64, response: Result<Reply, Refusal> },
    /// A call of `Outbox::report`.
    Report { store: u64, region: Region, term: u64 },
    /// The store is running. Its driver sends this with each tick.
    Heartbeat { store: u64 },
}

/// What the tasks of a gateway share.
pub(crate) struct Shared {
    pub settings: Settings,
    pub runtime: Runtime,
    pub regions: RefCell<Regions>,
    /// The inputs that the current step has made, each with its store.
    pub outbox: RefCell<Vec<(u64, Input)>>,
    /// The tasks that wait for a response, by request id.
    pub waiting: RefCell<BTreeMap<u64, oneshot::Sender<Result<Reply, Refusal>>>>,
    /// For regions and peers.
    pub ids: Counter,
    pub request_ids: Counter,
    timestamps: Counter,
}

impl Shared {
    /// Timestamps are even, so that a GC safe point can be between any two.
    pub fn timestamp(&self) -> u64 {
        2 * self.timestamps.next()
    }
}

/// A running gateway. Dropping it is a crash. A cluster must have only one at a time.
pub struct Gateway {
    tasks: LocalPool,
    database: Database,
}

impl Gateway {
    /// Starts or restarts a gateway. `now` is the age of the cluster: the transactions store such times in their locks.
    pub fn start(settings: Settings, disk: Rc<dyn Engine>, now: Duration) -> Self {
        let tasks = LocalPool::new();
        let shared = Rc::new(Shared {
            runtime: Runtime::new(tasks.spawner(), now, settings.seed),
            regions: RefCell::default(),
            outbox: RefCell::default(),
            waiting: RefCell::default(),
            ids: Counter::open(&disk, "ids", 10),
            request_ids: Counter::open(&disk, "requests", 100_000),
            timestamps: Counter::open(&disk, "timestamps", 5_000),
            settings,
        });
        scheduler::start(&shared);
        Self { tasks, database: Database::start(shared) }
    }

    /// Handles the events, and runs all tasks until they wait. Returns inputs for the stores, each with its store's id.
    /// The driver may lose or delay an input, but delivers it at most once.
    pub fn step(&mut self, now: Duration, events: Vec<Event>) -> Vec<(u64, Input)> {
        let shared = &self.database.shared;
        shared.runtime.advance_to(now);
        let now = shared.runtime.now();
        for event in events {
            match event {
                Event::Response { request_id, response } => {
                    if let Some(task) = shared.waiting.borrow_mut().remove(&request_id) {
                        // A cancelled task needs no response.
                        let _ = task.send(response);
                    }
                }
                Event::Report { store, region, term } => shared.regions.borrow_mut().report(store, region, term, now),
                Event::Heartbeat { store } => shared.regions.borrow_mut().heartbeat(store, now),
            }
        }
        self.tasks.run_until_stalled();
        shared.outbox.take()
    }

    /// When the next step is due even without an event. That can be at once.
    pub fn next_wakeup(&self) -> Duration {
        let runtime = &self.database.shared.runtime;
        runtime.next_timer().unwrap_or(runtime.now())
    }

    /// Adds a task, which starts in the next step. The futures of a [`Database`] must run as such tasks.
    pub fn spawn(&self, task: impl Future<Output = ()> + 'static) {
        self.database.shared.runtime.spawn(task);
    }

    /// The clients' interface.
    pub fn database(&self) -> Database {
        self.database.clone()
    }
}
