//! Every read after every history, on RocksDB and before GC or compaction. Shared by the tests and `make bench-history`.
//!
//! A table has 200 transactional and 200 raw rows. A history works on the middle one, the *hot key*, or on new keys
//! on both sides of it. One-row reads return the hot key, and longer scans cross it.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use bytes::Bytes;
use futures_util::FutureExt;
use proto::kvrpcpb::{prewrite_request::PessimisticAction, *};
use rocksdb::perf::{PerfContext, PerfStatsLevel, set_perf_stats};
use storage::ext::{Replica, Unreplicated};
use storage::kv::{KvStorage, ReadFrom, Scope, WriteGuard};
use storage::raw::{Limits, RawStore, Scan, Unlimited};
use storage::txn::{TxnStore, command::AnyCommand};
use storage::{
    CasOutcome, CompareAndSwap, Durability, Engine, Modify, RegionReader, Result, RocksEngine, RocksOptions,
};

use Protocol::*;

const HOT: u64 = 100;
/// The rows of a long scan or a batch get.
const ROWS: u64 = 50;

/// A name, and the step with a given number.
pub type History = (&'static str, fn(&Table, u64));
/// A name, and a read that checks its result.
pub type Read = (&'static str, fn(&Table));

pub const HISTORIES: &[History] = &[
    ("inserts, 2PC", |table, n| table.transact(TwoPhase, Op::Insert, beside(n))),
    ("inserts, async", |table, n| table.transact(Async, Op::Insert, beside(n))),
    ("inserts, 1PC", |table, n| table.transact(OnePhase, Op::Insert, beside(n))),
    ("inserts, pessimistic", |table, n| table.transact(Pessimistic, Op::Put, beside(n))),
    ("overwrites, 2PC", |table, _| table.transact(TwoPhase, Op::Put, hot())),
    ("overwrites, async", |table, _| table.transact(Async, Op::Put, hot())),
    ("overwrites, 1PC", |table, _| table.transact(OnePhase, Op::Put, hot())),
    ("overwrites, pessimistic", |table, _| table.transact(Pessimistic, Op::Put, hot())),
    ("overwrites, long values", |table, _| table.transact(TwoPhase, Op::Put, hot())),
    ("locks, 2PC", |table, _| table.transact(TwoPhase, Op::Lock, hot())),
    ("locks, async", |table, _| table.transact(Async, Op::Lock, hot())),
    ("locks, 1PC", |table, _| table.transact(OnePhase, Op::Lock, hot())),
    ("locks, pessimistic", |table, _| table.transact(Pessimistic, Op::Lock, hot())),
    ("rollbacks", |table, _| table.transact(RolledBack, Op::Put, hot())),
    ("rollbacks, long values", |table, _| table.transact(RolledBack, Op::Put, hot())),
    ("deletes and rewrites", |table, _| _ = [Op::Del, Op::Put].map(|op| table.transact(TwoPhase, op, hot()))),
    ("dead keys, deleted", |table, n| _ = [Op::Put, Op::Del].map(|op| table.transact(TwoPhase, op, beside(n)))),
    ("dead keys, rolled back", |table, n| table.transact(RolledBack, Op::Insert, beside(n))),
    ("raw inserts", |table, n| table.raw_put(beside(n), 0)),
    ("raw overwrites", |table, _| table.raw_put(hot(), 0)),
    ("raw deletes and rewrites", |table, _| {
        table.raw_delete(hot());
        table.raw_put(hot(), 0);
    }),
    ("raw dead keys, deleted", |table, n| {
        table.raw_put(beside(n), 0);
        table.raw_delete(beside(n));
    }),
    ("raw dead keys, expired", |table, n| table.raw_put(beside(n), 1)),
];

const READS: &[Read] = &[
    ("get", |table| table.get(table.ts())),
    ("old get", |table| table.get(table.old_ts)),
    ("batch get", |table| {
        let request = BatchGetRequest { keys: batch(), version: table.ts(), ..Default::default() };
        assert_eq!(run(&table.dry, request).pairs.len() as u64, ROWS);
    }),
    ("scan 1", |table| table.scan(1, false, table.ts())),
    ("reverse 1", |table| table.scan(1, true, table.ts())),
    ("old scan 1", |table| table.scan(1, false, table.old_ts)),
    ("old reverse 1", |table| table.scan(1, true, table.old_ts)),
    ("scan 50", |table| table.scan(ROWS, false, table.ts())),
    ("reverse 50", |table| table.scan(ROWS, true, table.ts())),
    ("prewrite", |table| assert_eq!(run(&table.dry, table.prewrite(Op::Put, &hot())).errors, [])),
    ("insert", |table| assert!(run(&table.dry, table.prewrite(Op::Insert, &hot())).errors[0].already_exist.is_some())),
    ("lock", |table| table.lock(&table.dry, &hot(), table.ts())),
    ("old lock", |table| table.lock(&table.dry, &hot(), table.old_ts)),
    ("status", |table| table.check_status(table.ts())),
    ("old status", |table| table.check_status(table.old_ts)),
    ("scan locks", |table| {
        let request = ScanLockRequest { max_version: table.ts(), ..Default::default() };
        assert_eq!(run(&table.dry, request), ScanLockResponse::default());
    }),
    ("raw get", |table| assert!(done(table.raw.get(&Context::default(), "", &row(HOT))).is_some())),
    ("raw batch get", |table| {
        assert_eq!(done(table.raw.batch_get(&Context::default(), "", &batch())).len() as u64, ROWS)
    }),
    ("raw scan 1", |table| table.raw_scan(1, false)),
    ("raw reverse 1", |table| table.raw_scan(1, true)),
    ("raw scan 50", |table| table.raw_scan(ROWS, false)),
    ("raw reverse 50", |table| table.raw_scan(ROWS, true)),
];

/// The reads that see a history. Raw and transactional data share no column family.
pub fn reads_after(history: &str) -> impl Iterator<Item = &'static Read> {
    READS.iter().filter(move |(read, _)| read.starts_with("raw") == history.starts_with("raw"))
}

/// Whether the manual lists this cell as one that grows.
pub fn may_grow(history: &str, read: &str) -> bool {
    let adds_keys = history.contains("inserts") || history.contains("dead keys");
    match read {
        "scan locks" => adds_keys,
        "old lock" | "old status" => !adds_keys,
        _ => read.ends_with("50") && history.contains("dead keys"),
    }
}

/// RocksDB's lookups, seeks and iterator steps during `work`, including skipped tombstones and hidden entries.
pub fn steps(work: impl FnOnce()) -> u64 {
    let mut counters = PerfContext::default();
    set_perf_stats(PerfStatsLevel::EnableCount);
    counters.reset();
    work();
    set_perf_stats(PerfStatsLevel::Disable);
    // The binding has no constants for some of these.
    let is_step =
        |name: &str| ["_skipped_count", "iter_seek_count", "from_memtable_count"].iter().any(|it| name.ends_with(it));
    let report = counters.report(true);
    let counts = report.split(", ").filter_map(|counter| counter.split_once(" = ")).filter(|(name, _)| is_step(name));
    counts.map(|(_, count)| count.trim().parse::<u64>().expect("a count")).sum()
}

pub fn row(number: u64) -> Bytes {
    format!("row/{number:012}").into()
}

fn hot() -> Vec<Bytes> {
    vec![row(HOT)]
}

fn batch() -> Vec<Bytes> {
    (HOT..HOT + ROWS).map(row).collect()
}

fn beside(number: u64) -> Vec<Bytes> {
    [HOT - 1, HOT].map(|row| format!("row/{row:012}/{number:06}").into()).into()
}

fn scan_start(rows: u64, reverse: bool) -> Bytes {
    if reverse { [&row(HOT + rows / 10), &b"\0"[..]].concat().into() } else { row(HOT - rows / 10) }
}

#[derive(Clone, Copy, PartialEq)]
pub enum Protocol {
    TwoPhase,
    Async,
    OnePhase,
    Pessimistic,
    RolledBack,
}

pub struct Table {
    pub engine: RocksEngine,
    pub store: TxnStore<Unsynced>,
    /// Discards its writes, so that a measurement adds no history.
    dry: TxnStore<Unsynced>,
    raw: RawStore<Unsynced>,
    clock: Arc<dyn Fn() -> u64 + Send + Sync>,
    value: Bytes,
    /// A timestamp from before the history.
    old_ts: u64,
    _directory: tempfile::TempDir,
}

impl Table {
    pub fn empty(value_len: usize) -> Self {
        let directory = tempfile::tempdir().expect("a directory");
        // `damaged` turns off compactions, which would erase the history at unpredictable times.
        let options = RocksOptions { damaged: true, ..RocksOptions::kv() };
        let engine = RocksEngine::open(directory.path(), options).expect("open the database");
        let time = AtomicU64::new(10);
        let clock = Arc::new(move || time.fetch_add(10, Ordering::Relaxed));
        let storage = |writes| Unsynced { engine: engine.clone(), writes };
        let [store, dry] = [true, false]
            .map(|writes| TxnStore::new(storage(writes), Limits::default()).with_timestamps(clock.clone()));
        let raw = RawStore::new(storage(true), Limits::default(), clock.clone());
        Self { engine, store, dry, raw, clock, value: vec![b'v'; value_len].into(), old_ts: 0, _directory: directory }
    }

    /// The table after `length` steps of a history.
    pub fn after((name, step): &History, length: u64) -> Self {
        let mut table = Self::empty(if name.ends_with("long values") { 300 } else { 100 });
        let rows = (0..2 * HOT).map(row).collect();
        if name.starts_with("raw") {
            table.raw_put(rows, 0)
        } else {
            table.transact(OnePhase, Op::Put, rows)
        }
        table.old_ts = table.ts();
        (0..length).for_each(|number| step(&table, number));
        table
    }

    pub fn ts(&self) -> u64 {
        (self.clock)()
    }

    pub fn transact(&self, protocol: Protocol, op: Op, keys: Vec<Bytes>) {
        let mut request = self.prewrite(op, &keys);
        let start_version = request.start_version;
        match protocol {
            TwoPhase | RolledBack => {}
            Async => (request.use_async_commit, request.secondaries) = (true, keys[1..].to_vec()),
            OnePhase => request.try_one_pc = true,
            Pessimistic => {
                self.lock(&self.store, &keys, start_version);
                request.for_update_ts = self.ts();
                request.pessimistic_actions = vec![PessimisticAction::DoPessimisticCheck as i32; keys.len()];
            }
        }
        let response = run(&self.store, request);
        assert_eq!(response.errors, []);
        let commit_version = if protocol == Async { response.min_commit_ts } else { self.ts() };
        let error = match protocol {
            OnePhase => return assert_ne!(response.one_pc_commit_ts, 0),
            RolledBack => run(&self.store, BatchRollbackRequest { keys, start_version, ..Default::default() }).error,
            _ => run(&self.store, CommitRequest { keys, start_version, commit_version, ..Default::default() }).error,
        };
        assert_eq!(error, None);
    }

    pub fn prewrite(&self, op: Op, keys: &[Bytes]) -> PrewriteRequest {
        let (mutations, primary_lock) = (self.mutations(op, keys), keys[0].clone());
        PrewriteRequest { mutations, primary_lock, start_version: self.ts(), lock_ttl: 3000, ..Default::default() }
    }

    fn mutations(&self, op: Op, keys: &[Bytes]) -> Vec<Mutation> {
        let mutation = Mutation { op: op as i32, value: self.value.clone(), ..Default::default() };
        keys.iter().map(|key| Mutation { key: key.clone(), ..mutation.clone() }).collect()
    }

    fn lock(&self, store: &TxnStore<Unsynced>, keys: &[Bytes], start_version: u64) {
        let request = PessimisticLockRequest {
            mutations: self.mutations(Op::PessimisticLock, keys),
            primary_lock: keys[0].clone(),
            start_version,
            for_update_ts: self.ts(),
            return_values: true,
            ..Default::default()
        };
        assert_eq!(run(store, request).values.len(), keys.len());
    }

    fn check_status(&self, lock_ts: u64) {
        let request =
            CheckTxnStatusRequest { primary_key: row(HOT), lock_ts, rollback_if_not_exist: true, ..Default::default() };
        assert_eq!(run(&self.dry, request).action(), Action::LockNotExistRollback);
    }

    fn get(&self, version: u64) {
        assert_eq!(run(&self.dry, GetRequest { key: row(HOT), version, ..Default::default() }).value, self.value);
    }

    fn scan(&self, rows: u64, reverse: bool, version: u64) {
        let (start_key, limit) = (scan_start(rows, reverse), rows as u32);
        let pairs = run(&self.dry, ScanRequest { start_key, limit, reverse, version, ..Default::default() }).pairs;
        assert_eq!((pairs.len() as u64, &pairs[0].value), (rows, &self.value));
    }

    fn raw_put(&self, keys: Vec<Bytes>, ttl: u64) {
        keys.into_iter().for_each(|key| done(self.raw.put(&Context::default(), "", key, self.value.clone(), ttl)));
    }

    fn raw_delete(&self, keys: Vec<Bytes>) {
        done(self.raw.batch_delete(&Context::default(), "", keys));
    }

    fn raw_scan(&self, rows: u64, reverse: bool) {
        let scan = Scan { start_key: scan_start(rows, reverse), limit: rows as usize, reverse, ..Scan::default() };
        assert_eq!(done(self.raw.scan(&Context::default(), "", &scan)).len() as u64, rows);
    }
}

pub fn run<C: AnyCommand>(store: &TxnStore<Unsynced>, command: C) -> C::Response {
    store.run(&Context::default(), command, &Unlimited).now_or_never().expect("nothing to wait for")
}

fn done<T>(command: impl Future<Output = Result<T>>) -> T {
    command.now_or_never().expect("nothing to wait for").expect("the command succeeds")
}

/// Like `Standalone`, without a sync for each write.
#[derive(Clone)]
pub struct Unsynced {
    engine: RocksEngine,
    writes: bool,
}

impl KvStorage for Unsynced {
    type Reader = <RocksEngine as Engine>::Snapshot;

    async fn reader(&self, _: &Context, _: ReadFrom) -> Result<RegionReader<Self::Reader>> {
        Ok(RegionReader::unbounded(self.engine.snapshot()))
    }

    async fn write(&self, _: &Context, modifies: Vec<Modify>, _: Option<WriteGuard>) -> Result<()> {
        self.engine.write(modifies.into_iter().filter(|_| self.writes).collect(), Durability::Buffered)
    }

    async fn compare_and_swap(&self, _: &Context, _: CompareAndSwap) -> Result<CasOutcome> {
        unreachable!("no history swaps")
    }

    fn scoped(&self, _: Scope) -> Self {
        self.clone()
    }

    fn replica(&self) -> impl Replica<Self::Reader> {
        Unreplicated::default()
    }
}
