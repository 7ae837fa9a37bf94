//! Clients of transactions, and the commands of [`storage::txn`] on every simulated store.
//!
//! The commands are those of production, over the storage that production uses ([`raftstore::RaftStorage`]). What is asynchronous there is so here,
//! without a thread: see [`tasks`]. In the end the whole history has to be one of snapshot isolation ([`crate::snapshot_isolation`]).
//!
//! | file | what it does |
//! |---|---|
//! | `tasks.rs` | futures, polled when the event loop says so |
//! | `env.rs` | the effects that they request, and what clients have seen |
//! | `events.rs` | commands on their way to a store and back: late, twice, or never |
//! | `deadlines.rs` | the invariant that stores respond in time |
//! | `port.rs` | a client finds the right store |
//! | `transaction.rs`, `reads.rs`, `queries.rs`, `requests.rs` | one transaction |
//! | `pipelined.rs` | the commit of a pipelined transaction |
//! | `force_lock.rs` | pessimistic locks that are acquired despite a conflict |
//! | `sharing.rs` | the invariant of shared locks |
//! | `locks.rs` | what a client does about the locks of others |
//! | `own_client/` | programs that use this project's client, which is on trial here like the stores |
//! | `subscriber.rs`, `changes.rs` | somebody who follows all changes, and the stores that tell them |
//! | `workload.rs` | what clients do with transactions |
//! | `finish.rs` | the last questions and checks |

mod changes;
#[cfg(test)]
mod corruption_tests;
mod deadlines;
pub(crate) mod env;
mod events;
mod finish;
mod force_lock;
mod future;
mod locks;
pub(crate) mod own_client;
mod pipelined;
pub(crate) mod port;
pub(crate) mod queries;
mod reads;
mod requests;
pub(crate) mod sharing;
pub(crate) mod subscriber;
pub mod tasks;
mod transaction;
pub(crate) mod workload;

use std::collections::BTreeMap;
use std::rc::Rc;
use std::sync::Arc;
use std::sync::atomic::AtomicU64;

use bytes::Bytes;
use futures_channel::oneshot;
use proto::metapb::Region;
use raftstore::region::contains_key;
use raftstore::split::{bound_for_raw, bound_for_transactional};
use scheduler::state::TimestampOracle;
use storage::MemEngine;

pub use self::env::{CallCounts, TransactionCounters};
pub use self::events::TransactionEvent;

use self::env::{ClientEnv, Reply, Service};
pub(crate) use self::own_client::is_own_raw_key;
use self::own_client::{Process, World, bulk};
use self::port::Port;
use self::subscriber::Subscriber;
use self::tasks::{Owner, Tasks};
use self::workload::{Workload, live};
use crate::rng::SeededRng;
use crate::sim::driver::Simulation;
use crate::sim::world::SimScheduler;

/// Bits of a timestamp that count within one millisecond.
const LOGICAL_BITS: u32 = 18;
/// The client that asks the last questions.
const AUDITOR: u64 = 0;

/// See the module.
pub struct Transactions {
    rng: SeededRng,
    pub(crate) tasks: Tasks,
    pub(crate) env: Rc<ClientEnv>,
    pub(crate) workload: Rc<Workload>,
    scheduler: Arc<SimScheduler>,
    oracle: TimestampOracle<MemEngine>,
    /// The disk of the scheduler, as far as timestamps are concerned.
    oracle_disk: MemEngine,
    /// Where the answers to calls go.
    calls: BTreeMap<u64, oneshot::Sender<Reply>>,
    last_call: u64,
    deadlines: deadlines::Deadlines,
    /// The commands of each store, with the store's incarnation.
    services: BTreeMap<u64, (u64, Service)>,
    /// Region boundaries among the keys of programs that a test has added.
    extra_split_keys: Vec<Bytes>,
    /// Whether processes pause, requests are late and timestamps jump during the faults.
    pub(crate) has_delays: bool,
}

impl Transactions {
    /// Draws the clients of a run, if it has any. `clock` shows virtual microseconds.
    pub fn new(seed: u64, are_wanted: bool, scheduler: &Arc<SimScheduler>, clock: &Arc<AtomicU64>) -> Self {
        let mut rng = SeededRng::stream(seed, "transactions");
        let oracle_disk = MemEngine::new();
        let mut transactions = Self {
            workload: Rc::new(Workload::draw(&mut rng)),
            tasks: Tasks::default(),
            env: Rc::default(),
            scheduler: scheduler.clone(),
            oracle: load_oracle(&oracle_disk),
            oracle_disk,
            calls: BTreeMap::new(),
            last_call: 0,
            deadlines: Default::default(),
            services: BTreeMap::new(),
            extra_split_keys: Vec::new(),
            has_delays: true,
            rng,
        };
        let clients = if are_wanted { transactions.rng.within(2..=8) } else { 0 };
        let death_permille = *transactions.rng.pick(&[0, 1, 3, 10]).unwrap_or(&0);
        for client in AUDITOR + 1..=clients {
            let workload = transactions.workload.clone();
            if transactions.rng.chance(400) {
                let process = transactions.process(client, death_permille, seed, clock);
                transactions.tasks.spawn(Owner::Client(client), own_client::use_transactions(process, workload));
                continue;
            }
            let port = transactions.port(client, death_permille, seed);
            transactions.tasks.spawn(Owner::Client(client), live(workload, port));
        }
        let has_feed = transactions.subscribe(seed, clients, clock);
        if are_wanted {
            transactions.start_operators(seed, clients, has_feed, clock);
        }
        transactions
    }

    /// No clients, for a run whose workloads start their own.
    pub(crate) fn for_combined(seed: u64, scheduler: &Arc<SimScheduler>, clock: &Arc<AtomicU64>) -> Self {
        Self { env: Rc::new(ClientEnv::for_combined()), ..Self::new(seed, false, scheduler, clock) }
    }

    /// Some runs also have a raw client, up to two garbage collectors, an operator who flashes back and destroys keys, and
    /// the clients of keyspaces.
    fn start_operators(&mut self, seed: u64, clients: u64, has_feed: bool, clock: &Arc<AtomicU64>) {
        let mut rng = SeededRng::stream(seed, "operators");
        // The subscriber's number comes before these.
        let [raw, archivist, collectors @ ..] = [2, 3, 4, 5].map(|offset| clients + offset);
        let mut readers: Vec<u64> = (AUDITOR + 1..=clients).collect();
        if rng.chance(300) {
            self.tasks.spawn(Owner::Client(raw), own_client::use_raw_keys(self.process(raw, 0, seed, clock)));
        }
        if rng.chance(300) {
            let (process, port) = (self.process(archivist, 0, seed, clock), self.port(archivist, 0, seed));
            self.tasks.spawn(Owner::Client(archivist), own_client::keep_archive(process, port));
            readers.push(archivist);
        }
        self.env.gc.protect(readers, has_feed);
        let service = if rng.chance(500) { "gc_worker" } else { "workload" };
        for collector in collectors.into_iter().take(rng.within(0..=2) as usize) {
            let (process, port) = (self.process(collector, 0, seed, clock), self.port(collector, 0, seed));
            self.tasks.spawn(Owner::Client(collector), own_client::collect_garbage(process, port, service));
        }
        for (client, program) in
            self.env.tenants.programs(seed, |client, deaths| self.process(client, deaths, seed, clock))
        {
            self.tasks.spawn(Owner::Client(client), program);
        }
    }

    /// Region boundaries between the keys that the own client's random programs use, and at the empty key.
    pub(crate) fn split_keys(&self) -> Vec<Bytes> {
        let keys = std::iter::once(&[][..]).chain(self.workload.free_keys().iter().map(|key| &key[..]));
        let transactional = keys.map(bound_for_transactional);
        let raw = own_client::own_raw_keys().filter_map(|key| bound_for_raw(&key)).step_by(2);
        let mut all: Vec<Bytes> = transactional.chain(raw).chain(self.env.tenants.split_keys()).collect();
        all.extend(self.extra_split_keys.iter().cloned());
        all.sort();
        all
    }

    pub(crate) fn process(&self, client: u64, death_permille: u32, seed: u64, clock: &Arc<AtomicU64>) -> Process {
        let rng = SeededRng::stream(seed, &format!("own client {client}"));
        Process::new(client, rng, (&self.env, &self.scheduler, clock), death_permille)
    }

    /// In half of the runs somebody follows all changes. Returns whether in this one.
    fn subscribe(&mut self, seed: u64, clients: u64, clock: &Arc<AtomicU64>) -> bool {
        let mut rng = SeededRng::stream(seed, "subscriber");
        if clients == 0 || rng.chance(500) {
            return false;
        }
        let client = clients + 1;
        let world = World::new(client, &self.env, &self.scheduler, clock, rng.within(0..=u64::MAX - 1));
        let death_permille = *rng.pick(&[0, 10, 50]).unwrap_or(&0);
        let subscriber = Subscriber { rng, env: self.env.clone(), world: Arc::new(world), death_permille };
        self.tasks.spawn(Owner::Client(client), subscriber.live());
        true
    }

    /// A timestamp for somebody who asks now. Now and then the scheduler has just been started again, and is ahead of its clock.
    pub(crate) fn next_timestamp(&mut self, now_ms: u64, may_restart: bool) -> u64 {
        if may_restart && self.rng.chance(1) {
            self.oracle = load_oracle(&self.oracle_disk);
        }
        let ts = self.oracle.generate(1, now_ms).expect("invariant: memory does not fail");
        compose(ts.physical as u64, ts.logical as u64)
    }

    /// Timestamps continue from the window on a rebuilt scheduler's disk.
    pub(crate) fn restart_oracle(&mut self, disk: MemEngine) {
        (self.oracle, self.oracle_disk) = (load_oracle(&disk), disk);
    }

    pub(crate) fn port(&self, client: u64, death_permille: u32, seed: u64) -> Port {
        let rng = SeededRng::stream(seed, &format!("transactions of {client}"));
        Port::new(client, rng, self.env.clone(), self.scheduler.clone(), death_permille)
    }
}

impl Simulation {
    /// In a run with transactions, half of the administrator's splits are among their keys.
    pub(crate) fn draw_transactional_split_keys(&mut self, region: &Region) -> Option<Vec<Bytes>> {
        (self.settings.ext.transactions && self.rng.chance(500)).then(|| {
            let mut keys = self.ext.transactions.split_keys();
            keys.retain(|key| *key > region.start_key && contains_key(region, key) && self.rng.chance(500));
            keys
        })
    }

    /// Adds a bulk reader and a bulk loader to a run with transactions. No campaign has them by default, so that its
    /// seeds keep their traces.
    pub fn with_bulk_transfers(mut self) -> Self {
        let transactions = &mut self.ext.transactions;
        let [reader, loader] = bulk::CLIENTS.map(|client| transactions.process(client, 0, self.seed, &self.true_time));
        let [reading, loading] = bulk::CLIENTS.map(Owner::Client);
        transactions.tasks.spawn(reading, bulk::copy(reader, transactions.workload.clone()));
        transactions.tasks.spawn(loading, bulk::load(loader));
        transactions.extra_split_keys = bulk::loaded_keys().map(|key| bound_for_transactional(&key)).collect();
        self
    }
}

fn load_oracle(disk: &MemEngine) -> TimestampOracle<MemEngine> {
    TimestampOracle::load(disk.clone()).expect("invariant: memory does not fail")
}

/// A timestamp as transactions have it.
fn compose(physical: u64, logical: u64) -> u64 {
    (physical << LOGICAL_BITS) + logical
}
