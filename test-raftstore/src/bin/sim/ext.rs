//! The flags, campaigns and counters of the simulator's extensions.

use std::process::ExitCode;

use test_raftstore::ext::swarm::{self, Coverage};
use test_raftstore::ext::transactions::CallCounts;
use test_raftstore::sim::campaign::Totals;
use test_raftstore::sim::{Report, Settings, Simulation};
use test_raftstore::trace::default_folder;

use crate::{Arguments, Progress, print_row, replay};

#[derive(clap::Args)]
pub struct ExtArguments {
    /// Run transactional clients, and check their history for snapshot isolation.
    #[arg(long)]
    transactions: bool,
    /// Keep one of five stores down, and check that the scheduler replaces its replicas automatically.
    #[arg(long = "auto-schedule", alias = "self-running")]
    #[arg(conflicts_with_all = ["transactions", "stores", "all_faults", "all_mistakes"])]
    auto_schedule: bool,
    /// Permanently lose most stores after the fault phase, and check that the cluster recovers from the rest.
    #[arg(long = "majority-loss", alias = "most-are-lost")]
    #[arg(conflicts_with_all = ["transactions", "auto_schedule", "stores", "all_faults", "all_mistakes"])]
    majority_loss: bool,
    /// Let each seed draw its own subset of all workloads, administrative operations and faults.
    ///
    /// Prints the pairs of them that overlapped. A campaign of 5,000 seeds or more fails if a possible pair never did.
    #[arg(long, conflicts_with_all = ["transactions", "auto_schedule", "majority_loss", "merges", "shrink", "only"])]
    #[arg(conflicts_with_all = ["stores", "fault_seconds", "all_faults", "all_mistakes", "bug"])]
    pub all: bool,
    /// Also merge regions.
    #[arg(long)]
    merges: bool,
}

impl ExtArguments {
    /// Replaces `settings` with those of the campaign that the flags name, if any.
    pub fn select_campaign(&self, settings: &mut Settings) {
        if self.transactions {
            *settings = Settings::transactions();
        } else if self.auto_schedule {
            *settings = Settings::auto_schedule();
        } else if self.majority_loss {
            *settings = Settings::majority_loss();
        }
        if self.merges {
            *settings = settings.clone().with_merges();
        }
    }
}

/// Runs or replays the combined campaign, in which each seed draws its own settings.
pub fn run_combined(arguments: Arguments, threads: usize) -> ExitCode {
    if let Some(seed) = arguments.replay {
        println!("features: {}", swarm::features(seed));
        return replay(seed, || swarm::simulation(seed), arguments.trace);
    }
    let mut progress = Progress::start(&arguments.seeds, threads);
    let on_clean = |report: &Report, simulation: &Simulation| progress.add(report, simulation);
    let outcome = swarm::run_seeds(arguments.seeds, threads, &default_folder(), on_clean);
    progress.finish(outcome, |coverage| check_coverage(&coverage, progress.wanted))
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

/// The sums that [`Totals`] does not have.
#[derive(Default)]
pub struct Counts {
    merges: [u64; 4],
    calls: CallCounts,
}

impl Counts {
    pub fn add(&mut self, simulation: &Simulation) {
        simulation.client_calls().into_iter().for_each(|(call, count)| *self.calls.entry(call).or_default() += count);
        let run = simulation.merge_counters();
        let counts = [run.prepared, run.committed, run.by_snapshot, run.left_behind];
        self.merges.iter_mut().zip(counts).for_each(|(sum, count)| *sum += count);
    }

    pub fn print(&self, Totals { mistakes, transactions, .. }: &Totals) {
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
        let labels = ["prepared", "committed", "absorbed by snapshots", "sources left behind"];
        print_row("merges", &Vec::from_iter(labels.into_iter().zip(self.merges)));
        let completed = |call| (call, self.calls.get(&(call, "ok")).copied().unwrap_or(0));
        print_row("lock requests", &["cleanup", "forced lock"].map(completed));
        print_row("maintenance", &["collect_garbage", "flashback", "destroy_range", "backup", "feed"].map(completed));
    }
}
