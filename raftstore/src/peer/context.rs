//! The state that the peers of a store share, and the effects that a peer requests.

use std::sync::Arc;

use proto::{metapb, raft_serverpb::RaftMessage};
use slog::Logger;
use storage::{
    Engine,
    ext::{async_commit::Concurrency, in_memory_locks::InMemoryLocks},
};

use super::{Peer, PeerStatus, SplitQuestion};
use crate::{
    config::Config,
    env::{Engines, SchedulerLink},
    event::Subscribers,
    ext::{lease::Leases, liveness::LivingStores},
    message::{ApplyWork, PersistTask, Task},
    meta::SharedMeta,
    metrics::Metrics,
};

/// The work that a peer requests in one round. The poller passes it to the other stages.
pub struct Effects<E: Engine> {
    /// Messages that are sent at once, without waiting for the disk.
    pub messages: Vec<RaftMessage>,
    /// Tasks for the log writer, in order.
    pub persist: Vec<PersistTask>,
    /// Tasks for the apply worker, in order.
    pub apply: Vec<ApplyWork>,
    /// Tasks for the background workers.
    pub tasks: Vec<Task<E::Snapshot>>,
    /// Region heartbeats for the scheduler.
    pub heartbeats: Vec<proto::pdpb::RegionHeartbeatRequest>,
    /// Splits to report to the scheduler, each with all resulting regions.
    pub splits: Vec<Vec<metapb::Region>>,
    /// Requests to the scheduler for the ids of a split.
    pub questions: Vec<SplitQuestion>,
    /// Regions to look up at the scheduler, for peers that may have been removed.
    pub membership_questions: Vec<Arc<metapb::Region>>,
    /// New peers of this store.
    pub created: Vec<Box<Peer<E>>>,
    /// New regions of a split that already have an uninitialised peer here, and whether it should campaign.
    pub adopted: Vec<(Arc<metapb::Region>, bool)>,
    /// The peer's status, for monitoring.
    pub statuses: Vec<PeerStatus>,
}

impl<E: Engine> Default for Effects<E> {
    fn default() -> Self {
        Effects {
            messages: Vec::new(),
            persist: Vec::new(),
            apply: Vec::new(),
            tasks: Vec::new(),
            heartbeats: Vec::new(),
            splits: Vec::new(),
            questions: Vec::new(),
            membership_questions: Vec::new(),
            created: Vec::new(),
            adopted: Vec::new(),
            statuses: Vec::new(),
        }
    }
}

/// What all peers of a store share.
pub struct PeerContext<E: Engine> {
    /// Id of the store.
    pub store_id: u64,
    /// The store's engines.
    pub engines: Engines<E>,
    /// Settings.
    pub config: Arc<Config>,
    /// Counters.
    pub metrics: Arc<Metrics>,
    /// The regions of the store.
    pub meta: Arc<SharedMeta>,
    /// The subscribers to region events.
    pub subscribers: Arc<Subscribers>,
    /// Used only to check that the scheduler has admitted this store. Messages to the scheduler are effects.
    pub scheduler: Arc<dyn SchedulerLink>,
    /// Where readers find the leases of the peers.
    pub leases: Arc<Leases<E>>,
    /// The pessimistic locks that are held only in memory.
    pub locks: InMemoryLocks,
    /// The concurrency manager, which must learn the timestamps of follower reads.
    pub concurrency: Concurrency,
    /// The other stores that are known to be alive.
    pub living: Arc<LivingStores>,
    /// The store's logger.
    pub logger: Logger,
}
