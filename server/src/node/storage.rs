//! The storage below the commands of a store.
//!
//! All commands are generic over their storage. This is one type for both kinds of server, so that they are compiled once.
//! Every error of a replicated storage passes [`confine`] here, so that it shows no keyspace the keys of another.

use std::time::Duration;

use futures_util::FutureExt;
use proto::{kvrpcpb, metapb};
use raftstore::{RaftStorage, Router};
use storage::ext::keyspace::confine;
use storage::ext::stages::{self, Stage};
use storage::ext::watchdog::{Expiry, Wait, Watchdog};
use storage::ext::{Replica, SharedState, Unreplicated};
use storage::kv::{KvStorage, ReadFrom, Scope, WriteGuard};
use storage::{CasOutcome, CompareAndSwap, Engine, Modify, RegionReader, Standalone};

use crate::blocking::in_pool;

/// How long a command of a standalone store waits for its write, or for its keys.
const STANDALONE_WAIT: Duration = Duration::from_secs(12);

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

impl<E: Engine> KvStorage for NodeStorage<E> {
    type Reader = E::Snapshot;

    async fn reader(&self, ctx: &kvrpcpb::Context, from: ReadFrom) -> storage::Result<RegionReader<E::Snapshot>> {
        match self {
            Self::Replicated(storage) => storage.reader(ctx, from).await.map_err(|error| confine(ctx, error)),
            Self::Standalone(storage) => storage.reader(ctx, from).await,
        }
    }

    async fn write(
        &self,
        ctx: &kvrpcpb::Context,
        modifies: Vec<Modify>,
        guard: Option<WriteGuard>,
    ) -> storage::Result<()> {
        match self {
            Self::Replicated(storage) => storage.write(ctx, modifies, guard).await.map_err(|error| confine(ctx, error)),
            Self::Standalone(storage) => storage.write(ctx, modifies, guard).await,
        }
    }

    async fn compare_and_swap(&self, ctx: &kvrpcpb::Context, cas: CompareAndSwap) -> storage::Result<CasOutcome> {
        match self {
            Self::Replicated(storage) => storage.compare_and_swap(ctx, cas).await.map_err(|error| confine(ctx, error)),
            Self::Standalone(storage) => storage.compare_and_swap(ctx, cas).await,
        }
    }

    fn scoped(&self, scope: Scope) -> Self {
        match self {
            Self::Replicated(storage) => Self::Replicated(storage.scoped(scope)),
            Self::Standalone(_) => self.clone(),
        }
    }

    fn replica(&self) -> impl Replica<Self::Reader> {
        self
    }
}

impl<E: Engine> Replica<E::Snapshot> for &NodeStorage<E> {
    fn shared_state(&self) -> SharedState {
        match self {
            NodeStorage::Replicated(storage) => storage.replica().shared_state(),
            NodeStorage::Standalone(storage) => storage.replica().shared_state().with_watchdog(FixedLimit),
        }
    }

    fn local_reader(&self, ctx: &kvrpcpb::Context) -> storage::Result<Option<RegionReader<E::Snapshot>>> {
        match self {
            NodeStorage::Replicated(storage) => {
                storage.replica().local_reader(ctx).map_err(|error| confine(ctx, error))
            }
            NodeStorage::Standalone(storage) => storage.replica().local_reader(ctx),
        }
    }

    async fn set_flashback(&self, ctx: &kvrpcpb::Context, start_ts: Option<u64>) -> storage::Result<()> {
        match self {
            NodeStorage::Replicated(storage) => {
                storage.replica().set_flashback(ctx, start_ts).await.map_err(|error| confine(ctx, error))
            }
            NodeStorage::Standalone(storage) => storage.replica().set_flashback(ctx, start_ts).await,
        }
    }

    fn on_corruption(&self, region_id: u64, peer: metapb::Peer, error: storage::Error) -> storage::Error {
        match self {
            NodeStorage::Replicated(storage) => storage.replica().on_corruption(region_id, peer, error),
            NodeStorage::Standalone(storage) => storage.replica().on_corruption(region_id, peer, error),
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
        // The write goes on after a timeout, and keeps its latches.
        // Boxed, so that the timer does not enlarge the future of every command, in a cluster too.
        let limited = Box::pin(tokio::time::timeout(STANDALONE_WAIT, in_pool(run)));
        let written = stages::during(Stage::Sync, limited).await;
        written.map_err(|_| storage::Error::Undetermined {
            reason: format!("the store's disk has not responded within {STANDALONE_WAIT:?}"),
        })??
    }
}

/// The watchdog of a standalone store.
struct FixedLimit;

impl Watchdog for FixedLimit {
    fn watch(&self, _region_id: u64, _wait: Wait) -> Expiry {
        Box::pin(tokio::time::sleep(STANDALONE_WAIT).map(|()| {
            storage::Error::server_is_busy("earlier writes of these keys have not finished; check the store's disk")
        }))
    }
}

impl<E: Engine> KvStorage for Pooled<E> {
    type Reader = E::Snapshot;

    async fn reader(&self, ctx: &kvrpcpb::Context, from: ReadFrom) -> storage::Result<RegionReader<E::Snapshot>> {
        self.inner.reader(ctx, from).await
    }

    async fn write(
        &self,
        ctx: &kvrpcpb::Context,
        modifies: Vec<Modify>,
        guard: Option<WriteGuard>,
    ) -> storage::Result<()> {
        let ctx = ctx.clone();
        self.in_pool(|inner| async move { inner.write(&ctx, modifies, guard).await }).await
    }

    async fn compare_and_swap(&self, ctx: &kvrpcpb::Context, cas: CompareAndSwap) -> storage::Result<CasOutcome> {
        let ctx = ctx.clone();
        self.in_pool(|inner| async move { inner.compare_and_swap(&ctx, cas).await }).await
    }

    fn scoped(&self, _scope: Scope) -> Self {
        self.clone()
    }

    fn replica(&self) -> impl Replica<Self::Reader> {
        Unreplicated::default()
    }
}

#[cfg(test)]
mod tests {
    use std::pin::pin;

    use futures_util::poll;
    use storage::{Error, MemEngine};

    use super::*;

    #[allow(clippy::disallowed_methods, reason = "the test bounds its messages")]
    #[tokio::test(start_paused = true)]
    async fn a_standalone_store_with_a_hung_disk_responds() {
        let pooled = Pooled { inner: Standalone::new(MemEngine::new()) };
        let (_resume, hung) = std::sync::mpsc::channel::<()>();
        let mut write = pin!(pooled.in_pool(|_| async move { Ok(hung.recv()) }));
        let watchdog = NodeStorage::Standalone(pooled.clone()).replica().shared_state().watchdog;
        let mut latch = watchdog.unwrap().watch(0, Wait::Keys);
        assert!(poll!(&mut write).is_pending() && poll!(&mut latch).is_pending());
        tokio::time::advance(2 * STANDALONE_WAIT).await;
        assert!(matches!(latch.await, Error::Region(error) if error.server_is_busy.is_some()));
        assert!(matches!(write.now_or_never(), Some(Err(Error::Undetermined { .. }))));
    }
}
