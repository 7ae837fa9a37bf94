//! A store with one region, the transactions on it, and a client that follows its changes.

use std::{
    collections::{BTreeMap, VecDeque},
    sync::{
        Arc, Mutex,
        atomic::{AtomicU64, Ordering},
    },
    time::Duration,
};

use bytes::Bytes;
use change_feed::{Address, Feeds, News, Scan, Ticket, Told, Versions, Wanted, open_locks};
use client_core::{feed::Feed, regions::RegionCache};
use pollster::block_on;
use proto::{
    cdcpb::{ChangeDataEvent, Event as Sent, ResolvedTs, event},
    kvrpcpb::{
        BatchRollbackRequest, CommitRequest, Context, FlushRequest, IsolationLevel, Mutation, Op,
        PessimisticLockRequest, PrewriteRequest, TxnHeartBeatRequest,
    },
    metapb,
};
use raftstore::event::{DataChange, EventKind, RegionEvent};
use storage::ext::{Replica, Unreplicated};
use storage::kv::{KvStorage, ReadFrom, Scope, WriteGuard};
use storage::mvcc::{Scanner, View};
use storage::raw::{Limits, Unlimited};
use storage::txn::TxnStore;
use storage::txn::command::AnyCommand;
use storage::{CasOutcome, CompareAndSwap, Engine, MemEngine, Modify, RegionReader, Result, Standalone};

use super::Step;

pub const REGION: u64 = 2;
pub const KEYS: [&str; 4] = ["a", "b", "c", "d"];
type Snapshot = <MemEngine as Engine>::Snapshot;

/// What has happened, in order, and was not told yet.
pub enum Input {
    Event(RegionEvent),
    Confirm(u64),
}

/// A storage that tells what is written to it, as the apply stage does.
#[derive(Clone)]
pub struct Observed {
    inner: Standalone<MemEngine>,
    index: Arc<AtomicU64>,
    pub inputs: Arc<Mutex<VecDeque<Input>>>,
}

impl KvStorage for Observed {
    type Reader = Snapshot;

    async fn reader(&self, ctx: &Context, from: ReadFrom) -> Result<RegionReader<Snapshot>> {
        self.inner.reader(ctx, from).await
    }

    async fn write(&self, ctx: &Context, changes: Vec<Modify>, guard: Option<WriteGuard>) -> Result<()> {
        let index = self.index.fetch_add(1, Ordering::Relaxed) + 1;
        let told = changes.iter().map(|op| DataChange { op: op.clone(), replaced: None }).collect();
        self.put(index, EventKind::Written(told));
        self.inner.write(ctx, changes, guard).await
    }

    async fn compare_and_swap(&self, ctx: &Context, cas: CompareAndSwap) -> Result<CasOutcome> {
        self.inner.compare_and_swap(ctx, cas).await
    }

    fn scoped(&self, _scope: Scope) -> Self {
        self.clone()
    }

    fn replica(&self) -> impl Replica<Self::Reader> {
        Unreplicated::default()
    }
}

impl Observed {
    fn put(&self, index: u64, kind: EventKind) {
        self.inputs.lock().unwrap().push_back(Input::Event(RegionEvent::new(REGION, index, 1, kind)));
    }
}

/// A transaction under way.
#[derive(Default)]
struct Txn {
    start_ts: u64,
    locked: Vec<&'static str>,
    /// It takes no more keys.
    commit_ts: u64,
}

/// The client's view of its subscription at the store.
struct Scanning {
    ticket: Ticket,
    /// With the last write that is in it.
    snapshot: Option<(Snapshot, u64)>,
    /// The store knows of the snapshot.
    has_begun: bool,
    request_id: u64,
    /// What is still to be sent.
    scan: Scan,
}

pub struct World {
    engine: MemEngine,
    pub storage: Observed,
    store: TxnStore<Observed>,
    clock: Arc<AtomicU64>,
    txns: [Txn; 3],
    pub feeds: Feeds<Versions<MemEngine>>,
    regions: RegionCache,
    client: Feed,
    scanning: Option<Scanning>,
    /// What the client has put together, and up to when.
    replica: BTreeMap<Bytes, Bytes>,
    resolved: u64,
}

impl World {
    pub fn new() -> Self {
        let (engine, clock) = (MemEngine::new(), Arc::new(AtomicU64::new(10)));
        let storage =
            Observed { inner: Standalone::new(engine.clone()), index: Arc::default(), inputs: Arc::default() };
        let time = clock.clone();
        let timestamps = Arc::new(move || time.fetch_add(1, Ordering::Relaxed) + 1);
        let store = TxnStore::new(storage.clone(), Limits::default()).with_timestamps(timestamps);
        let peers = vec![metapb::Peer { id: 3, store_id: 1, ..Default::default() }];
        let regions = RegionCache::default();
        regions.learn([(metapb::Region { id: REGION, peers, ..Default::default() }, None)], Duration::ZERO, 0);
        Self {
            feeds: Feeds::new(Versions(engine.clone())),
            engine,
            storage,
            store,
            clock,
            txns: Default::default(),
            regions,
            client: Feed::new(0, (Bytes::new(), Bytes::new()), 5, true),
            scanning: None,
            replica: BTreeMap::new(),
            resolved: 0,
        }
    }

    fn now(&self) -> u64 {
        self.clock.fetch_add(1, Ordering::Relaxed) + 1
    }

    pub fn run<C: AnyCommand>(&self, command: C) -> C::Response {
        block_on(self.store.run(&Context::default(), command, &Unlimited))
    }

    /// A request for one key. Its value tells who has written it, and some do not fit into a lock.
    fn prewrite(&mut self, txn: usize, key: usize, op: Op) -> Option<PrewriteRequest> {
        let now = self.now();
        let txn = &mut self.txns[txn];
        if txn.commit_ts != 0 {
            return None;
        }
        if txn.start_ts == 0 {
            txn.start_ts = now;
        }
        let mut value = format!("{}-{}", KEYS[key], txn.start_ts);
        if txn.start_ts.is_multiple_of(2) {
            value.push_str(&".".repeat(300));
        }
        let value = if op == Op::Put { value.into() } else { Bytes::new() };
        let mutations = vec![Mutation { op: op as i32, key: KEYS[key].into(), value, ..Default::default() }];
        let (primary_lock, start_version) = (KEYS[key].into(), txn.start_ts);
        Some(PrewriteRequest { mutations, primary_lock, start_version, lock_ttl: 3000, ..Default::default() })
    }

    pub fn step(&mut self, step: Step) {
        match step {
            Step::Prewrite { txn, key, op } => {
                let Some(request) = self.prewrite(txn, key, op) else { return };
                if self.run(request).errors.is_empty() {
                    self.txns[txn].locked.push(KEYS[key]);
                }
            }
            Step::Flush { txn, key, op, is_long } => {
                let Some(PrewriteRequest { mut mutations, primary_lock: primary_key, start_version: start_ts, .. }) =
                    self.prewrite(txn, key, op)
                else {
                    return;
                };
                let generation = self.now();
                mutations[0].value = format!("{generation}{}", " ".repeat(300 * usize::from(is_long))).into();
                let request = FlushRequest { mutations, primary_key, start_ts, generation, ..Default::default() };
                if self.run(request).errors.is_empty() {
                    self.txns[txn].locked.push(KEYS[key]);
                }
            }
            Step::AsyncCommit { txn, key } => {
                // All of its keys are in this request, so it is committed at once, and its lock is there for a while.
                if self.txns[txn].start_ts != 0 {
                    return;
                }
                let Some(request) = self.prewrite(txn, key, Op::Put) else { return };
                let answer = self.run(PrewriteRequest { use_async_commit: true, ..request });
                self.txns[txn] = match answer.errors.is_empty() {
                    true => Txn { commit_ts: answer.min_commit_ts, locked: vec![KEYS[key]], ..self.txns[txn] },
                    false => Txn::default(),
                };
            }
            Step::OnePhase { key, is_long } => {
                let value = format!("{}{}", self.clock.load(Ordering::Relaxed), " ".repeat(300 * usize::from(is_long)));
                let mutations = vec![Mutation { key: KEYS[key].into(), value: value.into(), ..Default::default() }];
                let (primary_lock, start_version) = (KEYS[key].into(), self.now());
                let request = PrewriteRequest { mutations, primary_lock, start_version, ..Default::default() };
                self.run(PrewriteRequest { try_one_pc: true, lock_ttl: 1, ..request });
            }
            Step::LockFirst { txn, key } => {
                let Some(request) = self.prewrite(txn, key, Op::PessimisticLock) else { return };
                let (mutations, primary_lock) = (request.mutations.clone(), request.primary_lock.clone());
                let (start_version, for_update_ts) = (request.start_version, self.now());
                let lock = PessimisticLockRequest {
                    mutations,
                    primary_lock,
                    start_version,
                    for_update_ts,
                    lock_ttl: 3000,
                    wait_timeout: -1,
                    ..Default::default()
                };
                if self.run(lock).errors.is_empty()
                    && let Some(request) = self.prewrite(txn, key, Op::Put)
                    && self
                        .run(PrewriteRequest { for_update_ts, pessimistic_actions: vec![1], ..request })
                        .errors
                        .is_empty()
                {
                    self.txns[txn].locked.push(KEYS[key]);
                }
            }
            Step::HeartBeat { txn } => {
                let Txn { start_ts, locked, .. } = &self.txns[txn];
                if let Some(key) = locked.first() {
                    let (primary_lock, start_version) = (Bytes::from(*key), *start_ts);
                    let request = TxnHeartBeatRequest { primary_lock, start_version, ..Default::default() };
                    self.run(TxnHeartBeatRequest { advise_lock_ttl: 9000 + start_version, ..request });
                }
            }
            Step::Commit { txn } => self.commit(txn),
            Step::Rollback { txn, key } => {
                if self.txns[txn].commit_ts == 0 && self.txns[txn].start_ts != 0 {
                    let keys = self.txns[txn].locked.iter().copied().chain([KEYS[key]]).map(Bytes::from).collect();
                    let start_version = std::mem::take(&mut self.txns[txn]).start_ts;
                    self.run(BatchRollbackRequest { start_version, keys, ..Default::default() });
                }
            }
            Step::Deliver { count } => self.deliver(count),
            Step::Scan { rows } => self.scan(rows),
            Step::Confirm => self.confirm(),
            Step::Depose => self.storage.put(self.storage.index.load(Ordering::Relaxed), EventKind::SteppedDown),
        }
    }

    /// One key after the other.
    fn commit(&mut self, txn: usize) {
        let now = self.now();
        let Txn { start_ts, locked, commit_ts } = &mut self.txns[txn];
        let Some(key) = locked.pop() else { return };
        if *commit_ts == 0 {
            *commit_ts = now;
        }
        let (start_version, commit_version) = (*start_ts, *commit_ts);
        if locked.is_empty() {
            self.txns[txn] = Txn::default();
        }
        self.run(CommitRequest { start_version, keys: vec![key.into()], commit_version, ..Default::default() });
    }

    pub fn confirm(&self) {
        let ts = block_on(self.store.feed_timestamp()).unwrap();
        block_on(self.store.wait_for_commits(REGION, ts));
        self.storage.inputs.lock().unwrap().push_back(Input::Confirm(ts));
    }

    fn deliver(&mut self, count: usize) {
        for _ in 0..count {
            match self.storage.inputs.lock().unwrap().pop_front() {
                Some(Input::Event(event)) => self.feeds.on_event(&event),
                Some(Input::Confirm(ts)) => self.feeds.confirm(REGION, ts),
                None => {}
            }
        }
        self.tell();
    }

    /// The client subscribes if it has to, and the store sends some rows of what was there before.
    fn scan(&mut self, rows: usize) {
        let waiting = self.client.waiting().next().cloned();
        if let Some(start) = waiting {
            let region = self.regions.locate(&start, Duration::ZERO).unwrap();
            let (_, request) = self.client.subscribe(&start, region).unwrap();
            let address = Address { stream: 1, request_id: request.request_id, region_id: REGION };
            let wanted = Wanted { address, start: request.start_key, end: request.end_key, old_values: true };
            let ticket = self.feeds.subscribe(wanted, ()).unwrap();
            let scan = Scan::new(Default::default(), request.checkpoint_ts, true);
            let request_id = request.request_id;
            self.scanning = Some(Scanning { ticket, snapshot: None, has_begun: false, request_id, scan });
            return;
        }
        let Some(scanning) = self.scanning.as_mut().filter(|scanning| !scanning.ticket.is_over()) else { return };
        let Some((snapshot, index)) = &scanning.snapshot else {
            scanning.snapshot = Some((self.engine.snapshot(), self.storage.index.load(Ordering::Relaxed)));
            return;
        };
        if !std::mem::replace(&mut scanning.has_begun, true) {
            // Events that are behind the snapshot may have come meanwhile, and others that are in it may still be on their way.
            self.feeds.begin(scanning.ticket.number(), *index, open_locks(snapshot, (b"", b"")).unwrap());
            return self.tell();
        }
        let piece: Vec<_> = (0..rows).flat_map(|_| scanning.scan.next_rows(snapshot, 1).unwrap()).collect();
        let (to, is_done) = (scanning.request_id, piece.is_empty());
        if is_done {
            self.feeds.initialized(scanning.ticket.number());
            self.scanning = None;
        } else {
            let address = Address { stream: 1, request_id: to, region_id: REGION };
            self.hear(Told { to: address, news: News::Rows { index: 0, rows: piece } });
        }
        self.tell();
    }

    fn tell(&mut self) {
        for told in self.feeds.take_told() {
            self.hear(told);
        }
    }

    fn hear(&mut self, Told { to, news }: Told) {
        let (region_id, request_id) = (to.region_id, to.request_id);
        let event = |event| Sent { region_id, request_id, index: 0, event: Some(event) };
        let mut message = ChangeDataEvent::default();
        match news {
            News::Rows { rows, .. } => {
                message.events.push(event(event::Event::Entries(event::Entries { entries: rows })))
            }
            News::Ended(error) => message.events.push(event(event::Event::Error(error))),
            News::Resolved(ts) => message.resolved_ts = Some(ResolvedTs { regions: vec![region_id], ts, request_id }),
        }
        for lost in self.client.take(message) {
            assert!(lost.error.not_leader.is_some(), "the subscription ends for no reason: {lost:?}");
        }
        if let Some(news) = self.client.next_changes() {
            assert!(news.resolved_ts > self.resolved, "the resolved timestamp goes back");
            for change in news.changes {
                assert!(change.commit_ts > self.resolved && change.commit_ts <= news.resolved_ts, "{change:?}");
                let before = match change.value {
                    Some(value) => self.replica.insert(change.key, value),
                    None => self.replica.remove(&change.key),
                };
                assert_eq!(before, change.old_value, "the old value");
            }
            self.resolved = news.resolved_ts;
            assert_eq!(self.replica, self.visible_at(self.resolved), "at {}", self.resolved);
        }
    }

    fn visible_at(&self, ts: u64) -> BTreeMap<Bytes, Bytes> {
        let view = View::of(&Context { isolation_level: IsolationLevel::Rc as i32, ..Default::default() }, ts);
        let mut scanner = Scanner::new(&self.engine, &view, (b"", b""), false, false).unwrap();
        let next_pair = || {
            let row = scanner.next_row().unwrap()?;
            Some((Bytes::copy_from_slice(row.key), row.found.expect("no lock is in the way").1.into_owned().into()))
        };
        std::iter::from_fn(next_pair).collect()
    }

    /// Everything is decided and told.
    pub fn finish(&mut self) {
        for txn in 0..self.txns.len() {
            while !self.txns[txn].locked.is_empty() {
                self.commit(txn);
            }
        }
        let last = self.now();
        self.deliver(usize::from(u8::MAX));
        while self.scanning.is_some() || self.client.waiting().next().is_some() {
            self.scan(usize::from(u8::MAX));
        }
        self.confirm();
        self.deliver(usize::from(u8::MAX));
        assert!(self.resolved > last, "resolved up to {}, and nothing is open since {last}", self.resolved);
    }
}
