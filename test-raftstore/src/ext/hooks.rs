//! The moments at which the simulator calls its extensions. A new hook also needs its neutral version in `no_ext.rs`.
//!
//! The core's other calls carry `#[cfg(not(core_only))]`. They create the extensions' state, deliver an [`ExtEvent`],
//! add up counters, and pass store starts and region heartbeats from `sim/world/scheduler.rs` to `ext/scheduler`.
//!
//! Invariant: the order of the calls within a hook is part of every recorded seed.

use std::sync::Arc;

use bytes::Bytes;
use prost::Message;
use proto::metapb::Region;
use proto::pdpb::RegionHeartbeatResponse;
use proto::raft_cmdpb::AdminRequest;
use proto::raft_serverpb::{RaftMessage, RegionLocalState};
use raftstore::RegionSnapshot;
use raftstore::snapshot::SnapshotDir;

use super::key_shapes::KeyShapes;
use super::{ExtEvent, ExtSettings, crash_points, transactions};
use crate::clock::VirtualTime;
use crate::faults::FaultPlan;
use crate::history::Operation;
use crate::mistakes::Mistake;
use crate::sim::StoreSnapshot;
use crate::sim::disk::SimDisk;
use crate::sim::driver::{Broken, Report, Simulation};
use crate::sim::finish::{Ending, RunPhase, Unmet};
use crate::sim::settings::{CommandLine, Settings};
use crate::sim::store::{Checked, SimStore};
use crate::sim::world::{Node, SimScheduler};

/// How many times more often the administrator acts if one merge or keyspace assignment takes several requests.
const ADMIN_SPEEDUP: u64 = 4;

// Setup

/// Called before the stores are created. It may change the run, and add faults to `plan`.
pub(crate) fn on_setup(sim: &mut Simulation, stores: &[u64], plan: &mut FaultPlan) {
    let ExtSettings { transactions, auto_schedule, majority_loss, merges, .. } = sim.settings.ext;
    if !sim.settings.scripted || sim.settings.ext.watch.is_some() {
        sim.region_history.model = Some(super::region_model::regions_after);
    }
    sim.plan_admin_errors(stores, plan);
    if auto_schedule {
        sim.start_auto_schedule();
    }
    if majority_loss {
        // A leader that may keep only a few entries for a lost member would compact its log for ever.
        sim.config.log_gc_count_limit = sim.config.log_gc_count_limit.max(5);
    }
    sim.variations.resting &= !transactions && !majority_loss;
    sim.ext.key_shapes = KeyShapes::draw(sim.seed, &sim.settings, &sim.scheduler, &mut sim.workload.keys);
    if merges || sim.ext.key_shapes.is_some() {
        sim.admin_speedup = ADMIN_SPEEDUP;
    }
}

/// Starts another administrator instead of the usual one. Returns whether it did.
pub(crate) fn replace_admin(sim: &mut Simulation) -> bool {
    if sim.settings.ext.combined || sim.settings.ext.auto_schedule {
        sim.push(VirtualTime::ZERO, ExtEvent::Workloads);
    }
    sim.settings.ext.combined
}

/// How the command line selects these settings.
pub(crate) fn command_line(settings: &Settings) -> CommandLine {
    settings.ext.command_line()
}

// Stores

/// Gives a new store its identity and its first peers, unless [`around_start`] is to do that.
pub(crate) fn bootstrap_store(sim: &Simulation, store: &mut SimStore, regions: &[Region]) -> raftstore::Result<()> {
    store.ext.is_paced = sim.settings.ext.pacing.unwrap_or(!sim.settings.scripted);
    if store.ext.is_paced && sim.settings.scripted {
        // A store whose probes are dropped counts as cut off, which is worse for a successor than catching up.
        sim.scheduler.take_probes();
    }
    let watch = sim.settings.ext.watch.as_ref().filter(|watch| watch.store() == store.id);
    match watch {
        Some(watch) => crash_points::watch_store(watch, store, regions),
        None => store.bootstrap(regions),
    }
}

/// Calls `start`, which loads the store, with the directory for its snapshots.
pub(crate) fn around_start<T>(
    store: &SimStore,
    scheduler: &SimScheduler,
    start: impl FnOnce(Arc<dyn SnapshotDir>) -> raftstore::Result<T>,
) -> raftstore::Result<T> {
    crash_points::around_start(store, scheduler, start)
}

/// Takes a store down if its power failed while it started. Returns whether it did.
pub(crate) fn interrupt_start(sim: &mut Simulation, store: u64) -> bool {
    let is_struck = sim.is_struck(store);
    if is_struck {
        sim.strike_down();
    }
    is_struck
}

/// Called when a store has started and registered, before its first step.
pub(crate) fn on_store_started(sim: &mut Simulation, store: u64) {
    sim.start_feed_check(store);
    sim.note_return(store);
    sim.repeat_consent(store);
    // The workloads are too small to reach the default quotas and thresholds.
    let Some(running) = paced_store(sim, store).and_then(|store| store.running.as_ref()) else { return };
    if let Some(bytes) = small_entry_quota(sim, store) {
        running.parts.router.set_entry_quotas(bytes);
    }
    if sim.seed % 7 < 2 {
        running.parts.router.compact_logs_early(128 << (sim.seed % 4));
    }
}

/// The size of a store's quotas for log entries, in the seeds that reduce them.
pub(super) fn small_entry_quota(sim: &Simulation, store: u64) -> Option<u64> {
    (paced_store(sim, store).is_some() && sim.seed % 5 == 4).then(|| 1024 << (sim.seed % 3))
}

/// The store, if it is paced in a combined run: only those get reduced quotas and thresholds.
fn paced_store(sim: &Simulation, store: u64) -> Option<&SimStore> {
    sim.stores.get(&store).filter(|store| sim.settings.ext.combined && store.ext.is_paced)
}

/// A store's KV engine as the checks read it: without the corruption that a fault has caused.
pub(crate) fn data_of(store: &SimStore) -> SimDisk {
    store.intact_data()
}

/// Called when a region's data on a store reflects exactly the entries up to `applied`.
pub(crate) fn on_applied(store: &SimStore, region: &Region, applied: u64) {
    store.ext.feeds.read(region, applied, &store.intact_data());
}

/// Called after every event.
pub(crate) fn after_event(sim: &mut Simulation) {
    sim.schedule_tasks();
    sim.schedule_log_readers();
    if let Some(watch) = &sim.settings.ext.watch {
        watch.next_event();
        sim.strike_down();
    }
}

// Faults

/// Carries out an administrator error of the fault plan.
pub(crate) fn on_admin_error(sim: &mut Simulation, error: Mistake) -> Result<(), Broken> {
    sim.on_mistake(error)
}

/// A store has begun a graceful shutdown.
pub(crate) fn on_shutdown(sim: &mut Simulation, store: u64) {
    sim.stores.entry(store).and_modify(|store| store.ext.stopping = Some(store.incarnation));
}

/// Whether a link to the scheduler or to the clients is cut. Links between stores belong to the network.
pub(crate) fn is_cut(sim: &Simulation, from: Node, to: Node) -> bool {
    sim.is_cut(from, to)
}

/// The microseconds for which a message waits for bandwidth.
pub(crate) fn transmit_message(sim: &mut Simulation, from: u64, to: u64, message: &RaftMessage) -> u64 {
    if sim.network.is_cut(from, to) { 0 } else { sim.occupy_link(to, || message.encoded_len() as u64).unwrap_or(0) }
}

/// The microseconds that a chunk of a snapshot takes, if its link is limited.
pub(crate) fn transmit_chunk(sim: &mut Simulation, to: u64, bytes: u64) -> Option<u64> {
    sim.occupy_link(to, || bytes)
}

/// The least size of a chunk for this receiver. A limited link carries it in 10 ms.
pub(crate) fn chunk_bytes(receiver: &SimStore) -> usize {
    receiver.ext.link.as_ref().map_or(0, |link| link.bytes_per_second as usize / 100)
}

/// Whether a store must neither restart nor get new peers yet.
pub(crate) fn is_absent(sim: &Simulation, store: u64) -> bool {
    sim.is_absent(store) || sim.stores.get(&store).is_some_and(|it| it.ext.damage.is_some())
}

/// Whether a client's read fails on unreadable data. The store then knows that, too.
pub(crate) fn meets_corruption(
    sim: &Simulation,
    store: u64,
    read: &Operation,
    view: &RegionSnapshot<StoreSnapshot>,
) -> bool {
    sim.stores.get(&store).is_some_and(|store| store.meets_corruption(read, view))
}

/// A store stops with this error. Returns whether that is corruption which its next start removes.
pub(crate) fn will_repair(sim: &mut Simulation, store: u64, error: &raftstore::Error) -> bool {
    sim.must_rebuild(store, error)
}

/// Whether a store's power has failed during this event, so that its errors are expected.
pub(crate) fn has_lost_power(sim: &Simulation, store: u64) -> bool {
    sim.is_struck(store)
}

// The administrator and the scheduler

/// The administrator's next request and its region, instead of a random split.
pub(crate) fn draw_admin_request(sim: &mut Simulation) -> Option<(Region, AdminRequest)> {
    sim.draw_merge().or_else(|| sim.draw_shaped_request())
}

/// The keys of a random split, instead of those of the raw clients.
pub(crate) fn draw_split_keys(sim: &mut Simulation, region: &Region) -> Option<Vec<Bytes>> {
    sim.draw_transactional_split_keys(region)
}

/// Called when the administrator has chosen a region and a running store.
pub(crate) fn before_admin_request(sim: &mut Simulation, store: u64, region: u64) {
    sim.maybe_follow(store, region);
}

/// Called when a store heartbeat has reached the scheduler.
pub(crate) fn on_store_heartbeat(sim: &mut Simulation, store: u64, now_ms: u64) -> Result<(), Broken> {
    for (leader_store, step) in sim.scheduler.keyspace_orders(now_ms) {
        sim.send_operator_step(leader_store, step);
    }
    if sim.ext.surviving.is_some() {
        sim.schedule_recovery(store, now_ms);
    } else if sim.settings.ext.auto_schedule {
        sim.run_scheduler(store, now_ms)?;
    }
    Ok(())
}

// Invariants

/// Checks a store that has ticked.
pub(crate) fn check_tick(sim: &mut Simulation, store: u64) -> Result<(), Broken> {
    sim.check_deadlines(store)
}

/// Checks a store on which a peer has changed.
pub(crate) fn check_store(store: &SimStore) -> Checked {
    store.ext.feeds.check().map_err(|details| ("S-FEED", details))
}

/// Checks a store's region records, which have changed.
pub(crate) fn check_records(sim: &mut Simulation, store: u64, states: &[RegionLocalState]) -> Result<(), Broken> {
    sim.check_merges(store, states)
}

/// Checks the scheduler's response to a region heartbeat.
pub(crate) fn check_operator_step(sim: &Simulation, response: &RegionHeartbeatResponse) -> Result<(), Broken> {
    sim.check_operator_step(response)
}

/// Whether a region has ceased to exist, although some stores may still have it.
pub(crate) fn is_retired(sim: &Simulation, region: u64) -> bool {
    sim.ext.merges.is_absorbed(region)
}

/// Whether a raw key belongs to a client that checks its own history.
pub(crate) fn is_private_key(key: &[u8]) -> bool {
    transactions::is_own_raw_key(key)
}

// The end of a run, in order

/// Called at the last moment of the fault phase.
pub(crate) fn before_heal(sim: &mut Simulation) -> Result<(), Broken> {
    if sim.settings.ext.majority_loss { sim.lose_most_stores() } else { Ok(()) }
}

/// Called when the network is healed and the stores have restarted.
pub(crate) fn after_heal(sim: &mut Simulation) -> Result<(), Broken> {
    sim.on_scheduler_starts()
}

/// Called whenever the healed run is about to check whether its phase is over.
pub(crate) fn on_progress(sim: &mut Simulation) -> Result<(), Broken> {
    sim.step_workloads()
}

/// Called when the healed run has entered `sim.phase`.
pub(crate) fn on_phase(sim: &mut Simulation) {
    let ExtSettings { transactions, combined, .. } = sim.settings.ext;
    match sim.phase {
        RunPhase::Draining => sim.ext.transactions.close(),
        RunPhase::Reading if transactions && !combined => sim.ext.transactions.audit(sim.seed),
        _ => {}
    }
}

/// The liveness invariant of the requests that are still in flight, if there are any.
pub(crate) fn unfinished_requests(sim: &Simulation) -> Option<&'static str> {
    match sim.phase {
        RunPhase::Resting | RunPhase::Draining | RunPhase::Reading => {
            (!sim.ext.transactions.are_idle()).then_some("T-PROGRESS")
        }
        RunPhase::Faults | RunPhase::Probing | RunPhase::Settling | RunPhase::Done => {
            sim.has_unanswered_command().then_some("T-ANSWER")
        }
    }
}

/// One line for each request in flight, for the report of a stuck run.
pub(crate) fn describe_requests(sim: &Simulation) -> String {
    sim.ext.transactions.describe()
}

/// The work that must finish before the run has settled.
pub(crate) fn pending_work(sim: &Simulation) -> Vec<Unmet> {
    sim.ext.combined.workloads.iter().filter_map(|workload| workload.pending(sim)).collect()
}

/// Why the regions that the scheduler knows are not final yet.
pub(crate) fn unsettled_regions(sim: &Simulation, regions: &[Region]) -> Option<Unmet> {
    sim.unfinished_merge().or_else(|| sim.unsettled_placement(regions))
}

/// Called when all replicas have converged.
pub(crate) fn on_settled(sim: &mut Simulation) -> Result<Ending, Broken> {
    sim.check_surviving()?;
    if !sim.settings.ext.combined && sim.begin_trial() {
        return Ok(Ending::TakenOver);
    }
    Ok(if sim.begin_epilogue() { Ending::SettleAgain } else { Ending::Done })
}

/// Checks the finished run, before the linearizability check.
pub(crate) fn check_end(sim: &Simulation) -> Result<(), Broken> {
    sim.ext.combined.checkers.iter().try_for_each(|checker| checker.finish(sim))
}

/// Checks the histories of the extensions' clients, after the linearizability check. Adds their counters to `report`.
pub(crate) fn check_histories(sim: &Simulation, report: Report) -> Result<Report, Broken> {
    Ok(Report { transactions: sim.check_transactions()?, mistakes: sim.ext.admin_errors.counters, ..report })
}
