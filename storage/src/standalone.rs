//! A [`KvStorage`] on one node, without Raft or regions (project 1). It ignores the request context.
//!
//! Invariants: a write is durable when it returns, and no write takes effect between the read and the write of a
//! compare-and-swap. The futures are ready at once.

#[cfg(test)]
mod race_tests;

use std::sync::{Arc, RwLock};

use proto::kvrpcpb;

use crate::kv::{KvStorage, ReadFrom, Scope, WriteGuard};
use crate::{CasOutcome, CompareAndSwap, Durability, Engine, Modify, RegionReader, Result, WriteBatch, raw};

/// A [`KvStorage`] on a single engine.
#[derive(Clone)]
pub struct Standalone<E: Engine> {
    engine: E,
    writes: Arc<RwLock<()>>,
    // lab:begin FIELDS Standalone  hint="your own fields; their initial values go into the next FIELDS block"
    // lab:end
}

impl<E: Engine> Standalone<E> {
    /// Creates a store over `engine`.
    pub fn new(engine: E) -> Self {
        Self {
            engine,
            writes: Arc::default(),
            // lab:begin FIELDS Standalone::initial  hint="the initial values of your own fields"
            // lab:end
        }
    }

    /// The underlying engine.
    pub fn engine(&self) -> &E {
        &self.engine
    }

    fn snapshot_reader(&self) -> Result<RegionReader<E::Snapshot>> {
        // lab:begin 1 standalone::snapshot_reader  hint="a reader over all keys that sees every earlier write and no later one"
        Ok(RegionReader::unbounded(self.engine.snapshot()))
        // lab:end
    }

    fn write_now(&self, modifies: Vec<Modify>) -> Result<()> {
        // lab:begin 1 standalone::write_now  hint="all changes are applied atomically, in order and durably, and never while a swap_now is in progress (self.writes)"
        let _shared = self.writes.read().expect("invariant: no writer panics while it holds the lock");
        self.engine.write(modifies.into_iter().collect::<WriteBatch>(), Durability::Sync)
        // lab:end
    }

    fn swap_now(&self, cas: CompareAndSwap) -> Result<CasOutcome> {
        // lab:begin 1 standalone::swap_now  hint="raw::compare_and_swap decides; its change is durable on return, and no other write comes between its read and that write"
        let _exclusive = self.writes.write().expect("invariant: no writer panics while it holds the lock");
        let (outcome, op) = raw::compare_and_swap(&self.engine, cas)?;
        if let Some(op) = op {
            self.engine.write(WriteBatch::from_iter([op]), Durability::Sync)?;
        }
        Ok(outcome)
        // lab:end
    }
}

impl<E: Engine> KvStorage for Standalone<E> {
    type Reader = E::Snapshot;

    async fn reader(&self, _: &kvrpcpb::Context, _from: ReadFrom) -> Result<RegionReader<E::Snapshot>> {
        self.snapshot_reader()
    }

    async fn write(&self, _: &kvrpcpb::Context, modifies: Vec<Modify>, _guard: Option<WriteGuard>) -> Result<()> {
        self.write_now(modifies)
    }

    async fn compare_and_swap(&self, _: &kvrpcpb::Context, cas: CompareAndSwap) -> Result<CasOutcome> {
        self.swap_now(cas)
    }

    #[cfg(not(core_only))]
    fn scoped(&self, _scope: Scope) -> Self {
        self.clone()
    }

    #[cfg(not(core_only))]
    fn replica(&self) -> impl crate::ext::Replica<Self::Reader> {
        crate::ext::Unreplicated::default()
    }
}
