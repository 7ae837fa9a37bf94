//! Three stores with their rounds, and a scheduler. No test here leaves locks, so a collection only publishes.

use std::{
    cell::{Cell, RefCell},
    collections::{BTreeMap, BTreeSet},
    future::{pending, poll_fn},
    rc::Rc,
    task::{Poll, Waker},
    time::Duration,
};

use bytes::Bytes;
use client_core::maintenance::Collection;
use futures_util::{FutureExt, future::LocalBoxFuture};
use prost::Message;
use proto::{
    keyspace::Mode,
    kvrpcpb::Context,
    metapb::Region,
    pdpb::GetAllKeyspacesGcStatesResponse,
    raft_cmdpb::{AdminCmdType, AdminRequest, BatchSplitRequest, SplitRequest},
};
use raftstore::{
    Config, RaftStorage, RequestHeader, Router,
    ext::recovery::scheduler::{Report, Request, combine},
    store::Layout,
};
use scheduler::ext::gc::GcCaller;
use scheduler::ext::recovery::recover_from;
use scheduler::state::{MANUAL, Options};
use storage::{
    Cf, Error, MemEngine, Modify, Reader,
    mvcc::{Key, Write, WriteKind, timestamp},
    raw::Limits,
    txn::TxnStore,
};
use store_gc::{Event, Host, Settings};

use crate::common::{Cluster, logger};

pub type Scheduler = scheduler::state::Cluster<MemEngine>;

pub const KEYSPACE: u32 = 1;
pub const SCOPES: [Option<u32>; 2] = [None, Some(KEYSPACE)];
pub const START_MS: u64 = 1_000_000;
pub const INTERVAL: Duration = Duration::from_secs(1);

/// What all stores reach.
pub struct Shared {
    pub scheduler: RefCell<Scheduler>,
    /// The stores that cannot reach the scheduler.
    pub cut_off: RefCell<BTreeSet<u64>>,
    /// The scopes whose collections never end.
    pub hung: RefCell<Vec<Option<u32>>>,
    /// How far the stores' wall clocks are ahead.
    pub skew_ms: Cell<u64>,
    /// How far timestamps are ahead.
    pub lead_ms: Cell<u64>,
    pub sweep_steps: Cell<usize>,
    now: Cell<Duration>,
    sleepers: RefCell<Vec<Waker>>,
}

struct StoreHost(Rc<Shared>, u64);

impl StoreHost {
    /// The scheduler's clock, if it responds.
    fn reach(&self) -> Result<u64, String> {
        let is_reachable = !self.0.cut_off.borrow().contains(&self.1);
        is_reachable.then(|| START_MS + self.now().as_millis() as u64).ok_or_else(|| "unreachable".to_owned())
    }
}

impl Host for StoreHost {
    fn now(&self) -> Duration {
        self.0.now.get()
    }

    fn unix_ms(&self) -> u64 {
        START_MS + self.now().as_millis() as u64 + self.0.skew_ms.get()
    }

    fn sleep(&self, time: Duration) -> impl Future<Output = ()> {
        let end = self.now() + time;
        poll_fn(move |context| {
            self.0.sleepers.borrow_mut().push(context.waker().clone());
            if self.now() < end { Poll::Pending } else { Poll::Ready(()) }
        })
    }

    async fn timestamp(&self) -> Result<u64, String> {
        Ok(timestamp(self.reach()? + self.0.lead_ms.get(), 0))
    }

    async fn gc_states(&self) -> Result<GetAllKeyspacesGcStatesResponse, String> {
        let (now, scheduler) = (self.reach()?, self.0.scheduler.borrow());
        let gc_states = scheduler.all_gc_states(GcCaller::Maintenance, true, now).unwrap();
        Ok(GetAllKeyspacesGcStatesResponse {
            header: None,
            gc_states,
            global_gc_barriers: scheduler.global_gc_barriers(now),
        })
    }

    async fn collect(&self, keyspace: Option<u32>, wanted: u64, _: Duration) -> Result<Collection, String> {
        let hangs = self.0.hung.borrow().contains(&keyspace);
        if hangs {
            pending::<()>().await;
        }
        self.republish(keyspace, wanted).await?;
        Err("the response is lost".to_owned())
    }

    async fn republish(&self, keyspace: Option<u32>, ts: u64) -> Result<(), String> {
        let now = self.reach()?;
        self.0.scheduler.borrow_mut().update_gc_safe_point_in(keyspace, GcCaller::Maintenance, ts, now).unwrap();
        Ok(())
    }

    fn observe(&self, event: Event) {
        self.0.sweep_steps.set(self.0.sweep_steps.get() + usize::from(matches!(event, Event::Swept { .. })));
    }
}

pub struct World {
    pub cluster: Cluster,
    pub shared: Rc<Shared>,
    /// The store that leads both regions.
    pub leader: u64,
    /// A region of each of the [`SCOPES`].
    pub regions: [Region; 2],
    rounds: BTreeMap<u64, LocalBoxFuture<'static, ()>>,
}

impl World {
    /// No store runs its rounds yet.
    pub fn new() -> Self {
        let config = Config { log_gc_ticks: 5, log_gc_threshold: 10, log_gc_count_limit: 30, ..Config::default() };
        let mut cluster = Cluster::with_config(Layout::default(), config);
        let leader = cluster.elect(None);
        let first = cluster.regions[0].clone();
        let (start, end) = Mode::Txn.bounds(KEYSPACE);
        let requests = [start, end].map(|split_key| SplitRequest { split_key, ..Default::default() }).into();
        let splits = Some(BatchSplitRequest { requests, ..Default::default() });
        let split = AdminRequest { cmd_type: AdminCmdType::BatchSplit as i32, splits, ..Default::default() };
        let mut admin = |region: &Region, request| {
            let response = cluster.admin(header(region, leader), request);
            cluster.tick(2);
            response.given().unwrap().splits.unwrap().regions
        };
        let parts = admin(&first, split);
        let regions = [parts[0].clone(), admin(&parts[1], raftstore::ext::keyspace::command()).remove(0)];
        let shared = Rc::new(Shared {
            scheduler: RefCell::new(before_any_gc(&cluster)),
            cut_off: RefCell::default(),
            hung: RefCell::default(),
            lead_ms: Cell::default(),
            skew_ms: Cell::default(),
            sweep_steps: Cell::default(),
            now: Cell::default(),
            sleepers: RefCell::default(),
        });
        Self { cluster, shared, leader, regions, rounds: BTreeMap::new() }
    }

    pub fn follower(&self) -> u64 {
        self.leader % 3 + 1
    }

    pub fn router(&self, store: u64) -> Router<MemEngine> {
        self.cluster.stores[store as usize - 1].parts.as_ref().unwrap().router.clone()
    }

    fn commands(&self, store: u64) -> TxnStore<RaftStorage<MemEngine>> {
        TxnStore::new(RaftStorage::new(self.router(store)), Limits::default())
    }

    pub fn start(&mut self, store: u64) {
        self.start_with(store, Settings::new(INTERVAL));
    }

    pub fn start_with(&mut self, store: u64, settings: Settings) {
        let (host, commands, router) =
            (StoreHost(self.shared.clone(), store), self.commands(store), self.router(store));
        let rounds = async move { store_gc::run(&host, commands, router, settings, logger()).await };
        self.rounds.insert(store, rounds.boxed_local());
    }

    /// Lets intervals pass. Raft gets no tick, so the leader stays.
    pub fn run(&mut self, intervals: u32) {
        for _ in 0..intervals * 20 {
            for rounds in self.rounds.values_mut() {
                assert!(rounds.now_or_never().is_none(), "the rounds never end");
            }
            self.cluster.settle();
            self.shared.now.set(self.shared.now.get() + INTERVAL / 20);
            self.shared.sleepers.take().into_iter().for_each(Waker::wake);
        }
    }

    pub fn write(&mut self, scope: usize, cf: Cf, key: Bytes, value: Bytes) {
        let written =
            self.cluster.write(header(&self.regions[scope], self.leader), vec![Modify::Put { cf, key, value }]);
        self.cluster.settle();
        written.given().unwrap();
    }

    /// Writes versions at 10 and 20 in both scopes, and sets their safe points to 30 and 31.
    pub fn make_garbage(&mut self) {
        for (scope, keyspace) in SCOPES.into_iter().enumerate() {
            for ts in [10, 20] {
                self.write(
                    scope,
                    Cf::Write,
                    key(scope).at(ts),
                    Write::new(WriteKind::Put, ts - 1).encode_to_vec().into(),
                );
            }
            let mut scheduler = self.shared.scheduler.borrow_mut();
            scheduler.update_gc_safe_point_in(keyspace, GcCaller::Maintenance, 30 + scope as u64, START_MS).unwrap();
        }
    }

    /// Whether a store has a scope's key with the timestamp 10.
    pub fn has(&self, store: u64, cf: Cf) -> [bool; 2] {
        let kv = &self.cluster.stores[store as usize - 1].engines.kv;
        [0, 1].map(|scope| kv.get(cf, &key(scope).at(10)).unwrap().is_some())
    }

    /// How a store responds to a read at `ts` in each scope.
    pub fn reads(&self, store: u64, ts: u64) -> [&'static str; 2] {
        self.regions.each_ref().map(|region| {
            let ctx = Context { region_epoch: region.region_epoch, ..Default::default() };
            match self.commands(store).check_history_in(&ctx, ts) {
                Ok(()) => "served",
                Err(Error::Key(_)) => "rejected",
                Err(_) => "delayed",
            }
        })
    }

    /// The scheduler's resolved safe points.
    pub fn safe_points(&self) -> [u64; 2] {
        let scheduler = self.shared.scheduler.borrow();
        SCOPES.map(|scope| scheduler.gc_state_in(scope, GcCaller::Maintenance, START_MS).unwrap().gc_safe_point)
    }

    /// Replaces the scheduler by one that is rebuilt from these stores.
    pub fn recover(&self, stores: &[u64]) {
        self.shared.scheduler.replace(rebuild(request(&self.cluster, stores)));
    }
}

pub fn key(scope: usize) -> Key {
    Key::new([&b"a"[..], b"x\0\0\x01a"][scope])
}

fn header(region: &Region, store: u64) -> RequestHeader {
    let peer = *region.peers.iter().find(|peer| peer.store_id == store).unwrap();
    RequestHeader { region_id: region.id, epoch: region.region_epoch.unwrap(), peer, ..Default::default() }
}

fn request(cluster: &Cluster, stores: &[u64]) -> Request {
    let report = |store: &u64| Report::read(&cluster.stores[*store as usize - 1].engines.kv, 0).unwrap();
    combine(stores.iter().map(report).collect(), START_MS, 0, false).unwrap()
}

fn rebuild(request: Request) -> Scheduler {
    let engine = MemEngine::new();
    recover_from(engine.clone(), request).unwrap();
    let options = Options { new_cluster_id: None, max_peer_count: 3, schedule: MANUAL };
    Scheduler::open(engine.crash(0), options).unwrap()
}

/// The cluster's scheduler, with all safe points at 0.
pub fn before_any_gc(cluster: &Cluster) -> Scheduler {
    let extra = proto::recoverypb::GcState { is_complete: true, ..Default::default() };
    let mut scheduler = rebuild(Request { extra, ..request(cluster, &[1]) });
    restore_keyspace(&mut scheduler);
    scheduler
}

pub fn restore_keyspace(scheduler: &mut Scheduler) {
    let config = [("gc_management_type".to_owned(), "keyspace_level".to_owned())].into();
    scheduler.restore_keyspace(KEYSPACE, "shop", config, 0).unwrap();
}
