//! The repository's upkeep, and the command line of the lab's tools, which are in `lab/tools`.
//!
//! Run it as `cargo x COMMAND`; the Makefile calls it too. It exits with 0 on success, with 1 and a message on stderr
//! on failure, and with 2 on a usage error.

#[cfg(feature = "upkeep")]
mod commands;
#[cfg(feature = "full")]
mod error;
#[cfg(feature = "upkeep")]
mod links;
#[cfg(feature = "full")]
mod mutants;
#[cfg(feature = "upkeep")]
mod pages;
#[cfg(feature = "upkeep")]
mod prose;
#[cfg(feature = "upkeep")]
mod proto;
#[cfg(feature = "full")]
mod tiers;
#[cfg(feature = "full")]
mod upkeep;

use std::process::ExitCode;

use clap::{Parser, Subcommand};
#[cfg(feature = "upkeep")]
use lab_tools::{labs, subset};
#[cfg(feature = "full")]
use lab_tools::{test_project, tree, verdict};

/// Development, test and grading tasks of the repository.
#[derive(Parser)]
#[command(name = "cargo x", bin_name = "cargo x")]
struct Arguments {
    #[command(subcommand)]
    command: Command,
}

#[derive(Subcommand)]
enum Command {
    #[command(flatten)]
    Lab(lab_tools::Command),
    #[cfg(feature = "full")]
    #[command(flatten)]
    Upkeep(upkeep::Command),
}

fn main() -> ExitCode {
    let outcome = match Arguments::parse().command {
        Command::Lab(command) => lab_tools::run(command).map_err(|error| error.to_string()),
        #[cfg(feature = "full")]
        Command::Upkeep(command) => upkeep::run(command).map_err(|error| error.to_string()),
    };
    match outcome {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            eprintln!("error: {error}");
            ExitCode::FAILURE
        }
    }
}
