//! Checks that raft-core keeps its contract with the application: determinism, no panics, and persistence.
//!
//! Exit code 0: the code that is written so far does. 1: it does not, and standard output says why. 2: invalid usage.

use std::process::ExitCode;

use clap::Parser;
use test_raft::contract::{Outcome, Stage, check, write_page};

/// Checks that a Raft node is deterministic, does not panic on valid messages, and persists its state before sending.
#[derive(Parser)]
#[command(name = "check-contract")]
struct Arguments {
    /// Run only this seed.
    #[arg(long)]
    seed: Option<u64>,
    /// Number of seeds to run, unless --seed is given.
    #[arg(long, default_value_t = 100)]
    runs: u64,
}

fn main() -> ExitCode {
    let arguments = Arguments::parse();
    let seeds = arguments.seed.map_or(0..arguments.runs, |seed| seed..seed + 1);
    for stage in Stage::ALL {
        match seeds.clone().map(|seed| check(stage, seed)).find(|outcome| !matches!(outcome, Outcome::Kept)) {
            None | Some(Outcome::Kept) => println!("{:<45} ok", stage.title()),
            Some(Outcome::Unwritten(piece)) => println!("{:<45} skipped, not implemented yet: {piece}", stage.title()),
            Some(Outcome::Broken(breach)) => {
                println!("{:<45} FAILED\n\n{breach}", stage.title());
                if let Some(page) = write_page(stage, &breach) {
                    println!("  trace    {page}");
                }
                return ExitCode::FAILURE;
            }
        }
    }
    ExitCode::SUCCESS
}
