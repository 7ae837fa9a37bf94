//! The lab's tools: the runner of graded tests, the grader and the handout generator.
//!
//! `cargo x` and the Makefile call them through [`Command`]. The public modules are shared with the repository's upkeep
//! in `scripts/xtask`, and are not a stable interface.

// Without the instructors' commands, parts of the shared modules are unused.
#![cfg_attr(not(feature = "full"), allow(dead_code, unused_imports))]

#[cfg(feature = "guided")]
pub mod bugs;
mod design;
pub mod error;
mod grade;
#[cfg(feature = "full")]
mod handout;
#[cfg(feature = "guided")]
mod hints;
#[cfg(feature = "guided")]
mod hunt;
pub mod labs;
pub mod make;
mod markers;
#[cfg(feature = "upkeep")]
mod mutation;
#[cfg(feature = "full")]
mod plain;
#[cfg(feature = "full")]
mod reference;
mod release;
#[cfg(feature = "full")]
mod sandbox;
mod scoring;
#[cfg(feature = "full")]
mod snapshot;
mod stamp;
mod student;
#[cfg(feature = "full")]
pub mod subset;
#[cfg(feature = "full")]
mod tasks;
pub mod test_project;
pub mod tree;
mod upgrade;
pub mod verdict;

use clap::Subcommand;

/// A command of the lab.
#[derive(Subcommand)]
#[non_exhaustive]
pub enum Command {
    /// Run the graded tests of one lab project, and print the points.
    TestProject {
        /// The project, such as `1`, `2ab` or `design-raft`, or a group, such as `2` or `2a`.
        id: String,
        /// Run only the tests whose names contain this text.
        #[arg(long, default_value = "", hide_default_value = true)]
        only: String,
        /// Run only the tests of this milestone of a design project.
        #[arg(long)]
        milestone: Option<u32>,
    },
    /// Run one graded test and show all its output.
    ReplayTest {
        /// The test's name, such as `basic_2b`.
        name: String,
    },
    /// Reduce the failure of a design project's test to the faults and operations that it needs.
    ShrinkTest {
        /// The test's name. The variable SEEDS selects the seed.
        name: String,
    },
    /// Show the contract of an exercise, and further hints in steps.
    #[cfg(feature = "guided")]
    Hint {
        /// The name in the exercise's marker, or its last part, such as `tick_election`.
        exercise: String,
        /// How many hints to show.
        #[arg(long, default_value_t = 1)]
        step: usize,
    },
    /// [`Self::UpgradeTo`] without a choice of release.
    #[command(skip)]
    Upgrade {
        /// The student's tree, which has an earlier release.
        work: std::path::PathBuf,
    },
    /// Bring a student's tree up to this release, and keep all work in it. The repository generates the next release.
    #[command(name = "upgrade")]
    #[non_exhaustive]
    UpgradeTo {
        /// The student's tree, which has an earlier release.
        work: std::path::PathBuf,
        #[command(flatten)]
        choice: upgrade::Choice,
    },
    #[cfg(feature = "full")]
    #[command(flatten)]
    Task(tasks::Command),
    /// Run the graded tests that one exercise makes pass.
    #[non_exhaustive]
    TestExercise {
        /// The project or group.
        id: String,
        /// The name in the exercise's marker, or its last part.
        exercise: String,
    },
    #[command(flatten)]
    Student(student::Command),
    #[cfg(feature = "guided")]
    #[command(flatten)]
    Hunt(hunt::Command),
}

/// Runs a command.
pub fn run(command: Command) -> error::Result<()> {
    #[cfg(feature = "guided")]
    hunt::admit(&command)?;
    match command {
        #[cfg(feature = "guided")]
        Command::Hunt(command) => hunt::run(command),
        Command::TestProject { id, only, milestone } => test_project::run(&id, &only, milestone),
        Command::TestExercise { id, exercise } => test_project::run_exercise(&id, &exercise),
        Command::Student(command) => student::run(tree::root(), &student::labs()?, command),
        Command::ReplayTest { name } => test_project::replay(&name),
        Command::ShrinkTest { name } => test_project::shrink(&name),
        #[cfg(feature = "guided")]
        Command::Hint { exercise, step } => hints::show(&exercise, step),
        Command::Upgrade { work } => upgrade::command(&work, &upgrade::Choice::default()),
        Command::UpgradeTo { work, choice } => upgrade::command(&work, &choice),
        #[cfg(feature = "full")]
        Command::Task(command) => tasks::run(command),
    }
}
