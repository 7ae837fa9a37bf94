//! Every call from the core into the extensions, apart from [`Extensions::load`].
//!
//! A new hook also needs its neutral version in `no_ext.rs`.

use proto::pdpb::RegionHeartbeatResponse;
use storage::Engine;

use super::{Extensions, majority_loss, scatter};
use crate::state::placement::view::View;
use crate::state::{Admission, Cluster, Decision, Error, Operator, OperatorKind, RegionInfo, Result, Step};

/// The error is the reason for an objection.
type Check = std::result::Result<(), &'static str>;

// Stores and heartbeats.
impl<E: Engine> Cluster<E> {
    /// May reject a store that is starting.
    pub(crate) fn check_store_start(&self, store_id: u64) -> Result<()> {
        self.check_store_format(store_id)
    }

    /// A well-formed heartbeat is about to be admitted or rejected.
    pub(crate) fn before_region_heartbeat(&mut self, region: &RegionInfo) {
        self.forget_lost_members(region);
    }

    /// May accept a region that the admission rule has rejected.
    pub(crate) fn on_region_rejected(&mut self, region: &RegionInfo, error: Error) -> Result<Admission> {
        self.admit_after_merges(region, error)
    }

    /// An admitted region is about to enter the map, which still has the regions that it displaces.
    pub(crate) fn before_region_put(&mut self, region: &RegionInfo, admission: &Admission) {
        self.ext.keyspaces.note_mark(&region.meta);
        self.ext.merges.sizes.note_range(&self.regions, region, &admission.displaced);
    }

    /// A region has entered the map.
    pub(crate) fn after_region_put(&mut self) -> Result<()> {
        self.advance_creations()
    }

    /// An accepted heartbeat has reported this size.
    pub(crate) fn on_region_size(&mut self, region_id: u64, bytes: u64, keys: u64) {
        self.ext.merges.sizes.note_size(region_id, bytes, keys);
    }
}

// Operators.
impl<E: Engine> Cluster<E> {
    /// An administrator has started an operator.
    pub(crate) fn on_manual_operator(&mut self, region_id: u64, now_ms: u64) {
        self.replace_merge(region_id, now_ms);
    }

    /// May forbid an operator's next step, which cancels the operator.
    pub(crate) fn check_step(&self, operator: &Operator, region: &RegionInfo, step: &Step) -> Check {
        self.check_step_for_corruption(operator, region, step)
    }

    /// May put a step into the response instead of the operator's, and then returns true.
    pub(crate) fn before_dispatch(&mut self, response: &mut RegionHeartbeatResponse, now_ms: u64) -> bool {
        if let Some(merge) = self.merge_step(response.region_id, now_ms) {
            response.merge = Some(merge);
            return true;
        }
        let Some(split) = self.keyspace_step(response.region_id, now_ms) else { return false };
        response.split_region = Some(split);
        true
    }

    /// Further responses for a store's leaders that should not wait for their heartbeats.
    pub(crate) fn on_dispatch_changed(&mut self, store_id: u64, now_ms: u64) -> Vec<RegionHeartbeatResponse> {
        let responses = self.dispatch_keyspaces_on(|store| store == store_id, now_ms);
        responses.into_iter().map(|(_, response)| response).collect()
    }
}

// Placement.
impl<E: Engine> Cluster<E> {
    /// May keep new leaders off a store.
    pub(crate) fn check_leader_target(&self, store_id: u64) -> Check {
        if self.has_slow_disk(store_id) { Err("the target store's disk is slow or hung") } else { Ok(()) }
    }

    /// May keep new replicas off a store. The reason follows "store N" in a sentence.
    pub(crate) fn check_replica_target(&self, store_id: u64) -> Check {
        if self.has_hung_disk(store_id) { Err("has a hung disk") } else { Ok(()) }
    }

    /// A scheduling round begins.
    pub(crate) fn before_round(&mut self, now_ms: u64) {
        self.ext.scatter.expire(now_ms);
    }

    /// A round has made its decisions. `finished` is the result of [`View::before_balance`].
    pub(crate) fn after_round(&mut self, finished: &[u64]) {
        self.ext.scatter.done(finished);
    }
}

impl View<'_> {
    /// An operator that a region needs before any other, and the reason.
    pub(crate) fn before_repair(&self, region: &RegionInfo) -> Option<(OperatorKind, &'static str)> {
        majority_loss::next_repair(self, region).map(|kind| (kind, "most of its replicas are lost"))
    }

    /// Adds decisions that rank between repair and balancing. Returns the regions that need no more of them.
    pub(crate) fn before_balance(&mut self, decisions: &mut Vec<Decision>) -> Vec<u64> {
        scatter::decide(self, decisions)
    }
}

impl Extensions {
    /// Whether an extension is changing a region, so that it is not stable.
    pub(crate) fn is_changing(&self, region_id: u64) -> bool {
        self.merges.of(region_id).is_some()
    }

    /// Whether balancing must leave a region where it is.
    pub(crate) fn is_pinned(&self, region_id: u64) -> bool {
        self.scatter.has(region_id)
    }
}
