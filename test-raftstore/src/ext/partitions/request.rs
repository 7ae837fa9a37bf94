//! The requests of a trial: a write and a read of one key, raw or transactional, through the code that serves clients in production.
//!
//! Owner: the trial, which polls the futures. They run after all other clients have finished, and use keys and timestamps of their own.

use std::future::{Future, ready};
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use bytes::Bytes;
use proto::kvrpcpb::{Context, GetRequest, Mutation, Op, PrewriteRequest};
use proto::metapb::Region;
use raftstore::raft_storage::no_timestamp;
use raftstore::region::contains_key;
use raftstore::{RaftStorage, Router};
use storage::ext::async_commit::Timestamps;
use storage::kv::{AnyStorage, ReadFrom};
use storage::mvcc::{Key, timestamp};
use storage::raw::{Limits, Unlimited};
use storage::txn::TxnStore;
use storage::{Cf, Error, Modify, Reader};

use crate::show::Show;
use crate::sim::disk::SimDisk;

/// The key of a request, which also decides its kind.
#[derive(Clone, Debug)]
pub enum Target {
    Raw(Bytes),
    Transactional(Bytes),
}

impl Target {
    /// One of each kind in the region, as far as its range has room for them.
    pub fn all_in(region: &Region) -> Vec<Self> {
        let after = |start: &[u8]| Bytes::from([start, b"\0trial"].concat());
        let user_start = match region.start_key.is_empty() {
            true => Some(Bytes::new()),
            false => Key::from_encoded(&region.start_key).to_user().ok(),
        };
        let transactional = user_start.map(|start| Self::Transactional(after(&start)));
        let all = transactional.into_iter().chain([Self::Raw(after(&region.start_key))]);
        all.filter(|target| contains_key(region, &target.routing_key())).collect()
    }

    /// For traces and reports.
    pub fn describe(&self) -> String {
        match self {
            Self::Raw(key) => format!("raw key {}", key.show()),
            Self::Transactional(key) => format!("transactional key {}", key.show()),
        }
    }

    /// What region boundaries are compared with.
    pub fn routing_key(&self) -> Bytes {
        match self {
            Self::Raw(key) => key.clone(),
            Self::Transactional(key) => Key::new(key).encoded().clone(),
        }
    }
}

/// Timestamps above all that the run has used. Each is ten seconds after the last, so a store has to check every transaction with the scheduler,
/// as it must after a few seconds of a partition.
#[derive(Clone, Default)]
pub struct Oracle(Arc<AtomicU64>);

impl Oracle {
    fn next(&self) -> u64 {
        const DAY_MS: u64 = 24 * 60 * 60 * 1000;
        timestamp(DAY_MS + 10_000 * self.0.fetch_add(1, Ordering::Relaxed), 0)
    }
}

/// A store's source of timestamps; `None` if the store cannot reach the scheduler.
struct StoreTimestamps(Option<Oracle>);

impl Timestamps for StoreTimestamps {
    fn take(&self) -> Pin<Box<dyn Future<Output = storage::Result<u64>> + Send + '_>> {
        let unreachable = || no_timestamp("the link is cut");
        Box::pin(ready(self.0.as_ref().map(Oracle::next).ok_or_else(unreachable)))
    }
}

/// A request that a store is working on.
pub type Response = Pin<Box<dyn Future<Output = storage::Result<()>>>>;

/// Writes the target's key on a store, and reads it back.
pub fn send(target: Target, ctx: Context, router: Router<SimDisk>, oracle: Oracle, has_scheduler: bool) -> Response {
    let storage = RaftStorage::new(router);
    // S-ONCE requires that no value is written twice.
    let value = Bytes::from(format!("trial {}", oracle.next()));
    match target {
        Target::Raw(key) => Box::pin(async move {
            storage
                .write(&ctx, vec![Modify::Put { cf: Cf::Raw, key: key.clone(), value: value.clone() }], None)
                .await?;
            let read = storage.reader(&ctx, ReadFrom::Leader).await?.reader.get(Cf::Raw, &key)?;
            require(read == Some(value), &read)
        }),
        Target::Transactional(key) => Box::pin(async move {
            let timestamps = Arc::new(StoreTimestamps(has_scheduler.then(|| oracle.clone())));
            let store = TxnStore::new(storage, Limits::default()).with_timestamps(timestamps);
            let put = Mutation { op: Op::Put as i32, key: key.clone(), value: value.clone(), ..Default::default() };
            let prewrite = PrewriteRequest {
                mutations: vec![put],
                primary_lock: key.clone(),
                start_version: oracle.next(),
                try_one_pc: true,
                ..Default::default()
            };
            let written = store.try_run(&ctx, prewrite, &Unlimited).await?;
            require(written.one_pc_commit_ts > 0, &written)?;
            let get = GetRequest { key, version: oracle.next(), ..Default::default() };
            let read = store.try_run(&ctx, get, &Unlimited).await?;
            require(read.value == value, &read)
        }),
    }
}

fn require(is_expected: bool, response: &impl std::fmt::Debug) -> storage::Result<()> {
    is_expected.then_some(()).ok_or_else(|| Error::Engine { message: format!("unexpected response: {response:?}") })
}
