//! The errors of the repository's upkeep.

use std::{io, path::PathBuf};

pub use lab_tools::error::Error as ToolError;
use thiserror::Error;

/// Why a command failed. A message names the remedy unless that is obvious.
#[derive(Debug, Error)]
pub enum Error {
    /// A failure of a file, git, cargo or a test.
    #[error(transparent)]
    Tool(#[from] ToolError),
    #[cfg(feature = "upkeep")]
    /// The .proto files do not compile; the text points at file, line and column.
    #[error("the .proto files do not compile: {0}")]
    Protobuf(String),
    #[cfg(feature = "upkeep")]
    /// rustfmt could not be run, or it refused.
    #[error("rustfmt: {0}; `rustup component add rustfmt` installs it")]
    Rustfmt(String),
    #[cfg(feature = "upkeep")]
    /// The committed code is not what the .proto files give.
    #[error("generated code is out of date: {}; run `make proto` and commit the result", files.join(", "))]
    Stale {
        /// Names of the files that differ, are missing or are left over.
        files: Vec<String>,
    },
    /// `tests/tiers.toml` cannot be read, or does not match the tests of the tree.
    #[error("tests/tiers.toml:\n  {}", problems.join("\n  "))]
    Tiers {
        /// Each with its remedy.
        problems: Vec<String>,
    },
    /// `make test-all` has no such suite or part.
    #[error("unknown part `{name}`; the suites are {}, and `make test-all LIST=1` lists their parts", suites.join(", "))]
    UnknownPart {
        /// What was asked for.
        name: String,
        /// The suites that have parts.
        suites: Vec<&'static str>,
    },
    #[cfg(feature = "upkeep")]
    /// Links of the documentation lead nowhere.
    #[error("broken links in the documentation:\n  {}", broken.join("\n  "))]
    Links {
        /// Each with its page.
        broken: Vec<String>,
    },
    #[cfg(feature = "upkeep")]
    /// Generated pages are outdated, or the index is incomplete.
    #[error("the manual is out of date:\n  {}", problems.join("\n  "))]
    Pages {
        /// Each with its remedy.
        problems: Vec<String>,
    },
    #[cfg(feature = "upkeep")]
    /// Lines, pages or sections of the documentation are too long.
    #[error("the documentation exceeds its limits:\n  {}", problems.join("\n  "))]
    Prose {
        /// Each with its page.
        problems: Vec<String>,
    },
    #[cfg(feature = "upkeep")]
    /// The documentation shows commands that do not work.
    #[error("commands in the documentation do not work:\n  {}", wrong.join("\n  "))]
    Commands {
        /// Each with its page.
        wrong: Vec<String>,
    },
    /// There is no such bug.
    #[error("unknown bug `{name}`; tests/mutants/{of}.toml has the valid names")]
    UnknownBug {
        /// What was asked for.
        name: String,
        /// The catalogue that was searched, or `*`.
        of: String,
    },
}

/// The result of a command.
pub type Result<T> = std::result::Result<T, Error>;

/// Attaches the path to an I/O error.
pub fn at(path: impl Into<PathBuf>) -> impl FnOnce(io::Error) -> Error {
    move |source| lab_tools::error::at(path)(source).into()
}
