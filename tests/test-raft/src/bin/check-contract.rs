//! Looks whether raft-core keeps what its owner relies on.
//!
//! Exit code 0: as far as it is written, it does. 1: it does not, and standard output says why. 2: bad usage.

use std::process::ExitCode;

use clap::Parser;
use test_raft::contract::{Outcome, Stage, check};

/// Looks whether the code does the same twice, panics on no legal message, and forgets no promise in a crash.
#[derive(Parser)]
#[command(name = "check-contract")]
struct Arguments {
    /// Only this seed.
    #[arg(long)]
    seed: Option<u64>,
    /// How many seeds, if none is named.
    #[arg(long, default_value_t = 100)]
    runs: u64,
}

fn main() -> ExitCode {
    let arguments = Arguments::parse();
    let seeds = arguments.seed.map_or(0..arguments.runs, |seed| seed..seed + 1);
    for stage in Stage::ALL {
        match seeds.clone().map(|seed| check(stage, seed)).find(|outcome| !matches!(outcome, Outcome::Kept)) {
            None | Some(Outcome::Kept) => println!("{:<45} kept", stage.title()),
            Some(Outcome::Unwritten(piece)) => println!("{:<45} waits for {piece}", stage.title()),
            Some(Outcome::Broken(breach)) => {
                println!("{:<45} BROKEN\n\n{breach}", stage.title());
                return ExitCode::FAILURE;
            }
        }
    }
    ExitCode::SUCCESS
}
