//! The autograder for Gradescope: the command that writes it, and the two that its scripts call.
//!
//! | file | what it holds |
//! |---|---|
//! | `bundle.rs` | `make autograder`, which copies the scripts from `lab/autograder` |
//! | `results.rs` | `results.json` |

mod bundle;
mod results;

use std::{
    path::{Path, PathBuf},
    time::{Duration, Instant, SystemTime},
};

use clap::{Subcommand, value_parser};
use serde_json::Value;

use super::{
    class::write_atomically,
    desk::{Desk, Selection},
};
use crate::{error::Result, sandbox::Limits};

/// The MiB of a container's memory that the grader and Gradescope's own programs need.
const RESERVED_MEMORY: u64 = 192;

/// When Gradescope shows the graded results, in its own words.
const VISIBILITIES: [&str; 3] = [VISIBLE, "after_due_date", "after_published"];
const VISIBLE: &str = "visible";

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
        /// When students see the results of SEEDS. Until then, they see those of the public seeds.
        #[arg(long, default_value = VISIBLE, value_parser = VISIBILITIES)]
        visibility: String,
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
        #[arg(long, default_value = VISIBLE, value_parser = VISIBILITIES)]
        visibility: String,
        upload: PathBuf,
        results: PathBuf,
    },
}

/// Runs a command.
pub fn run(command: Command) -> Result<()> {
    match command {
        Command::Autograder { selection, minutes, visibility, out } => {
            bundle::write(&selection, minutes, &visibility, &out)
        }
        Command::Prepare(selection) => Desk::new(&selection)?.prepare(selection.language.as_deref()),
        Command::Run { selection, seconds, jobs, memory, visibility, upload, results } => {
            let (start, memory) = (Instant::now(), memory.saturating_sub(RESERVED_MEMORY) << 20);
            let limits = Limits {
                memory: memory / u64::from(jobs),
                parallel: jobs as usize,
                compile_memory: Some(memory),
                deadline: Some(SystemTime::now() + Duration::from_secs(seconds)),
                ..Limits::default()
            };
            let json = if visibility == VISIBLE {
                let mut json = grade(&selection, limits, &upload);
                json["execution_time"] = start.elapsed().as_secs().into();
                json
            } else {
                // The public seeds run first, so that not even their time limits depend on the hidden ones.
                let deadline = Some(SystemTime::now() + Duration::from_secs(seconds / 2));
                let public = grade(&selection, Limits { deadline, public_seeds: true, ..limits }, &upload);
                results::with_hidden(&public, &grade(&selection, limits, &upload), &visibility)
            };
            write_atomically(&results, &format!("{json:#}\n"))
        }
    }
}

/// The results of an upload. It also prints the report, which only instructors see.
fn grade(selection: &Selection, limits: Limits, upload: &Path) -> Value {
    let graded = Desk::new(selection).and_then(|mut desk| {
        desk.budget = Some(limits);
        desk.grade(if limits.public_seeds { "public seeds" } else { "submission" }, upload)
    });
    match graded {
        Ok(sheet) => {
            print!("{sheet}");
            results::of_sheet(&sheet)
        }
        Err(error) => {
            println!("error: {error}");
            results::of_failure(&error)
        }
    }
}
