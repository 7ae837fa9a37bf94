//! [`Client`], and the types of its raw and transactional APIs.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use client_core::{Cluster, Located, Sender};
use proto::metapb::StoreLabel;
use security::Security;
use slog::Logger;

use crate::connection::JOB_PATIENCE;
use crate::counters::Counters;
use crate::discovery::Endpoints;
use crate::error::Result;
use crate::scheduler_client::SchedulerClient;
use crate::stores::{Stores, located};

/// The default timeout of a call.
const PATIENCE: Duration = Duration::from_secs(20);
/// Enough for several commits on disks whose syncs take seconds.
const SLOW_DISK_GRACE: Duration = Duration::from_secs(25);

/// Reads and writes keys without transactions. Get one from [`Client::raw`].
///
/// **[`client_core::RawClient`] documents all methods.** They fail with [`CallError`](crate::CallError). A call on
/// several keys is not atomic.
///
/// ```no_run
/// # async fn example(client: client::Client) -> Result<(), client::CallError> {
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
/// let mut users = Box::pin(raw.scan(client::KeyRange::prefix("user/")));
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

/// The complete interface to a cluster, below [`Database`](crate::Database). Clones share their connections and region
/// cache.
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
        Self { sender: Sender::new(Arc::new(Stores::new(scheduler, security)), patience) }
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
        self.sender.cluster().wait_for_transfers();
    }

    /// A client whose calls have a timeout of one minute, so that a long job outlasts the restart of any member. Calls of
    /// [`scheduler`](Self::scheduler) get that time for this client's clones too, because they share the connection.
    #[must_use]
    pub fn for_long_job(&self) -> Self {
        self.scheduler().connection.serves_long_job.store(true, Ordering::Relaxed);
        Self { sender: self.sender.clone().with_patience(JOB_PATIENCE) }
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
        self.sender.cluster().finish_commits().await;
    }

    /// Sets the client's location as store labels, such as `[("zone", "a")]`. A store that has all of these labels
    /// counts as nearby: see [`Replica`](crate::Replica).
    ///
    /// # Errors
    /// The scheduler does not respond.
    pub async fn set_location(&self, labels: &[(&str, &str)]) -> Result<()> {
        let labels =
            labels.iter().map(|(key, value)| StoreLabel { key: (*key).to_owned(), value: (*value).to_owned() });
        self.sender.cluster().set_location(labels.collect()).await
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
        let found = stores.scheduler().get_region_by_id(id).await?.and_then(located);
        regions.learn(found.clone(), stores.now(), stores.random());
        Ok(found)
    }

    /// The cache hits, reloads and retries of this client and its clones so far.
    pub fn counters(&self) -> Counters {
        self.sender.cluster().counters.read()
    }

    pub(crate) fn sender(&self) -> &Sender<Stores> {
        &self.sender
    }

    /// The client of the scheduler, for cluster metadata and administration.
    pub fn scheduler(&self) -> &SchedulerClient {
        self.sender.cluster().scheduler()
    }
}
