//! The state of the extensions. Each struct is the field `ext` of one core type, and has the same owner.
//!
//! Invariant: the fields are visible only inside `ext`, so the core cannot depend on them.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::{Arc, Mutex},
};

use proto::{eraftpb, metapb::Region, raft_serverpb::RegionLocalState};
use storage::{
    Engine, Modify,
    ext::{async_commit::Concurrency, in_memory_locks::InMemoryLocks},
};

use super::{
    consistency::Checks,
    disk::Disks,
    drain::Drain,
    exact_split::unsplittable::Unsplittable,
    expiry::{NewExpiries, earlier, expiry_of},
    hibernate::{Hibernation, round::Round},
    lease::{Leases, grants::ShortGrants, holder::LeaseHolder},
    liveness::{LastTick, LivingStores, Neighbours},
    merge::source::Merges,
    partition::{contact::Prober, redirects::Redirects},
    read_load::ReadLoad,
    recovery::lost_majority::Losses,
    sessions::table::Table,
};
use crate::{config::Config, event::Interest};

/// The extensions' part of a [`Peer`](crate::peer::Peer).
#[derive(Default)]
pub(crate) struct Extensions {
    pub(super) lease: LeaseHolder,
    pub(super) short_grants: ShortGrants,
    /// Followers' ReadIndex requests that wait for in-flight async commits.
    pub(super) deferred_reads: Vec<eraftpb::Message>,
    /// Whether all locks currently go to the log, including those that could stay in memory.
    pub(super) are_locks_logged: bool,
    pub(super) memory: super::memory::Account,
    pub(super) hibernation: Hibernation,
    pub(super) merges: Merges,
    pub(super) unsplittable: Option<Unsplittable>,
    /// Whether exact splits were allowed when the last scan began.
    pub(super) scan_began_exact: bool,
    pub(super) drain: Drain,
    pub(super) transfers: super::leadership::Attempts,
    pub(super) current_voters: super::current_voters::CurrentVoters,
    pub(super) redirects: Redirects,
    /// While a replica is full: for how many ticks each follower has not responded.
    pub(super) silent_ticks: Vec<(u64, u64)>,
    pub(super) losses: Losses,
    pub(super) is_corrupted: bool,
    pub(super) lost_state: super::recovery::lost_state::LostState,
    pub(super) write_stages: super::write_stages::Records,
    pub(super) followers: super::catch_up::Followers,
    /// The index of the last split that was applied since the peer's start.
    pub(super) last_split: Option<u64>,
}

/// The extensions' part of a region in the apply worker.
pub(crate) struct ApplyExtensions {
    /// Which data changes subscribers want as events.
    pub(super) interest: Interest,
    /// The index of the entry that has frozen the region for a merge.
    pub(super) prepared_at: Option<u64>,
    pub(super) sessions: Option<Box<Table>>,
}

impl ApplyExtensions {
    pub(crate) fn load(record: &RegionLocalState) -> Self {
        let prepared_at = record.merge_state.as_ref().map(|merge| merge.commit);
        Self { interest: Interest::Nothing, prepared_at, sessions: None }
    }
}

/// The extensions' part of the apply worker.
#[derive(Default)]
pub(crate) struct WorkerExtensions {
    /// At least the weight of the sessions that its regions cache.
    pub(super) cached_sessions: u64,
}

/// The extensions' part of a [`Growth`](crate::split::Growth), which summarises applied writes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct GrowthExtensions {
    pub(super) earliest_expiry: Option<u64>,
}

impl GrowthExtensions {
    pub(crate) fn on_change(&mut self, change: &Modify) {
        self.add(Self { earliest_expiry: expiry_of(change) });
    }

    pub(crate) fn add(&mut self, later: Self) {
        self.earliest_expiry = earlier(self.earliest_expiry, later.earliest_expiry);
    }
}

/// The extensions' part of the region map, under its lock.
#[derive(Debug, Default)]
pub(crate) struct MetaExtensions {
    /// Regions whose replica on this store is corrupted or unavailable.
    pub(super) corrupted: BTreeSet<u64>,
    /// Oversized regions without a split key that this store leads.
    pub(super) unsplittable: BTreeSet<u64>,
    /// The target of each frozen region.
    pub(super) merge_targets: BTreeMap<u64, u64>,
    /// The frozen regions that a snapshot absorbs, with the id of its region. They are no longer in the map.
    pub(super) absorbed: BTreeMap<u64, (Arc<Region>, u64)>,
    pub(super) salvage: super::recovery::salvage::Salvage,
    pub(super) held_ranges: super::recovery::held_ranges::HeldRanges,
}

impl MetaExtensions {
    pub(crate) fn on_destroyed(&mut self, region_id: u64) {
        self.corrupted.remove(&region_id);
        self.merge_targets.remove(&region_id);
        self.absorbed.remove(&region_id);
        self.held_ranges.remove(&region_id);
    }

    pub(crate) fn on_restored(&mut self, region_id: u64) {
        self.corrupted.remove(&region_id);
    }
}

/// The extensions' part of the [`SharedMeta`](crate::meta::SharedMeta), outside its lock.
#[derive(Debug, Default)]
pub(crate) struct SharedExtensions {
    /// The stores that share a region with this one and send no pings.
    pub(super) unheard_stores: Mutex<Vec<u64>>,
    pub(super) last_tick: LastTick,
    pub(super) current_voters: super::current_voters::PublishedVoters,
    pub(super) findings: super::findings::SharedFindings,
    pub(super) memory: super::memory::Quotas,
    pub(super) read_load: ReadLoad,
    pub(super) new_expiries: NewExpiries,
    pub(super) disks: Disks,
    pub(super) early_compaction: super::early_compaction::EarlyCompaction,
    pub(super) catch_up: super::catch_up::Budgets,
    pub(super) catching_up: super::catch_up::CatchingUp,
}

/// The extensions' part of the [`Router`](crate::Router).
pub(crate) struct RouterExtensions<E: Engine> {
    pub(super) leases: Arc<Leases<E>>,
    pub(super) locks: InMemoryLocks,
    pub(super) concurrency: Concurrency,
    pub(super) checks: Checks<E::Snapshot>,
    pub(super) round: Mutex<Round>,
    pub(super) watchdog: super::watchdog::Watchdog,
    pub(super) apply_alarms: super::lazy_apply::Alarms,
}

impl<E: Engine> RouterExtensions<E> {
    pub(crate) fn new(config: &Config, leases: Arc<Leases<E>>, locks: InMemoryLocks) -> Self {
        let round = Mutex::new(Round::new(config.region_heartbeat_ticks));
        Self {
            leases,
            locks,
            concurrency: Concurrency::default(),
            checks: Checks::new(),
            round,
            watchdog: super::watchdog::Watchdog::new(config),
            apply_alarms: Default::default(),
        }
    }
}

/// The extensions' part of the [`StoreMachine`](crate::store::StoreMachine).
pub(crate) struct StoreExtensions {
    /// The corrupted regions of the last heartbeat, and the tick at which that list last changed.
    pub(super) corrupted: Vec<u64>,
    pub(super) corrupted_since: u64,
    pub(super) is_catching_up: bool,
    pub(super) neighbours: Neighbours,
    pub(super) prober: Prober,
}

impl StoreExtensions {
    pub(crate) fn new(store_id: u64, config: &Config, living: Arc<LivingStores>) -> Self {
        let neighbours = Neighbours::new(store_id, config, living);
        Self { corrupted: Vec::new(), corrupted_since: 0, is_catching_up: false, neighbours, prober: Prober::default() }
    }
}
