//! Earlier names of methods and types.

use proto::metapb::Peer;
use proto::pdpb::RegionHeartbeatResponse;
use storage::Engine;

use crate::ext::corruption::Replacement;
use crate::state::{Admit, Cluster, Decision, RegionInfo, RegionTree, ReplicaState, Result, StoreInfo};

impl<E: Engine> Cluster<E> {
    /// The earlier name of [`Self::schedule_round`].
    #[deprecated(note = "use `schedule_round`")]
    pub fn look_around(&mut self, now_ms: u64) -> Result<Vec<Decision>> {
        self.schedule_round(now_ms)
    }

    /// The earlier name of [`Self::is_round_due`].
    #[deprecated(note = "use `is_round_due`")]
    pub fn wants_look(&self) -> bool {
        self.is_round_due()
    }

    /// The earlier name of [`Self::dispatch`].
    #[deprecated(note = "use `dispatch`")]
    pub fn add_order(&mut self, response: RegionHeartbeatResponse, now_ms: u64) -> RegionHeartbeatResponse {
        self.dispatch(response, now_ms)
    }

    /// The earlier name of [`Self::dispatch_now`].
    #[deprecated(note = "use `dispatch_now`")]
    pub fn order_now(&mut self, region_id: u64, now_ms: u64) -> Option<(u64, RegionHeartbeatResponse)> {
        self.dispatch_now(region_id, now_ms)
    }

    /// The earlier name of [`Self::dispatch_changed`].
    #[deprecated(note = "use `dispatch_changed`")]
    pub fn new_orders(&mut self, store_id: u64, now_ms: u64) -> Vec<RegionHeartbeatResponse> {
        self.dispatch_changed(store_id, now_ms)
    }

    /// The earlier name of [`Self::dispatch_keyspaces`].
    #[deprecated(note = "use `dispatch_keyspaces`")]
    pub fn keyspace_orders(&mut self, now_ms: u64) -> Vec<(u64, RegionHeartbeatResponse)> {
        self.dispatch_keyspaces(now_ms)
    }

    /// The earlier name of [`Self::schedule_merges`].
    #[deprecated(note = "use `schedule_merges`")]
    pub fn look_for_merges(&mut self, now_ms: u64) -> Result<Vec<u64>> {
        self.schedule_merges(now_ms)
    }

    /// The earlier name of [`Self::check_stores_reported`].
    #[deprecated(note = "use `check_stores_reported`")]
    pub fn check_heard(&self) -> Result<()> {
        self.check_stores_reported()
    }

    /// The earlier name of [`Self::declare_store_lost`].
    #[deprecated(note = "use `declare_store_lost`")]
    pub fn give_up_store(&mut self, store_id: u64, now_ms: u64) -> Result<usize> {
        self.declare_store_lost(store_id, now_ms)
    }

    /// The earlier name of [`Self::replace_corrupted`].
    #[deprecated(note = "use `replace_corrupted`")]
    pub fn replace_damaged(&mut self, store_id: u64, now_ms: u64) -> Result<Vec<Replacement>> {
        self.replace_corrupted(store_id, now_ms)
    }

    /// The earlier name of [`Self::explain_region`].
    #[deprecated(note = "use `explain_region`")]
    pub fn why_region(&self, region_id: u64, now_ms: u64) -> Result<String> {
        self.explain_region(region_id, now_ms)
    }

    /// The earlier name of [`Self::explain_store`].
    #[deprecated(note = "use `explain_store`")]
    pub fn why_store(&self, store_id: u64) -> Result<String> {
        self.explain_store(store_id)
    }

    /// The earlier name of [`Self::set_admission_rule`].
    #[deprecated(note = "use `set_admission_rule`")]
    pub fn admit_by(&mut self, rule: Admit) {
        self.set_admission_rule(rule);
    }

    /// The earlier name of [`Self::cancel_store_removal`].
    #[deprecated(note = "use `cancel_store_removal`")]
    pub fn keep_store(&mut self, store_id: u64) -> Result<()> {
        self.cancel_store_removal(store_id)
    }

    /// [`require_format`](Self::require_format) for a feature of the newest format.
    ///
    /// # Errors
    /// Those of `require_format`.
    #[deprecated(note = "use `require_format`")]
    pub fn require_current_format(&self, feature: &str) -> Result<()> {
        self.require_format(proto::format::CURRENT, feature)
    }
}

impl StoreInfo {
    /// The earlier name of [`Self::corrupted_regions`].
    #[deprecated(note = "use `corrupted_regions`")]
    pub fn damaged_regions(&self) -> &[u64] {
        self.corrupted_regions()
    }
}

/// The earlier form of [`ReplicaState`].
#[deprecated(note = "use `ReplicaState`")]
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Duty {
    /// [`ReplicaState::Pending`].
    Lags,
    /// [`ReplicaState::Follower`].
    Follows,
    /// [`ReplicaState::Leader`].
    Leads,
}

impl Duty {
    /// All variants.
    pub const ALL: [Self; 3] = [Self::Lags, Self::Follows, Self::Leads];
}

impl RegionInfo {
    /// The earlier form of [`Self::replica_state`].
    #[deprecated(note = "use `replica_state`")]
    pub fn duty_of(&self, peer: &Peer) -> Duty {
        match self.replica_state(peer) {
            ReplicaState::Pending => Duty::Lags,
            ReplicaState::Follower => Duty::Follows,
            ReplicaState::Leader => Duty::Leads,
        }
    }
}

impl RegionTree {
    /// The earlier form of [`Self::with_replica`].
    #[deprecated(note = "use `with_replica`")]
    pub fn on_store(&self, store_id: u64, duty: Duty, first: u64) -> impl Iterator<Item = &RegionInfo> {
        let state = match duty {
            Duty::Lags => ReplicaState::Pending,
            Duty::Follows => ReplicaState::Follower,
            Duty::Leads => ReplicaState::Leader,
        };
        self.with_replica(store_id, state, first)
    }
}
