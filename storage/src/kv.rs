//! The interface on which commands run. The replicated storage of `raftstore` and [`Standalone`](crate::Standalone)
//! both implement [`Storage`], so each command is written once.

use std::future::Future;
use std::mem::ManuallyDrop;

use bytes::Bytes;
use proto::{errorpb, kvrpcpb, metapb};

use crate::{
    CasOutcome, CompareAndSwap, Error, Features, Modify, Reader, Result,
    txn::{concurrency::Concurrency, in_memory_locks::InMemoryLocks},
};

/// A guard, such as a set of latches, that is kept until the outcome of a write is known.
pub type Held = Box<dyn Send>;

/// A standalone or replicated key-value storage. Clones are handles to the same storage.
///
/// An implementation defines [`Storage::write_holding`], or at least [`Storage::write`]. Each defaults to the other, so
/// a program that writes to a storage with neither fails to build.
pub trait Storage: Clone + Send + Sync + 'static {
    /// The snapshot type that reads see.
    type Reader: Reader + Send + Sync + 'static;

    /// Returns a snapshot that contains every write acknowledged before the call, with the bounds of the region that
    /// `ctx` names.
    fn reader(&self, ctx: &kvrpcpb::Context) -> impl Future<Output = Result<RegionReader<Self::Reader>>> + Send;

    /// Like [`reader`](Self::reader), for a read-only command. `ts` is its timestamp if it is transactional. Any
    /// replica may serve it, if `ctx` allows that.
    fn replica_reader(
        &self,
        ctx: &kvrpcpb::Context,
        ts: u64,
    ) -> impl Future<Output = Result<RegionReader<Self::Reader>>> + Send {
        let _ = ts;
        self.reader(ctx)
    }

    /// Returns a snapshot of this replica of the region, without contacting the leader and however stale. `None` if the
    /// storage is not replicated; it then serves no such reads.
    ///
    /// # Errors
    /// The region is not on this store, or does not match `ctx`.
    fn own_reader(&self, ctx: &kvrpcpb::Context) -> Result<Option<RegionReader<Self::Reader>>> {
        let _ = ctx;
        Ok(None)
    }

    /// Returns a handle for a batch of requests that have all arrived, whose readers may share one snapshot.
    fn together(&self) -> Self {
        self.clone()
    }

    /// Returns a handle for the flashback that started at `start_ts`. Only it can read and write the regions that were
    /// closed for that flashback. A handle for [`proto::flashback::ANY`] can read and write all regions.
    fn in_flashback(&self, start_ts: u64) -> Self {
        let _ = start_ts;
        self.clone()
    }

    /// Closes the region of `ctx` to all requests but those of the flashback with this start timestamp, or reopens it.
    /// A storage without regions does nothing.
    fn close_to_others(
        &self,
        ctx: &kvrpcpb::Context,
        flashback: Option<u64>,
    ) -> impl Future<Output = Result<()>> + Send {
        let _ = (ctx, flashback);
        async { Ok(()) }
    }

    /// Writes `modifies` atomically and durably, in order.
    fn write(&self, ctx: &kvrpcpb::Context, modifies: Vec<Modify>) -> impl Future<Output = Result<()>> + Send {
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
        ctx: &kvrpcpb::Context,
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

    /// Executes `cas` atomically: no other write comes between its read and its write.
    fn compare_and_swap(
        &self,
        ctx: &kvrpcpb::Context,
        cas: CompareAndSwap,
    ) -> impl Future<Output = Result<CasOutcome>> + Send;

    /// The pessimistic locks that region leaders keep only in memory. The default has no capacity.
    fn in_memory_locks(&self) -> InMemoryLocks {
        InMemoryLocks::default()
    }

    /// The concurrency manager (`max_ts` and in-flight async commits), shared with replica reads. The default is for a
    /// storage without such reads.
    fn concurrency(&self) -> Concurrency {
        Concurrency::default()
    }

    /// The features that the cluster has enabled. The default is for a storage without a cluster.
    fn features(&self) -> Features {
        Features::default()
    }

    /// Reports that a read of region `region_id` on `peer` met corrupted data ([`Error::Corrupted`]). Returns the error
    /// for the client: `error` itself, unless other replicas have the data.
    fn on_damage(&self, region_id: u64, peer: metapb::Peer, error: Error) -> Error {
        let _ = (region_id, peer);
        error
    }
}

/// A snapshot, and the key range of the region that may be read from it.
#[derive(Clone, Debug)]
pub struct RegionReader<R> {
    /// The snapshot.
    pub reader: R,
    /// The first key of the region, inclusive; "" is the beginning of all keys.
    pub start_key: Bytes,
    /// The end of the region, exclusive; "" is the end of all keys.
    pub end_key: Bytes,
    /// The Raft term in which the snapshot was taken; 0 without replication. A write whose context has this term
    /// succeeds only if the leader has not changed since.
    pub term: u64,
}

impl<R: Reader> RegionReader<R> {
    /// A reader over all keys.
    pub fn unbounded(reader: R) -> Self {
        Self { reader, start_key: Bytes::new(), end_key: Bytes::new(), term: 0 }
    }

    /// Whether `key` is in the region.
    pub fn contains(&self, key: &[u8]) -> bool {
        key >= self.start_key.as_ref() && (self.end_key.is_empty() || key < self.end_key.as_ref())
    }

    /// Rejects a key outside the region with `KeyNotInRegion`, which makes the client refresh its region cache.
    pub fn check_key(&self, ctx: &kvrpcpb::Context, key: &[u8]) -> Result<()> {
        if self.contains(key) {
            return Ok(());
        }
        Err(Error::Region(Box::new(errorpb::Error {
            message: format!("key \"{}\" is not in region {}", key.escape_ascii(), ctx.region_id),
            key_not_in_region: Some(errorpb::KeyNotInRegion {
                key: Bytes::copy_from_slice(key),
                region_id: ctx.region_id,
                start_key: self.start_key.clone(),
                end_key: self.end_key.clone(),
            }),
            ..Default::default()
        })))
    }

    /// Intersects `[lower, upper)` with the region; an empty `upper` means unbounded, also in the result. `None` if the
    /// intersection is empty.
    pub fn clamp<'a>(&'a self, lower: &'a [u8], upper: &'a [u8]) -> Option<(&'a [u8], &'a [u8])> {
        let lower = lower.max(self.start_key.as_ref());
        let upper = match (upper.is_empty(), self.end_key.is_empty()) {
            (true, _) => self.end_key.as_ref(),
            (false, true) => upper,
            (false, false) => upper.min(self.end_key.as_ref()),
        };
        (upper.is_empty() || lower < upper).then_some((lower, upper))
    }
}
