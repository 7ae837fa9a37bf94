//! The moments at which the simulator calls its extensions, as `Ext::on_setup(sim, ..)`.
//!
//! The default of each hook is what a run does without extensions; the graded tests need nothing else. `ext/hooks.rs`
//! has the only other implementation, and all calls of [`Hooks`] are static.

use std::panic::RefUnwindSafe;
use std::sync::Arc;

use bytes::Bytes;
use proto::metapb::Region;
use proto::pdpb::RegionHeartbeatResponse;
use proto::raft_cmdpb::AdminRequest;
use proto::raft_serverpb::RegionLocalState;
use raftstore::snapshot::SnapshotDir;
use storage::{Durability, WriteBatch};

use super::disk::SimDisk;
use super::driver::{Broken, Report, Simulation};
use super::settings::{CommandLine, Settings};
use super::store::{Checked, SimStore};
use super::world::{Node, SimScheduler};
use crate::faults::FaultPlan;
use crate::mistakes::Mistake;

/// Stands for all extensions.
pub(crate) struct Ext;

#[cfg(core_only)]
impl Hooks for Ext {}

/// The id of a liveness invariant that does not hold yet, and the reason.
pub(crate) type Unmet = (&'static str, String);

/// When a new store gets its identity and its first peers.
#[derive(PartialEq, Eq)]
pub(crate) enum Bootstrap {
    Now,
    /// In [`Hooks::around_start`].
    AtStart,
}

/// What follows when a run has settled.
pub(crate) enum Ending {
    Done,
    /// An extension disturbs the cluster again.
    SettleAgain,
    /// An extension drives the rest of the run, and ends it.
    TakenOver,
}

#[allow(unused_variables, reason = "the names document the hooks")]
pub(crate) trait Hooks {
    // Setup

    /// Called before the stores are created. It may change the run, and add faults to `plan`.
    fn on_setup(sim: &mut Simulation, stores: &[u64], plan: &mut FaultPlan) {}

    /// Starts another administrator instead of the usual one. Returns whether it did.
    fn replace_admin(sim: &mut Simulation) -> bool {
        false
    }

    /// How the command line selects these settings.
    fn command_line(settings: &Settings) -> CommandLine {
        CommandLine::default()
    }

    // Stores

    /// Called while the disks of a new store are still empty.
    fn on_store_created(sim: &Simulation, store: &mut SimStore) -> Bootstrap {
        Bootstrap::Now
    }

    /// Calls `start`, which loads the store, with the directory for its snapshots.
    fn around_start<T>(
        store: &SimStore,
        scheduler: &SimScheduler,
        start: impl FnOnce(Arc<dyn SnapshotDir>) -> raftstore::Result<T>,
    ) -> raftstore::Result<T> {
        start(Arc::new(store.snapshot_dir.clone()))
    }

    /// Takes a store down if its power failed while it started. Returns whether it did.
    fn interrupt_start(sim: &mut Simulation, store: u64) -> bool {
        false
    }

    /// Called when a store has started and registered, before its first step.
    fn on_store_started(sim: &mut Simulation, store: u64) {}

    /// Called when a region's data on a store reflects exactly the entries up to `applied`.
    fn on_applied(store: &SimStore, region: &Region, applied: u64) {}

    /// Called after every event.
    fn after_event(sim: &mut Simulation) {}

    // Faults

    /// Carries out an administrator error of the fault plan.
    fn on_admin_error(sim: &mut Simulation, error: Mistake) -> Result<(), Broken> {
        Ok(())
    }

    /// Whether a link to the scheduler or to the clients is cut. Links between stores belong to the network.
    fn is_cut(sim: &Simulation, from: Node, to: Node) -> bool {
        false
    }

    /// Whether a store must neither restart nor get new peers yet.
    fn is_absent(sim: &Simulation, store: u64) -> bool {
        false
    }

    /// Whether a store's power has failed during this event, so that its errors are expected.
    fn has_lost_power(sim: &Simulation, store: u64) -> bool {
        false
    }

    // The administrator and the scheduler

    /// The administrator's next request and its region, instead of a random split.
    fn draw_admin_request(sim: &mut Simulation) -> Option<(Region, AdminRequest)> {
        None
    }

    /// The keys of a random split, instead of those of the raw clients.
    fn draw_split_keys(sim: &mut Simulation, region: &Region) -> Option<Vec<Bytes>> {
        None
    }

    /// Called when the administrator has chosen a region and a running store.
    fn before_admin_request(sim: &mut Simulation, store: u64, region: u64) {}

    /// Called when a store heartbeat has reached the scheduler.
    fn on_store_heartbeat(sim: &mut Simulation, store: u64, now_ms: u64) -> Result<(), Broken> {
        Ok(())
    }

    // Invariants

    /// Checks a store on which a peer has changed.
    fn check_store(store: &SimStore) -> Checked {
        Ok(())
    }

    /// Checks a store's region records, which have changed.
    fn check_records(sim: &mut Simulation, store: u64, states: &[RegionLocalState]) -> Result<(), Broken> {
        Ok(())
    }

    /// Checks the scheduler's response to a region heartbeat.
    fn check_operator_step(sim: &Simulation, response: &RegionHeartbeatResponse) -> Result<(), Broken> {
        Ok(())
    }

    /// Whether a region has ceased to exist, although some stores may still have it.
    fn is_retired(sim: &Simulation, region: u64) -> bool {
        false
    }

    /// Whether a raw key belongs to a client that checks its own history.
    fn is_private_key(key: &[u8]) -> bool {
        false
    }

    // The end of a run, in order

    /// Called at the last moment of the fault phase.
    fn before_heal(sim: &mut Simulation) -> Result<(), Broken> {
        Ok(())
    }

    /// Called when the network is healed and the stores have restarted.
    fn after_heal(sim: &mut Simulation) -> Result<(), Broken> {
        Ok(())
    }

    /// Called whenever the healed run is about to check whether its phase is over.
    fn on_progress(sim: &mut Simulation) -> Result<(), Broken> {
        Ok(())
    }

    /// Called when clients must stop beginning new operations.
    fn on_drain(sim: &mut Simulation) {}

    /// Called when all clients have finished, and every key is read once more.
    fn on_final_reads(sim: &mut Simulation) {}

    /// The liveness invariant of the requests that the current phase still waits for.
    fn unfinished_requests(sim: &Simulation) -> Option<&'static str> {
        None
    }

    /// One line for each request in flight, for the report of a stuck run.
    fn describe_requests(sim: &Simulation) -> String {
        String::new()
    }

    /// The work that must finish before the run has settled.
    fn pending_work(sim: &Simulation) -> Vec<Unmet> {
        Vec::new()
    }

    /// Why the regions that the scheduler knows are not final yet.
    fn unsettled_regions(sim: &Simulation, regions: &[Region]) -> Option<Unmet> {
        None
    }

    /// Called when all replicas have converged.
    fn on_settled(sim: &mut Simulation) -> Result<Ending, Broken> {
        Ok(Ending::Done)
    }

    /// Checks the finished run, before the linearizability check.
    fn check_end(sim: &Simulation) -> Result<(), Broken> {
        Ok(())
    }

    /// Checks the histories of other clients, and adds their counters to the report.
    fn finish_report(sim: &Simulation, report: Report) -> Result<Report, Broken> {
        Ok(report)
    }
}

/// Creates, finishes, ingests or removes SST files.
pub(crate) type TableChange<'a> = Box<dyn FnOnce() -> storage::Result<()> + 'a>;

/// Gets every change of a [`SimDisk`] that it is attached to, and decides whether to carry it out.
pub(crate) trait DiskInterceptor: Send + Sync + RefUnwindSafe {
    fn write(&self, disk: &SimDisk, batch: WriteBatch, durability: Durability) -> storage::Result<()>;

    fn sync(&self, disk: &SimDisk) -> storage::Result<()> {
        disk.sync_directly()
    }

    fn change_tables(&self, _: &SimDisk, _what: &str, _name: &str, change: TableChange<'_>) -> storage::Result<()> {
        change()
    }
}
