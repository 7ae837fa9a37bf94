//! The in-memory storage of the unit tests, with hooks that inject faults.
//!
//! The whole service is compiled again for each type of storage, so tests vary the hooks and share this type.

use std::sync::Arc;

use bytes::Bytes;
use proto::kvrpcpb::Context;
use storage::ext::{Replica, Unreplicated};
use storage::kv::{KvStorage, ReadFrom, Scope, WriteGuard};
use storage::{CasOutcome, CompareAndSwap, MemEngine, Modify, RegionReader, Result, Standalone};

/// What a test does around reads and writes. An error becomes the operation's result.
#[tonic::async_trait]
pub(crate) trait Hooks: Send + Sync + 'static {
    async fn before_read(&self, _ctx: &Context) -> Result<()> {
        Ok(())
    }

    fn before_write(&self) {}

    /// Also runs after a compare-and-swap.
    fn after_write(&self, _ctx: &Context) -> Result<()> {
        Ok(())
    }

    /// The end of every region.
    fn end_key(&self) -> Bytes {
        Bytes::new()
    }
}

impl Hooks for () {}

#[derive(Clone)]
pub(crate) struct TestStorage {
    data: Standalone<MemEngine>,
    hooks: Arc<dyn Hooks>,
}

impl TestStorage {
    pub(crate) fn new(engine: MemEngine) -> Self {
        Self { data: Standalone::new(engine), hooks: Arc::new(()) }
    }

    pub(crate) fn with_hooks(self, hooks: Arc<dyn Hooks>) -> Self {
        Self { hooks, ..self }
    }
}

impl KvStorage for TestStorage {
    type Reader = <Standalone<MemEngine> as KvStorage>::Reader;

    async fn reader(&self, ctx: &Context, from: ReadFrom) -> Result<RegionReader<Self::Reader>> {
        self.hooks.before_read(ctx).await?;
        Ok(RegionReader { end_key: self.hooks.end_key(), ..self.data.reader(ctx, from).await? })
    }

    async fn write(&self, ctx: &Context, modifies: Vec<Modify>, guard: Option<WriteGuard>) -> Result<()> {
        self.hooks.before_write();
        let result = self.data.write(ctx, modifies, guard).await;
        self.hooks.after_write(ctx).and(result)
    }

    async fn compare_and_swap(&self, ctx: &Context, cas: CompareAndSwap) -> Result<CasOutcome> {
        let result = self.data.compare_and_swap(ctx, cas).await;
        self.hooks.after_write(ctx).and(result)
    }

    fn scoped(&self, _scope: Scope) -> Self {
        self.clone()
    }

    fn replica(&self) -> impl Replica<Self::Reader> {
        Unreplicated::default()
    }
}
