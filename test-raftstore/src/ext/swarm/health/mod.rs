//! Runs the production health model in every seed, and compares it with what the simulator knows.
//!
//! Owner: the driver. Invariant: until a run has passed all other checks, this module draws no random number and
//! schedules no event.

mod epilogue;
mod outage_check;
mod stop_check;

use std::collections::BTreeMap;
use std::rc::Rc;

use raftstore::ext::health::HealthReporter;
use scheduler::ext::health::TICK_MS;
use scheduler::state::Cluster;

use super::cluster::now_ms;
use super::run::Run;
use crate::ext::workload::Workload;
use crate::sim::driver::{Broken, Simulation};
use crate::sim::world::Node;

/// Adds the health model and its checks to a run.
pub(super) fn install(sim: &mut Simulation, run: &Rc<Run>) {
    sim.ext.combined.workloads.push(health_reports());
    sim.ext.combined.workloads.push(Box::new(epilogue::Epilogue::new(sim.seed)));
    sim.ext.combined.checkers.push(Box::new(outage_check::OutageCheck::new(run)));
}

/// The health model with H-STOP, for a campaign that has no long outages.
pub(crate) fn health_reports() -> Box<dyn Workload> {
    Box::<Reports>::default()
}

/// Delivers the stores' reports and the scheduler's ticks, as their processes do.
#[derive(Default)]
struct Reports {
    /// By store and incarnation.
    reporters: BTreeMap<(u64, u64), HealthReporter>,
    next_ms: u64,
    stop_check: stop_check::StopCheck,
}

impl Workload for Reports {
    fn step(&mut self, sim: &mut Simulation) -> Result<(), Broken> {
        if now_ms(sim) < self.next_ms {
            return Ok(());
        }
        self.next_ms += TICK_MS;
        let since = sim.scheduler.call(|cluster| cluster.report_mark()).unwrap_or_default();
        for store in sim.stores.values().filter(|store| sim.are_connected(Node::Store(store.id), Node::Scheduler)) {
            let Some(running) = &store.running else { continue };
            let reporter = self.reporters.entry((store.id, store.incarnation));
            let reporter = reporter.or_insert_with(|| HealthReporter::new(store.id));
            let report = reporter.report(&running.parts.router);
            let replicas = reporter.replicas(&running.parts.router, &report);
            // A rebuilt scheduler rejects the report until the store has registered again.
            let _rejected =
                sim.scheduler.call(|cluster| cluster.report_health(report).and(cluster.report_replicas(replicas)));
        }
        sim.scheduler.call(Cluster::tick_health);
        self.stop_check.check(sim, since)
    }
}
