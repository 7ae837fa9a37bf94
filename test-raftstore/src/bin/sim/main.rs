//! Runs the cluster simulator on a range of seeds, replays one seed, or shrinks a failing seed.
//!
//! The exit code is 0 if no seed violated an invariant, and 2 for invalid arguments. It is 1 if a seed failed: the
//! report is then on standard output, and the trace is in `target/lab`.

use std::fs;
use std::num::NonZero;
use std::ops::Range;
use std::path::PathBuf;
use std::process::ExitCode;
use std::time::Instant;

use clap::{Parser, ValueEnum};
use test_raftstore::faults::FaultMix;
use test_raftstore::show::counted;
use test_raftstore::sim::campaign::{Totals, inspect_seeds};
use test_raftstore::sim::disk::DiskLie;
use test_raftstore::sim::external::Externals;
use test_raftstore::sim::shrink::shrink;
use test_raftstore::sim::swarm::{self, Coverage};
use test_raftstore::sim::transactions::CallCounts;
use test_raftstore::sim::{HarnessLie, Options, Report, Simulation};
use test_raftstore::trace::default_folder;

/// A run allocates and frees small things all the time.
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

/// Simulates clusters under faults, and checks every invariant after every step.
#[derive(Parser)]
#[command(name = "sim")]
struct Arguments {
    /// The seeds to run: one seed, or a range `a..b` that excludes b.
    #[arg(long, value_parser = parse_seeds, default_value = "0..200")]
    seeds: Range<u64>,
    /// Run this seed twice, check that the two traces are identical, and print the result.
    #[arg(long, value_name = "SEED")]
    replay: Option<u64>,
    /// Reduce this failing seed to the external events that it needs to violate the same invariant.
    #[arg(long, value_name = "SEED", conflicts_with = "replay")]
    shrink: Option<u64>,
    /// Write the trace of the replayed seed to this file, as JSON lines.
    #[arg(long, value_name = "FILE", requires = "replay")]
    trace: Option<PathBuf>,
    /// Run only these faults, administrator requests and client operations, such as fault:3,admin:1,operation:2.17
    #[arg(long, value_name = "EVENTS")]
    only: Option<Externals>,
    /// Run transactional clients, and check their history for snapshot isolation.
    #[arg(long)]
    transactions: bool,
    /// Keep one of five stores down, and check that the scheduler replaces its replicas automatically.
    #[arg(long = "auto-schedule", alias = "self-running")]
    #[arg(conflicts_with_all = ["transactions", "stores", "all_faults", "all_mistakes"])]
    self_running: bool,
    /// Permanently lose most stores after the fault phase, and check that the cluster recovers from the rest.
    #[arg(long = "majority-loss", alias = "most-are-lost")]
    #[arg(conflicts_with_all = ["transactions", "self_running", "stores", "all_faults", "all_mistakes"])]
    most_are_lost: bool,
    /// Let each seed draw its own subset of all workloads, administrative operations and faults.
    ///
    /// Prints the pairs of them that overlapped. A campaign of 5,000 seeds or more fails if a possible pair never did.
    #[arg(long, conflicts_with_all = ["transactions", "self_running", "most_are_lost", "merges", "shrink", "only"])]
    #[arg(conflicts_with_all = ["stores", "fault_seconds", "all_faults", "all_mistakes", "lie"])]
    all: bool,
    /// Also merge regions.
    #[arg(long)]
    merges: bool,
    /// Number of seeds to run in parallel. The default is the number of cores.
    #[arg(long)]
    threads: Option<NonZero<usize>>,
    /// Number of stores. By default the seed decides.
    #[arg(long)]
    stores: Option<u64>,
    /// Length of the fault phase, in virtual seconds.
    #[arg(long)]
    fault_seconds: Option<u64>,
    /// Enable every kind of fault in every seed. By default the seed decides which kinds occur.
    #[arg(long)]
    all_faults: bool,
    /// Like --all-faults, and also enable every kind of administrator error. By default the seed decides.
    ///
    /// The errors are: a store of another cluster connects, the scheduler is restored from an old backup, a copy of a
    /// store's directory is started, and a removed store is restarted.
    #[arg(long = "all-admin-errors", alias = "all-mistakes")]
    all_mistakes: bool,
    /// Inject a bug, to check that an invariant detects it.
    #[arg(long = "inject-bug", alias = "lie", value_name = "BUG", value_enum)]
    lie: Option<Lie>,
}

#[derive(Clone, Copy, ValueEnum)]
enum Lie {
    /// The Raft engine acknowledges synced writes before they are durable.
    SyncWithoutSyncing,
    /// The KV engine ignores a sync that has no write batch of its own.
    BarrierWithoutSyncing,
    /// A peer loses its persisted vote in a crash.
    ForgetVote,
    /// The apply state is not written with the data, so entries are applied again after a crash.
    ForgetApplyState,
    /// Any store serves reads from its own data, without confirming leadership.
    ReadLocally,
    /// Writes are acknowledged when they are proposed, before they are committed.
    AcknowledgeEarly,
    /// Every RequestVote is granted.
    GrantEveryVote,
    /// A rejected AppendEntries is reported as accepted.
    AcceptEveryAppend,
    /// Some AppendEntries messages carry entries that differ from the leader's log.
    CorruptEntries,
}

fn parse_seeds(text: &str) -> Result<Range<u64>, String> {
    let number = |part: &str| part.parse::<u64>().map_err(|error| format!("{part:?} is not a seed: {error}"));
    match text.split_once("..") {
        Some((first, end)) if number(first)? > number(end)? => {
            Err(format!("the range is reversed; use {end}..{first}"))
        }
        Some((first, end)) => Ok(number(first)?..number(end)?),
        None => number(text).map(|seed| seed..seed + 1),
    }
}

fn main() -> ExitCode {
    let arguments = Arguments::parse();
    let faults = match (arguments.all_mistakes, arguments.all_faults) {
        (true, _) => Some(FaultMix::WITH_MISTAKES),
        (false, true) => Some(FaultMix::ALL),
        (false, false) => None,
    };
    let usual = if arguments.transactions { Options::transactions() } else { Options::campaign() };
    let mut options = match (arguments.self_running, arguments.most_are_lost) {
        (true, _) => Options { only: arguments.only, ..Options::self_running() },
        (_, true) => Options { only: arguments.only, ..Options::losses() },
        _ => Options { stores: arguments.stores, faults, only: arguments.only, ..usual },
    };
    if arguments.merges {
        options = options.with_merges();
    }
    if let Some(seconds) = arguments.fault_seconds {
        options.fault_time = seconds * 1_000_000;
    }
    if let Some(lie) = arguments.lie {
        options.lie_name = lie.to_possible_value().map(|value| value.get_name().to_string());
        tell(&mut options, lie);
    }
    match (arguments.replay, arguments.shrink) {
        (Some(seed), _) if arguments.all => {
            println!("features: {}", swarm::features(seed));
            replay(seed, || swarm::simulation(seed), arguments.trace)
        }
        (Some(seed), _) => replay(seed, || Simulation::new(seed, options.clone()), arguments.trace),
        (None, Some(seed)) => shrink_seed(seed, &options),
        (None, None) => campaign(
            arguments.seeds,
            arguments.threads.map_or_else(all_cores, NonZero::get),
            (!arguments.all).then_some(&options),
        ),
    }
}

fn all_cores() -> usize {
    std::thread::available_parallelism().map_or(1, NonZero::get)
}

/// Runs that a failing seed is worth.
const SHRINK_RUNS: usize = 2_000;

fn shrink_seed(seed: u64, options: &Options) -> ExitCode {
    let Some(mut shrunk) = shrink(seed, options, SHRINK_RUNS) else {
        println!("seed {seed} passed: nothing to shrink");
        return ExitCode::SUCCESS;
    };
    let mut simulation = Simulation::new(seed, shrunk.options.clone());
    let again = simulation.run().err().is_some_and(|failure| failure.id == shrunk.failure.id);
    shrunk.failure.trace = simulation.trace().write(&default_folder().join("shrunk"), &shrunk.failure).ok();
    println!("{}", shrunk.failure);
    println!(
        "  shrunk  from {} to {} in {}; the smallest run {}",
        shrunk.before,
        counted(shrunk.needed.0.len(), "external event", "external events"),
        counted(shrunk.runs, "run", "runs"),
        if again { "fails again in the same way" } else { "DOES NOT FAIL AGAIN" }
    );
    ExitCode::FAILURE
}

fn tell(options: &mut Options, lie: Lie) {
    match lie {
        Lie::SyncWithoutSyncing => options.lies.raft = Some(DiskLie::SyncWithoutSyncing),
        Lie::BarrierWithoutSyncing => options.lies.kv = Some(DiskLie::BarrierWithoutSyncing),
        Lie::ForgetVote => options.lies.raft = Some(DiskLie::ForgetVote),
        Lie::ForgetApplyState => options.lies.kv = Some(DiskLie::ForgetApplyState),
        Lie::ReadLocally => options.harness_lie = Some(HarnessLie::ReadLocally),
        Lie::AcknowledgeEarly => options.harness_lie = Some(HarnessLie::AcknowledgeEarly),
        Lie::GrantEveryVote => options.harness_lie = Some(HarnessLie::GrantEveryVote),
        Lie::AcceptEveryAppend => options.harness_lie = Some(HarnessLie::AcceptEveryAppend),
        Lie::CorruptEntries => options.harness_lie = Some(HarnessLie::CorruptEntries),
    }
}

/// Without `options`, each seed draws its own.
fn campaign(seeds: Range<u64>, threads: usize, options: Option<&Options>) -> ExitCode {
    println!("running seeds {}..{} on {}", seeds.start, seeds.end, counted(threads, "thread", "threads"));
    let wanted = seeds.end.saturating_sub(seeds.start);
    let started = Instant::now();
    let mut reported = started;
    let mut totals = Totals::default();
    let mut merges = [("prepared", 0), ("committed", 0), ("absorbed by snapshots", 0), ("sources left behind", 0)];
    let mut calls = CallCounts::new();
    let on_clean = |report: &Report, simulation: &Simulation| {
        simulation.client_calls().into_iter().for_each(|(call, count)| *calls.entry(call).or_default() += count);
        totals.add(report);
        let run = simulation.merge_counters();
        let counts = [run.prepared, run.committed, run.by_snapshot, run.left_behind];
        merges.iter_mut().zip(counts).for_each(|((_, sum), count)| *sum += count);
        if reported.elapsed().as_secs() >= 10 {
            println!("progress: {} of {wanted} seeds passed after {} s", totals.seeds, started.elapsed().as_secs());
            reported = Instant::now();
        }
    };
    let outcome = match options {
        Some(options) => inspect_seeds(seeds, threads, options, &default_folder(), on_clean).map(|()| None),
        None => swarm::run_seeds(seeds, threads, &default_folder(), on_clean).map(Some),
    };
    let has_passed = match &outcome {
        Ok(coverage) => {
            print_totals(&totals);
            print_row("merges", &merges);
            let completed = |call| (call, calls.get(&(call, "ok")).copied().unwrap_or(0));
            print_row(
                "maintenance",
                &["collect_garbage", "flashback", "destroy_range", "backup", "feed"].map(completed),
            );
            coverage.as_ref().is_none_or(|coverage| check_coverage(coverage, wanted))
        }
        Err(failure) => {
            println!("{failure}");
            false
        }
    };
    // The benchmarks read the rate from the last line.
    let seconds = started.elapsed().as_secs_f64().max(0.001);
    let (seed_rate, step_rate) = (totals.seeds as f64 / seconds, totals.steps as f64 / seconds);
    println!("seeds passed: {}, {seed_rate:.1} seeds/s, {step_rate:.0} steps/s", totals.seeds);
    if has_passed { ExitCode::SUCCESS } else { ExitCode::FAILURE }
}

/// Prints the pairs that have overlapped. Returns whether they suffice for a campaign of this many seeds.
fn check_coverage(coverage: &Coverage, seeds: u64) -> bool {
    println!("{coverage}");
    let (missing, required_from) = (coverage.missing(), Coverage::SEEDS_FOR_ALL_PAIRS);
    if seeds < required_from {
        println!("all pairs are required in a campaign of {required_from} seeds or more");
    } else if !missing.is_empty() {
        println!("FAIL sim-all  these pairs never overlapped: {}", missing.join(", "));
        println!("  check that both features still take effect, or run more seeds");
    }
    seeds < required_from || missing.is_empty()
}

/// Prints what the seeds have exercised, one topic per line.
fn print_totals(totals: &Totals) {
    let (ok, failed, unknown) = totals.outcomes;
    let Totals { snapshots, members, mistakes, transactions, leases, .. } = totals;
    print_row("operations", &[("ok", ok as u64), ("failed", failed as u64), ("undetermined", unknown as u64)]);
    print_row("faults", &[("crashes", totals.crashes), ("lost messages", totals.lost), ("lost stores", members.lost)]);
    print_row("regions", &[("created by splits", totals.new_regions), ("leader transfers", members.transfers)]);
    print_row(
        "peers",
        &[("conf changes applied", members.changes), ("removed", members.removed), ("hibernations", totals.sleeps)],
    );
    print_row("snapshots", &[("sent", snapshots.sent), ("failed", snapshots.failed), ("restored", snapshots.restored)]);
    print_row("lease reads", &[("served", leases.reads), ("lease expired during the read", leases.too_late)]);
    print_row(
        "admin errors",
        &[
            ("messages from another cluster", mistakes.refused),
            ("scheduler restores", mistakes.set_back),
            ("copied stores", mistakes.copies),
            ("peers on removed stores", mistakes.brought_back),
        ],
    );
    print_row(
        "transactions",
        &[
            ("committed", transactions.committed),
            ("rolled back", transactions.rolled_back),
            ("client crashes", transactions.died),
            ("locks resolved", transactions.resolved),
        ],
    );
}

/// Prints the counts of a topic that are not zero, if there are any.
fn print_row(topic: &str, counts: &[(&str, u64)]) {
    let counts = counts.iter().filter(|(_, count)| *count > 0);
    let counts: Vec<String> = counts.map(|(label, count)| format!("{label}: {count}")).collect();
    if !counts.is_empty() {
        println!("  {topic:<14}{}", counts.join(", "));
    }
}

fn replay(seed: u64, simulation: impl Fn() -> Simulation, file: Option<PathBuf>) -> ExitCode {
    let mut first = simulation();
    let outcome = first.run();
    let mut second = simulation();
    let again = second.run();
    let same = first.trace().digest() == second.trace().digest()
        && first.trace().to_json_lines() == second.trace().to_json_lines()
        && outcome.is_ok() == again.is_ok();
    println!(
        "seed {seed}: {} events, digest {:016x}, the second run is {}",
        first.trace().len(),
        first.trace().digest(),
        if same { "identical" } else { "DIFFERENT" }
    );
    if let Some(file) = file {
        if let Err(error) = fs::write(&file, first.trace().to_json_lines()) {
            eprintln!("cannot write {}: {error}", file.display());
            return ExitCode::FAILURE;
        }
        println!("trace {}", file.display());
    }
    match outcome {
        Ok(report) => {
            let (ok, failed, unknown) = report.outcomes;
            println!(
                "passed: {} steps in {} of virtual time, {}\n\
                 operations: {ok} ok, {failed} failed, {unknown} undetermined",
                report.steps,
                report.time,
                counted(report.crashes, "crash", "crashes")
            );
            if same { ExitCode::SUCCESS } else { ExitCode::FAILURE }
        }
        Err(mut failure) => {
            failure.trace = first.trace().write(&default_folder(), &failure).ok();
            println!("{failure}");
            ExitCode::FAILURE
        }
    }
}
