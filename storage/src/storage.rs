//! What commands run on. The replicated storage of `raftstore` and [`Standalone`](crate::Standalone) both implement [`Storage`], so a
//! command is written once.

use std::future::Future;
use std::mem::ManuallyDrop;

use bytes::Bytes;
use proto::{errorpb, kvrpcpb, metapb};

use crate::{
    CasOutcome, CompareAndSwap, Error, Modify, Reader, Result,
    txn::{concurrency::Concurrency, in_memory_locks::InMemoryLocks},
};

/// Something that is kept until a write is decided.
pub type Held = Box<dyn Send>;

/// A place to read from and write to. Clones are handles to the same storage.
///
/// An implementation defines [`Storage::write_holding`], or at least [`Storage::write`]. Each defaults to the other,
/// so a program that writes to a storage with neither fails to build.
pub trait Storage: Clone + Send + Sync + 'static {
    /// The snapshot type that reads see.
    type Reader: Reader + Send + Sync + 'static;

    /// A consistent view that contains every write acknowledged before the call, with the bounds of the region that `ctx` names.
    fn reader(&self, ctx: &kvrpcpb::Context) -> impl Future<Output = Result<RegionReader<Self::Reader>>> + Send;

    /// The same for a command that only reads, at timestamp `ts` if it is one of a transaction. Any replica may answer, if `ctx` asks for that.
    fn replica_reader(
        &self,
        ctx: &kvrpcpb::Context,
        ts: u64,
    ) -> impl Future<Output = Result<RegionReader<Self::Reader>>> + Send {
        let _ = ts;
        self.reader(ctx)
    }

    /// The region that `ctx` names as this replica has it: without a word of the leader, and however far behind. `None` if the storage has no other
    /// replicas, and such readers get nothing.
    ///
    /// # Errors
    /// It is not here, or not as `ctx` says.
    fn own_reader(&self, ctx: &kvrpcpb::Context) -> Result<Option<RegionReader<Self::Reader>>> {
        let _ = ctx;
        Ok(None)
    }

    /// The same storage for commands that have all come by now: their readers may share one view.
    fn together(&self) -> Self {
        self.clone()
    }

    /// The same storage for the flashback that began at `start_ts`. It alone reads and writes in regions that were closed for it.
    fn in_flashback(&self, start_ts: u64) -> Self {
        let _ = start_ts;
        self.clone()
    }

    /// Closes the region that `ctx` names for everybody but the flashback that began at this timestamp, or opens it again. A storage without regions
    /// has nobody to keep out.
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

    /// The same. `held` is dropped when the write has taken effect or never will, even if nobody waits for the answer any more: who has
    /// read what the write depends on keeps others away until then.
    ///
    /// The default calls [`Storage::write`] and drops `held` after it returns. If the caller drops the future while
    /// the write is in flight, the write may still take effect, so the default leaks `held` and the keys stay latched.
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

    /// Decides and writes `cas` in one step: no other write comes between.
    fn compare_and_swap(
        &self,
        ctx: &kvrpcpb::Context,
        cas: CompareAndSwap,
    ) -> impl Future<Output = Result<CasOutcome>> + Send;

    /// The locks that only the leaders of regions have. Without a word of its own a storage has no room for any.
    fn in_memory_locks(&self) -> InMemoryLocks {
        InMemoryLocks::default()
    }

    /// What the storage knows of readers elsewhere, and they of promised commits here. Without a word of its own a storage has no such readers.
    fn concurrency(&self) -> Concurrency {
        Concurrency::default()
    }

    /// Takes note that a reader of region `region_id`, which was asked of `peer`, has met damaged data ([`Error::Corrupted`]), and says what
    /// the client is to hear: that, unless others have the data.
    fn on_damage(&self, region_id: u64, peer: metapb::Peer, error: Error) -> Error {
        let _ = (region_id, peer);
        error
    }
}

/// A snapshot and the key range for which it may be asked.
#[derive(Clone, Debug)]
pub struct RegionReader<R> {
    /// The snapshot.
    pub reader: R,
    /// The first key of the region, inclusive; "" is the beginning of all keys.
    pub start_key: Bytes,
    /// The end of the region, exclusive; "" is the end of all keys.
    pub end_key: Bytes,
    /// The term in which the snapshot was taken; 0 without replication. In a context it lets a write through only if nobody else has led the
    /// region since.
    pub term: u64,
}

impl<R: Reader> RegionReader<R> {
    /// A reader over all keys.
    pub fn unbounded(reader: R) -> Self {
        Self { reader, start_key: Bytes::new(), end_key: Bytes::new(), term: 0 }
    }

    /// Whether `key` lies in the region.
    pub fn contains(&self, key: &[u8]) -> bool {
        key >= self.start_key.as_ref() && (self.end_key.is_empty() || key < self.end_key.as_ref())
    }

    /// Refuses a key that lies outside with `KeyNotInRegion`, as the client's region cache expects it.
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

    /// The part of `[lower, upper)` ("" = unbounded) that lies in the region, or `None` if no key can lie in it.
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
