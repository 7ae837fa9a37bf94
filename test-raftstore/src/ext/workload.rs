//! Workloads and checkers that keep their own state, outside [`Simulation`].
//!
//! Owner: the driver, which gives each a turn every few virtual milliseconds. Invariant: the trace of a run without
//! workloads or checkers does not depend on this module.

use crate::ext::ExtEvent;
use crate::sim::driver::{Broken, Simulation};
use crate::sim::finish::RunPhase;

/// Microseconds between two turns in the fault phase. Afterwards, a turn precedes each check of the run's progress.
const INTERVAL: u64 = 5_000;

/// Acts on the cluster: clients, an administrator, a background job or a fault.
pub(crate) trait Workload {
    /// Does whatever is due.
    fn step(&mut self, sim: &mut Simulation) -> Result<(), Broken>;

    /// The liveness invariant that is not satisfied yet, and why. A run does not end while there is one.
    fn pending(&self, _sim: &Simulation) -> Option<(&'static str, String)> {
        None
    }

    /// Called whenever the run has passed its checks and would end. A workload that continues it returns the
    /// microseconds within which the run must settle again.
    fn begin_epilogue(&mut self, _sim: &Simulation) -> Option<u64> {
        None
    }
}

/// Watches the cluster, and never changes it.
pub(crate) trait Checker {
    /// Inspects the current state.
    fn observe(&mut self, _sim: &Simulation) -> Result<(), Broken> {
        Ok(())
    }

    /// Inspects the finished run.
    fn finish(&self, _sim: &Simulation) -> Result<(), Broken> {
        Ok(())
    }
}

/// The workloads and checkers of a run.
#[derive(Default)]
pub(crate) struct Workloads {
    pub(crate) workloads: Vec<Box<dyn Workload>>,
    pub(crate) checkers: Vec<Box<dyn Checker>>,
}

impl Simulation {
    pub(crate) fn step_workloads(&mut self) -> Result<(), Broken> {
        let mut combined = std::mem::take(&mut self.ext.combined);
        for workload in &mut combined.workloads {
            self.current = 0;
            workload.step(self)?;
        }
        combined.checkers.iter_mut().try_for_each(|checker| checker.observe(self))?;
        self.ext.combined = combined;
        if self.phase == RunPhase::Faults {
            self.push_in(INTERVAL, ExtEvent::Workloads);
        }
        Ok(())
    }

    /// Whether a workload continues the run.
    pub(crate) fn begin_epilogue(&mut self) -> bool {
        let mut workloads = std::mem::take(&mut self.ext.combined.workloads);
        let micros = workloads.iter_mut().find_map(|workload| workload.begin_epilogue(self));
        self.ext.combined.workloads = workloads;
        if let Some(micros) = micros {
            self.settings.heal_limit = self.clock.now().as_micros() - self.heal_at.as_micros() + micros;
        }
        micros.is_some()
    }
}
