//! Many seeds, up to the first failure. Each seed runs on one thread; several threads run different seeds.

use std::ops::Range;
use std::path::Path;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Mutex, MutexGuard, PoisonError};

use super::client::reads::LeaseCounters;
use super::driver::{Report, Simulation};
use super::members::MemberCounters;
use super::settings::Settings;
use super::snapshot::SnapshotCounters;
use crate::verdict::Failure;

#[cfg(not(without_compat))]
#[doc(no_inline)]
#[allow(deprecated)]
pub use crate::compat::campaign::{inspect_seeds, run_seed, run_seeds};

/// The summed counters of the runs that passed.
#[derive(Clone, Copy, Debug, Default)]
pub struct Totals {
    /// Seeds run.
    pub seeds: u64,
    /// Events handled.
    pub steps: u64,
    /// Operations that ended ok, failed, unknown.
    pub outcomes: (usize, usize, usize),
    /// Stores that crashed.
    pub crashes: u64,
    /// Tasks that background workers have done.
    pub background_tasks: u64,
    /// Regions that splits have created.
    pub new_regions: u64,
    /// Conf changes and leader transfers.
    pub members: MemberCounters,
    /// Administrator errors and their effects.
    #[cfg(not(core_only))]
    pub mistakes: crate::ext::admin_errors::MistakeCounters,
    /// Transactions, by outcome.
    #[cfg(not(core_only))]
    pub transactions: crate::ext::transactions::TransactionCounters,
    /// Lease reads, by outcome.
    pub leases: LeaseCounters,
    /// How often a peer hibernated.
    pub sleeps: u64,
    /// Snapshots, by outcome.
    pub snapshots: SnapshotCounters,
    /// Messages lost, at random or at a cut.
    pub lost: u64,
}

impl Totals {
    /// Adds one run.
    pub fn add(&mut self, report: &Report) {
        self.seeds += 1;
        self.steps += report.steps;
        let (ok, failed, unknown) = self.outcomes;
        self.outcomes = (ok + report.outcomes.0, failed + report.outcomes.1, unknown + report.outcomes.2);
        self.crashes += report.crashes;
        self.background_tasks += report.background_tasks;
        self.new_regions += report.regions.saturating_sub(2) as u64;
        self.snapshots.add(&report.snapshots);
        self.members.add(&report.members);
        #[cfg(not(core_only))]
        self.mistakes.add(&report.mistakes);
        #[cfg(not(core_only))]
        self.transactions.add(&report.transactions);
        self.leases.add(&report.leases);
        self.sleeps += report.sleeps;
        self.lost += report.network.lost + report.network.cut;
    }
}

/// Runs one seed. A failing run leaves its trace in `folder`.
///
/// # Errors
/// The failure, with the path of the trace if it could be written.
pub fn run_one(seed: u64, settings: &Settings, folder: &Path) -> Result<Report, Box<Failure>> {
    run_and_trace(&mut Simulation::with_settings(seed, settings.clone()), folder)
}

fn run_and_trace(simulation: &mut Simulation, folder: &Path) -> Result<Report, Box<Failure>> {
    simulation.run().map_err(|mut failure| {
        // The failure is reported even if its trace cannot be written.
        failure.trace = simulation.trace().write(folder, &failure).ok();
        Box::new(failure)
    })
}

/// Runs `seeds` on `threads` threads, and passes each run that passed to `on_clean`, in no particular order.
///
/// # Errors
/// The failure of the smallest seed that fails. All smaller seeds run to their ends, whatever the threads' order.
pub fn run(
    seeds: Range<u64>,
    threads: usize,
    settings: &Settings,
    folder: &Path,
    mut on_clean: impl FnMut(&Report, &Simulation) + Send,
) -> Result<(), Box<Failure>> {
    let prepare = |seed| (Simulation::with_settings(seed, settings.clone()), ());
    run_each(seeds, threads, folder, prepare, |report, simulation, ()| on_clean(report, simulation))
}

/// Runs the simulation that `prepare` makes of each seed. Its second result is passed on to `on_clean`.
pub(crate) fn run_each<T>(
    seeds: Range<u64>,
    threads: usize,
    folder: &Path,
    prepare: impl Fn(u64) -> (Simulation, T) + Sync,
    on_clean: impl FnMut(&Report, &Simulation, T) + Send,
) -> Result<(), Box<Failure>> {
    let next = AtomicU64::new(seeds.start);
    let on_clean = Mutex::new(on_clean);
    let first_failure: Mutex<Option<Box<Failure>>> = Mutex::new(None);
    let work = || {
        loop {
            let seed = next.fetch_add(1, Ordering::Relaxed);
            let is_over = || lock(&first_failure).as_ref().is_some_and(|failure| failure.seed < seed);
            if seed >= seeds.end || is_over() {
                return;
            }
            let (mut simulation, extra) = prepare(seed);
            match run_and_trace(&mut simulation, folder) {
                Ok(report) => (lock(&on_clean))(&report, &simulation, extra),
                Err(failure) if !is_over() => *lock(&first_failure) = Some(failure),
                Err(_) => {}
            }
        }
    };
    std::thread::scope(|scope| {
        for _ in 0..threads.max(1) {
            scope.spawn(work);
        }
    });
    first_failure.into_inner().unwrap_or_else(PoisonError::into_inner).map_or(Ok(()), Err)
}

/// A panic in `on_clean` ends the campaign anyway.
fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}
