//! The storage below the commands of a store.
//!
//! All commands are generic over their storage. This is one type for both kinds of server, so that they are compiled once.
//! Every error of a replicated storage passes [`confine`] here, so that it shows no keyspace the keys of another.

use futures_util::FutureExt;
use proto::{kvrpcpb, metapb};
use raftstore::{RaftStorage, Router};
use storage::keyspace::confine;
use storage::txn::concurrency::Concurrency;
use storage::txn::in_memory_locks::InMemoryLocks;
use storage::{CasOutcome, CompareAndSwap, Engine, Held, Modify, RegionReader, Standalone, Storage};

use crate::blocking::in_pool;

/// See the module.
#[derive(Clone)]
pub(super) enum NodeStorage<E: Engine> {
    /// Of a member of a cluster.
    Replicated(RaftStorage<E>),
    /// Of a server on its own.
    Standalone(Pooled<E>),
}

impl<E: Engine> NodeStorage<E> {
    /// The regions behind `router`.
    pub(super) fn replicated(router: Router<E>) -> Self {
        Self::Replicated(RaftStorage::new(router))
    }

    /// `engine` itself.
    pub(super) fn standalone(engine: E) -> Self {
        Self::Standalone(Pooled { inner: Standalone::new(engine) })
    }
}

impl<E: Engine> Storage for NodeStorage<E> {
    type Reader = E::Snapshot;

    async fn reader(&self, ctx: &kvrpcpb::Context) -> storage::Result<RegionReader<E::Snapshot>> {
        match self {
            Self::Replicated(storage) => storage.reader(ctx).await.map_err(|error| confine(ctx, error)),
            Self::Standalone(storage) => storage.reader(ctx).await,
        }
    }

    async fn replica_reader(&self, ctx: &kvrpcpb::Context, ts: u64) -> storage::Result<RegionReader<E::Snapshot>> {
        match self {
            Self::Replicated(storage) => storage.replica_reader(ctx, ts).await.map_err(|error| confine(ctx, error)),
            Self::Standalone(storage) => storage.reader(ctx).await,
        }
    }

    fn own_reader(&self, ctx: &kvrpcpb::Context) -> storage::Result<Option<RegionReader<E::Snapshot>>> {
        match self {
            Self::Replicated(storage) => storage.own_reader(ctx).map_err(|error| confine(ctx, error)),
            Self::Standalone(storage) => storage.own_reader(ctx),
        }
    }

    fn together(&self) -> Self {
        match self {
            Self::Replicated(storage) => Self::Replicated(storage.together()),
            Self::Standalone(_) => self.clone(),
        }
    }

    fn in_flashback(&self, start_ts: u64) -> Self {
        match self {
            Self::Replicated(storage) => Self::Replicated(storage.in_flashback(start_ts)),
            Self::Standalone(_) => self.clone(),
        }
    }

    async fn close_to_others(&self, ctx: &kvrpcpb::Context, flashback: Option<u64>) -> storage::Result<()> {
        match self {
            Self::Replicated(storage) => {
                storage.close_to_others(ctx, flashback).await.map_err(|error| confine(ctx, error))
            }
            Self::Standalone(storage) => storage.close_to_others(ctx, flashback).await,
        }
    }

    async fn write_holding(&self, ctx: &kvrpcpb::Context, modifies: Vec<Modify>, held: Held) -> storage::Result<()> {
        match self {
            Self::Replicated(storage) => {
                storage.write_holding(ctx, modifies, held).await.map_err(|error| confine(ctx, error))
            }
            Self::Standalone(storage) => storage.write_holding(ctx, modifies, held).await,
        }
    }

    async fn compare_and_swap(&self, ctx: &kvrpcpb::Context, cas: CompareAndSwap) -> storage::Result<CasOutcome> {
        match self {
            Self::Replicated(storage) => storage.compare_and_swap(ctx, cas).await.map_err(|error| confine(ctx, error)),
            Self::Standalone(storage) => storage.compare_and_swap(ctx, cas).await,
        }
    }

    fn in_memory_locks(&self) -> InMemoryLocks {
        match self {
            Self::Replicated(storage) => storage.in_memory_locks(),
            Self::Standalone(storage) => storage.in_memory_locks(),
        }
    }

    fn features(&self) -> storage::Features {
        match self {
            Self::Replicated(storage) => storage.features(),
            Self::Standalone(storage) => storage.features(),
        }
    }

    fn concurrency(&self) -> Concurrency {
        match self {
            Self::Replicated(storage) => storage.concurrency(),
            Self::Standalone(storage) => storage.concurrency(),
        }
    }

    fn on_damage(&self, region_id: u64, peer: metapb::Peer, error: storage::Error) -> storage::Error {
        match self {
            Self::Replicated(storage) => storage.on_damage(region_id, peer, error),
            Self::Standalone(storage) => storage.on_damage(region_id, peer, error),
        }
    }
}

/// [`Standalone`] with its writes, which wait for the disk, moved off the threads of the async runtime. The engine joins the
/// syncs of writes that are under way at the same time.
#[derive(Clone)]
pub(super) struct Pooled<E: Engine> {
    inner: Standalone<E>,
}

impl<E: Engine> Pooled<E> {
    async fn in_pool<T, F, W>(&self, work: W) -> storage::Result<T>
    where
        T: Send + 'static,
        F: Future<Output = storage::Result<T>>,
        W: FnOnce(Standalone<E>) -> F + Send + 'static,
    {
        let inner = self.inner.clone();
        let run = move || work(inner).now_or_never().expect("invariant: the standalone store never waits for a task");
        in_pool(run).await?
    }
}

impl<E: Engine> Storage for Pooled<E> {
    type Reader = E::Snapshot;

    async fn reader(&self, ctx: &kvrpcpb::Context) -> storage::Result<RegionReader<E::Snapshot>> {
        self.inner.reader(ctx).await
    }

    async fn write_holding(&self, ctx: &kvrpcpb::Context, modifies: Vec<Modify>, held: Held) -> storage::Result<()> {
        let ctx = ctx.clone();
        self.in_pool(|inner| async move { inner.write_holding(&ctx, modifies, held).await }).await
    }

    async fn compare_and_swap(&self, ctx: &kvrpcpb::Context, cas: CompareAndSwap) -> storage::Result<CasOutcome> {
        let ctx = ctx.clone();
        self.in_pool(|inner| async move { inner.compare_and_swap(&ctx, cas).await }).await
    }
}
