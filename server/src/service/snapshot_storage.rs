//! Lets the raw commands read a snapshot that already exists, so that they can run on any thread without waiting.
//!
//! Owner: one request. Invariant: every read completes at its first poll, and nothing is written.

use std::sync::Arc;

use bytes::Bytes;
use proto::errorpb;
use proto::kvrpcpb::Context;
use storage::ext::{Replica, Unreplicated};
use storage::kv::{ReadFrom, Scope, WriteGuard};
use storage::raw::Scan;
use storage::{CasOutcome, CompareAndSwap, Modify, Reader, RegionReader};

/// A read-only storage that always reads from the same snapshot.
pub struct SnapshotStorage<R> {
    reader: Arc<R>,
    start_key: Bytes,
    end_key: Bytes,
}

impl<R> Clone for SnapshotStorage<R> {
    fn clone(&self) -> Self {
        Self { reader: self.reader.clone(), start_key: self.start_key.clone(), end_key: self.end_key.clone() }
    }
}

impl<R> SnapshotStorage<R> {
    pub(super) fn new(reader: R, start_key: Bytes, end_key: Bytes) -> Self {
        Self { reader: Arc::new(reader), start_key, end_key }
    }

    /// Rejects a reverse scan that starts above the region. The official Rust client (0.4) sends such a scan to the
    /// region of its lower bound, and would mistake that region's last keys for the last keys of the range.
    pub(super) fn check_start(&self, ctx: &Context, scan: &Scan) -> storage::Result<()> {
        let (key, region_id, start_key, end_key) = (&scan.start_key, ctx.region_id, &self.start_key, &self.end_key);
        if !scan.reverse || end_key.is_empty() || (!key.is_empty() && key <= end_key) {
            return Ok(());
        }
        let message =
            format!("a reverse scan starts above region {region_id}; send it to the region of its upper bound");
        let (key, start_key, end_key) = (key.clone(), start_key.clone(), end_key.clone());
        let key_not_in_region = Some(errorpb::KeyNotInRegion { key, region_id, start_key, end_key });
        Err(storage::Error::Region(Box::new(errorpb::Error { message, key_not_in_region, ..Default::default() })))
    }
}

/// A shared reader.
pub struct SharedReader<R>(Arc<R>);

impl<R: Reader> Reader for SharedReader<R> {
    type Cursor<'a>
        = R::Cursor<'a>
    where
        R: 'a;

    fn get(&self, cf: storage::Cf, key: &[u8]) -> storage::Result<Option<Bytes>> {
        self.0.get(cf, key)
    }

    fn cursor(&self, cf: storage::Cf, lower: Option<&[u8]>, upper: Option<&[u8]>) -> storage::Result<R::Cursor<'_>> {
        self.0.cursor(cf, lower, upper)
    }
}

impl<R: Reader + Send + Sync + 'static> storage::kv::KvStorage for SnapshotStorage<R> {
    type Reader = SharedReader<R>;

    async fn reader(&self, _ctx: &Context, _from: ReadFrom) -> storage::Result<RegionReader<SharedReader<R>>> {
        let reader = SharedReader(self.reader.clone());
        Ok(RegionReader { reader, start_key: self.start_key.clone(), end_key: self.end_key.clone(), term: 0 })
    }

    async fn write(&self, _ctx: &Context, _modifies: Vec<Modify>, _guard: Option<WriteGuard>) -> storage::Result<()> {
        Err(read_only())
    }

    async fn compare_and_swap(&self, _ctx: &Context, _cas: CompareAndSwap) -> storage::Result<CasOutcome> {
        Err(read_only())
    }

    fn scoped(&self, _scope: Scope) -> Self {
        self.clone()
    }

    fn replica(&self) -> impl Replica<Self::Reader> {
        Unreplicated::default()
    }
}

fn read_only() -> storage::Error {
    storage::Error::Engine { message: "a snapshot is read-only".to_owned() }
}
