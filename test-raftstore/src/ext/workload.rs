//! Workloads and checkers that keep their own state, outside [`Simulation`].
//!
//! Owner: the driver, which gives each a turn every few virtual milliseconds. Invariant: the trace of a run without
//! extensions does not depend on this module.

use super::driver::{Broken, Simulation};
use super::event::Event;
use super::finish::Stage;

/// Microseconds between two turns in the fault phase. Afterwards, a turn precedes each check of the run's progress.
const INTERVAL: u64 = 5_000;

/// Acts on the cluster: clients, an administrator, a background job or a fault.
pub(super) trait Workload {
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
pub(super) trait Checker {
    /// Inspects the current state.
    fn observe(&mut self, _sim: &Simulation) -> Result<(), Broken> {
        Ok(())
    }

    /// Inspects the finished run.
    fn finish(&self, _sim: &Simulation) -> Result<(), Broken> {
        Ok(())
    }
}

/// The extensions of a run.
#[derive(Default)]
pub(super) struct Extensions {
    pub(super) workloads: Vec<Box<dyn Workload>>,
    pub(super) checkers: Vec<Box<dyn Checker>>,
}

impl Simulation {
    pub(super) fn step_extensions(&mut self) -> Result<(), Broken> {
        let mut extensions = std::mem::take(&mut self.extensions);
        for workload in &mut extensions.workloads {
            self.current = 0;
            workload.step(self)?;
        }
        extensions.checkers.iter_mut().try_for_each(|checker| checker.observe(self))?;
        self.extensions = extensions;
        if self.stage == Stage::Faults {
            self.push_in(INTERVAL, Event::Extensions);
        }
        Ok(())
    }

    /// Whether a workload continues the run.
    pub(super) fn begin_epilogue(&mut self) -> bool {
        let mut workloads = std::mem::take(&mut self.extensions.workloads);
        let micros = workloads.iter_mut().find_map(|workload| workload.begin_epilogue(self));
        self.extensions.workloads = workloads;
        if let Some(micros) = micros {
            self.options.heal_limit = self.clock.now().as_micros() - self.heal_at.as_micros() + micros;
        }
        micros.is_some()
    }

    pub(super) fn pending_workloads(&self) -> impl Iterator<Item = (&'static str, String)> {
        self.extensions.workloads.iter().filter_map(|workload| workload.pending(self))
    }

    pub(super) fn finish_checkers(&self) -> Result<(), Broken> {
        self.extensions.checkers.iter().try_for_each(|checker| checker.finish(self))
    }
}
