//! The hooks of a simulator without extensions, as the lab's partial handouts have it. The graded tests need no more.

#![allow(unused_variables, reason = "the signatures are those of `ext/hooks.rs`")]

use std::sync::Arc;

use bytes::Bytes;
use proto::metapb::Region;
use proto::pdpb::RegionHeartbeatResponse;
use proto::raft_cmdpb::AdminRequest;
use proto::raft_serverpb::{RaftMessage, RegionLocalState};
use raftstore::RegionSnapshot;
use raftstore::snapshot::SnapshotDir;

use crate::faults::FaultPlan;
use crate::history::Operation;
use crate::mistakes::Mistake;
use crate::sim::StoreSnapshot;
use crate::sim::disk::SimDisk;
use crate::sim::driver::{Broken, Report, Simulation};
use crate::sim::finish::{Ending, Unmet};
use crate::sim::settings::{CommandLine, Settings};
use crate::sim::store::{Checked, SimStore};
use crate::sim::world::{Node, SimScheduler};

pub(crate) fn on_setup(sim: &mut Simulation, stores: &[u64], plan: &mut FaultPlan) {}

pub(crate) fn replace_admin(sim: &mut Simulation) -> bool {
    false
}

pub(crate) fn command_line(settings: &Settings) -> CommandLine {
    CommandLine::default()
}

pub(crate) fn bootstrap_store(sim: &Simulation, store: &mut SimStore, regions: &[Region]) -> raftstore::Result<()> {
    store.bootstrap(regions)
}

pub(crate) fn around_start<T>(
    store: &SimStore,
    scheduler: &SimScheduler,
    start: impl FnOnce(Arc<dyn SnapshotDir>) -> raftstore::Result<T>,
) -> raftstore::Result<T> {
    start(Arc::new(store.snapshot_dir.clone()))
}

pub(crate) fn interrupt_start(sim: &mut Simulation, store: u64) -> bool {
    false
}

pub(crate) fn on_store_started(sim: &mut Simulation, store: u64) {}

pub(crate) fn data_of(store: &SimStore) -> SimDisk {
    store.engines.kv.clone()
}

pub(crate) fn on_applied(store: &SimStore, region: &Region, applied: u64) {}

pub(crate) fn after_event(sim: &mut Simulation) {}

pub(crate) fn on_admin_error(sim: &mut Simulation, error: Mistake) -> Result<(), Broken> {
    Ok(())
}

pub(crate) fn on_shutdown(_: &mut Simulation, _: u64) {}

pub(crate) fn is_cut(sim: &Simulation, from: Node, to: Node) -> bool {
    false
}

pub(crate) fn transmit_message(sim: &mut Simulation, from: u64, to: u64, message: &RaftMessage) -> u64 {
    0
}

pub(crate) fn transmit_chunk(sim: &mut Simulation, to: u64, bytes: u64) -> Option<u64> {
    None
}

pub(crate) fn chunk_bytes(receiver: &SimStore) -> usize {
    0
}

pub(crate) fn is_absent(sim: &Simulation, store: u64) -> bool {
    false
}

pub(crate) fn meets_corruption(
    sim: &Simulation,
    store: u64,
    read: &Operation,
    view: &RegionSnapshot<StoreSnapshot>,
) -> bool {
    false
}

pub(crate) fn will_repair(sim: &mut Simulation, store: u64, error: &raftstore::Error) -> bool {
    false
}

pub(crate) fn has_lost_power(sim: &Simulation, store: u64) -> bool {
    false
}

pub(crate) fn draw_admin_request(sim: &mut Simulation) -> Option<(Region, AdminRequest)> {
    None
}

pub(crate) fn draw_split_keys(sim: &mut Simulation, region: &Region) -> Option<Vec<Bytes>> {
    None
}

pub(crate) fn before_admin_request(sim: &mut Simulation, store: u64, region: u64) {}

pub(crate) fn on_store_heartbeat(sim: &mut Simulation, store: u64, now_ms: u64) -> Result<(), Broken> {
    Ok(())
}

pub(crate) fn check_tick(sim: &mut Simulation, store: u64) -> Result<(), Broken> {
    Ok(())
}

pub(crate) fn check_store(store: &SimStore) -> Checked {
    Ok(())
}

pub(crate) fn check_records(sim: &mut Simulation, store: u64, states: &[RegionLocalState]) -> Result<(), Broken> {
    Ok(())
}

pub(crate) fn check_operator_step(sim: &Simulation, response: &RegionHeartbeatResponse) -> Result<(), Broken> {
    Ok(())
}

pub(crate) fn is_retired(sim: &Simulation, region: u64) -> bool {
    false
}

pub(crate) fn is_private_key(key: &[u8]) -> bool {
    false
}

pub(crate) fn before_heal(sim: &mut Simulation) -> Result<(), Broken> {
    Ok(())
}

pub(crate) fn after_heal(sim: &mut Simulation) -> Result<(), Broken> {
    Ok(())
}

pub(crate) fn on_progress(sim: &mut Simulation) -> Result<(), Broken> {
    Ok(())
}

pub(crate) fn on_phase(sim: &mut Simulation) {}

pub(crate) fn unfinished_requests(sim: &Simulation) -> Option<&'static str> {
    None
}

pub(crate) fn describe_requests(sim: &Simulation) -> String {
    String::new()
}

pub(crate) fn pending_work(sim: &Simulation) -> Vec<Unmet> {
    Vec::new()
}

pub(crate) fn unsettled_regions(sim: &Simulation, regions: &[Region]) -> Option<Unmet> {
    None
}

pub(crate) fn on_settled(sim: &mut Simulation) -> Result<Ending, Broken> {
    Ok(Ending::Done)
}

pub(crate) fn check_end(sim: &Simulation) -> Result<(), Broken> {
    Ok(())
}

pub(crate) fn check_histories(sim: &Simulation, report: Report) -> Result<Report, Broken> {
    Ok(report)
}
