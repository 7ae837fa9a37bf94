//! The hooks of a scheduler without extensions, as the lab's partial handouts have it. None has any effect.

use proto::operatorpb::Schedule;
use proto::pdpb::RegionHeartbeatResponse;
use storage::Engine;

use crate::state::placement::view::View;
use crate::state::records::Records;
use crate::state::{Admission, Cluster, Decision, Error, Operator, OperatorKind, RegionInfo, RegionTree, Result, Step};

/// The error is the reason for an objection.
type Check = std::result::Result<(), &'static str>;

pub(crate) struct Extensions;

// Stores and heartbeats.
impl<E: Engine> Cluster<E> {
    pub(crate) fn check_store_start(&self, _: u64) -> Result<()> {
        Ok(())
    }

    pub(crate) fn before_region_heartbeat(&mut self, _: &RegionInfo) {}

    pub(crate) fn on_region_rejected(&mut self, _: &RegionInfo, error: Error) -> Result<Admission> {
        Err(error)
    }

    pub(crate) fn before_region_put(&mut self, _: &RegionInfo, _: &Admission) {}

    pub(crate) fn after_region_put(&mut self) -> Result<()> {
        Ok(())
    }

    pub(crate) fn on_region_size(&mut self, _: u64, _: u64, _: u64) {}
}

// Operators.
impl<E: Engine> Cluster<E> {
    pub(crate) fn on_manual_operator(&mut self, _: u64, _: u64) {}

    pub(crate) fn check_step(&self, _: &Operator, _: &RegionInfo, _: &Step) -> Check {
        Ok(())
    }

    pub(crate) fn before_dispatch(&mut self, _: &mut RegionHeartbeatResponse, _: u64) -> bool {
        false
    }

    pub(crate) fn on_dispatch_changed(&mut self, _: u64, _: u64) -> Vec<RegionHeartbeatResponse> {
        Vec::new()
    }
}

// Placement.
impl<E: Engine> Cluster<E> {
    pub(crate) fn check_leader_target(&self, _: u64) -> Check {
        Ok(())
    }

    pub(crate) fn check_replica_target(&self, _: u64) -> Check {
        Ok(())
    }

    pub(crate) fn before_round(&mut self, _: u64) {}

    pub(crate) fn after_round(&mut self, _: &[u64]) {}
}

impl View<'_> {
    pub(crate) fn before_repair(&self, _: &RegionInfo) -> Option<(OperatorKind, &'static str)> {
        None
    }

    pub(crate) fn before_balance(&mut self, _: &mut Vec<Decision>) -> Vec<u64> {
        Vec::new()
    }
}

impl Extensions {
    pub(crate) fn load<E>(_: &Records<E>, _: &RegionTree, _: &Schedule) -> Result<Self> {
        Ok(Self)
    }

    pub(crate) fn is_changing(&self, _: u64) -> bool {
        false
    }

    pub(crate) fn is_pinned(&self, _: u64) -> bool {
        false
    }
}
