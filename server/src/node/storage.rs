//! The storage on which a store's commands run: replicated in a cluster, or standalone.
//!
//! The commands are generic over their storage. Both kinds of store use this one type, so that they are compiled once.
//!
//! Invariant: every error of a replicated storage passes [`confine`], so that no keyspace sees the keys of another.

use std::sync::Arc;
use std::time::Duration;

use futures_util::FutureExt;
use proto::{kvrpcpb, metapb};
use raftstore::ext::disk::LocalDisk;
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

/// The storage of a store.
#[derive(Clone)]
pub(super) enum NodeStorage<E: Engine> {
    /// In a cluster.
    Replicated(RaftStorage<E>),
    /// With `--standalone`.
    Standalone(Pooled<E>),
}

impl<E: Engine> NodeStorage<E> {
    /// The replicated storage of the regions that `router` reaches.
    pub(super) fn replicated(router: Router<E>) -> Self {
        Self::Replicated(RaftStorage::new(router))
    }

    /// An unreplicated storage in `engine`, whose files are on `disk`.
    pub(super) fn standalone(engine: E, disk: Arc<LocalDisk>) -> Self {
        Self::Standalone(Pooled { inner: Standalone::new(engine), disk })
    }
}

// Not `KvStorage`, whose calls pass the adapters for the traits of earlier releases. A private type needs none.
impl<E: Engine> storage::kv::AnyStorage for NodeStorage<E> {
    type Reader = E::Snapshot;

    async fn reader(&self, ctx: &kvrpcpb::Context, from: ReadFrom) -> storage::Result<RegionReader<E::Snapshot>> {
        match self {
            Self::Replicated(storage) => {
                KvStorage::reader(storage, ctx, from).await.map_err(|error| confine(ctx, error))
            }
            Self::Standalone(storage) => KvStorage::reader(storage, ctx, from).await,
        }
    }

    async fn write(
        &self,
        ctx: &kvrpcpb::Context,
        modifies: Vec<Modify>,
        guard: Option<WriteGuard>,
    ) -> storage::Result<()> {
        match self {
            Self::Replicated(storage) => {
                KvStorage::write(storage, ctx, modifies, guard).await.map_err(|error| confine(ctx, error))
            }
            Self::Standalone(storage) => KvStorage::write(storage, ctx, modifies, guard).await,
        }
    }

    async fn compare_and_swap(&self, ctx: &kvrpcpb::Context, cas: CompareAndSwap) -> storage::Result<CasOutcome> {
        match self {
            Self::Replicated(storage) => {
                KvStorage::compare_and_swap(storage, ctx, cas).await.map_err(|error| confine(ctx, error))
            }
            Self::Standalone(storage) => KvStorage::compare_and_swap(storage, ctx, cas).await,
        }
    }

    fn scoped(&self, scope: Scope) -> Self {
        match self {
            Self::Replicated(storage) => Self::Replicated(KvStorage::scoped(storage, scope)),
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

/// A [`Standalone`] storage that checks the disk space, and waits for its syncs outside the async runtime. Concurrent
/// writes share a sync.
#[derive(Clone)]
pub(super) struct Pooled<E: Engine> {
    inner: Standalone<E>,
    disk: Arc<LocalDisk>,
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
        self.disk.check_write(storage::space::adds_data(ctx, &modifies))?;
        let ctx = ctx.clone();
        self.in_pool(|inner| async move { inner.write(&ctx, modifies, guard).await }).await
    }

    async fn compare_and_swap(&self, ctx: &kvrpcpb::Context, cas: CompareAndSwap) -> storage::Result<CasOutcome> {
        self.disk.check_write(true)?;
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
        let pooled = Pooled { inner: Standalone::new(MemEngine::new()), disk: Arc::default() };
        let (_resume, hung) = std::sync::mpsc::channel::<()>();
        let mut write = pin!(pooled.in_pool(|_| async move { Ok(hung.recv()) }));
        let watchdog = (&NodeStorage::Standalone(pooled.clone())).shared_state().watchdog;
        let mut latch = watchdog.unwrap().watch(0, Wait::Keys);
        assert!(poll!(&mut write).is_pending() && poll!(&mut latch).is_pending());
        tokio::time::advance(2 * STANDALONE_WAIT).await;
        assert!(matches!(latch.await, Error::Region(error) if error.server_is_busy.is_some()));
        assert!(matches!(write.now_or_never(), Some(Err(Error::Undetermined { .. }))));
    }
}
