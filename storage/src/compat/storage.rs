//! The released form of [`KvStorage`], and the links between the two.

use std::mem::ManuallyDrop;

use futures_util::future::Either;
use proto::{kvrpcpb::Context, metapb};

use crate::ext::{Replica, SharedState, async_commit::Concurrency, in_memory_locks::InMemoryLocks};
pub use crate::kv::AnyStorage;
use crate::kv::{KvStorage, ReadFrom, Scope, WriteGuard};
use crate::{CasOutcome, CompareAndSwap, Error, Features, Modify, Reader, RegionReader, Result};

#[deprecated(note = "use `kv::WriteGuard`")]
pub type Held = WriteGuard;

/// A standalone or replicated key-value storage. Clones are handles to the same storage.
///
/// An implementation defines [`Storage::write_holding`], or at least [`Storage::write`]. Each defaults to the other, so
/// a program that writes to a storage with neither fails to build.
///
/// | method | its replacement, which documents it |
/// |---|---|
/// | `reader`, `replica_reader` | [`KvStorage::reader`] with a [`ReadFrom`] |
/// | `write`, `write_holding`; `compare_and_swap` | [`KvStorage::write`]; [`KvStorage::compare_and_swap`] |
/// | `together`, `in_flashback` | [`KvStorage::scoped`] with a [`Scope`] |
/// | `own_reader`, `close_to_others`, `on_damage` | [`Replica`]: `local_reader`, `set_flashback`, `on_corruption` |
/// | `in_memory_locks`, `concurrency`, `features` | the fields of [`Replica::shared_state`] |
///
/// To keep this trait's defaults, return a clone from `scoped` and [`Unreplicated`](crate::ext::Unreplicated) from
/// `replica`. A wrapper forwards both.
#[deprecated(note = "implement `kv::KvStorage` (see this trait's table), and write bounds with `kv::AnyStorage`")]
pub trait Storage: Clone + Send + Sync + 'static {
    type Reader: Reader + Send + Sync + 'static;

    fn reader(&self, ctx: &Context) -> impl Future<Output = Result<RegionReader<Self::Reader>>> + Send;

    fn replica_reader(
        &self,
        ctx: &Context,
        ts: u64,
    ) -> impl Future<Output = Result<RegionReader<Self::Reader>>> + Send {
        let _ = ts;
        self.reader(ctx)
    }

    fn own_reader(&self, ctx: &Context) -> Result<Option<RegionReader<Self::Reader>>> {
        let _ = ctx;
        Ok(None)
    }

    fn together(&self) -> Self {
        self.clone()
    }

    fn in_flashback(&self, start_ts: u64) -> Self {
        let _ = start_ts;
        self.clone()
    }

    fn close_to_others(&self, ctx: &Context, flashback: Option<u64>) -> impl Future<Output = Result<()>> + Send {
        let _ = (ctx, flashback);
        async { Ok(()) }
    }

    fn write(&self, ctx: &Context, modifies: Vec<Modify>) -> impl Future<Output = Result<()>> + Send {
        self.write_holding(ctx, modifies, Box::new(()))
    }

    /// Like [`write`](Self::write), and drops `held` once the write has taken effect or never will, even if the caller
    /// has stopped waiting. A command uses this to keep its latches until then.
    ///
    /// The default calls [`Storage::write`] and drops `held` after it returns. If the caller drops the future while the
    /// write is in flight, the write may still take effect, so the default leaks `held` and the keys stay latched.
    /// Override this method if callers cancel transactional commands.
    fn write_holding(
        &self,
        ctx: &Context,
        modifies: Vec<Modify>,
        held: Held,
    ) -> impl Future<Output = Result<()>> + Send {
        async move {
            let held = ManuallyDrop::new(held);
            let result = self.write(ctx, modifies).await;
            drop(ManuallyDrop::into_inner(held));
            result
        }
    }

    fn compare_and_swap(&self, ctx: &Context, cas: CompareAndSwap) -> impl Future<Output = Result<CasOutcome>> + Send;

    fn in_memory_locks(&self) -> InMemoryLocks {
        InMemoryLocks::default()
    }

    fn concurrency(&self) -> Concurrency {
        Concurrency::default()
    }

    fn features(&self) -> Features {
        Features::default()
    }

    fn on_damage(&self, region_id: u64, peer: metapb::Peer, error: Error) -> Error {
        let _ = (region_id, peer);
        error
    }

    #[doc(hidden)]
    fn compat_reader(
        &self,
        ctx: &Context,
        from: ReadFrom,
    ) -> impl Future<Output = Result<RegionReader<Self::Reader>>> + Send {
        match from {
            ReadFrom::Leader => Either::Left(self.reader(ctx)),
            ReadFrom::Replica { ts } => Either::Right(self.replica_reader(ctx, ts)),
        }
    }

    #[doc(hidden)]
    fn compat_write(
        &self,
        ctx: &Context,
        modifies: Vec<Modify>,
        guard: Option<WriteGuard>,
    ) -> impl Future<Output = Result<()>> + Send {
        match guard {
            None => Either::Left(self.write(ctx, modifies)),
            Some(held) => Either::Right(self.write_holding(ctx, modifies, held)),
        }
    }

    #[doc(hidden)]
    fn compat_replica(&self) -> impl Replica<Self::Reader> {
        ReleasedReplica(self)
    }

    #[doc(hidden)]
    fn compat_scoped(&self, scope: Scope) -> Self {
        match scope {
            Scope::Batch => self.together(),
            Scope::Flashback(start_ts) => self.in_flashback(start_ts),
            Scope::Write(_) => self.clone(),
        }
    }
}

impl<S: KvStorage> Storage for S {
    type Reader = S::Reader;

    fn reader(&self, ctx: &Context) -> impl Future<Output = Result<RegionReader<Self::Reader>>> + Send {
        self.reader(ctx, ReadFrom::Leader)
    }

    fn replica_reader(
        &self,
        ctx: &Context,
        ts: u64,
    ) -> impl Future<Output = Result<RegionReader<Self::Reader>>> + Send {
        self.reader(ctx, ReadFrom::Replica { ts })
    }

    fn own_reader(&self, ctx: &Context) -> Result<Option<RegionReader<Self::Reader>>> {
        self.replica().local_reader(ctx)
    }

    fn together(&self) -> Self {
        self.scoped(Scope::Batch)
    }

    fn in_flashback(&self, start_ts: u64) -> Self {
        self.scoped(Scope::Flashback(start_ts))
    }

    fn write(&self, ctx: &Context, modifies: Vec<Modify>) -> impl Future<Output = Result<()>> + Send {
        self.write(ctx, modifies, None)
    }

    fn write_holding(
        &self,
        ctx: &Context,
        modifies: Vec<Modify>,
        held: Held,
    ) -> impl Future<Output = Result<()>> + Send {
        self.write(ctx, modifies, Some(held))
    }

    fn compare_and_swap(&self, ctx: &Context, cas: CompareAndSwap) -> impl Future<Output = Result<CasOutcome>> + Send {
        KvStorage::compare_and_swap(self, ctx, cas)
    }

    fn in_memory_locks(&self) -> InMemoryLocks {
        self.replica().shared_state().in_memory_locks
    }

    fn concurrency(&self) -> Concurrency {
        self.replica().shared_state().concurrency
    }

    fn features(&self) -> Features {
        self.replica().shared_state().features
    }

    fn on_damage(&self, region_id: u64, peer: metapb::Peer, error: Error) -> Error {
        self.replica().on_corruption(region_id, peer, error)
    }

    async fn close_to_others(&self, ctx: &Context, flashback: Option<u64>) -> Result<()> {
        self.replica().set_flashback(ctx, flashback).await
    }

    fn compat_reader(
        &self,
        ctx: &Context,
        from: ReadFrom,
    ) -> impl Future<Output = Result<RegionReader<Self::Reader>>> + Send {
        self.reader(ctx, from)
    }

    fn compat_write(
        &self,
        ctx: &Context,
        modifies: Vec<Modify>,
        guard: Option<WriteGuard>,
    ) -> impl Future<Output = Result<()>> + Send {
        self.write(ctx, modifies, guard)
    }

    fn compat_replica(&self) -> impl Replica<Self::Reader> {
        self.replica()
    }

    fn compat_scoped(&self, scope: Scope) -> Self {
        self.scoped(scope)
    }
}

impl<S: Storage> AnyStorage for S {
    type Reader = S::Reader;

    fn reader(&self, ctx: &Context, from: ReadFrom) -> impl Future<Output = Result<RegionReader<Self::Reader>>> + Send {
        self.compat_reader(ctx, from)
    }

    fn write(
        &self,
        ctx: &Context,
        modifies: Vec<Modify>,
        guard: Option<WriteGuard>,
    ) -> impl Future<Output = Result<()>> + Send {
        self.compat_write(ctx, modifies, guard)
    }

    fn compare_and_swap(&self, ctx: &Context, cas: CompareAndSwap) -> impl Future<Output = Result<CasOutcome>> + Send {
        Storage::compare_and_swap(self, ctx, cas)
    }

    fn scoped(&self, scope: Scope) -> Self {
        self.compat_scoped(scope)
    }

    fn replica(&self) -> impl Replica<Self::Reader> {
        self.compat_replica()
    }
}

struct ReleasedReplica<'a, S>(&'a S);

impl<S: Storage> Replica<S::Reader> for ReleasedReplica<'_, S> {
    fn shared_state(&self) -> SharedState {
        SharedState::new(self.0.in_memory_locks(), self.0.concurrency(), self.0.features())
    }

    fn local_reader(&self, ctx: &Context) -> Result<Option<RegionReader<S::Reader>>> {
        self.0.own_reader(ctx)
    }

    fn set_flashback(&self, ctx: &Context, start_ts: Option<u64>) -> impl Future<Output = Result<()>> + Send {
        self.0.close_to_others(ctx, start_ts)
    }

    fn on_corruption(&self, region_id: u64, peer: metapb::Peer, error: Error) -> Error {
        self.0.on_damage(region_id, peer, error)
    }
}
