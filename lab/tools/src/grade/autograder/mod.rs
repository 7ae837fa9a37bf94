//! The autograder for Gradescope: the command that writes it, and the two that its scripts call.
//!
//! | file | what it holds |
//! |---|---|
//! | `bundle.rs` | `make autograder`, which copies the scripts from `lab/autograder` |
//! | `results.rs` | `results.json` |

mod bundle;
mod results;

use std::{
    path::PathBuf,
    time::{Duration, Instant, SystemTime},
};

use clap::{Subcommand, value_parser};

use super::{
    class::write_atomically,
    desk::{Desk, Selection},
};
use crate::{error::Result, sandbox::Limits};

/// The MiB of a container's memory that the grader and Gradescope's own programs need.
const RESERVED_MEMORY: u64 = 192;

#[derive(Subcommand)]
#[non_exhaustive]
pub enum Command {
    /// Write an autograder for Gradescope. The variable SEEDS selects its seeds.
    Autograder {
        #[command(flatten)]
        selection: Selection,
        /// The assignment's timeout in Gradescope.
        #[arg(long, default_value_t = 10, value_parser = value_parser!(u32).range(1..=40))]
        minutes: u32,
        /// The output directory, which must be new or empty.
        #[arg(long)]
        out: PathBuf,
    },
    /// Compile all that does not depend on a submission.
    #[command(hide = true, name = "prepare-autograder")]
    Prepare(Selection),
    /// Grade one upload, and write its `results.json`.
    #[command(hide = true, name = "run-autograder")]
    Run {
        #[command(flatten)]
        selection: Selection,
        /// The time for compiling and testing.
        #[arg(long)]
        seconds: u64,
        /// How many tests run at a time.
        #[arg(long, value_parser = value_parser!(u32).range(1..))]
        jobs: u32,
        /// The container's memory, in MiB.
        #[arg(long)]
        memory: u64,
        upload: PathBuf,
        results: PathBuf,
    },
}

/// Runs a command.
pub fn run(command: Command) -> Result<()> {
    match command {
        Command::Autograder { selection, minutes, out } => bundle::write(&selection, minutes, &out),
        Command::Prepare(selection) => Desk::new(&selection)?.prepare(selection.language.as_deref()),
        Command::Run { selection, seconds, jobs, memory, upload, results } => {
            let (start, memory) = (Instant::now(), memory.saturating_sub(RESERVED_MEMORY) << 20);
            let limits = Limits {
                memory: memory / u64::from(jobs),
                parallel: jobs as usize,
                compile_memory: Some(memory),
                deadline: Some(SystemTime::now() + Duration::from_secs(seconds)),
                ..Limits::default()
            };
            let graded = Desk::new(&selection).and_then(|mut desk| {
                desk.budget = Some(limits);
                desk.grade("submission", &upload)
            });
            // Only instructors see the standard output.
            let mut json = match graded {
                Ok(sheet) => {
                    print!("{sheet}");
                    results::of_sheet(&sheet)
                }
                Err(error) => {
                    println!("error: {error}");
                    results::of_failure(&error)
                }
            };
            json["execution_time"] = start.elapsed().as_secs().into();
            write_atomically(&results, &format!("{json:#}\n"))
        }
    }
}
