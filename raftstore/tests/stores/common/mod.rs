//! Three stores in memory, run step by step on the test's own thread.

mod network;
mod reports;
mod requests;

use std::{
    collections::BTreeSet,
    sync::{Arc, Mutex},
};

use bytes::Bytes;
use proto::{
    metapb::Region,
    raft_serverpb::{RaftMessage, StoreIdent},
};
use raft_core::Role;
use raftstore::{
    Config, Engines, Error, Result, StoreParts,
    snapshot::{MemDir, SnapshotStore},
    store::{Layout, bootstrap},
};
use slog::{Discard, Logger, o};
use storage::{Cf, MemEngine, Modify};

use self::reports::Link;
pub use self::{network::Network, reports::Reports};
pub use crate::answer::Answer;
use crate::answer::OpenCallbacks;

pub type Snapshot = <MemEngine as storage::Engine>::Snapshot;

pub struct Store {
    pub engines: Engines<MemEngine>,
    pub parts: Option<StoreParts<MemEngine, Network>>,
    /// The folder of its snapshots.
    pub dir: MemDir,
    /// Its snapshots, while it runs.
    pub snapshots: Option<SnapshotStore>,
}

pub struct Cluster {
    pub stores: Vec<Store>,
    pub regions: Vec<Region>,
    pub network: Network,
    pub reports: Arc<Reports>,
    /// The stores whose probes the scheduler answers.
    pub with_scheduler: Arc<Mutex<BTreeSet<u64>>>,
    pub config: Config,
    pub layout: Layout,
    /// Stores whose messages, in and out, are lost.
    pub isolated: BTreeSet<u64>,
    /// Stores that apply nothing.
    pub lazy: BTreeSet<u64>,
    /// Stores whose background workers rest.
    pub resting: BTreeSet<u64>,
    /// Messages that are lost although nobody is isolated.
    pub lost: Box<dyn FnMut(&RaftMessage) -> bool>,
    /// Whether the next snapshot is damaged on its sender's disk.
    pub damage: bool,
    /// Why the files of a snapshot could not be taken by its receiver, the last time.
    pub not_taken: Option<(u64, Error)>,
    /// Callbacks that were not called yet: their numbers and the stores that have them.
    pub open: OpenCallbacks,
}

pub fn logger() -> Logger {
    Logger::root(Discard, o!())
}

/// Fails a test whose stores stay busy although no time passes, instead of letting it time out.
fn count_round(rounds: &mut u32) {
    *rounds += 1;
    assert!(*rounds < 10_000, "the stores never become idle: a message or a task repeats forever, without any tick");
}

impl Cluster {
    pub fn new(layout: Layout) -> Self {
        // Logs that are never compacted: what is tested with these settings does not need it.
        Cluster::with_config(layout, Config { log_gc_ticks: u64::MAX >> 1, ..Config::default() })
    }

    pub fn with_config(layout: Layout, config: Config) -> Self {
        // A heartbeat, so that the lab's runner does not take a test of many clusters for an infinite loop.
        if std::env::var_os("TINYKV_HEARTBEAT").is_some() {
            eprint!("\0");
        }
        let store_ids = [1, 2, 3];
        let regions = bootstrap::initial_regions(&store_ids, &mut (10..)).unwrap();
        let mut cluster = Cluster {
            stores: Vec::new(),
            regions,
            network: Network::default(),
            reports: Arc::default(),
            with_scheduler: Arc::default(),
            config: Config { seed: 7, ..config },
            layout,
            isolated: BTreeSet::new(),
            lazy: BTreeSet::new(),
            resting: BTreeSet::new(),
            lost: Box::new(|_| false),
            damage: false,
            not_taken: None,
            open: OpenCallbacks::default(),
        };
        for store_id in store_ids {
            let engines = Engines { kv: MemEngine::new(), raft: MemEngine::new() };
            bootstrap::write_ident(&engines, &StoreIdent { cluster_id: 1, store_id, ..Default::default() }).unwrap();
            for region in &cluster.regions {
                assert!(bootstrap::create_initial_peer(&engines, store_id, region).unwrap());
            }
            cluster.stores.push(Store { engines, parts: None, dir: MemDir::new(), snapshots: None });
            cluster.start(store_id);
        }
        cluster
    }

    pub fn store(&mut self, store_id: u64) -> &mut Store {
        &mut self.stores[store_id as usize - 1]
    }

    /// A store more, without any peer.
    pub fn add_store(&mut self) -> u64 {
        let engines = Engines { kv: MemEngine::new(), raft: MemEngine::new() };
        let store_id = self.stores.len() as u64 + 1;
        bootstrap::write_ident(&engines, &StoreIdent { cluster_id: 1, store_id, ..Default::default() }).unwrap();
        self.stores.push(Store { engines, parts: None, dir: MemDir::new(), snapshots: None });
        self.start(store_id);
        store_id
    }

    pub fn start(&mut self, store_id: u64) {
        self.try_start(store_id).unwrap();
    }

    pub fn try_start(&mut self, store_id: u64) -> Result<()> {
        let layout = self.layout;
        let engines = self.store(store_id).engines.clone();
        let (config, network, reports) = (self.config.clone(), self.network.clone(), self.reports.clone());
        let snapshots = SnapshotStore::new(Arc::new(self.store(store_id).dir.clone()), engines.kv.clone());
        let store = self.store(store_id);
        store.snapshots = Some(snapshots.clone());
        let link = Arc::new(Link { store_id, reports, with_scheduler: self.with_scheduler.clone() });
        let parts = raftstore::build(config, layout, engines, snapshots, network, link, &logger())?;
        self.store(store_id).parts = Some(parts);
        self.reports.all.lock().unwrap().insert(store_id);
        Ok(())
    }

    /// Ends a store without warning; a prefix of what it had not synced survives.
    pub fn crash(&mut self, store_id: u64, surviving_batches: usize) {
        let store = self.store(store_id);
        store.parts.take().unwrap().router.clear();
        self.open.forget(store_id);
        let store = self.store(store_id);
        for engine in [&mut store.engines.kv, &mut store.engines.raft] {
            *engine = engine.crash(surviving_batches);
        }
        store.dir = store.dir.crash(surviving_batches);
    }

    /// Replaces the disks of a store that is down by those of one that knows its identity and nothing else.
    pub fn wipe(&mut self, store_id: u64) {
        let engines = Engines { kv: MemEngine::new(), raft: MemEngine::new() };
        bootstrap::write_ident(&engines, &StoreIdent { cluster_id: 1, store_id, ..Default::default() }).unwrap();
        *self.store(store_id) = Store { engines, parts: None, dir: MemDir::new(), snapshots: None };
    }

    pub fn snapshots(&self, store_id: u64) -> &SnapshotStore {
        self.stores[store_id as usize - 1].snapshots.as_ref().expect("the store runs")
    }

    /// Runs all stages and delivers all messages until nothing is left to do.
    pub fn settle(&mut self) {
        let mut rounds = 0;
        while self.settle_step(None) {
            count_round(&mut rounds);
        }
    }

    /// Lets every stage work once, or only those of `only`, and delivers the messages. Returns whether there was work.
    pub fn settle_step(&mut self, only: Option<u64>) -> bool {
        let mut busy = false;
        for store_id in (1..=self.stores.len() as u64).filter(|id| only.is_none_or(|only| only == *id)) {
            busy |= self.step_store(store_id).unwrap();
        }
        busy |= self.deliver();
        busy
    }

    /// Lets every stage of a store work once.
    pub fn step_store(&mut self, store_id: u64) -> Result<bool> {
        let Some(parts) = &mut self.stores[store_id as usize - 1].parts else { return Ok(false) };
        let mut busy = parts.pollers[0].round(usize::MAX)? != raftstore::poller::Round::Handled(0);
        if let Some(writer) = &mut parts.log_writer {
            busy |= writer.round()? > 0;
        }
        if !self.lazy.contains(&store_id) {
            busy |= parts.apply_workers[0].round()? > 0;
        }
        if !self.resting.contains(&store_id) {
            busy |= parts.workers[0].round()? > 0;
        }
        Ok(busy)
    }

    /// Ticks until a stage of this store fails, or it cannot take a snapshot, or `done` says so, and returns the failure.
    pub fn run_until_failure(&mut self, store_id: u64, done: impl Fn(&mut Self) -> bool) -> Option<Error> {
        for _ in 0..500 {
            if done(self) {
                return None;
            }
            self.stores.iter().filter_map(|store| store.parts.as_ref()).for_each(|parts| parts.router.tick());
            let (mut busy, mut rounds) = (true, 0);
            while busy {
                count_round(&mut rounds);
                busy = false;
                for id in 1..=self.stores.len() as u64 {
                    match self.step_store(id) {
                        Ok(worked) => busy |= worked,
                        Err(error) if id == store_id => return Some(error),
                        Err(error) => panic!("store {id}: {error}"),
                    }
                }
                busy |= self.deliver();
                match self.not_taken.take() {
                    Some((store, error)) if store == store_id => return Some(error),
                    _ => {}
                }
            }
        }
        panic!("store {store_id} neither fails nor comes to an end");
    }

    /// Ticks one store alone.
    pub fn tick_store(&mut self, store_id: u64) {
        self.store(store_id).parts.as_ref().expect("the store runs").router.tick();
        self.settle();
    }

    pub fn tick(&mut self, times: usize) {
        for _ in 0..times {
            for store in &self.stores {
                if let Some(parts) = &store.parts {
                    parts.router.tick();
                }
            }
            self.settle();
        }
    }

    /// Store of the leader of the first region with the highest term, if it has one.
    pub fn leader(&self) -> Option<u64> {
        self.leader_of(self.regions[0].id)
    }

    /// Store of the leader of a region with the highest term, if it has one.
    pub fn leader_of(&self, region_id: u64) -> Option<u64> {
        let running = self.stores.iter().filter_map(|s| s.parts.as_ref());
        let leaders = running.flat_map(|p| p.router.statuses()).filter(|s| s.region.id == region_id);
        leaders.filter(|s| s.role == Role::Leader).max_by_key(|s| s.term).map(|s| s.peer.store_id)
    }

    /// Ticks until a store other than `not` leads the first region.
    pub fn elect(&mut self, not: Option<u64>) -> u64 {
        for _ in 0..500 {
            self.tick(1);
            if let Some(leader) = self.leader().filter(|l| Some(*l) != not && !self.isolated.contains(l)) {
                return leader;
            }
        }
        panic!("no leader after 500 ticks; not = {not:?}");
    }
}

/// S-CB-ONCE: in the end nobody is left without an answer, unless the store that had the question is gone.
impl Drop for Cluster {
    fn drop(&mut self) {
        if std::thread::panicking() || self.open.is_empty() {
            return;
        }
        self.isolated.clear();
        self.lazy.clear();
        self.resting.clear();
        self.lost = Box::new(|_| false);
        self.reports.answer_questions();
        for _ in 0..200 {
            self.tick(1);
            if self.open.is_empty() {
                return;
            }
        }
        panic!("S-CB-ONCE: stores of callbacks that were never called: {:?}", self.open.stores());
    }
}

pub fn put(key: &str, value: &str) -> Modify {
    let (key, value) = (Bytes::copy_from_slice(key.as_bytes()), Bytes::copy_from_slice(value.as_bytes()));
    Modify::Put { cf: Cf::Raw, key, value }
}

pub fn delete(key: &str) -> Modify {
    Modify::Delete { cf: Cf::Raw, key: Bytes::copy_from_slice(key.as_bytes()) }
}
