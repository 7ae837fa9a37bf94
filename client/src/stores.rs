//! [`Stores`]: the gRPC transport on which a client runs the logic of `client-core`.
//!
//! Owner: shared by a client and its clones. Invariant: it sends each request once; retries belong to `client-core`.

use std::collections::BTreeMap;
use std::error::Error as _;
use std::panic::{RefUnwindSafe, UnwindSafe};
use std::pin::Pin;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, PoisonError, RwLock};
use std::time::{Duration, Instant};

use bytes::Bytes;
use client_core::bulk::{PageRequest, PageResponse};
use client_core::call::{Incoming, Outgoing};
use client_core::{Answer, Call, Cluster, Event, Located, Unreachable};
use proto::Extended;
use proto::codec::{self, Codec};
use proto::extpb::{RawWriteExt, WriteId};
use proto::kvrpcpb::{RawCasRequest, RawCasResponse, ScanRequest, ScanResponse, TxnHeartBeatRequest};
use proto::kvrpcpb::{RawGetKeyTtlRequest, RawGetKeyTtlResponse, RawScanRequest, RawScanResponse};
use proto::metapb::{Store, StoreLabel};
use proto::tikvpb::batch_commands_request::request::Cmd as Request;
use proto::tikvpb::batch_commands_response::response::Cmd as Response;
use proto::tikvpb::tikv_client::TikvClient;
use security::Security;
use tokio::sync::{Mutex, watch};
use tonic::client::Grpc;
use tonic::codegen::http::uri::PathAndQuery;

use crate::BoxFuture;
use crate::change_feed::Hubs;
use crate::counters::SharedCounters;
use crate::down_stores::DownStores;
use crate::error::Result;
use crate::scheduler_client::SchedulerClient;
use crate::session_clock::SessionClock;
use crate::store_links::{Link, Links, StoreChannel};

/// How long a call waits for the current address of a store whose last address is known.
const ADDRESS_WAIT: Duration = Duration::from_millis(500);

/// The transport of a [`Client`](crate::Client): it implements [`Cluster`] with gRPC and tokio.
///
/// Applications meet it only as the type parameter in aliases such as [`RawClient`](crate::RawClient).
pub struct Stores {
    scheduler: SchedulerClient,
    links: Links,
    pub(crate) feeds: Hubs,
    session_clock: SessionClock,
    /// All stores, as the scheduler has last named them.
    directory: Arc<RwLock<BTreeMap<u64, Store>>>,
    /// Held by the task that reloads the directory.
    reloading: Arc<Mutex<()>>,
    waits_for_transfers: AtomicBool,
    /// Where the program is.
    place: RwLock<Vec<StoreLabel>>,
    /// Each running background commit holds a receiver.
    commits: watch::Sender<()>,
    began: Instant,
    down: DownStores,
    pub(crate) counters: SharedCounters,
}

// Part of the released API. The compiler does not infer them because of `reloading`, which guards no data.
impl UnwindSafe for Stores {}
impl RefUnwindSafe for Stores {}

impl Stores {
    pub(crate) fn new(scheduler: SchedulerClient, security: Security) -> Self {
        let (directory, reloading, place, commits, waits_for_transfers) = Default::default();
        Self {
            scheduler,
            links: Links::new(security),
            feeds: Hubs::default(),
            session_clock: SessionClock::default(),
            directory,
            reloading,
            place,
            commits,
            waits_for_transfers,
            began: Instant::now(),
            down: DownStores::default(),
            counters: SharedCounters::default(),
        }
    }

    pub(crate) fn wait_for_transfers(&self) {
        self.waits_for_transfers.store(true, Ordering::Relaxed);
    }

    pub(crate) async fn finish_commits(&self) {
        self.commits.closed().await;
    }

    pub(crate) async fn set_location(&self, labels: Vec<StoreLabel>) -> Result<()> {
        *self.place.write().unwrap_or_else(PoisonError::into_inner) = labels;
        self.load_directory().await
    }

    pub(crate) fn scheduler(&self) -> &SchedulerClient {
        &self.scheduler
    }

    /// Where a store is now. Without the scheduler, where it was: most do not move, and the leader of a region may have died together with it.
    fn address(&self, id: u64) -> BoxFuture<'_, Result<String, Unreachable>> {
        Box::pin(async move {
            let is_known = self.directory.read().unwrap_or_else(PoisonError::into_inner).contains_key(&id);
            let loaded = if is_known { self.reload_directory().await } else { self.load_directory().await };
            let reason = match loaded {
                Ok(()) => format!("the cluster has no store {id}"),
                Err(error) if error.is_retryable() => error.to_string(),
                Err(error) => {
                    let is_final = matches!(error, crate::Error::ClusterMismatch { .. });
                    return Err(Unreachable { is_final, ..Unreachable::unsent(error) });
                }
            };
            let directory = self.directory.read().unwrap_or_else(PoisonError::into_inner);
            directory.get(&id).map(|store| store.address.clone()).ok_or_else(|| Unreachable::unsent(reason))
        })
    }

    fn load_directory(&self) -> BoxFuture<'static, Result<()>> {
        let (scheduler, directory) = (self.scheduler.clone(), self.directory.clone());
        Box::pin(async move {
            let stores = scheduler.get_all_stores().await?.into_iter().map(|store| (store.id, store));
            *directory.write().unwrap_or_else(PoisonError::into_inner) = stores.collect();
            Ok(())
        })
    }

    /// Waits only briefly, so that a silent scheduler does not use up the call's time. A late result serves a retry.
    async fn reload_directory(&self) -> Result<()> {
        let reload = async {
            let (turn, load) = (self.reloading.clone().lock_owned().await, self.load_directory());
            let task = tokio::spawn(async move {
                let _turn = turn;
                load.await
            });
            task.await.unwrap_or(Ok(()))
        };
        tokio::time::timeout(ADDRESS_WAIT, reload).await.unwrap_or(Ok(()))
    }

    /// The link to a store that has not failed, or is healthy again.
    async fn store(&self, id: u64) -> Result<Link, Unreachable> {
        let link = match self.links.get(id) {
            Some(link) if !link.stream.is_broken() => link,
            broken => self.links.open(id, &self.address(id).await?, broken.is_some())?,
        };
        let search =
            |_: &Unreachable| self.links.search(id, &self.directory.read().unwrap_or_else(PoisonError::into_inner));
        link.stream.health().await.inspect_err(search)?;
        Ok(link)
    }

    /// A connection to a store for something that lasts.
    pub(crate) async fn connect(&self, store: u64) -> Result<StoreChannel, Unreachable> {
        self.store(store).await?.route.connect().await.map_err(Unreachable::unsent)
    }

    /// Sends a request that has no place in `BatchCommands`, once.
    pub(crate) async fn unary<A, F>(
        &self,
        store: u64,
        call: impl FnOnce(TikvClient<StoreChannel>) -> F,
    ) -> Result<A, Unreachable>
    where
        F: Future<Output = Result<tonic::Response<A>, tonic::Status>>,
    {
        self.on_channel(store, |channel| call(TikvClient::new(channel).max_decoding_message_size(usize::MAX))).await
    }

    /// Like [`unary`](Self::unary), for messages that the generated client does not know.
    async fn extended<Q: codec::Outgoing, A: codec::Incoming>(
        &self,
        store: u64,
        path: &'static str,
        request: Q,
    ) -> Result<A, Unreachable> {
        let call = |channel| async move {
            let mut grpc = Grpc::new(channel).max_decoding_message_size(usize::MAX);
            let not_ready = |error| tonic::Status::unknown(format!("the connection is not ready: {error}"));
            grpc.ready().await.map_err(not_ready)?;
            grpc.unary(tonic::Request::new(request), PathAndQuery::from_static(path), Codec::<Q, A>::default()).await
        };
        self.on_channel(store, call).await
    }

    fn compare_and_swap(
        &self,
        store: u64,
        request: RawCasRequest,
        id: Option<WriteId>,
    ) -> BoxFuture<'_, Result<RawCasResponse, Unreachable>> {
        let request = Extended { base: request, extra: RawWriteExt::from(id) };
        Box::pin(self.extended(store, "/tikvpb.Tikv/RawCompareAndSwap", request))
    }

    /// Sends a transaction's heartbeat on a connection of its own, where it cannot queue behind data.
    fn heartbeat(&self, store: u64, request: TxnHeartBeatRequest) -> BoxFuture<'_, Result<Response, Unreachable>> {
        Box::pin(async move {
            let link = self.store(store).await?;
            let channel =
                link.heartbeats.get_or_try_init(|| link.route.connect()).await.map_err(Unreachable::unsent)?;
            let response = TikvClient::new(channel.clone()).kv_txn_heart_beat(request).await;
            Ok(Response::TxnHeartBeat(response.map_err(failed_call)?.into_inner()))
        })
    }

    fn scan_regions(&self, start: Bytes, end: Bytes, limit: u32) -> BoxFuture<'_, Result<Vec<proto::pdpb::Region>>> {
        Box::pin(async move {
            // A client that knows a region must be able to write to it without the scheduler.
            let lookup = self.scheduler.scan_regions(&start, &end, limit);
            tokio::join!(lookup, self.session_clock.time(&self.scheduler)).0
        })
    }

    /// The store's connection for unary calls, which is opened on first use.
    fn channel(&self, store: u64) -> BoxFuture<'_, Result<StoreChannel, Unreachable>> {
        Box::pin(async move {
            let store = self.store(store).await?;
            let dial = || async { store.route.connect().await };
            store.channel.get_or_try_init(dial).await.cloned().map_err(Unreachable::unsent)
        })
    }

    async fn on_channel<A, F>(&self, store: u64, call: impl FnOnce(StoreChannel) -> F) -> Result<A, Unreachable>
    where
        F: Future<Output = Result<tonic::Response<A>, tonic::Status>>,
    {
        call(self.channel(store).await?).await.map(tonic::Response::into_inner).map_err(failed_call)
    }
}

fn failed_call(status: tonic::Status) -> Unreachable {
    Unreachable {
        reason: status.message().to_owned(),
        is_unsent: could_not_connect(&status) || status.metadata().contains_key(proto::WAS_DRAINED),
        is_final: matches!(status.code(), tonic::Code::OutOfRange | tonic::Code::PermissionDenied),
    }
}

fn failed_lookup(error: crate::Error) -> Unreachable {
    let is_final = matches!(
        error,
        crate::Error::Status { code: tonic::Code::PermissionDenied, .. } | crate::Error::ClusterMismatch { .. }
    );
    Unreachable { is_final, ..Unreachable::unsent(error) }
}

/// Whether a call has failed because its channel had lost the connection and found no other one: then it has not left.
fn could_not_connect(status: &tonic::Status) -> bool {
    std::iter::successors(status.source(), |error| (*error).source()).any(|error| error.is::<tonic::ConnectError>())
}

pub(crate) fn located(known: proto::pdpb::Region) -> Option<Located> {
    Some((known.region?, known.leader.filter(|peer| peer.store_id != 0)))
}

impl Cluster for Stores {
    fn cluster_id(&self) -> u64 {
        self.scheduler.cluster_id()
    }

    async fn regions(&self, start: Bytes, limit: u32) -> Result<Vec<Located>, Unreachable> {
        self.regions_in(start, Bytes::new(), limit).await
    }

    async fn regions_in(&self, start: Bytes, end: Bytes, limit: u32) -> Result<Vec<Located>, Unreachable> {
        Ok(self.regions_and_down_peers(start, end, limit).await?.0)
    }

    async fn regions_and_down_peers(
        &self,
        start: Bytes,
        end: Bytes,
        limit: u32,
    ) -> Result<(Vec<Located>, Vec<u64>), Unreachable> {
        let found = self.scan_regions(start, end, limit).await.map_err(failed_lookup)?;
        let down = found.iter().flat_map(|region| &region.down_peers).filter_map(|down| Some(down.peer?.id)).collect();
        Ok((found.into_iter().filter_map(located).collect(), down))
    }

    async fn timestamp(&self) -> Result<u64, Unreachable> {
        let ts = self.scheduler.timestamps.get(1).await.map_err(Unreachable::unsent)?;
        Ok(kv_types::timestamp::timestamp(ts.physical as u64, ts.logical as u64))
    }

    async fn session_time(&self) -> Result<Option<Duration>, Unreachable> {
        self.session_clock.time(&self.scheduler).await.map_err(failed_lookup)
    }

    async fn has_blind_writes(&self) -> bool {
        self.session_clock.format(&self.scheduler).await.is_ok_and(|format| format >= proto::format::BLIND_WRITES)
    }

    async fn wait_for_connection(&self, store: u64) -> Result<(), Unreachable> {
        if self.links.is_connected(store) {
            return Ok(());
        }
        Box::pin(async { self.store(store).await?.stream.connection().await }).await
    }

    async fn send<C: Call>(&self, store: u64, call: C) -> Result<C::Answer, Unreachable> {
        let id = call.write_id();
        let incoming = match call.into_outgoing() {
            Outgoing::Batched(Request::TxnHeartBeat(request)) => {
                Incoming::Batched(self.heartbeat(store, request).await?)
            }
            Outgoing::Batched(command) => {
                let stream = match self.links.ready_stream(store) {
                    Some(stream) => stream,
                    None => Box::pin(self.store(store)).await?.stream,
                };
                Incoming::Batched(stream.send(command, id).await?)
            }
            Outgoing::Swap(request) => Incoming::Swap(self.compare_and_swap(store, request, id).await?),
        };
        let other = "the response type does not match the request".to_owned();
        C::Answer::from_incoming(incoming).ok_or(Unreachable { reason: other, is_unsent: false, is_final: true })
    }

    async fn scan_page(
        &self,
        store: u64,
        request: PageRequest<ScanRequest>,
    ) -> Result<PageResponse<ScanResponse>, Unreachable> {
        self.extended(store, "/tikvpb.Tikv/KvScan", request).await
    }

    async fn raw_scan_page(
        &self,
        store: u64,
        request: PageRequest<RawScanRequest>,
    ) -> Result<PageResponse<RawScanResponse>, Unreachable> {
        self.extended(store, "/tikvpb.Tikv/RawScan", request).await
    }

    async fn raw_key_ttl(&self, store: u64, request: RawGetKeyTtlRequest) -> Result<RawGetKeyTtlResponse, Unreachable> {
        self.unary(store, |mut rpc| async move { rpc.raw_get_key_ttl(request).await }).await
    }

    fn is_elsewhere(&self, store: u64) {
        self.links.forget(store);
    }

    fn is_near(&self, store: u64) -> bool {
        let place = self.place.read().unwrap_or_else(PoisonError::into_inner);
        let is_there = |store: &Store| place.iter().all(|label| store.labels.contains(label));
        !place.is_empty()
            && self.directory.read().unwrap_or_else(PoisonError::into_inner).get(&store).is_some_and(is_there)
    }

    async fn down_stores(&self) -> Vec<u64> {
        self.down.get(&self.scheduler).await
    }

    fn observe(&self, event: Event) {
        self.counters.add(event);
    }

    fn now(&self) -> Duration {
        self.began.elapsed()
    }

    async fn sleep(&self, time: Duration) {
        tokio::time::sleep(time).await;
    }

    fn timer(&self, time: Duration) -> impl Future<Output = ()> + Send {
        tokio::time::sleep(time)
    }

    fn is_transferring(&self, store: u64, waited: Duration) -> bool {
        self.waits_for_transfers.load(Ordering::Relaxed)
            && self.links.get(store).is_some_and(|link| link.route.path().is_transferring(waited))
    }

    fn spawn(&self, work: Pin<Box<dyn Future<Output = ()> + Send>>) {
        tokio::spawn(work);
    }

    fn spawn_commit(&self, work: Pin<Box<dyn Future<Output = ()> + Send>>) {
        let running = self.commits.subscribe();
        tokio::spawn(async move {
            work.await;
            drop(running);
        });
    }

    fn random(&self) -> u64 {
        rand::random()
    }
}
