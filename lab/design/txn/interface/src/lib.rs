//! The interface of the transactions project. You implement [`Server`] and [`Transaction`]; the tests provide an
//! [`Engine`] to each server and a [`Cluster`] to each transaction.
//!
//! All code runs on one thread, in virtual time. A task runs without interruption until it reaches an `.await` that is
//! not ready. The specification is `docs/lab/design/txn-spec.md`.

#![deny(missing_docs)]
// The futures never leave their thread, so they need no `Send` bound.
#![allow(async_fn_in_trait)]

pub mod host;
mod tasks;

use std::fmt::Debug;
use std::marker::PhantomData;
use std::rc::Rc;
use std::time::Duration;

pub use bytes::Bytes;
pub use tasks::{Signal, join_all};

/// A number from the timestamp oracle. It orders events, and says nothing about the time of day.
pub type Timestamp = u64;

/// The number of a shard.
pub type ShardId = u64;

/// [`Cluster::call`] waits this long for a response.
pub const CALL_TIMEOUT: Duration = Duration::from_millis(250);

/// For this long after the call of [`Transaction::commit`], a reader must assume that the writer is alive.
pub const LOCK_TTL: Duration = Duration::from_secs(2);

/// A request or a response: any type with `#[derive(Clone, Debug, PartialEq, Eq)]` that holds plain data. The bounds
/// exclude `Rc` and `Arc<Mutex<_>>`, which could not cross a network. The trace shows a message through `Debug`.
pub trait Message: Clone + Debug + Eq + Send + 'static {}

impl<T: Clone + Debug + Eq + Send + 'static> Message for T {}

/// The server of one shard.
pub trait Server: Sized + 'static {
    /// What your client sends.
    type Request: Message;
    /// What your server answers.
    type Response: Message;

    /// Starts the server: on an empty engine at first, and on the same engine after each crash.
    fn start(engine: Engine) -> Self;

    /// Handles a request. Each request that arrives is a new task, so calls overlap.
    async fn handle(&self, request: Self::Request) -> Self::Response;
}

/// The client's side of one transaction. Dropping it before `commit` abandons the transaction.
pub trait Transaction: Sized + 'static {
    /// The server that it talks to.
    type Server: Server;

    /// Begins a transaction that reads the snapshot at `start_ts`. No other transaction has this timestamp.
    fn begin(cluster: Cluster<Self::Server>, start_ts: Timestamp) -> Self;

    /// The value of `key` in the snapshot, overlaid with this transaction's own writes.
    async fn get(&mut self, key: Bytes) -> Option<Bytes>;

    /// The first `limit` keys in `range` for which `get` would return a value, in ascending order, with the values.
    async fn scan(&mut self, range: KeyRange, limit: usize) -> Vec<(Bytes, Bytes)>;

    /// Sets `key` to `value`, which may be empty.
    fn put(&mut self, key: Bytes, value: Bytes);

    /// Removes `key`, whether or not it exists.
    fn delete(&mut self, key: Bytes);

    /// Tries to make all writes visible at one timestamp.
    async fn commit(self) -> Outcome;

    /// Milestone 5: removes from all shards what no transaction with a start timestamp above `safe_point` needs.
    async fn collect_garbage(cluster: Cluster<Self::Server>, safe_point: Timestamp);
}

/// The result of [`Transaction::commit`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Outcome {
    /// All writes are durable, and visible to exactly the transactions that start after this commit timestamp.
    Committed(Timestamp),
    /// No write is visible, now or later.
    Aborted,
    /// The client could not find out which of the two holds.
    Undetermined,
}

/// The keys from `start` up to, but not including, `end`, in the order of byte strings.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct KeyRange {
    /// The first key. The empty key is the smallest.
    pub start: Bytes,
    /// `None` if the range has no upper bound.
    pub end: Option<Bytes>,
}

impl KeyRange {
    /// Whether `key` is in the range.
    pub fn contains(&self, key: &[u8]) -> bool {
        *self.start <= *key && self.end.as_ref().is_none_or(|end| *key < **end)
    }

    /// The keys that are in both ranges, unless there are none.
    pub fn intersect(&self, other: &Self) -> Option<Self> {
        let start = (&self.start).max(&other.start).clone();
        let common = Self { start, end: self.end.iter().chain(&other.end).min().cloned() };
        common.contains(&common.start).then_some(common)
    }
}

/// Changes to an engine, applied in order: a key with its new value, or with `None` to remove it.
pub type Batch = Vec<(Bytes, Option<Bytes>)>;

/// The disk of one shard: an ordered map from byte strings to byte strings.
#[derive(Clone)]
pub struct Engine(Rc<dyn host::Disk>);

impl Engine {
    /// The value of `key`. Reads take no time, and see only writes that have completed.
    pub fn get(&self, key: &[u8]) -> Option<Bytes> {
        self.0.get(key)
    }

    /// The entries at and after `start`, in ascending order. Each `next` reads one entry from the current state.
    pub fn scan(&self, start: &[u8]) -> impl Iterator<Item = (Bytes, Bytes)> + use<> {
        let (disk, mut from) = (self.0.clone(), start.to_vec());
        std::iter::from_fn(move || disk.seek(&from).inspect(|(key, _)| from = [key, &[0][..]].concat()))
    }

    /// Writes a batch, which takes time unless it is empty. At the end, all of it becomes durable and visible at once.
    /// Concurrent writes complete in any order.
    pub async fn write(&self, batch: Batch) {
        self.0.write(batch).await;
    }
}

/// No response arrived within [`CALL_TIMEOUT`]. The server may have handled the request, or may still handle it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Timeout;

/// A client's access to the shards, the oracle and the clock.
pub struct Cluster<S>(Rc<dyn host::Link>, PhantomData<fn() -> S>);

impl<S> Clone for Cluster<S> {
    fn clone(&self) -> Self {
        Self(self.0.clone(), PhantomData)
    }
}

impl<S: Server> Cluster<S> {
    /// The shards in the order of their ranges, which cover all keys and never change.
    pub fn shards(&self) -> &[(ShardId, KeyRange)] {
        self.0.shards()
    }

    /// The shard that stores `key`.
    pub fn shard_of(&self, key: &[u8]) -> ShardId {
        self.shards().iter().find(|(_, range)| range.contains(key)).expect("the shards cover all keys").0
    }

    /// Sends a request once, and waits for the response to it.
    pub async fn call(&self, shard: ShardId, request: S::Request) -> Result<S::Response, Timeout> {
        self.0.call(shard, Rc::new(request)).await.map(|response| host::unpack(&response))
    }

    /// Asks the oracle for a timestamp greater than all that it has issued. This takes time, and never fails.
    pub async fn timestamp(&self) -> Timestamp {
        self.0.timestamp().await
    }

    /// The virtual time since an arbitrary epoch, which can be a century ago. All clients have the same clock.
    pub fn now(&self) -> Duration {
        self.0.now()
    }

    /// Waits for `duration` of virtual time.
    pub async fn sleep(&self, duration: Duration) {
        self.0.sleep(duration).await;
    }

    /// A random number that the seed determines.
    pub fn random(&self) -> u64 {
        self.0.random()
    }

    /// Runs `task` in the background. It outlives the transaction, but stalls and dies with the client.
    pub fn spawn(&self, task: impl Future<Output = ()> + 'static) {
        self.0.spawn(Box::pin(task));
    }
}
