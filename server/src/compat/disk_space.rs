//! The storage wrapper through which earlier releases checked the disk space.

use std::sync::Arc;

use proto::kvrpcpb;
use raftstore::ext::disk::LocalDisk;
use storage::ext::Replica;
use storage::kv::{AnyStorage, KvStorage, ReadFrom, Scope, WriteGuard};
use storage::{CasOutcome, CompareAndSwap, Modify, RegionReader, Result};

use crate::disk_space::DiskSpace;

/// A storage that rejects the writes for which the disk has no space.
#[derive(Clone)]
pub struct Roomy<S> {
    inner: S,
    disk: Arc<LocalDisk>,
}

impl<S: AnyStorage> Roomy<S> {
    /// Wraps `inner`, whose data is on the disk of `space`.
    pub fn new(inner: S, space: DiskSpace) -> Self {
        Self { inner, disk: space.disk }
    }
}

impl<S: AnyStorage> KvStorage for Roomy<S> {
    type Reader = S::Reader;

    async fn reader(&self, ctx: &kvrpcpb::Context, from: ReadFrom) -> Result<RegionReader<S::Reader>> {
        self.inner.reader(ctx, from).await
    }

    async fn write(&self, ctx: &kvrpcpb::Context, modifies: Vec<Modify>, guard: Option<WriteGuard>) -> Result<()> {
        self.disk.check_write(storage::space::adds_data(ctx, &modifies))?;
        self.inner.write(ctx, modifies, guard).await
    }

    async fn compare_and_swap(&self, ctx: &kvrpcpb::Context, cas: CompareAndSwap) -> Result<CasOutcome> {
        self.disk.check_write(true)?;
        self.inner.compare_and_swap(ctx, cas).await
    }

    fn scoped(&self, scope: Scope) -> Self {
        Self { inner: self.inner.scoped(scope), disk: self.disk.clone() }
    }

    fn replica(&self) -> impl Replica<Self::Reader> {
        self.inner.replica()
    }
}
