//! The gRPC service of a store, `tikvpb.Tikv`.
//!
//! | file | RPCs |
//! |---|---|
//! | [`raw`] | `Raw*` |
//! | [`txn`] | `Kv*` |
//! | `pages` | `KvScan` and `RawScan` with a byte limit |
//! | [`batch`] | `BatchCommands` |
//! | [`router`], [`wire`], `unsupported` | the commands of TiKV that stores reject |
//! | `panics` | how a panic fails one command |
//! | `undetermined` | how each client learns of an unknown outcome |
//! | [`split`] | `SplitRegion` |
//! | [`tinysql`] | the RPCs that differ for TinySQL |
//! | [`mod@raft`] | `Raft`, `BatchRaft`, `Snapshot` |
//! | [`deadlock`] | `deadlock.Deadlock` |
//! | [`mod@context`] | the checks on every request's context |
//! | [`region_error`] | how responses carry the errors of raw commands |
//! | [`answers`] | the memory quota for responses |
//! | [`requests`] | the memory quota for requests |
//! | [`incoming`] | the memory quota for streams between stores |
//! | `stalls` | which stalled connections are closed |
//! | [`walks`] | the limit on concurrent scans |
//! | `feedback` | `GetHealthFeedback` |
//! | [`health`] | the standard health service |
//!
//! A request runs on the task that HTTP/2 spawned for it, on a thread of the async runtime; no thread is parked for it.
//! Point reads access the engine on that thread, because offloading costs more than the read; scans and checksums go to
//! the blocking pool. An unsupported RPC fails with UNIMPLEMENTED and a message that says so.

pub mod answers;
pub mod batch;
pub mod context;
pub mod deadlock;
mod delete_range;
mod destroy;
mod feedback;
mod guarded_deletion;
pub mod health;
pub mod incoming;
mod pages;
mod panics;
pub mod raft;
pub mod raw;
mod read_load;
pub mod region_error;
pub mod requests;
pub mod router;
pub mod shares;
mod snapshot_storage;
pub mod split;
pub(crate) mod stalls;
pub mod tinysql;
mod ttl_guard;
pub mod txn;
mod undetermined;
mod unsupported;
pub mod walks;
pub mod wire;

#[cfg(test)]
mod large_answers;
#[cfg(test)]
mod protocol_tests;
#[cfg(test)]
mod tests;

use std::sync::Arc;

use coprocessor::Dag;
use proto::Extended;
use proto::extpb::RawWriteExt;
use proto::kvrpcpb::*;
use proto::raft_serverpb::{Done, RaftMessage, SnapshotChunk};
use proto::tikvpb::tikv_server::Tikv;
use proto::tikvpb::{BatchCommandsRequest, BatchRaftMessage};
use storage::ext::async_commit::Timestamps;
use storage::ext::lock_wait::LockWaits;
use storage::kv::AnyStorage;
use tonic::{Request, Response, Status, Streaming};

use crate::metrics::Metrics;
use crate::snapshots::SnapshotTraffic;
use crate::stop::StopSignal;
use answers::{AnswerMemory, Unsent};
use batch::BatchStream;
use feedback::Feedback;
use raft::{RaftInbox, RaftReceiver};
use raw::RawCommands;
use split::RegionSplitter;
use tinysql::TinySql;
use txn::{RegionRpc, Rpc, TxnCommands};
use undetermined::ClientLibrary;
use wire::Batch;

/// Result of an RPC.
type RpcResult<T> = Result<Response<T>, Status>;

/// The service of one store, whose commands run on `S`.
pub struct TikvService<S: AnyStorage> {
    raw: RawCommands<S>,
    txn: TxnCommands<S>,
    pub(crate) response_memory: Arc<AnswerMemory>,
    raft: RaftReceiver,
    splitter: Arc<dyn RegionSplitter>,
    batch_concurrency: usize,
    metrics: Arc<Metrics>,
    stop: StopSignal,
    snapshots: Option<SnapshotTraffic>,
    client: Option<client::Client>,
    feedback: Arc<Feedback>,
    store_id: u64,
}

impl<S: AnyStorage> TikvService<S> {
    /// Creates a service that ends its streams at `stop` and runs up to `batch_concurrency` commands of a stream
    /// concurrently. `response_memory` is the memory quota for responses. `inbox` receives what other stores send.
    pub fn new(
        raw: RawCommands<S>,
        response_memory: Arc<AnswerMemory>,
        inbox: impl RaftInbox + RegionSplitter,
        batch_concurrency: usize,
        metrics: Arc<Metrics>,
        stop: StopSignal,
    ) -> Self {
        let inbox = Arc::new(inbox);
        let raft = RaftReceiver::new(inbox.clone(), metrics.clone(), stop.clone());
        Self {
            txn: raw.transactions(),
            raw,
            response_memory,
            raft,
            splitter: inbox,
            batch_concurrency,
            metrics,
            stop,
            snapshots: None,
            client: None,
            feedback: Arc::new(Feedback::new(0)),
            store_id: 0,
        }
    }

    /// Accepts snapshots from other stores.
    pub fn with_snapshots(self, snapshots: SnapshotTraffic) -> Self {
        Self { snapshots: Some(snapshots), ..self }
    }

    /// Configures transactions for a cluster, see [`TxnCommands::in_cluster`].
    pub fn with_transactions(self, timestamps: Arc<dyn Timestamps>, waits: LockWaits) -> Self {
        Self { txn: self.txn.in_cluster(timestamps, waits), ..self }
    }

    /// Sets the client that `UnsafeDestroyRange` uses to reach all regions, and that announces range deletions.
    pub fn with_client(mut self, client: client::Client) -> Self {
        self.txn.range_deletions = Some(Arc::new(client::RangeDeletionAnnouncer::new(client.clone())));
        Self { client: Some(client), ..self }
    }

    /// Sets the store id for health feedback. `UnsafeDestroyRange` starts with the regions that this store leads.
    pub fn with_store_id(self, store_id: u64) -> Self {
        Self { feedback: Arc::new(Feedback::new(store_id)), store_id, ..self }
    }

    /// The service for the RPCs that differ for TinySQL.
    pub fn for_tinysql(&self) -> TinySql<S> {
        TinySql::new(self.txn.clone(), self.response_memory.clone())
    }

    /// The transactional commands.
    pub fn transactions(&self) -> &TxnCommands<S> {
        &self.txn
    }

    /// Serves a `BatchCommands` stream.
    fn batch_stream<Q: Batch>(&self, request: Request<Streaming<Q>>) -> Response<BatchStream<S, Q>> {
        let stream = BatchStream::new(
            request,
            (self.raw.clone(), self.txn.clone()),
            self.response_memory.clone(),
            self.batch_concurrency,
            self.metrics.clone(),
            self.stop.clone(),
        )
        .with_feedback(self.feedback.clone());
        let unsent = stream.unsent().clone();
        let mut response = Response::new(stream);
        response.extensions_mut().insert(unsent);
        response
    }

    /// Serves a compare-and-swap, which is applied at most once if it has a write id.
    async fn swap_once(&self, request: Request<Extended<RawCasRequest, RawWriteExt>>) -> RpcResult<RawCasResponse> {
        let (quota, library) = (self.response_memory.room(request.remote_addr()), ClientLibrary::of(&request));
        let Extended { base, extra } = request.into_inner();
        let response = self.raw.for_write(extra.id).compare_and_swap(base, &quota).await;
        Ok(Unsent::response(library.compare_and_swap(response), quota))
    }

    /// Serves a transactional command.
    async fn kv<C: Rpc>(&self, request: Request<C>) -> RpcResult<txn::ResponseOf<C>> {
        let quota = self.response_memory.room(request.remote_addr());
        Ok(Unsent::response(self.txn.run(request.into_inner(), &quota).await, quota))
    }

    /// Serves a command that can commit a transaction.
    async fn kv_committing<C: Rpc>(&self, request: Request<C>) -> RpcResult<txn::ResponseOf<C>> {
        let (quota, library) = (self.response_memory.room(request.remote_addr()), ClientLibrary::of(&request));
        Ok(Unsent::response(library.unary(self.txn.run(request.into_inner(), &quota).await)?, quota))
    }

    /// Serves a region-wide command.
    async fn kv_region_wide<C: RegionRpc>(&self, request: Request<C>) -> RpcResult<C::Response> {
        let quota = self.response_memory.room(request.remote_addr());
        Ok(Response::new(self.txn.run_on_region(request.into_inner(), &quota).await))
    }
}

fn unimplemented<T>(name: &str) -> RpcResult<T> {
    Err(Status::unimplemented(format!("{name} is not supported by this server")))
}

#[tonic::async_trait]
impl<S: AnyStorage> Tikv for TikvService<S> {
    type BatchCommandsStream = BatchStream<S>;

    async fn raw_get(&self, request: Request<RawGetRequest>) -> RpcResult<RawGetResponse> {
        let quota = self.response_memory.room(request.remote_addr());
        Ok(Unsent::response(self.raw.get(request.into_inner(), &quota).await, quota))
    }

    async fn raw_batch_get(&self, request: Request<RawBatchGetRequest>) -> RpcResult<RawBatchGetResponse> {
        let quota = self.response_memory.room(request.remote_addr());
        Ok(Unsent::response(self.raw.batch_get(request.into_inner(), &quota).await, quota))
    }

    async fn raw_put(&self, request: Request<RawPutRequest>) -> RpcResult<RawPutResponse> {
        Ok(Response::new(self.raw.put(request.into_inner()).await))
    }

    async fn raw_batch_put(&self, request: Request<RawBatchPutRequest>) -> RpcResult<RawBatchPutResponse> {
        Ok(Response::new(self.raw.batch_put(request.into_inner()).await))
    }

    async fn raw_delete(&self, request: Request<RawDeleteRequest>) -> RpcResult<RawDeleteResponse> {
        Ok(Response::new(self.raw.delete(request.into_inner()).await))
    }

    async fn raw_batch_delete(&self, request: Request<RawBatchDeleteRequest>) -> RpcResult<RawBatchDeleteResponse> {
        Ok(Response::new(self.raw.batch_delete(request.into_inner()).await))
    }

    async fn raw_scan(&self, request: Request<RawScanRequest>) -> RpcResult<RawScanResponse> {
        let quota = self.response_memory.room(request.remote_addr());
        Ok(Unsent::response(self.raw.scan(request.into_inner(), &quota).await, quota))
    }

    async fn raw_delete_range(&self, request: Request<RawDeleteRangeRequest>) -> RpcResult<RawDeleteRangeResponse> {
        Ok(Response::new(self.raw.delete_range(request.into_inner()).await))
    }

    async fn raw_batch_scan(&self, request: Request<RawBatchScanRequest>) -> RpcResult<RawBatchScanResponse> {
        let quota = self.response_memory.room(request.remote_addr());
        Ok(Unsent::response(self.raw.batch_scan(request.into_inner(), &quota).await, quota))
    }

    async fn raw_get_key_ttl(&self, request: Request<RawGetKeyTtlRequest>) -> RpcResult<RawGetKeyTtlResponse> {
        Ok(Response::new(self.raw.get_key_ttl(request.into_inner()).await))
    }

    async fn raw_compare_and_swap(&self, request: Request<RawCasRequest>) -> RpcResult<RawCasResponse> {
        self.swap_once(request.map(Extended::from)).await
    }

    async fn raw_checksum(&self, request: Request<RawChecksumRequest>) -> RpcResult<RawChecksumResponse> {
        Ok(Response::new(self.raw.checksum_for(request.remote_addr(), request.into_inner()).await))
    }

    async fn batch_commands(&self, request: Request<Streaming<BatchCommandsRequest>>) -> RpcResult<BatchStream<S>> {
        Ok(self.batch_stream(request))
    }

    async fn raft(&self, request: Request<Streaming<RaftMessage>>) -> RpcResult<Done> {
        self.raft.raft(request).await
    }

    async fn batch_raft(&self, request: Request<Streaming<BatchRaftMessage>>) -> RpcResult<Done> {
        self.raft.batch_raft(request).await
    }

    async fn snapshot(&self, request: Request<Streaming<SnapshotChunk>>) -> RpcResult<Done> {
        match &self.snapshots {
            Some(snapshots) => self.raft.snapshot(snapshots, request).await,
            None => unimplemented("Snapshot"),
        }
    }

    async fn get_health_feedback(
        &self,
        _request: Request<GetHealthFeedbackRequest>,
    ) -> RpcResult<GetHealthFeedbackResponse> {
        let health_feedback = Some(self.feedback.report(std::time::Instant::now(), || self.metrics.short_writes()));
        Ok(Response::new(GetHealthFeedbackResponse { health_feedback, region_error: None }))
    }

    async fn coprocessor(
        &self,
        request: Request<proto::coprocessor::Request>,
    ) -> RpcResult<proto::coprocessor::Response> {
        self.kv(request.map(Dag)).await
    }

    async fn kv_get(&self, request: Request<GetRequest>) -> RpcResult<GetResponse> {
        self.kv(request).await
    }

    async fn kv_scan(&self, request: Request<ScanRequest>) -> RpcResult<ScanResponse> {
        self.kv(request).await
    }

    async fn kv_prewrite(&self, request: Request<PrewriteRequest>) -> RpcResult<PrewriteResponse> {
        self.kv_committing(request).await
    }

    async fn kv_flush(&self, request: Request<FlushRequest>) -> RpcResult<FlushResponse> {
        self.kv(request).await
    }

    async fn kv_buffer_batch_get(&self, request: Request<BufferBatchGetRequest>) -> RpcResult<BufferBatchGetResponse> {
        self.kv(request).await
    }

    /// In TiKV this request fills a cache. Here the primary key alone determines the status of a transaction.
    async fn broadcast_txn_status(
        &self,
        _request: Request<BroadcastTxnStatusRequest>,
    ) -> RpcResult<BroadcastTxnStatusResponse> {
        Ok(Response::new(BroadcastTxnStatusResponse {}))
    }

    async fn kv_pessimistic_lock(
        &self,
        request: Request<PessimisticLockRequest>,
    ) -> RpcResult<PessimisticLockResponse> {
        self.kv(request).await
    }

    async fn kv_pessimistic_rollback(
        &self,
        request: Request<PessimisticRollbackRequest>,
    ) -> RpcResult<PessimisticRollbackResponse> {
        self.kv(request).await
    }

    async fn kv_txn_heart_beat(&self, request: Request<TxnHeartBeatRequest>) -> RpcResult<TxnHeartBeatResponse> {
        self.kv(request).await
    }

    async fn kv_check_txn_status(&self, request: Request<CheckTxnStatusRequest>) -> RpcResult<CheckTxnStatusResponse> {
        self.kv(request).await
    }

    async fn kv_check_secondary_locks(
        &self,
        request: Request<CheckSecondaryLocksRequest>,
    ) -> RpcResult<CheckSecondaryLocksResponse> {
        self.kv(request).await
    }

    async fn kv_commit(&self, request: Request<CommitRequest>) -> RpcResult<CommitResponse> {
        self.kv_committing(request).await
    }

    async fn kv_cleanup(&self, request: Request<CleanupRequest>) -> RpcResult<CleanupResponse> {
        self.kv(request).await
    }

    async fn kv_batch_get(&self, request: Request<BatchGetRequest>) -> RpcResult<BatchGetResponse> {
        self.kv(request).await
    }

    async fn kv_batch_rollback(&self, request: Request<BatchRollbackRequest>) -> RpcResult<BatchRollbackResponse> {
        self.kv(request).await
    }

    async fn kv_scan_lock(&self, request: Request<ScanLockRequest>) -> RpcResult<ScanLockResponse> {
        self.kv(request).await
    }

    async fn kv_resolve_lock(&self, request: Request<ResolveLockRequest>) -> RpcResult<ResolveLockResponse> {
        self.kv(request).await
    }

    async fn kv_gc(&self, request: Request<GcRequest>) -> RpcResult<GcResponse> {
        self.kv_region_wide(request).await
    }

    async fn kv_prepare_flashback_to_version(
        &self,
        request: Request<PrepareFlashbackToVersionRequest>,
    ) -> RpcResult<PrepareFlashbackToVersionResponse> {
        self.kv_region_wide(request).await
    }

    async fn kv_flashback_to_version(
        &self,
        request: Request<FlashbackToVersionRequest>,
    ) -> RpcResult<FlashbackToVersionResponse> {
        self.kv_region_wide(request).await
    }

    async fn kv_delete_range(&self, request: Request<DeleteRangeRequest>) -> RpcResult<DeleteRangeResponse> {
        let quota = self.response_memory.room(request.remote_addr());
        Ok(Response::new(self.txn.delete_range(request.into_inner(), &quota).await))
    }

    async fn unsafe_destroy_range(
        &self,
        request: Request<UnsafeDestroyRangeRequest>,
    ) -> RpcResult<UnsafeDestroyRangeResponse> {
        let Some(client) = &self.client else { return unimplemented("UnsafeDestroyRange") };
        let UnsafeDestroyRangeRequest { context, start_key, end_key } = request.into_inner();
        let context = context.unwrap_or_default();
        let is_v2 = context.api_version() == ApiVersion::V2;
        let destroyed = match self.txn.check_context(&context) {
            Ok(()) => destroy::destroy_range(client, self.store_id, is_v2, start_key, end_key).await,
            Err(error) => Err(error),
        };
        let error = destroyed.err().unwrap_or_default();
        Ok(Response::new(UnsafeDestroyRangeResponse { error, ..Default::default() }))
    }

    async fn split_region(&self, request: Request<SplitRegionRequest>) -> RpcResult<SplitRegionResponse> {
        let request = request.into_inner();
        if let Some(Err(abort)) = request.context.as_ref().map(|ctx| self.txn.check_context(ctx)) {
            let errors = vec![KeyError { abort, ..Default::default() }];
            return Ok(Response::new(SplitRegionResponse { errors, ..Default::default() }));
        }
        Ok(Response::new(split::split_region(&*self.splitter, request).await))
    }

    async fn read_index(&self, _request: Request<ReadIndexRequest>) -> RpcResult<ReadIndexResponse> {
        unimplemented("ReadIndex")
    }

    async fn mvcc_get_by_key(&self, request: Request<MvccGetByKeyRequest>) -> RpcResult<MvccGetByKeyResponse> {
        self.kv(request).await
    }

    async fn mvcc_get_by_start_ts(
        &self,
        request: Request<MvccGetByStartTsRequest>,
    ) -> RpcResult<MvccGetByStartTsResponse> {
        self.kv(request).await
    }

    async fn check_leader(&self, _request: Request<CheckLeaderRequest>) -> RpcResult<CheckLeaderResponse> {
        unimplemented("CheckLeader")
    }

    /// Clients request the safe timestamp of all keys every two seconds. It is also valid for any narrower range.
    async fn get_store_safe_ts(&self, _request: Request<StoreSafeTsRequest>) -> RpcResult<StoreSafeTsResponse> {
        Ok(Response::new(StoreSafeTsResponse { safe_ts: self.txn.store().safe_ts() }))
    }
}
