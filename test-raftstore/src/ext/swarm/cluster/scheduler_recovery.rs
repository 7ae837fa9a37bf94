//! The scheduler loses its data, and an administrator rebuilds it from the stores, running or stopped.
//!
//! As in `tinykv-ctl scheduler recover`, the stores are asked one after another while they keep working. A command that
//! is interrupted or rejected is repeated. Invariant L-SERVICE: it succeeds in the end.

use std::collections::BTreeMap;

use raftstore::ext::recovery::scheduler::{Report, combine};
use scheduler::ext::recovery::recover_from;
use storage::MemEngine;
use storage::mvcc::physical;

use super::{Pace, note, now_ms};
use crate::ext::workload::Workload;
use crate::sim::driver::{Broken, Simulation};
use crate::sim::finish::RunPhase;
use crate::sim::world::SimScheduler;

/// Far less than in production, because locks do not expire until the clock has caught up with the timestamps.
const TIMESTAMP_MARGIN_MS: u64 = 50;

pub(super) struct Recovery {
    pace: Pace,
    /// What the running command has collected, by store.
    reports: BTreeMap<u64, Report>,
    last_error: String,
}

impl Recovery {
    pub(super) fn new(pace: Pace) -> Self {
        Self { pace, reports: BTreeMap::new(), last_error: String::new() }
    }

    /// Asks the next store, or after the last one starts the new scheduler.
    fn continue_command(&mut self, sim: &mut Simulation) -> Result<(), String> {
        if sim.phase == RunPhase::Faults && self.pace.rng.chance(50) {
            return Err("the command was interrupted".to_owned());
        }
        // A store that is lost for good must not be named.
        self.reports.retain(|store, _| sim.stores.contains_key(store));
        if let Some(store) = sim.stores.values().find(|store| !self.reports.contains_key(&store.id)) {
            let mut report = Report::read(&store.engines.kv, 0).map_err(|error| error.to_string())?;
            report.store = store.running.is_some().then(|| SimScheduler::store(store.id));
            self.reports.insert(store.id, report);
            return Ok(());
        }
        let (reports, disk) = (std::mem::take(&mut self.reports).into_values().collect(), MemEngine::new());
        let clock_ms = physical(sim.ext.transactions.next_timestamp(now_ms(sim), false));
        let request = combine(reports, clock_ms, TIMESTAMP_MARGIN_MS, false)?;
        recover_from(disk.clone(), request).map_err(|error| error.to_string())?;
        sim.ext.transactions.restart_oracle(disk.copied());
        sim.scheduler.start_on(disk);
        note(sim, 0, "rebuild_scheduler", "the scheduler is rebuilt from the stores".to_owned());
        sim.report_again();
        Ok(())
    }
}

impl Workload for Recovery {
    fn step(&mut self, sim: &mut Simulation) -> Result<(), Broken> {
        if self.pace.is_due(sim) && sim.scheduler.lose() {
            note(sim, 0, "lose_scheduler", "the scheduler loses its data".to_owned());
            if self.pace.rng.chance(500) {
                sim.crash(sim.stores.keys().copied().collect(), self.pace.rng.within(1_000..=500_000))?;
            }
        }
        if sim.scheduler.is_lost()
            && self.pace.rng.chance(100)
            && let Err(error) = self.continue_command(sim)
        {
            self.reports.clear();
            self.last_error = error;
        }
        Ok(())
    }

    fn pending(&self, sim: &Simulation) -> Option<(&'static str, String)> {
        sim.scheduler.is_lost().then(|| ("L-SERVICE", format!("the scheduler cannot be rebuilt: {}", self.last_error)))
    }
}
