//! One region that several stores lead by turns, all over the same data: what is in a store's memory is not known to the next, unless it was written
//! down first.

#![allow(dead_code)] // handouts omit one of its users

use std::future::poll_fn;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::task::Poll;

use pollster::block_on;
use proto::{errorpb, kvrpcpb};
use storage::ext::in_memory_locks::InMemoryLocks;
use storage::ext::{Replica, SharedState};
use storage::kv::{KvStorage, ReadFrom, Scope, WriteGuard};
use storage::raw::Limits;
use storage::txn::TxnStore;
use storage::txn::command::AnyCommand;
use storage::{
    CasOutcome, CompareAndSwap, Durability, Engine, Error, MemEngine, Modify, RegionReader, Result, Standalone,
};

use crate::txn_fixture::Unlimited;

/// The region as its leader sees it.
#[derive(Clone)]
pub struct Region {
    data: Standalone<MemEngine>,
    term: Arc<AtomicU64>,
    /// Writes do not take effect yet.
    held: Arc<AtomicBool>,
    /// What only this store has.
    locks: InMemoryLocks,
}

impl KvStorage for Region {
    type Reader = <Standalone<MemEngine> as KvStorage>::Reader;

    async fn reader(&self, ctx: &kvrpcpb::Context, from: ReadFrom) -> Result<RegionReader<Self::Reader>> {
        Ok(RegionReader { term: self.term.load(Ordering::SeqCst), ..self.data.reader(ctx, from).await? })
    }

    async fn write(&self, ctx: &kvrpcpb::Context, modifies: Vec<Modify>, guard: Option<WriteGuard>) -> Result<()> {
        poll_fn(|_| if self.held.load(Ordering::SeqCst) { Poll::Pending } else { Poll::Ready(()) }).await;
        // Without a term it is good for every one.
        if ctx.term != 0 && ctx.term != self.term.load(Ordering::SeqCst) {
            return Err(Error::Region(Box::new(errorpb::Error {
                message: "another term".into(),
                ..Default::default()
            })));
        }
        self.locks.forget(0, &self.locks.replaced_by(0, &modifies));
        self.data.write(ctx, modifies, guard).await
    }

    async fn compare_and_swap(&self, ctx: &kvrpcpb::Context, cas: CompareAndSwap) -> Result<CasOutcome> {
        self.data.compare_and_swap(ctx, cas).await
    }

    fn scoped(&self, _scope: Scope) -> Self {
        self.clone()
    }

    fn replica(&self) -> impl Replica<Self::Reader> {
        self
    }
}

type Snapshot = <MemEngine as storage::Engine>::Snapshot;

impl Replica<Snapshot> for &Region {
    fn shared_state(&self) -> SharedState {
        SharedState::new(self.locks.clone(), Default::default(), Default::default())
    }

    fn local_reader(&self, _ctx: &kvrpcpb::Context) -> Result<Option<RegionReader<Snapshot>>> {
        Ok(Some(RegionReader::unbounded(self.data.engine().snapshot())))
    }

    async fn set_flashback(&self, _ctx: &kvrpcpb::Context, _start_ts: Option<u64>) -> Result<()> {
        Ok(())
    }

    fn on_corruption(&self, _region_id: u64, _peer: proto::metapb::Peer, error: Error) -> Error {
        error
    }
}

/// See the module.
pub struct Leaders {
    pub engine: MemEngine,
    region: Region,
    stores: [TxnStore<Region>; 2],
    /// The newest timestamp that was given out.
    clock: Arc<AtomicU64>,
}

impl Leaders {
    pub fn new() -> Self {
        let (engine, clock) = (MemEngine::new(), Arc::new(AtomicU64::new(0)));
        let (term, held) = (Arc::new(AtomicU64::new(1)), Arc::default());
        let region = Region { data: Standalone::new(engine.clone()), term, held, locks: InMemoryLocks::default() };
        let stores = [(); 2].map(|()| {
            let region = Region { locks: InMemoryLocks::new(1 << 20), ..region.clone() };
            let clock = clock.clone();
            let timestamps = move || clock.fetch_add(1, Ordering::SeqCst) + 1;
            TxnStore::new(region, Limits::default()).with_timestamps(Arc::new(timestamps))
        });
        let leaders = Self { engine, region, stores, clock };
        leaders.locks().lead(0, 1, 0);
        leaders
    }

    /// What only the leader has.
    fn locks(&self) -> InMemoryLocks {
        self.leader().storage().locks.clone()
    }

    /// Takes a timestamp.
    pub fn tick(&self) -> u64 {
        self.clock.fetch_add(1, Ordering::SeqCst) + 1
    }

    /// Lets `count` timestamps go by. Returns the last one.
    pub fn pass(&self, count: u64) -> u64 {
        self.clock.fetch_add(count, Ordering::SeqCst) + count
    }

    pub fn now(&self) -> u64 {
        self.clock.load(Ordering::SeqCst)
    }

    /// The leader is gone, and with it what only it had. The other store leads from now on.
    pub fn change(&self) {
        self.locks().end(0);
        let term = self.region.term.fetch_add(1, Ordering::SeqCst) + 1;
        self.locks().lead(0, term, 0);
    }

    /// The same in order: the leader writes its locks down first.
    pub fn hand_over(&self) {
        let written = self.locks().close(0, self.region.term.load(Ordering::SeqCst));
        self.engine.write(written.into_iter().collect(), Durability::Sync).unwrap();
        self.change();
    }

    /// Whether writes wait from now on.
    pub fn hold(&self, held: bool) {
        self.region.held.store(held, Ordering::SeqCst);
    }

    /// The store that leads.
    pub fn leader(&self) -> &TxnStore<Region> {
        &self.stores[(self.region.term.load(Ordering::SeqCst) % 2) as usize]
    }

    pub fn run<C: AnyCommand>(&self, mut command: C) -> C::Response {
        let ctx = command.take_context();
        block_on(self.leader().run(&ctx, command, &Unlimited))
    }
}
