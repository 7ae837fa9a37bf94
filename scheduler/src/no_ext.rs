//! The hooks of a scheduler without extensions, as the lab's partial handouts have it. None has any effect.

use std::collections::BTreeMap;

use proto::operatorpb::Schedule;
use proto::pdpb::RegionHeartbeatResponse;
use storage::Engine;

use crate::state::placement::veto::Veto;
use crate::state::placement::view::View;
use crate::state::records::Records;
use crate::state::{Admission, Cluster, Decision, Error, Operator, OperatorKind, RegionInfo, RegionTree, Result, Step};

pub(crate) use crate::no_ext as hooks;

pub(crate) struct Extensions;

impl Extensions {
    pub(crate) fn load<E>(_: &Records<E>, _: &RegionTree, _: &Schedule) -> Result<Self> {
        Ok(Self)
    }
}

// Stores and heartbeats.

pub(crate) fn check_store_start<E: Engine>(_: &Cluster<E>, _: u64) -> Result<()> {
    Ok(())
}

pub(crate) fn before_region_heartbeat<E: Engine>(_: &mut Cluster<E>, _: &RegionInfo) {}

pub(crate) fn on_region_rejected<E: Engine>(_: &mut Cluster<E>, _: &RegionInfo, error: Error) -> Result<Admission> {
    Err(error)
}

pub(crate) fn before_region_put<E: Engine>(_: &mut Cluster<E>, _: &RegionInfo, _: &Admission) {}

pub(crate) fn after_region_put<E: Engine>(_: &mut Cluster<E>, _: u64, _: Option<(u64, u64)>) -> Result<()> {
    Ok(())
}

// Operators.

pub(crate) fn on_manual_operator<E: Engine>(_: &mut Cluster<E>, _: u64, _: u64) {}

pub(crate) fn check_step<E: Engine>(
    _: &Cluster<E>,
    _: &Operator,
    _: &RegionInfo,
    _: &Step,
) -> std::result::Result<(), &'static str> {
    Ok(())
}

pub(crate) fn before_dispatch<E: Engine>(_: &mut Cluster<E>, _: &mut RegionHeartbeatResponse, _: u64) -> bool {
    false
}

pub(crate) fn on_dispatch_changed<E: Engine>(_: &mut Cluster<E>, _: u64, _: u64) -> Vec<RegionHeartbeatResponse> {
    Vec::new()
}

// Placement.

pub(crate) fn is_reporting<E: Engine>(cluster: &Cluster<E>, store_id: u64) -> bool {
    cluster.stores().get_live(store_id).is_ok_and(|store| !store.is_disconnected())
}

pub(crate) fn may_be_outdated<E: Engine>(_: &Cluster<E>, _: &RegionInfo, _: u64) -> bool {
    false
}

pub(crate) fn missing_bytes<E: Engine>(_: &Cluster<E>, _: u64) -> Option<u64> {
    None
}

pub(crate) fn store_veto<E: Engine>(_: &Cluster<E>, _: u64) -> Option<&'static Veto> {
    None
}

pub(crate) fn is_on_probation(_: &Extensions, _: u64) -> bool {
    false
}

pub(crate) fn failed_attempts(_: &Extensions, _: u64, _: u64) -> u32 {
    0
}

pub(crate) fn is_blocked(_: &Extensions, _: u64, _: OperatorKind) -> bool {
    false
}

pub(crate) fn before_round<E: Engine>(_: &mut Cluster<E>, _: u64) -> Vec<Decision> {
    Vec::new()
}

pub(crate) fn after_round<E: Engine>(_: &mut Cluster<E>, _: &[Decision], _: &[u64]) {}

pub(crate) fn before_repair(_: &View<'_>, _: &RegionInfo) -> Option<(OperatorKind, &'static str)> {
    None
}

pub(crate) fn before_balance(_: &mut View<'_>, _: &mut Vec<Decision>) -> Vec<u64> {
    Vec::new()
}

pub(crate) fn is_changing(_: &Extensions, _: u64) -> bool {
    false
}

pub(crate) fn is_pinned(_: &Extensions, _: u64) -> bool {
    false
}

pub(crate) fn weight_paddings(_: &View<'_>) -> BTreeMap<u64, u64> {
    BTreeMap::new()
}

pub(crate) fn may_split_hot(_: &View<'_>, _: &RegionInfo) -> bool {
    true
}
