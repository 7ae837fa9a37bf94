//! The `Kv*` commands: passes transactional requests to [`storage::txn`], which returns the protocol's own responses.
//!
//! Commands on a few keys, and short scans, run on the calling thread. Other scans take their snapshot asynchronously
//! and then read it in the blocking pool. Commands that write many keys run entirely in that pool, as do those whose
//! key turns out to have very many MVCC records. An [`AnswerRoom`] is the memory quota of one response.

use std::any::Any;
use std::future::poll_fn;
use std::pin::pin;
use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::Bytes;
use coprocessor::Dag;
use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use proto::kvrpcpb::*;
use storage::engine::with_step_limit;
use storage::ext::async_commit::Timestamps;
use storage::ext::lock_wait::LockWaits;
use storage::ext::{RegionCommand, keyspace};
use storage::kv::AnyStorage;
use storage::mvcc::with_scan_limit;
use storage::raw::{Limits, MemoryQuota};
#[cfg(not(without_compat))]
#[allow(deprecated)]
use storage::txn::Command;
#[cfg(without_compat)]
use storage::txn::command::AnyCommand as Command;
use storage::txn::command::AnyCommand;
use storage::txn::{TxnResponse, TxnStore};

use super::answers::{AnswerRoom, Awaited, Inline};
use super::read_load::LoadSink;
use super::walks::{INLINE_GETS, INLINE_PAIRS, Kind, LONGEST_WALK, Walks, deadline_exceeded};
use super::{context, panics};
use crate::clock::SystemClock;
#[cfg(not(without_compat))]
#[doc(no_inline)]
#[allow(deprecated)]
pub use crate::compat::txn::LongRpc;

use crate::key_sampler::any_of;
use crate::metrics::{self, Metrics};
use crate::stopwatch::Stopwatch;

/// Commands on up to this many keys run on the calling thread.
const INLINE_KEYS: usize = 256;
/// The MVCC records that a command may scan per poll on the calling thread: about a millisecond of work.
pub(super) const INLINE_RECORDS: usize = 4096;

/// The response to a command. `C::Response` does not resolve through the released supertrait of [`Rpc`].
pub(super) type ResponseOf<C> = <C as AnyCommand>::Response;

/// A command of the service. Every [`TxnCommand`](storage::txn::command::TxnCommand) has the supertrait.
#[allow(deprecated)] // released code relies on the supertrait
pub trait Rpc: Command {
    /// Its name in the metrics.
    const NAME: metrics::Command;
    /// Whether it may scan many keys. Such a command is read-only.
    const WALKS: bool;
    /// Whether the keys of its scan count as the region's load. Those of GC and debugging commands do not.
    const IS_LOAD: bool =
        matches!(Self::NAME, metrics::Command::KvScan | metrics::Command::KvBatchGet | metrics::Command::Coprocessor);
}

macro_rules! rpcs {
    ($($request:ident = $name:ident $walks:literal),+ $(,)?) => {$(
        impl Rpc for $request {
            const NAME: metrics::Command = metrics::Command::$name;
            const WALKS: bool = $walks;
        }
    )+};
}

rpcs!(
    GetRequest = KvGet false,
    BatchGetRequest = KvBatchGet true,
    ScanRequest = KvScan true,
    PrewriteRequest = KvPrewrite false,
    FlushRequest = KvPrewrite false,
    BufferBatchGetRequest = KvBatchGet true,
    CommitRequest = KvCommit false,
    CleanupRequest = KvCleanup false,
    BatchRollbackRequest = KvBatchRollback false,
    PessimisticLockRequest = KvPessimisticLock false,
    PessimisticRollbackRequest = KvPessimisticRollback false,
    TxnHeartBeatRequest = KvTxnHeartBeat false,
    CheckTxnStatusRequest = KvCheckTxnStatus false,
    CheckSecondaryLocksRequest = KvCheckSecondaryLocks false,
    ScanLockRequest = KvScanLock true,
    ResolveLockRequest = KvResolveLock false,
    DeleteRangeRequest = KvDeleteRange false,
    MvccGetByKeyRequest = MvccGetByKey true,
    MvccGetByStartTsRequest = MvccGetByStartTs true,
    Dag = Coprocessor true,
);

/// The key that represents a request in the heatmap. A range read lists no keys, so its start key is used.
fn key_of<C: Rpc>(request: &C) -> Option<Bytes> {
    let any: &dyn Any = request;
    if let Some(scan) = any.downcast_ref::<ScanRequest>() {
        Some(scan.start_key.clone())
    } else if let Some(Dag(query)) = any.downcast_ref::<Dag>() {
        Some(any_of(&query.ranges)?.start.clone())
    } else {
        any_of(&request.describe().keys).cloned()
    }
}

/// A request that processes a whole region.
pub trait RegionRpc: RegionCommand {
    /// Its name in the metrics.
    const NAME: metrics::Command;
}

impl RegionRpc for GcRequest {
    const NAME: metrics::Command = metrics::Command::KvGC;
}

impl RegionRpc for PrepareFlashbackToVersionRequest {
    const NAME: metrics::Command = metrics::Command::KvPrepareFlashbackToVersion;
}

impl RegionRpc for FlashbackToVersionRequest {
    const NAME: metrics::Command = metrics::Command::KvFlashbackToVersion;
}

/// The transactional commands of one store. Clones are cheap and share everything.
#[derive(Clone)]
pub struct TxnCommands<S> {
    store: TxnStore<S>,
    /// The cluster id that requests are checked against; 0 = unknown, not checked.
    cluster_id: u64,
    /// Limits concurrent scans and other work in the blocking pool.
    walks: Walks,
    load_sink: Option<LoadSink>,
    /// `None` outside a cluster.
    pub(super) range_deletions: Option<Arc<client::RangeDeletionAnnouncer>>,
    /// When the commands' message was read, if they arrived in a batch.
    arrived: Option<Instant>,
    metrics: Arc<Metrics>,
}

impl<S: AnyStorage> TxnCommands<S> {
    /// Creates the commands over `storage`. Create only one per storage, because its latches serialize conflicting
    /// writes.
    pub fn new(storage: S, limits: Limits, cluster_id: u64, walks: Walks, metrics: Arc<Metrics>) -> Self {
        let store = TxnStore::new(storage, limits).with_waiting(Arc::new(SystemClock), LockWaits::default());
        Self { store, cluster_id, walks, load_sink: None, range_deletions: None, arrived: None, metrics }
    }

    /// A handle for the commands of one batch, whose message was read at `arrived`.
    pub(super) fn arrived_at(&self, arrived: Option<Instant>) -> Self {
        Self { arrived, ..self.clone() }
    }

    pub(super) fn with_load_sink(self, load_sink: Option<LoadSink>) -> Self {
        Self { load_sink, ..self }
    }

    /// Configures the commands for a cluster: `timestamps` enables async commit, and `waits` is exposed to deadlock
    /// detection.
    pub fn in_cluster(self, timestamps: Arc<dyn Timestamps>, waits: LockWaits) -> Self {
        let store = self.store.with_timestamps(timestamps).with_waiting(Arc::new(SystemClock), waits);
        Self { store, ..self }
    }

    /// The transactional store that the commands run on.
    pub fn store(&self) -> &TxnStore<S> {
        &self.store
    }

    /// Runs one request. The response carries any error, and its memory is charged to `quota`.
    ///
    /// The future is boxed: some are large, and a caller that serves all kinds of requests would otherwise copy as much
    /// memory for the smallest.
    pub fn run<'a, C: Rpc>(&'a self, request: C, quota: &'a Arc<AnswerRoom>) -> BoxFuture<'a, ResponseOf<C>> {
        // Decided outside the future, so that each command compiles only the path that it takes.
        if C::WALKS {
            self.run_with(request, quota, |ctx, request| self.run_scan(ctx, request, quota.clone()))
        } else {
            self.run_with(request, quota, |ctx, request| self.run_inline_or_offload(ctx, request, quota))
        }
    }

    fn run_with<'a, C: Rpc, F: Future<Output = ResponseOf<C>> + Send>(
        &'a self,
        request: C,
        quota: &'a AnswerRoom,
        execute: impl FnOnce(Context, C) -> F + Send + 'a,
    ) -> BoxFuture<'a, ResponseOf<C>> {
        // Pinned in place, because each combinator would copy the whole future.
        Box::pin(async move {
            panics::catch(C::NAME, pin!(self.run_measured(request, quota, execute)))
                .await
                .unwrap_or_else(panics::response)
        })
    }

    /// See [`context::check`].
    pub(super) fn check_context(&self, ctx: &Context) -> Result<(), String> {
        context::check(ctx, self.cluster_id)
    }

    async fn run_measured<C: Rpc, F: Future<Output = ResponseOf<C>>>(
        &self,
        mut request: C,
        quota: &AnswerRoom,
        execute: impl FnOnce(Context, C) -> F,
    ) -> ResponseOf<C> {
        let mut stopwatch = Stopwatch::start(self.arrived);
        let ctx = AnyCommand::take_context(&mut request);
        let region_id = ctx.region_id;
        let sample = self.metrics.keys.consider(|| self.metrics.is_traffic(C::NAME).then(|| key_of(&request))?);
        let running = pin!(async move {
            match context::check(&ctx, self.cluster_id) {
                Err(abort) => ResponseOf::<C>::refused(KeyError { abort, ..Default::default() }),
                Ok(()) => match keyspace::intercept(&self.store, &ctx, &request, quota).await {
                    Some(response) => response,
                    None => execute(ctx, request).await,
                },
            }
        });
        let mut guard = self.metrics.abandon_guard(C::NAME, stopwatch.started);
        let response = stopwatch.time(running).await;
        guard.disarm();
        self.metrics.finish(C::NAME, region_id, &stopwatch, response.is_misplaced());
        if let Some(sample) = sample.filter(|_| !response.is_misplaced()) {
            self.metrics.keys.add(*sample, region_id, C::NAME, true);
        }
        response
    }

    /// Checks the context of a request that runs several commands, and records it in the metrics once.
    pub(super) async fn run_steps<A: TxnResponse>(
        &self,
        name: metrics::Command,
        ctx: &Context,
        steps: impl Future<Output = A>,
    ) -> A {
        let mut stopwatch = Stopwatch::start(self.arrived);
        let response = match self.check_context(ctx) {
            Err(abort) => A::refused(KeyError { abort, ..Default::default() }),
            Ok(()) => stopwatch.time(pin!(steps)).await,
        };
        self.metrics.finish(name, ctx.region_id, &stopwatch, response.is_misplaced());
        response
    }

    /// Like [`run`](Self::run), for a request that processes a whole region.
    pub async fn run_on_region<C: RegionRpc>(&self, mut request: C, quota: &AnswerRoom) -> C::Response {
        self.run_in_pool(C::NAME, request.take_context(), quota, |store, ctx| {
            Box::pin(async move { keyspace::run_on_region(&store, &ctx, request).await })
        })
        .await
    }

    /// Checks the context of a region-wide request, and runs its `work` in the blocking pool.
    pub(crate) async fn run_in_pool<A: TxnResponse>(
        &self,
        name: metrics::Command,
        ctx: Context,
        quota: &AnswerRoom,
        work: impl FnOnce(TxnStore<S>, Context) -> BoxFuture<'static, A>,
    ) -> A {
        let (mut stopwatch, region_id) = (Stopwatch::start(self.arrived), ctx.region_id);
        let response = match context::check(&ctx, self.cluster_id) {
            Err(abort) => A::refused(KeyError { abort, ..Default::default() }),
            Ok(()) => {
                let running = self.walks.run_as(quota.client(), Kind::Write, work(self.store.clone(), ctx));
                // Boxed, so that this rare path does not enlarge the future of every batched command.
                match stopwatch.time(Box::pin(panics::catch(name, running)).as_mut()).await {
                    Ok(result) => result.unwrap_or_else(A::failed),
                    Err(message) => panics::response(message),
                }
            }
        };
        self.metrics.finish(name, region_id, &stopwatch, response.is_misplaced());
        response
    }

    /// Runs a command on the calling thread, or in the blocking pool if it would delay other requests for too long.
    async fn run_inline_or_offload<C: Rpc>(&self, ctx: Context, request: C, quota: &Arc<AnswerRoom>) -> ResponseOf<C> {
        if request.describe().keys.len() <= INLINE_KEYS {
            match self.try_inline(&ctx, &request, &**quota).await {
                Err(storage::Error::ManyRecords) => {}
                result => return self.store.respond(&ctx, result),
            }
        }
        Box::pin(self.run_offloaded(ctx, request, quota.clone())).await
    }

    /// Fails with `ManyRecords` if the command would occupy the calling thread for too long.
    async fn try_inline<C: Rpc>(
        &self,
        ctx: &Context,
        request: &C,
        quota: &dyn MemoryQuota,
    ) -> storage::Result<ResponseOf<C>> {
        let mut running = pin!(self.store.try_run(ctx, request.clone(), quota));
        poll_fn(|cx| with_scan_limit(INLINE_RECORDS, || running.as_mut().poll(cx))).await
    }

    async fn run_offloaded<C: Rpc>(&self, ctx: Context, request: C, quota: Arc<AnswerRoom>) -> ResponseOf<C> {
        let (store, client) = (self.store.clone(), quota.client());
        let running = Box::pin(async move { store.run(&ctx, request, &*quota).await });
        let on_timeout = |_| match <C as AnyCommand>::KIND.writes() {
            true => {
                Err(storage::Error::Undetermined { reason: format!("the command took more than {LONGEST_WALK:?}") })
            }
            false => Err(deadline_exceeded()),
        };
        let kind = if <C as AnyCommand>::KIND.writes() { Kind::Write } else { Kind::Read };
        let result = tokio::time::timeout(LONGEST_WALK, self.walks.run_as(client, kind, running)).await;
        result.unwrap_or_else(on_timeout).unwrap_or_else(ResponseOf::<C>::failed)
    }

    async fn run_scan<C: Rpc>(&self, ctx: Context, request: C, quota: Arc<AnswerRoom>) -> ResponseOf<C> {
        let ctx = &ctx;
        let scan = async {
            if const { matches!(C::NAME, metrics::Command::KvBatchGet) }
                && (1..=INLINE_GETS).contains(&request.describe().keys.len())
            {
                // Boxed, so that the other commands do not compile this future.
                match self.try_inline(ctx, &request, &Inline(quota.clone())).boxed().await {
                    Err(storage::Error::ManyRecords) => quota.restart(),
                    result => return result,
                }
            }
            if let Some(scan) = (&request as &dyn Any).downcast_ref::<ScanRequest>()
                && scan.limit <= INLINE_PAIRS
                && scan.sample_step <= 1
            {
                let prepared = self.store.prepare(ctx, request.clone()).await?;
                match with_step_limit(|| prepared.execute(&Inline(quota.clone()))) {
                    Err(storage::Error::ManyRecords) => quota.restart(),
                    result => return result,
                }
            }
            let permit = self.walks.turn(quota.client()).await?;
            let prepared = self.store.prepare(ctx, request).await?;
            let (_awaited, quota) = (Awaited(&quota), quota.clone());
            permit.walk(move || prepared.execute(&*quota)).await?
        };
        let limit = match ctx.max_execution_duration_ms {
            0 => LONGEST_WALK,
            millis => LONGEST_WALK.min(Duration::from_millis(millis)),
        };
        let result = tokio::time::timeout(limit, scan).await.unwrap_or_else(|_| Err(deadline_exceeded()));
        if C::IS_LOAD {
            quota.keys.report(self.load_sink.as_ref(), ctx.region_id);
        }
        self.store.respond(ctx, result)
    }
}

#[cfg(test)]
mod tests {
    use std::sync::{Mutex, mpsc};

    use futures_util::future::join_all;
    use prost::Message as _;
    use proto::coprocessor::{KeyRange, Request};
    use proto::tipb;
    use storage::mvcc::{Key, Write, WriteKind};
    use storage::{Cf, Durability, Engine as _, MemEngine, WriteBatch};

    use super::super::answers::AnswerMemory;
    use super::super::walks::AT_A_TIME;
    use super::*;
    use crate::test_storage::{Hooks, TestStorage};

    /// Blocks the thread of each read of region 7 until it receives a message.
    struct Slow(Mutex<mpsc::Receiver<()>>);

    #[tonic::async_trait]
    impl Hooks for Slow {
        async fn before_read(&self, ctx: &Context) -> storage::Result<()> {
            if ctx.region_id == 7 {
                let resumed = self.0.lock().unwrap().recv_timeout(Duration::from_secs(60));
                resumed.map_err(|_| storage::Error::Stopped)?;
            }
            Ok(())
        }
    }

    /// Commands over a slow storage, and a sender that unblocks one read per message.
    #[allow(clippy::disallowed_methods, reason = "the test bounds its messages")]
    fn slow(engine: MemEngine) -> (TxnCommands<TestStorage>, mpsc::Sender<()>, Arc<AnswerMemory>) {
        let (resume, resumed) = mpsc::channel();
        let storage = TestStorage::new(engine).with_hooks(Arc::new(Slow(Mutex::new(resumed))));
        let metrics = Arc::new(Metrics::new());
        let memory = AnswerMemory::new(1 << 20, &metrics);
        (TxnCommands::new(storage, Limits::default(), 0, Walks::default(), metrics), resume, memory)
    }

    #[tokio::test]
    async fn who_reads_a_key_with_many_records_holds_nobody_up() {
        let (engine, mut records) = (MemEngine::new(), WriteBatch::new());
        for ts in 1..=2 * INLINE_RECORDS as u64 {
            let record = Write::new(if ts == 1 { WriteKind::Delete } else { WriteKind::Rollback }, ts);
            records.put(Cf::Write, Key::new(b"hot").at(ts), record.encode_to_vec());
        }
        engine.write(records, Durability::Sync).unwrap();
        let (commands, resume, memory) = slow(engine);
        let context = Some(Context { region_id: 7, ..Default::default() });
        let hot = GetRequest { context, key: "hot".into(), version: u64::MAX, ..Default::default() };
        let (others, quota) = (commands.clone(), memory.room(None));
        // The first attempt runs inline and stops at the scan limit.
        resume.send(()).unwrap();
        let hot = tokio::spawn(async move { others.run(hot, &quota).await });
        tokio::task::yield_now().await;
        let get = GetRequest { key: "k".into(), version: 9, ..Default::default() };
        assert!(commands.run(get, &memory.room(None)).await.not_found);
        assert!(!hot.is_finished());
        resume.send(()).unwrap();
        assert_eq!(hot.await.unwrap(), GetResponse { not_found: true, ..Default::default() });
    }

    #[tokio::test]
    async fn only_a_long_scan_waits_for_the_pool() {
        let (storage, metrics) = (TestStorage::new(MemEngine::new()), Arc::new(Metrics::new()));
        let memory = AnswerMemory::new(1 << 20, &metrics);
        let raw = super::super::raw::RawCommands::new(storage, Limits::default(), Arc::new(SystemClock), 0, metrics);
        let _all_permits = join_all((0..AT_A_TIME).map(|_| raw.walks.turn(None))).await;
        for (limit, waits) in [(100, false), (INLINE_PAIRS + 1, true)] {
            let (commands, quota) = (raw.transactions(), memory.room(None));
            let scan = commands.run(ScanRequest { limit, version: 9, ..Default::default() }, &quota);
            assert_eq!(scan.now_or_never().is_none(), waits, "{limit} rows");
            let scan = raw.scan(RawScanRequest { limit, ..Default::default() }, &quota);
            assert_eq!(scan.now_or_never().is_none(), waits, "{limit} raw pairs");
        }
    }

    #[tokio::test]
    async fn only_a_large_batch_get_waits_for_the_pool() {
        let (commands, _resume, memory) = slow(MemEngine::new());
        let _all_permits = join_all((0..AT_A_TIME).map(|_| commands.walks.turn(None))).await;
        for (keys, waits) in [(100, false), (INLINE_GETS + 1, true)] {
            let request = BatchGetRequest { keys: vec!["k".into(); keys], version: 9, ..Default::default() };
            let quota = memory.room(None);
            assert_eq!(futures_util::poll!(commands.run(request, &quota)).is_pending(), waits, "{keys} keys");
        }
    }

    #[tokio::test]
    async fn a_batch_get_of_large_values_moves_to_the_pool_and_is_charged_once() {
        let (engine, mut records, key) = (MemEngine::new(), WriteBatch::new(), Key::new(b"k"));
        records.put(Cf::Write, key.at(2), Write::new(WriteKind::Put, 1).encode_to_vec());
        records.put(Cf::Default, key.at(1), vec![0; 400 << 10]);
        engine.write(records, Durability::Sync).unwrap();
        let (commands, ..) = slow(engine);
        let all_permits = join_all((0..AT_A_TIME).map(|_| commands.walks.turn(None))).await;
        let request = BatchGetRequest { keys: vec!["k".into(); 4], version: 9, ..Default::default() };
        let quota = AnswerMemory::new(64 << 20, &Metrics::new()).room(None);
        let mut response = commands.run(request, &quota);
        assert!(futures_util::poll!(&mut response).is_pending());
        drop(all_permits);
        assert_eq!((response.await.pairs.len(), quota.bytes() / (400 << 10)), (4, 4));
    }

    #[tokio::test]
    async fn a_query_ends_when_nobody_waits_for_it_any_more() {
        let (engine, mut records) = (MemEngine::new(), WriteBatch::new());
        for handle in 0..10_000_u64 {
            let row = Write { short_value: Some(Bytes::new()), ..Write::new(WriteKind::Put, 1) };
            let key = Key::new(&[&b"t00000001_r"[..], &handle.to_be_bytes()].concat());
            records.put(Cf::Write, key.at(2), row.encode_to_vec());
        }
        engine.write(records, Durability::Sync).unwrap();
        let (commands, _resume, memory) = slow(engine);
        let scan = tipb::Executor { tbl_scan: Some(Default::default()), ..Default::default() };
        let query = Dag(Request {
            context: Some(Context { max_execution_duration_ms: 100, ..Default::default() }),
            tp: 103,
            data: tipb::DagRequest { executors: vec![scan], ..Default::default() }.encode_to_vec().into(),
            // One billion rows.
            ranges: vec![KeyRange::default(); 100_000],
            start_ts: 9,
        });
        let response = commands.run(query, &memory.room(None)).await;
        assert_eq!(response.region_error.expect("its time is over").message, "deadline is exceeded");
        let all_permits = join_all((0..AT_A_TIME).map(|_| commands.walks.turn(None)));
        assert!(tokio::time::timeout(Duration::from_secs(60), all_permits).await.is_ok(), "it still walks");
    }

    #[tokio::test]
    async fn who_writes_many_keys_holds_nobody_up() {
        let (commands, resume, memory) = slow(MemEngine::new());
        let mutation = |number: usize| Mutation { key: number.to_string().into(), ..Default::default() };
        let prewrite = PrewriteRequest {
            context: Some(Context { region_id: 7, ..Default::default() }),
            mutations: (0..=INLINE_KEYS).map(mutation).collect(),
            start_version: 1,
            ..Default::default()
        };
        let (large, quota) = (commands.clone(), memory.room(None));
        let large = tokio::spawn(async move { large.run(prewrite, &quota).await });
        tokio::task::yield_now().await;
        // Both requests share the runtime's only thread.
        let get = GetRequest { key: "k".into(), version: 9, ..Default::default() };
        assert!(commands.run(get, &memory.room(None)).await.not_found);
        resume.send(()).unwrap();
        assert_eq!(large.await.unwrap(), PrewriteResponse::default());
    }
}
