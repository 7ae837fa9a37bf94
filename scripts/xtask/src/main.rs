//! Chores of the tree that need more than a shell.
//!
//! `cargo x COMMAND`; the Makefile calls it. Runs on the main thread alone and ends with 0 when the chore is done, 1 with one line on
//! stderr when it is not, 2 on bad usage.

#[cfg(feature = "upkeep")]
mod commands;
mod error;
mod grade;
mod labs;
#[cfg(feature = "upkeep")]
mod links;
mod markers;
mod mutants;
mod plain;
#[cfg(feature = "upkeep")]
mod prose;
#[cfg(feature = "upkeep")]
mod proto;
mod test_project;
mod tiers;
mod tree;

use std::{path::PathBuf, process::ExitCode};

use clap::{Parser, Subcommand};

/// Chores of the tree.
#[derive(Parser)]
#[command(name = "cargo x", bin_name = "cargo x")]
struct Arguments {
    #[command(subcommand)]
    command: Command,
}

#[derive(Subcommand)]
enum Command {
    /// Generate the Rust code of the proto crate from its .proto files.
    #[cfg(feature = "upkeep")]
    Proto {
        /// Change nothing; fail if the committed code is stale.
        #[arg(long)]
        check: bool,
    },
    /// Run the tests of `make test`, after checking that every test belongs to a tier.
    Test {
        /// Instead, run the tests of any tier whose ids (package/target::path) contain this.
        #[arg(default_value = "", hide_default_value = true)]
        filter: String,
    },
    /// Run parts of `make test-all`.
    TestAll {
        /// Names of the parts; all if there is none.
        parts: Vec<String>,
        /// List the parts and run nothing.
        #[arg(long, conflicts_with = "parts")]
        list: bool,
    },
    /// Run the graded tests of one project of the lab and add up the points.
    TestProject {
        /// As in `1` or `2ab`.
        id: String,
        /// Only the tests with this in their names.
        #[arg(long, default_value = "", hide_default_value = true)]
        only: String,
    },
    /// Run one graded test and show all that it prints.
    ReplayTest {
        /// Name of the test.
        name: String,
    },
    /// See that the commands which the documentation shows exist, and take what they are given.
    #[cfg(feature = "upkeep")]
    Commands {
        /// Also run those that take seconds.
        #[arg(long)]
        run: bool,
    },
    /// See that what the documentation links to is there.
    #[cfg(feature = "upkeep")]
    Links,
    /// Check that the documentation is wrapped at 120 columns and within its word limits.
    #[cfg(feature = "upkeep")]
    Prose,
    /// See that the markers around what students write are in order.
    Markers,
    /// Write a copy of the tree without what students write in a project.
    Blank {
        /// The project, as in `1` or `2ab`.
        #[arg(long)]
        project: String,
        /// Leave out the pieces of all later projects, too.
        #[arg(long)]
        and_later: bool,
        /// Where to; a folder that is new or empty.
        #[arg(long)]
        out: PathBuf,
    },
    /// Write the tree that students get: without all that they are to write, and without whatever tells it.
    Handout {
        /// Where to; a folder that is new or empty.
        #[arg(long)]
        out: PathBuf,
    },
    /// Grade the pieces that a student has written.
    Grade {
        /// The folder of his tree; with `--class`, one with a folder for each student.
        submission: PathBuf,
        /// Grade a whole class. Who has been graded before is left out.
        #[arg(long)]
        class: bool,
        /// The projects; if there is none, those that the student has begun.
        #[arg(long, value_delimiter = ',')]
        projects: Vec<String>,
        /// Where the results go.
        #[arg(long)]
        out: PathBuf,
    },
    /// See that hostile code in a submission gets no points, and harms nothing.
    CheckGrading,
    /// See that in a tree without the pieces of a project its graded tests fail, each by naming one, and those of earlier projects pass.
    CheckBlanks {
        /// The projects; all if there is none.
        projects: Vec<String>,
        /// The projects, separated by commas, whose tests must pass as far as they are earlier ones; all if this is left out.
        #[arg(long, value_delimiter = ',')]
        earlier: Option<Vec<String>>,
    },
    /// See that a second, plain solution passes the graded tests.
    CheckPlain {
        /// The projects; all if there is none.
        projects: Vec<String>,
        /// Put typical mistakes into that solution, one at a time, and see that a graded test notices each.
        #[arg(long)]
        mistakes: bool,
    },
    /// Put known bugs into a copy of the tree, one at a time, and see that each is noticed by its rule.
    Mutants {
        /// Names of the bugs, without `.patch`; all of them if there is none.
        names: Vec<String>,
        /// Only the bugs of this crate, such as test-raftstore.
        #[arg(long)]
        of: Option<String>,
        /// Leave out what is left to run as soon as a bug is noticed.
        #[arg(long)]
        quick: bool,
    },
}

fn main() -> ExitCode {
    let outcome = match Arguments::parse().command {
        #[cfg(feature = "upkeep")]
        Command::Proto { check: true } => proto::check(),
        #[cfg(feature = "upkeep")]
        Command::Proto { check: false } => proto::generate(),
        Command::Test { filter } => tiers::test(&filter),
        Command::TestAll { list: true, .. } => tiers::list_parts(),
        Command::TestAll { parts, .. } => tiers::test_all(&parts),
        Command::TestProject { id, only } => test_project::run(&id, &only),
        Command::ReplayTest { name } => test_project::replay(&name),
        #[cfg(feature = "upkeep")]
        Command::Commands { run } => commands::check(run),
        #[cfg(feature = "upkeep")]
        Command::Links => links::check(),
        #[cfg(feature = "upkeep")]
        Command::Prose => prose::check(),
        Command::Markers => markers::check(),
        Command::Blank { project, and_later, out } => markers::blank(&project, and_later, &out),
        Command::Handout { out } => markers::handout(&out),
        Command::Grade { submission, class: true, projects, out } => grade::class(&submission, projects, &out),
        Command::Grade { submission, projects, out, .. } => grade::one(&submission, projects, &out),
        Command::CheckGrading => grade::hostile::check(),
        Command::CheckBlanks { projects, earlier } => markers::check_blanks(&projects, earlier.as_deref()),
        Command::CheckPlain { projects, mistakes } => plain::check(&projects, mistakes),
        Command::Mutants { names, of, quick } => mutants::run(&names, of.as_deref(), quick),
    };
    match outcome {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            eprintln!("error: {error}");
            ExitCode::FAILURE
        }
    }
}
