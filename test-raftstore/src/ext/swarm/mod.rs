//! The campaign in which all features meet (`make sim-all`).
//!
//! Each seed draws its own subset of the workloads, administrative operations and faults, which is known as swarm
//! testing: a feature that is left out cannot suppress the states in which the others go wrong.
//!
//! | file | what it does |
//! |---|---|
//! | `features.rs` | the list of features, and a seed's subset |
//! | `programs/` | clients and administrative tools, as futures over `client-core` |
//! | `cluster/` | operations and faults that act on stores and the scheduler, and the stores' background jobs |
//! | `run.rs` | the state that they share |
//! | `history_check.rs`, `commit_log.rs` | the safety invariants, and the true history that they compare with |
//! | `health/` | the health model, its invariants, and the long outages that test them |
//! | `overlaps.rs`, `coverage.rs` | which pairs of features have met, in a seed and in a campaign |

mod cluster;
mod commit_log;
mod coverage;
mod features;
mod health;
mod history_check;
mod overlaps;
mod programs;
mod run;

use std::cell::Cell;
use std::ops::Range;
use std::path::Path;
use std::rc::Rc;

use raftstore::split::SplitLimits;

pub use self::coverage::Coverage;
use self::features::{Feature, Features};
pub(crate) use self::health::health_reports;
use self::history_check::HistoryCheck;
use self::overlaps::Overlaps;
use self::run::Run;
use super::ExtSettings;
use crate::rng::SeededRng;
use crate::sim::campaign::run_each;
use crate::sim::driver::{Report, Simulation};
use crate::sim::settings::Settings;
use crate::trace::{DEFAULT_CAPACITY, Trace};
use crate::verdict::Failure;

/// The names of the features that a seed has.
pub fn features(seed: u64) -> String {
    Features::draw(seed).to_string()
}

/// The simulation of a seed, ready to run. Its trace is longer than in a campaign, because the cause of a stall
/// precedes the report by the whole healing time.
pub fn simulation(seed: u64) -> Simulation {
    let (mut simulation, _) = prepare(seed);
    simulation.trace = Trace::new(30 * DEFAULT_CAPACITY);
    simulation
}

/// The simulation of a seed without log readers and limited links.
#[deprecated(note = "use `simulation`; a seed keeps its meaning only at one commit")]
pub fn unpaced_simulation(seed: u64) -> Simulation {
    let mut simulation = simulation(seed);
    simulation.stores.values_mut().for_each(|store| store.ext.is_paced = false);
    simulation
}

/// Like [`run`](crate::sim::campaign::run), for this campaign. Returns the pairs that overlapped.
///
/// # Errors
/// The failure of the smallest seed that fails. Its trace is in `directory`.
pub fn run_seeds(
    seeds: Range<u64>,
    threads: usize,
    directory: &Path,
    mut on_clean: impl FnMut(&Report, &Simulation) + Send,
) -> Result<Coverage, Box<Failure>> {
    let mut coverage = Coverage::default();
    run_each(seeds, threads, directory, prepare, |report, simulation, run| {
        coverage.add(&run.pairs.borrow());
        coverage.long_outages += u64::from(run.had_long_outage.get());
        on_clean(report, simulation);
    })?;
    Ok(coverage)
}

fn prepare(seed: u64) -> (Simulation, Rc<Run>) {
    prepare_with(seed, Features::draw(seed))
}

fn prepare_with(seed: u64, features: Features) -> (Simulation, Rc<Run>) {
    let mut rng = SeededRng::stream(seed, "swarm");
    let mut sim = Simulation::with_settings(seed, draw_settings(seed, features, &mut rng));
    if !features.has(Feature::Splits) || rng.chance(850) {
        sim.config.split = SplitLimits::default();
    }
    if rng.chance(500) {
        // With long logs, replicas that began with a snapshot have other entries than the rest.
        let defaults = raftstore::Config::default();
        sim.config.log_gc_threshold = defaults.log_gc_threshold;
        sim.config.log_gc_count_limit = defaults.log_gc_count_limit;
        sim.config.log_gc_size_limit = defaults.log_gc_size_limit;
    }
    sim.ext.transactions.has_delays = features.has(Feature::Delays);
    sim.ext.transactions.tasks.batch_divisor =
        *SeededRng::stream(seed, "batches").pick(&[1, 1, 512, 2048, 4096]).unwrap_or(&1);
    sim.scheduler.ask_again();
    sim.scheduler.allow_exact_splits(rng.chance(500));
    let keyspaces = if features.has(Feature::Keyspaces) { 1 + usize::from(rng.chance(250)) } else { 0 };
    let (keys, keyspaces) = (sim.ext.transactions.workload.keys().to_vec(), vec![Cell::new(None); keyspaces]);
    let run = Rc::new(Run { features, keys, keyspaces, ..Run::default() });
    sim.stores.values_mut().for_each(|store| store.engines.kv.intercept(run.commits.clone()));
    let programs = programs::Programs::start(&mut sim, &run);
    sim.ext.combined.workloads = cluster::workloads(&mut sim, &run);
    sim.ext.combined.workloads.insert(0, Box::new(programs));
    sim.ext.combined.checkers = vec![Box::new(Overlaps::new(&run)), Box::new(HistoryCheck::new(&run))];
    health::install(&mut sim, &run);
    (sim, run)
}

fn draw_settings(seed: u64, features: Features, rng: &mut SeededRng) -> Settings {
    let stores = *rng.pick(&[1, 3, 3, 3, 4, 4, 4, 5]).unwrap_or(&3);
    let majority_loss = features.has(Feature::MajorityLoss);
    Settings {
        name: "sim-all".to_owned(),
        stores: Some(stores),
        replicas: rng.chance(800).then_some(stores.min(3) as usize),
        conf_changes: features.has(Feature::ConfChanges),
        ext: ExtSettings { transactions: true, combined: true, majority_loss, ..ExtSettings::default() },
        clients: Some(if features.has(Feature::Raw) { rng.within(0..=2) } else { 0 }),
        faults: Some(features.fault_mix(rng)),
        fault_time: rng.within(2_500_000..=4_500_000),
        calm_time: 300_000,
        heal_limit: if majority_loss { 180_000_000 } else { 45_000_000 },
        replay: Some(format!("make replay-all SEED={seed}")),
        ..Settings::transactions()
    }
}
