//! Which extension runs at which hook. [`Hooks`] documents the moments.
//!
//! Invariant: the order of the calls within a hook is part of every recorded seed.

use std::sync::Arc;

use bytes::Bytes;
use proto::metapb::Region;
use proto::pdpb::RegionHeartbeatResponse;
use proto::raft_cmdpb::AdminRequest;
use proto::raft_serverpb::RegionLocalState;
use raftstore::snapshot::SnapshotDir;

use super::key_shapes::KeyShapes;
use super::{ExtEvent, ExtSettings, crash_points, transactions};
use crate::clock::VirtualTime;
use crate::faults::FaultPlan;
use crate::mistakes::Mistake;
use crate::sim::driver::{Broken, Report, Simulation};
use crate::sim::finish::RunPhase;
use crate::sim::hooks::{Bootstrap, Ending, Ext, Hooks, Unmet};
use crate::sim::settings::{CommandLine, Settings};
use crate::sim::store::{Checked, SimStore};
use crate::sim::world::{Node, SimScheduler};

/// How many times more often the administrator acts if one merge or keyspace assignment takes several requests.
const ADMIN_SPEEDUP: u64 = 4;

impl Hooks for Ext {
    fn on_setup(sim: &mut Simulation, stores: &[u64], plan: &mut FaultPlan) {
        let ExtSettings { transactions, auto_schedule, majority_loss, merges, .. } = sim.settings.ext;
        sim.plan_admin_errors(stores, plan);
        if auto_schedule {
            sim.scheduler.run_by_itself(sim.ext.placement.has_zones);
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

    fn replace_admin(sim: &mut Simulation) -> bool {
        if sim.settings.ext.combined {
            sim.push(VirtualTime::ZERO, ExtEvent::Workloads);
        }
        sim.settings.ext.combined
    }

    fn command_line(settings: &Settings) -> CommandLine {
        settings.ext.command_line()
    }

    fn on_store_created(sim: &Simulation, store: &mut SimStore) -> Bootstrap {
        let watch = sim.settings.ext.watch.as_ref().filter(|watch| watch.store() == store.id);
        watch.map_or(Bootstrap::Now, |watch| crash_points::watch_store(watch, store))
    }

    fn around_start<T>(
        store: &SimStore,
        scheduler: &SimScheduler,
        start: impl FnOnce(Arc<dyn SnapshotDir>) -> raftstore::Result<T>,
    ) -> raftstore::Result<T> {
        crash_points::around_start(store, scheduler, start)
    }

    fn interrupt_start(sim: &mut Simulation, store: u64) -> bool {
        let is_struck = sim.is_struck(store);
        if is_struck {
            sim.strike_down();
        }
        is_struck
    }

    fn on_store_started(sim: &mut Simulation, store: u64) {
        sim.start_feed_check(store);
        sim.note_return(store);
    }

    fn on_applied(store: &SimStore, region: &Region, applied: u64) {
        store.ext.feeds.read(region, applied, &store.engines.kv);
    }

    fn after_event(sim: &mut Simulation) {
        sim.schedule_tasks();
        sim.end_event();
    }

    fn on_admin_error(sim: &mut Simulation, error: Mistake) -> Result<(), Broken> {
        sim.on_mistake(error)
    }

    fn is_cut(sim: &Simulation, from: Node, to: Node) -> bool {
        sim.is_cut(from, to)
    }

    fn is_absent(sim: &Simulation, store: u64) -> bool {
        sim.is_absent(store)
    }

    fn has_lost_power(sim: &Simulation, store: u64) -> bool {
        sim.is_struck(store)
    }

    fn draw_admin_request(sim: &mut Simulation) -> Option<(Region, AdminRequest)> {
        sim.draw_merge().or_else(|| sim.draw_shaped_request())
    }

    fn draw_split_keys(sim: &mut Simulation, region: &Region) -> Option<Vec<Bytes>> {
        sim.draw_transactional_split_keys(region)
    }

    fn before_admin_request(sim: &mut Simulation, store: u64, region: u64) {
        sim.maybe_follow(store, region);
    }

    fn on_store_heartbeat(sim: &mut Simulation, store: u64, now_ms: u64) -> Result<(), Broken> {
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

    fn check_store(store: &SimStore) -> Checked {
        store.ext.feeds.check().map_err(|details| ("S-FEED", details))
    }

    fn check_records(sim: &mut Simulation, store: u64, states: &[RegionLocalState]) -> Result<(), Broken> {
        sim.check_merges(store, states)
    }

    fn check_operator_step(sim: &Simulation, response: &RegionHeartbeatResponse) -> Result<(), Broken> {
        sim.check_operator_step(response)
    }

    fn is_retired(sim: &Simulation, region: u64) -> bool {
        sim.ext.merges.is_absorbed(region)
    }

    fn is_private_key(key: &[u8]) -> bool {
        transactions::is_own_raw_key(key)
    }

    fn before_heal(sim: &mut Simulation) -> Result<(), Broken> {
        if sim.settings.ext.majority_loss { sim.lose_most_stores() } else { Ok(()) }
    }

    fn after_heal(sim: &mut Simulation) -> Result<(), Broken> {
        sim.on_scheduler_starts()
    }

    fn on_progress(sim: &mut Simulation) -> Result<(), Broken> {
        sim.step_workloads()
    }

    fn on_drain(sim: &mut Simulation) {
        sim.ext.transactions.close();
    }

    fn on_final_reads(sim: &mut Simulation) {
        if sim.settings.ext.transactions && !sim.settings.ext.combined {
            sim.ext.transactions.audit(sim.seed);
        }
    }

    fn unfinished_requests(sim: &Simulation) -> Option<&'static str> {
        match sim.phase {
            RunPhase::Resting | RunPhase::Draining | RunPhase::Reading => {
                (!sim.ext.transactions.are_idle()).then_some("T-PROGRESS")
            }
            RunPhase::Settling => sim.has_unanswered_command().then_some("T-ANSWER"),
            RunPhase::Faults | RunPhase::Probing | RunPhase::Done => None,
        }
    }

    fn describe_requests(sim: &Simulation) -> String {
        sim.ext.transactions.describe()
    }

    fn pending_work(sim: &Simulation) -> Vec<Unmet> {
        sim.pending_workloads().collect()
    }

    fn unsettled_regions(sim: &Simulation, regions: &[Region]) -> Option<Unmet> {
        sim.unfinished_merge().or_else(|| sim.unsettled_placement(regions))
    }

    fn on_settled(sim: &mut Simulation) -> Result<Ending, Broken> {
        sim.check_surviving()?;
        if !sim.settings.ext.combined && sim.begin_trial() {
            return Ok(Ending::TakenOver);
        }
        Ok(if sim.begin_epilogue() { Ending::SettleAgain } else { Ending::Done })
    }

    fn check_end(sim: &Simulation) -> Result<(), Broken> {
        sim.finish_checkers()
    }

    fn finish_report(sim: &Simulation, report: Report) -> Result<Report, Broken> {
        Ok(Report { transactions: sim.check_transactions()?, mistakes: sim.ext.admin_errors.counters, ..report })
    }
}
