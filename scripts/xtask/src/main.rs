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
#[cfg(all(test, feature = "full"))]
mod tests;
#[cfg(feature = "full")]
mod tiers;
#[cfg(feature = "full")]
mod upkeep;

use std::{env, ffi::OsString, iter, process::ExitCode};

use clap::{Parser, Subcommand};
use lab_tools::make;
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
    /// Run the command that a make target stands for, with the variables in the environment.
    #[command(hide = true)]
    Make {
        /// The target.
        target: String,
        /// The names of the variables on make's command line. LANGUAGE counts only if it is among them.
        given: Vec<String>,
    },
}

fn parse(arguments: Vec<OsString>) -> Result<Arguments, clap::Error> {
    Arguments::try_parse_from(iter::once(OsString::from("xtask")).chain(arguments))
}

fn run(arguments: Arguments) -> Result<(), String> {
    match arguments.command {
        Command::Lab(command) => lab_tools::run(command).map_err(|error| error.to_string()),
        #[cfg(feature = "full")]
        Command::Upkeep(command) => upkeep::run(command).map_err(|error| error.to_string()),
        Command::Make { target, given } => {
            let words =
                make::arguments(&target, &given, |name| env::var_os(name)).map_err(|error| error.to_string())?;
            run(parse(words).unwrap_or_else(|error| error.exit()))
        }
    }
}

fn main() -> ExitCode {
    match run(Arguments::parse()) {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            eprintln!("error: {error}");
            ExitCode::FAILURE
        }
    }
}
