//! Why the program ends, or a line of its shell fails.

use std::path::PathBuf;

/// Result of a command.
pub type Result<T, E = Error> = std::result::Result<T, E>;

/// See the module.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// The cluster was not found.
    #[error("scheduler: {0}")]
    Scheduler(#[from] client::Error),
    /// The certificates are of no use.
    #[error(transparent)]
    Security(#[from] security::Error),
    /// Connecting has failed, with values that the command line does not show.
    #[error("{cause}\n{note}")]
    Connection {
        /// The failure.
        cause: Box<Error>,
        /// Where the values came from.
        note: String,
    },
    /// A command has failed.
    #[error(transparent)]
    Call(#[from] client::CallError),
    /// A backup or restore has failed.
    #[cfg(feature = "backup")]
    #[error(transparent)]
    Backup(#[from] backup::Error),
    /// A scheduled backup has succeeded, so a job should not retry it.
    #[cfg(feature = "backup")]
    #[error("the new backup is good, but pruning the old ones failed: {0}")]
    Pruning(backup::Error),
    /// The retention flags are invalid together, so a job should not retry.
    #[cfg(feature = "backup")]
    #[error("{0}")]
    Retention(String),
    /// What was written makes no sense here.
    #[error("{0}")]
    Usage(String),
    /// A file could not be read or written.
    #[error("{}: {source}", path.display())]
    File {
        /// Which one.
        path: PathBuf,
        /// The system's words.
        source: std::io::Error,
    },
    /// A line of a file is no pair.
    #[error("{} line {line}: {reason}", path.display())]
    Line {
        /// Which file.
        path: PathBuf,
        /// Which line, from 1 on.
        line: u64,
        /// What is wrong.
        reason: String,
    },
    /// The terminal.
    #[error("terminal: {0}")]
    Terminal(#[from] rustyline::error::ReadlineError),
}

impl Error {
    /// The code with which the program exits.
    pub fn exit_code(&self) -> u8 {
        match self {
            #[cfg(feature = "backup")]
            Self::Pruning(_) => 3,
            #[cfg(feature = "backup")]
            Self::Retention(_) => 2,
            _ => 1,
        }
    }
}
