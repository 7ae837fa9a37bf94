//! [`Client`], and the transport on which it runs the logic of `client-core`.

use std::collections::{BTreeMap, BTreeSet};
use std::error::Error as _;
use std::pin::Pin;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, PoisonError, RwLock};
use std::time::{Duration, Instant};

use bytes::Bytes;
use client_core::bulk::{PageRequest, PageResponse};
use client_core::call::{Incoming, Outgoing};
use client_core::{Answer, Call, Cluster, Located, Sender, Unreachable};
use proto::codec::{self, Codec};
use proto::kvrpcpb::{RawCasRequest, RawCasResponse, ScanRequest, ScanResponse};
use proto::kvrpcpb::{RawGetKeyTtlRequest, RawGetKeyTtlResponse, RawScanRequest, RawScanResponse};
use proto::metapb::{Store, StoreLabel};
use proto::tikvpb::tikv_client::TikvClient;
use security::Security;
use slog::Logger;
use tokio::sync::{Mutex, watch};
use tonic::client::Grpc;
use tonic::codegen::http::uri::PathAndQuery;

use crate::BoxFuture;
use crate::discovery::Endpoints;
use crate::error::Result;
use crate::scheduler_client::SchedulerClient;
use crate::store_links::{Link, Links, StoreChannel};

/// The default timeout of a call.
const PATIENCE: Duration = Duration::from_secs(20);
/// Enough for several commits on disks whose syncs take seconds.
const SLOW_DISK_GRACE: Duration = Duration::from_secs(25);
/// How long a call waits for the current address of a store whose last address is known.
const ADDRESS_WAIT: Duration = Duration::from_millis(500);

/// Reads and writes keys without transactions. Get one from [`Client::raw`].
///
/// **[`client_core::RawClient`] documents all methods.** They fail with [`CallError`](crate::CallError). A call on
/// several keys is not atomic.
///
/// ```no_run
/// # async fn example(client: client::Client) -> Result<(), client::CallError> {
/// use bytes::Bytes;
/// use tokio_stream::StreamExt;
///
/// let raw = client.raw();
/// raw.batch_put([("user/1", "Ada"), ("user/2", "Bob")]).await?;
/// raw.put_with_ttl("session/1", "expires in a minute", 60).await?;
///
/// let swap = raw.compare_and_swap("owner", None, "Ada").await?;
/// if !swap.is_done {
///     println!("already owned by {:?}", swap.previous);
/// }
///
/// // All keys with the prefix `user/`: `0` is the byte after `/`.
/// let mut users = Box::pin(raw.scan(Bytes::from("user/")..Bytes::from("user0")));
/// while let Some((key, value)) = users.try_next().await? {
///     println!("{key:?} = {value:?}");
/// }
/// # Ok(())
/// # }
/// ```
pub type RawClient = client_core::RawClient<Stores>;
/// Starts a [`Transaction`] or a [`Snapshot`]. Get one from [`Client::transactions`].
///
/// **[`client_core::TxnClient`] documents all methods.** Most applications need only
/// [`transact`](client_core::TxnClient::transact), which commits a closure's work and reruns it after a conflict:
///
/// ```no_run
/// # async fn example(client: client::Client, name: String) -> Result<(), client::CallError> {
/// let transactions = client.transactions();
/// transactions
///     .transact(client::Mode::OPTIMISTIC, |txn| {
///         // The closure may run several times, so each run gets its own copy.
///         let name = name.clone();
///         Box::pin(async move {
///             txn.insert(format!("name/{name}"), "user/1").await?;
///             txn.put("user/1", name).await
///         })
///     })
///     .await?;
/// # Ok(())
/// # }
/// ```
pub type TxnClient = client_core::TxnClient<Stores>;
/// A transaction with snapshot isolation. Get one from a [`TxnClient`].
///
/// **[`client_core::Transaction`] documents all methods.** It reads the data at its start timestamp, and buffers its
/// writes until the [`commit`](client_core::Transaction::commit). Snapshot isolation allows write skew, so
/// [`lock`](client_core::Transaction::lock) every key that a decision depends on.
///
/// ```no_run
/// # async fn example(client: client::Client) -> Result<(), client::CallError> {
/// use client::{CallError, Mode};
///
/// let mut txn = client.transactions().begin(Mode::OPTIMISTIC).await?;
/// if let Some(text) = txn.get("draft").await? {
///     txn.delete("draft").await?;
///     txn.put("published", text).await?;
/// }
/// match txn.commit().await {
///     Ok(ts) => println!("committed at {ts}"),
///     Err(CallError::Undetermined(cause)) => println!("possibly committed: {cause}"),
///     Err(error) if error.is_retryable() => println!("not committed, begin again: {error}"),
///     Err(error) => return Err(error),
/// }
/// # Ok(())
/// # }
/// ```
pub type Transaction = client_core::Transaction<Stores>;
/// A consistent, read-only view of the transactional data at one timestamp. Get one from a [`TxnClient`].
///
/// **[`client_core::Snapshot`] documents all methods.** Its reads fail once garbage collection has passed its
/// timestamp, by default after ten minutes. [`Client::hold_own_safe_point`] prevents that.
///
/// ```no_run
/// # async fn example(client: client::Client) -> Result<(), Box<dyn std::error::Error>> {
/// // Read from the replicas in this zone. They return the same data as the leaders.
/// client.set_location(&[("zone", "a")]).await?;
/// let snapshot = client.transactions().reading_from(client::Replica::Nearest).snapshot().await?;
/// for (seat, guest) in snapshot.batch_get(["seat/1", "seat/2"]).await? {
///     println!("{seat:?} is booked for {guest:?}");
/// }
/// # Ok(())
/// # }
/// ```
pub type Snapshot = client_core::Snapshot<Stores>;

/// A client of a cluster, and the entry point of this [crate]. Clones share their connections and region cache.
///
/// It works on the data outside all keyspaces (API V1). [`in_keyspace`](Self::in_keyspace) returns one for a keyspace.
#[derive(Clone)]
pub struct Client {
    sender: Sender<Stores>,
}

impl Client {
    /// Connects to a cluster. Its reads and writes have a timeout of 20 seconds.
    ///
    /// Pass the `host:port` addresses of all schedulers as a `Vec<String>`, or as [`Endpoints`] for TLS. The client
    /// finds their leader, and connects to each store on first use.
    ///
    /// # Errors
    /// Those of [`SchedulerClient::connect`]. The call does not wait for a cluster to start.
    pub async fn connect(endpoints: impl Into<Endpoints>, logger: Logger) -> Result<Self> {
        Self::connect_with(endpoints, PATIENCE, logger).await
    }

    /// Like [`connect`](Self::connect), with `patience` as the [timeout](crate#retries-and-timeouts) of each call.
    /// Connecting, and a call of [`scheduler`](Self::scheduler), gets at least one second.
    ///
    /// # Errors
    /// Those of [`connect`](Self::connect).
    pub async fn connect_with(endpoints: impl Into<Endpoints>, patience: Duration, logger: Logger) -> Result<Self> {
        let endpoints = endpoints.into().with_forwarding().without_empty_minority().with_timeout(patience);
        let security = endpoints.security().clone();
        let scheduler = SchedulerClient::connect(endpoints, logger).await?;
        Ok(Self::with_scheduler(scheduler, security, patience))
    }

    /// Creates a client over an existing connection to the scheduler. `security` applies to the connections to stores,
    /// and `patience` is the timeout of each read and write.
    pub fn with_scheduler(scheduler: SchedulerClient, security: Security, patience: Duration) -> Self {
        let (directory, reloading, place, commits, waits_for_transfers) = Default::default();
        let stores = Stores {
            scheduler,
            links: Links::new(security),
            directory,
            reloading,
            place,
            commits,
            waits_for_transfers,
            began: Instant::now(),
        };
        Self { sender: Sender::new(Arc::new(stores), patience) }
    }

    /// A client for the keyspace with this id, or with `None` for the data outside all keyspaces. It shares this one's
    /// connections and region cache, and sends no request: unlike [`in_keyspace`](Self::in_keyspace), it does not check
    /// that the keyspace exists and is enabled.
    pub fn in_keyspace_id(&self, id: Option<u32>) -> Self {
        Self { sender: self.sender.clone().in_keyspace(id) }
    }

    /// A client whose calls stop retrying at their timeout, but wait for responses for 25 seconds longer. With a short
    /// timeout, it reports an outage early and still works on slow disks.
    #[must_use]
    pub fn tolerating_slow_disks(&self) -> Self {
        Self { sender: self.sender.clone().with_grace(SLOW_DISK_GRACE) }
    }

    /// Lets the calls of this client and its clones outlast their timeout, for up to ten minutes, while a request
    /// or response may still be crossing a slow link. It suits a tool whose user has not chosen a timeout.
    pub fn wait_for_transfers(&self) {
        self.sender.cluster().waits_for_transfers.store(true, Ordering::Relaxed);
    }

    /// The id of its keyspace; `None` for API V1.
    pub fn keyspace_id(&self) -> Option<u32> {
        self.sender.keyspace()
    }

    /// The raw API, which reads and writes keys without transactions.
    pub fn raw(&self) -> RawClient {
        RawClient::new(self.sender.clone())
    }

    /// The transactional API, which starts transactions and snapshots.
    pub fn transactions(&self) -> TxnClient {
        TxnClient::new(self.sender.clone())
    }

    /// Waits until no committed transaction is still unlocking its keys in the background. Call it before the program
    /// exits: otherwise readers and change feeds must resolve those locks, which delays them but loses nothing.
    pub async fn finish_commits(&self) {
        self.sender.cluster().commits.closed().await;
    }

    /// Sets the client's location as store labels, such as `[("zone", "a")]`. A store that has all of these labels
    /// counts as nearby: see [`Replica`](crate::Replica).
    ///
    /// # Errors
    /// The scheduler does not respond.
    pub async fn set_location(&self, labels: &[(&str, &str)]) -> Result<()> {
        let stores = self.sender.cluster();
        let labels =
            labels.iter().map(|(key, value)| StoreLabel { key: (*key).to_owned(), value: (*value).to_owned() });
        *stores.place.write().unwrap_or_else(PoisonError::into_inner) = labels.collect();
        stores.load_directory().await
    }

    /// Loads all regions, or those of the client's keyspace, into the region cache. Returns their number.
    ///
    /// # Errors
    /// [`CallError::TimedOut`](crate::CallError::TimedOut) if the scheduler does not know the region of some keys.
    pub async fn warm_up(&self) -> client_core::Result<usize> {
        let mut count = 0;
        // Without a keyspace the two spans are the same.
        for (start, end) in BTreeSet::from([self.sender.raw_layout().span(), self.sender.txn_layout().span()]) {
            count += self.sender.regions_between(&start, &end).await?.len();
        }
        Ok(count)
    }

    /// Looks up a region and its leader by id, in the cache or else at the scheduler. `None` if neither knows it.
    ///
    /// # Errors
    /// The scheduler does not respond.
    pub async fn region(&self, id: u64) -> Result<Option<Located>> {
        let (regions, stores) = (self.sender.regions(), self.sender.cluster());
        if let Some(known) = regions.locate_id(id, stores.now()) {
            return Ok(Some((known.meta().clone(), known.leader())));
        }
        let found = stores.scheduler.get_region_by_id(id).await?.and_then(located);
        regions.learn(found.clone(), stores.now(), stores.random());
        Ok(found)
    }

    pub(crate) fn sender(&self) -> &Sender<Stores> {
        &self.sender
    }

    /// The client of the scheduler, for cluster metadata and administration.
    pub fn scheduler(&self) -> &SchedulerClient {
        &self.sender.cluster().scheduler
    }
}

/// The transport of a [`Client`]: it implements [`Cluster`] with gRPC and tokio.
///
/// Applications meet it only as the type parameter in aliases such as [`RawClient`].
pub struct Stores {
    scheduler: SchedulerClient,
    links: Links,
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
}

impl Stores {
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
    ) -> BoxFuture<'_, Result<RawCasResponse, Unreachable>> {
        Box::pin(self.unary(store, |mut rpc| async move { rpc.raw_compare_and_swap(request).await }))
    }

    fn scan_regions(&self, start: Bytes, end: Bytes, limit: u32) -> BoxFuture<'_, Result<Vec<proto::pdpb::Region>>> {
        Box::pin(async move { self.scheduler.scan_regions(&start, &end, limit).await })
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
        call(self.channel(store).await?).await.map(tonic::Response::into_inner).map_err(|status| Unreachable {
            reason: status.message().to_owned(),
            is_unsent: could_not_connect(&status),
            is_final: matches!(status.code(), tonic::Code::OutOfRange | tonic::Code::PermissionDenied),
        })
    }
}

/// Whether a call has failed because its channel had lost the connection and found no other one: then it has not left.
fn could_not_connect(status: &tonic::Status) -> bool {
    std::iter::successors(status.source(), |error| (*error).source()).any(|error| error.is::<tonic::ConnectError>())
}

fn located(known: proto::pdpb::Region) -> Option<Located> {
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
        let found = self.scan_regions(start, end, limit).await.map_err(|error| {
            let is_final = matches!(
                error,
                crate::Error::Status { code: tonic::Code::PermissionDenied, .. } | crate::Error::ClusterMismatch { .. }
            );
            Unreachable { is_final, ..Unreachable::unsent(error) }
        })?;
        Ok(found.into_iter().filter_map(located).collect())
    }

    async fn timestamp(&self) -> Result<u64, Unreachable> {
        let ts = self.scheduler.timestamps.get(1).await.map_err(Unreachable::unsent)?;
        Ok(kv_types::timestamp::timestamp(ts.physical as u64, ts.logical as u64))
    }

    async fn send<C: Call>(&self, store: u64, call: C) -> Result<C::Answer, Unreachable> {
        let incoming = match call.into_outgoing() {
            Outgoing::Batched(command) => Incoming::Batched(self.store(store).await?.stream.send(command).await?),
            Outgoing::Swap(request) => Incoming::Swap(self.compare_and_swap(store, request).await?),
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
