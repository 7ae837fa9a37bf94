//! What the extensions need from a replicated storage, besides reads and writes.

use std::sync::Arc;

use proto::{kvrpcpb::Context, metapb::Peer};

use super::{async_commit::Concurrency, in_memory_locks::InMemoryLocks, watchdog::Watchdog};
use crate::{Error, Features, RegionReader, Result};

/// The local replicas of a storage whose snapshots have the type `R`.
pub trait Replica<R>: Send + Sync {
    /// The state that commands share with the store's Raft peers.
    fn shared_state(&self) -> SharedState;

    /// Returns a snapshot of the local replica of the region, without contacting the leader and however stale. `None`
    /// if the storage serves no such reads.
    ///
    /// # Errors
    /// The region is not on this store, or does not match `ctx`.
    fn local_reader(&self, ctx: &Context) -> Result<Option<RegionReader<R>>>;

    /// Closes the region of `ctx` to all requests but those of the flashback with this start timestamp, or reopens it.
    fn set_flashback(&self, ctx: &Context, start_ts: Option<u64>) -> impl Future<Output = Result<()>> + Send;

    /// Reports that a read of region `region_id` on `peer` met corrupted data ([`Error::Corrupted`]). Returns the error
    /// for the client: `error` itself, unless other replicas have the data.
    fn on_corruption(&self, region_id: u64, peer: Peer, error: Error) -> Error;
}

/// Handles to the state that commands share with Raft peers. The default is for a storage without a cluster.
#[derive(Clone, Default)]
#[non_exhaustive]
pub struct SharedState {
    /// The pessimistic locks that leaders keep only in memory.
    pub in_memory_locks: InMemoryLocks,
    /// `max_ts` and the pending async commits.
    pub concurrency: Concurrency,
    /// The features that the cluster has enabled.
    pub features: Features,
    /// Without one, a command waits for its latches indefinitely.
    pub watchdog: Option<Arc<dyn Watchdog>>,
}

impl SharedState {
    /// Bundles the handles.
    pub fn new(in_memory_locks: InMemoryLocks, concurrency: Concurrency, features: Features) -> Self {
        Self { in_memory_locks, concurrency, features, watchdog: None }
    }

    /// The same with a watchdog.
    pub fn with_watchdog(self, watchdog: impl Watchdog) -> Self {
        Self { watchdog: Some(Arc::new(watchdog)), ..self }
    }
}

/// The [`Replica`] of a storage without replication.
#[derive(Clone, Default)]
pub struct Unreplicated(Option<SharedState>);

impl From<SharedState> for Unreplicated {
    fn from(state: SharedState) -> Self {
        Self(Some(state))
    }
}

impl<R> Replica<R> for Unreplicated {
    fn shared_state(&self) -> SharedState {
        self.0.clone().unwrap_or_default()
    }

    fn local_reader(&self, _ctx: &Context) -> Result<Option<RegionReader<R>>> {
        Ok(None)
    }

    async fn set_flashback(&self, _ctx: &Context, _start_ts: Option<u64>) -> Result<()> {
        Ok(())
    }

    fn on_corruption(&self, _region_id: u64, _peer: Peer, error: Error) -> Error {
        error
    }
}
