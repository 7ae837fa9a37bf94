//! Every call from the core into the extensions, apart from [`Extensions::load`].
//!
//! A new hook also needs its neutral version in `no_ext.rs`.

use std::collections::BTreeMap;

use proto::pdpb::RegionHeartbeatResponse;
use storage::Engine;

use super::{Extensions, disk_shares, majority_loss, relief, scatter};
use crate::state::placement::veto::Veto;
use crate::state::placement::view::View;
use crate::state::{Admission, Cluster, Decision, Error, Operator, OperatorKind, RegionInfo, Result, Step};

// Stores and heartbeats.

/// May reject a store that is starting.
pub(crate) fn check_store_start<E: Engine>(cluster: &Cluster<E>, store_id: u64) -> Result<()> {
    cluster.check_store_format(store_id)
}

/// A well-formed heartbeat is about to be admitted or rejected.
pub(crate) fn before_region_heartbeat<E: Engine>(cluster: &mut Cluster<E>, region: &RegionInfo) {
    cluster.forget_lost_members(region);
}

/// May accept a region that the admission rule has rejected.
pub(crate) fn on_region_rejected<E: Engine>(
    cluster: &mut Cluster<E>,
    region: &RegionInfo,
    error: Error,
) -> Result<Admission> {
    cluster.admit_after_merges(region, error)
}

/// An admitted region is about to enter the map, which still has the regions that it displaces.
pub(crate) fn before_region_put<E: Engine>(cluster: &mut Cluster<E>, region: &RegionInfo, admission: &Admission) {
    cluster.ext.keyspaces.note_mark(&region.meta);
    cluster.ext.merges.sizes.note_range(&cluster.regions, region, &admission.displaced);
}

/// A region has entered the map. `size` is its bytes and keys, if a heartbeat has reported them.
pub(crate) fn after_region_put<E: Engine>(
    cluster: &mut Cluster<E>,
    region_id: u64,
    size: Option<(u64, u64)>,
) -> Result<()> {
    cluster.advance_creations()?;
    if let Some((bytes, keys)) = size {
        cluster.ext.merges.sizes.note_size(region_id, bytes, keys);
    }
    Ok(())
}

// Operators.

/// An administrator has started an operator.
pub(crate) fn on_manual_operator<E: Engine>(cluster: &mut Cluster<E>, region_id: u64, now_ms: u64) {
    cluster.replace_merge(region_id, now_ms);
}

/// May forbid an operator's next step, which cancels the operator. The error is the reason.
pub(crate) fn check_step<E: Engine>(
    cluster: &Cluster<E>,
    operator: &Operator,
    region: &RegionInfo,
    step: &Step,
) -> std::result::Result<(), &'static str> {
    cluster.check_step_for_corruption(operator, region, step)
}

/// May put a step into the response instead of the operator's, and then returns true.
pub(crate) fn before_dispatch<E: Engine>(
    cluster: &mut Cluster<E>,
    response: &mut RegionHeartbeatResponse,
    now_ms: u64,
) -> bool {
    if let Some(merge) = cluster.merge_step(response.region_id, now_ms) {
        response.merge = Some(merge);
        return true;
    }
    let Some(split) = cluster.keyspace_step(response.region_id, now_ms) else { return false };
    response.split_region = Some(split);
    true
}

/// Further responses for a store's leaders that should not wait for their heartbeats.
pub(crate) fn on_dispatch_changed<E: Engine>(
    cluster: &mut Cluster<E>,
    store_id: u64,
    now_ms: u64,
) -> Vec<RegionHeartbeatResponse> {
    let responses = cluster.dispatch_keyspaces_on(|store| store == store_id, now_ms);
    responses.into_iter().map(|(_, response)| response).collect()
}

// Placement.

/// Whether a store runs, as far as the scheduler can tell. Health reports show a crash sooner than heartbeats do.
pub(crate) fn is_reporting<E: Engine>(cluster: &Cluster<E>, store_id: u64) -> bool {
    cluster.is_reporting(store_id)
}

/// Whether a replica may lack entries that it has acknowledged.
pub(crate) fn may_be_outdated<E: Engine>(cluster: &Cluster<E>, region: &RegionInfo, store_id: u64) -> bool {
    cluster.may_be_outdated(region, store_id)
}

/// The bytes that a store must free before it takes writes again, if its health report says so.
pub(crate) fn missing_bytes<E: Engine>(cluster: &Cluster<E>, store_id: u64) -> Option<u64> {
    let report = cluster.replica_report(store_id)?;
    (!report.lacks_space || report.missing_bytes > 0).then_some(report.missing_bytes)
}

/// May keep new leaders and replicas off a store.
pub(crate) fn store_veto<E: Engine>(cluster: &Cluster<E>, store_id: u64) -> Option<&'static Veto> {
    let vetoes = [cluster.ext.stalls.veto(store_id), cluster.network_veto(store_id), cluster.disk_veto(store_id)];
    vetoes.into_iter().flatten().max_by_key(|veto| veto.fitness)
}

/// Whether repair should still avoid a store whose veto has ended, while balancing tests it.
pub(crate) fn is_on_probation(ext: &Extensions, store_id: u64) -> bool {
    ext.stalls.of_store(store_id).is_some()
}

/// How often the region's current repair has failed to add a replica on this store.
pub(crate) fn failed_attempts(ext: &Extensions, region_id: u64, store_id: u64) -> u32 {
    ext.stalls.failed_attempts(region_id, store_id)
}

/// Whether a region's operator is stuck, and must not keep others from its target store.
pub(crate) fn is_blocked(ext: &Extensions, region_id: u64, kind: OperatorKind) -> bool {
    ext.stalls.is_blocked(region_id, kind)
}

/// A scheduling round begins. Returns the operators that this has started.
pub(crate) fn before_round<E: Engine>(cluster: &mut Cluster<E>, now_ms: u64) -> Vec<Decision> {
    cluster.ext.scatter.expire(now_ms);
    cluster.ext.load_splits.expire(now_ms);
    cluster.update_shortages();
    cluster.handle_stalls(now_ms)
}

/// A round has made its decisions. `finished` is the result of [`before_balance`].
pub(crate) fn after_round<E: Engine>(cluster: &mut Cluster<E>, decisions: &[Decision], finished: &[u64]) {
    cluster.ext.load_splits.record(&cluster.regions, decisions);
    cluster.ext.scatter.done(finished);
}

/// An operator that a region needs before any other, and the reason.
///
/// It cancels a running operator of another kind, even an administrator's: one from before the loss of a majority
/// could remove the last replica.
pub(crate) fn before_repair(view: &View<'_>, region: &RegionInfo) -> Option<(OperatorKind, &'static str)> {
    majority_loss::next_repair(view, region).map(|kind| (kind, "most of its replicas are lost"))
}

/// Adds decisions that rank between repair and balancing. Returns the regions that need no more of them.
pub(crate) fn before_balance(view: &mut View<'_>, decisions: &mut Vec<Decision>) -> Vec<u64> {
    relief::decide(view, decisions);
    scatter::decide(view, decisions)
}

/// Whether an extension is changing a region, so that it is not stable.
pub(crate) fn is_changing(ext: &Extensions, region_id: u64) -> bool {
    ext.merges.of(region_id).is_some()
}

/// Whether balancing must leave a region where it is.
pub(crate) fn is_pinned(ext: &Extensions, region_id: u64) -> bool {
    ext.scatter.has(region_id)
}

/// What to add to the weights of stores that should hold less than others, by store.
pub(crate) fn weight_paddings(view: &View<'_>) -> BTreeMap<u64, u64> {
    disk_shares::paddings(view)
}

/// Whether a split may spread the load of a hot region.
pub(crate) fn may_split_hot(view: &View<'_>, region: &RegionInfo) -> bool {
    view.ext.load_splits.may_split(view.regions, region)
}
