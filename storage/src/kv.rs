//! The interface on which commands run. The replicated storage of `raftstore` and [`Standalone`](crate::Standalone)
//! both implement [`KvStorage`], so each command is written once.
//!
//! Generic code names the trait [`AnyStorage`], which has the same methods. Every `KvStorage` is one.

use bytes::Bytes;
use proto::{errorpb, kvrpcpb};

#[cfg(without_compat)]
pub use self::KvStorage as AnyStorage;
use crate::{CasOutcome, CompareAndSwap, Error, Modify, Reader, Result};

/// A standalone or replicated key-value storage. Clones are handles to the same storage.
///
/// No method has a default, so a wrapper cannot forget to forward one.
pub trait KvStorage: Clone + Send + Sync + 'static {
    /// The snapshot type that reads see.
    type Reader: Reader + Send + Sync + 'static;

    /// Returns a snapshot that contains every write acknowledged before the call, with the bounds of the region that
    /// `ctx` names.
    fn reader(
        &self,
        ctx: &kvrpcpb::Context,
        from: ReadFrom,
    ) -> impl Future<Output = Result<RegionReader<Self::Reader>>> + Send;

    /// Writes `modifies` atomically and durably, in order. Keeps `guard` until no new snapshot can miss the write,
    /// even if the caller has stopped waiting. Raw commands need no guard.
    fn write(
        &self,
        ctx: &kvrpcpb::Context,
        modifies: Vec<Modify>,
        guard: Option<WriteGuard>,
    ) -> impl Future<Output = Result<()>> + Send;

    /// Executes `cas` atomically: no other write comes between its read and its write.
    fn compare_and_swap(
        &self,
        ctx: &kvrpcpb::Context,
        cas: CompareAndSwap,
    ) -> impl Future<Output = Result<CasOutcome>> + Send;

    /// Returns a handle for a group of requests. A storage without regions returns a clone.
    #[cfg(not(core_only))]
    fn scoped(&self, scope: Scope) -> Self;

    /// Gives the extensions access to the local replicas. No lab project uses it.
    #[cfg(not(core_only))]
    fn replica(&self) -> impl crate::ext::Replica<Self::Reader>;
}

/// What the commands call: any [`KvStorage`], or a storage written for an earlier release. Use it in bounds.
#[cfg(not(without_compat))]
pub trait AnyStorage: Clone + Send + Sync + 'static {
    /// See [`KvStorage::Reader`].
    type Reader: Reader + Send + Sync + 'static;

    /// Returns a snapshot of a region; see [`KvStorage::reader`]. It continues as [`AnyStorage::write`] does.
    fn reader(
        &self,
        ctx: &kvrpcpb::Context,
        from: ReadFrom,
    ) -> impl Future<Output = Result<RegionReader<Self::Reader>>> + Send;

    /// Writes `modifies` atomically and durably; see [`KvStorage::write`].
    ///
    /// In a server, a raw command continues in [`RawKeys`](crate::ext::keyspace::RawKeys). From there, or from a
    /// transactional command, the call goes to the server's `NodeStorage`, and then to `raftstore::RaftStorage`.
    fn write(
        &self,
        ctx: &kvrpcpb::Context,
        modifies: Vec<Modify>,
        guard: Option<WriteGuard>,
    ) -> impl Future<Output = Result<()>> + Send;

    /// See [`KvStorage::compare_and_swap`].
    fn compare_and_swap(
        &self,
        ctx: &kvrpcpb::Context,
        cas: CompareAndSwap,
    ) -> impl Future<Output = Result<CasOutcome>> + Send;

    /// See [`KvStorage::scoped`].
    fn scoped(&self, scope: Scope) -> Self;

    /// See [`KvStorage::replica`].
    fn replica(&self) -> impl crate::ext::Replica<Self::Reader>;
}

/// Which replica of a region may serve a read. Either way the read is linearizable.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum ReadFrom {
    /// Only the leader.
    Leader,
    /// Any replica, if the request's context allows that. For read-only commands.
    Replica {
        /// The timestamp of a transactional read, or 0.
        ts: u64,
    },
}

/// The requests for which `KvStorage::scoped` makes a handle.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Scope {
    /// Requests that have all arrived, whose readers may share one snapshot.
    Batch,
    /// Those of the flashback with this start timestamp, which alone can use the regions that it has closed.
    /// `proto::flashback::ANY` can use all regions.
    Flashback(u64),
    /// One raw write, which a replicated storage applies at most once.
    Write(proto::extpb::WriteId),
}

/// Something, such as a command's latches, that is kept until the outcome of a write is known.
pub type WriteGuard = Box<dyn Send>;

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
