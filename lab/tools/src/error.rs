//! The errors of the lab's tools.

use std::{io, path::PathBuf};

use thiserror::Error;

/// Why a command failed. A message names the remedy unless that is obvious.
#[derive(Debug, Error)]
#[non_exhaustive]
pub enum Error {
    /// A file or folder could not be read or written.
    #[error("{}: {source}", path.display())]
    Io {
        /// The file or folder.
        path: PathBuf,
        /// What the system said.
        source: io::Error,
    },
    /// An argument or an input file is invalid; the text says which, and the remedy.
    #[error("{0}")]
    Usage(String),
    /// `labs.toml` cannot be understood; the text points at the line.
    #[error("labs.toml: {0}")]
    Labs(String),
    /// There is no such project.
    #[error("unknown project `{id}`; valid projects: {}", known.join(", "))]
    UnknownProject {
        /// What was asked for.
        id: String,
        /// The ids there are.
        known: Vec<String>,
    },
    /// There is no such graded test.
    #[error("unknown graded test `{0}`; labs.toml and lab/design/*/project.toml list the valid names")]
    UnknownTest(String),
    /// cargo or a test could not be run.
    #[error("cargo test: {0}")]
    Cargo(String),
    /// The compiler refuses the tests.
    #[error("the tests do not compile")]
    DoesNotCompile {
        /// Why, in its words; empty if it has told them to who waits.
        errors: String,
    },
    /// A sheet with points cannot be read.
    #[error("cannot parse {}: {reason}; delete the file to grade the submission again", path.display())]
    Sheet {
        /// The sheet.
        path: PathBuf,
        /// Why not.
        reason: String,
    },
    /// The tests in the tree are not those of `labs.toml`.
    #[error(
        "the tests in the tree and in labs.toml differ; only in labs.toml: [{}]; only in the tree: [{}]",
        missing.join(", "), ungraded.join(", ")
    )]
    TestsDiffer {
        /// Names in `labs.toml` without a test.
        missing: Vec<String>,
        /// Tests with the tag of the project that `labs.toml` does not list.
        ungraded: Vec<String>,
    },
    /// Graded tests did not pass.
    #[error("{0}")]
    TestsFailed(String),
    /// Markers around what students write are not in order.
    #[error("invalid exercise markers or references to exercises:\n  {}", problems.join("\n  "))]
    Markers {
        /// Each with file and line.
        problems: Vec<String>,
    },
    /// A folder that is to be filled has something in it.
    #[error("{} is not empty; choose a new or empty directory", path.display())]
    NotEmpty {
        /// The folder.
        path: PathBuf,
    },
    /// Graded tests do not show what is missing, or miss what does not belong to them.
    #[error("the graded tests do not match the exercises:\n  {}", wrong.join("\n  "))]
    Blanks {
        /// Each with the path of the test.
        wrong: Vec<String>,
    },
    /// What students get has parts of the solution in it.
    #[error(
        "the handout would reveal these exercises; change the lines, or list the file under [handout] in labs.toml:\n  {}",
        places.join("\n  ")
    )]
    Leaks {
        /// Each with file and line, and the piece that stands there.
        places: Vec<String>,
    },
    /// The repository lacks the sources of an earlier edition.
    #[error(
        "an earlier edition of the handout needs commit {commit}, which this repository lacks; \
         run `git fetch --unshallow`, grade in a clone with the full history, or rule it out with EDITION={}",
        crate::stamp::EDITION
    )]
    MissingHistory {
        /// The edition's commit.
        commit: &'static str,
    },
    /// git could not be run.
    #[error("git: {0}")]
    Git(String),
    /// Bugs were not noticed, or not by the invariants that they list.
    #[error("not detected, or not by the expected invariant:\n  {}", names.join("\n  "))]
    BugsSurvived {
        /// Which.
        names: Vec<String>,
    },
}

impl Error {
    /// Prints the compiler's errors, if a silenced runner has kept any.
    pub fn print_diagnostics(&self) {
        if let Self::DoesNotCompile { errors } = self {
            eprint!("{errors}");
        }
    }
}

/// The result of a command.
pub type Result<T> = std::result::Result<T, Error>;

/// Attaches the path to an I/O error.
pub fn at(path: impl Into<PathBuf>) -> impl FnOnce(io::Error) -> Error {
    let path = path.into();
    move |source| Error::Io { path, source }
}
