//! The commands that maintain the repository.

use clap::Subcommand;

#[cfg(feature = "upkeep")]
use crate::{commands, links, pages, prose, proto};
use crate::{error::Result, mutants, tiers};

#[derive(Subcommand)]
pub enum Command {
    /// Generate the Rust code of the proto and eraftpb crates from their .proto files.
    #[cfg(feature = "upkeep")]
    Proto {
        /// Write nothing, and fail if the committed code is out of date.
        #[arg(long)]
        check: bool,
    },
    /// Run the tests of `make test`.
    Test {
        /// Instead, run the tests of any tier whose ids (package/target::path) contain this text.
        #[arg(default_value = "", hide_default_value = true)]
        filter: String,
    },
    /// Run suites or parts of `make test-all`.
    TestAll {
        /// The suites and parts to run (default: all).
        parts: Vec<String>,
        #[command(flatten)]
        options: tiers::Options,
        /// List the parts without running them.
        #[arg(long, conflicts_with = "parts")]
        list: bool,
    },
    /// Check that the commands in the documentation exist and accept the arguments shown.
    #[cfg(feature = "upkeep")]
    Commands {
        /// Also run the code blocks marked `sh run`.
        #[arg(long)]
        run: bool,
        /// Instead, print the commands in these pages of a released manual, each with the result of its check.
        #[arg(long, value_name = "PAGE", num_args = 1.., conflicts_with = "run")]
        list: Option<Vec<std::path::PathBuf>>,
    },
    /// Check that the links in the documentation are not broken.
    #[cfg(feature = "upkeep")]
    Links,
    /// Generate the book's contents, the design projects' invariants and the tables of make targets.
    #[cfg(feature = "upkeep")]
    Pages {
        /// Write nothing, and fail if a page is out of date.
        #[arg(long)]
        check: bool,
    },
    /// Check that the documentation is wrapped at 120 columns and within its word limits.
    #[cfg(feature = "upkeep")]
    Prose,
    /// Compile the known bugs into a copy of the tree, and check that the tests detect each.
    Mutants {
        /// The bugs to run (default: all).
        names: Vec<String>,
        /// Run only the bugs of this crate, such as test-raftstore.
        #[arg(long, value_name = "CRATE")]
        of: Option<String>,
        /// Also run a bug's remaining checks after one has detected it.
        #[arg(long)]
        all_checks: bool,
        /// Skip them, which is the default.
        #[arg(long, hide = true, conflicts_with = "all_checks")]
        quick: bool,
    },
}

/// Runs a command.
pub fn run(command: Command) -> Result<()> {
    match command {
        #[cfg(feature = "upkeep")]
        Command::Proto { check: true } => proto::check(),
        #[cfg(feature = "upkeep")]
        Command::Proto { check: false } => proto::generate(),
        Command::Test { filter } => tiers::test(&filter),
        Command::TestAll { list: true, .. } => tiers::list_parts(),
        Command::TestAll { parts, options, .. } => tiers::test_all(&parts, &options),
        #[cfg(feature = "upkeep")]
        Command::Commands { list: Some(pages), .. } => commands::list(&pages),
        #[cfg(feature = "upkeep")]
        Command::Commands { run, .. } => commands::check(run),
        #[cfg(feature = "upkeep")]
        Command::Links => links::check(),
        #[cfg(feature = "upkeep")]
        Command::Pages { check } => pages::generate(check),
        #[cfg(feature = "upkeep")]
        Command::Prose => prose::check(),
        Command::Mutants { names, of, all_checks, quick: _ } => mutants::run(&names, of.as_deref(), all_checks),
    }
}
