//! Why the program ends, or a line of its shell fails.

use std::path::PathBuf;

use client::CallError;

const SEE_HEALTH: &str = "; `tinykv-ctl health` names the cause";

/// Result of a command.
pub type Result<T, E = Error> = std::result::Result<T, E>;

/// See the module.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// The cluster was not found.
    #[error("scheduler: {}{}", .0, scheduler_remedy(.0))]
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
    #[error("{}{}", .0, call_remedy(.0))]
    Call(#[from] CallError),
    /// A write has failed, and `state` says what it has left behind.
    #[error("{cause}; {state}")]
    Write { cause: Box<Error>, state: String, is_partial: bool },
    /// A line of a piped script has failed.
    #[error("standard input line {line}: {cause}")]
    Script { line: u64, cause: Box<Error> },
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

fn scheduler_remedy(error: &client::Error) -> &'static str {
    match error {
        client::Error::Unreachable { causes } if causes.starts_with("127.0.0.1:") && causes.contains("refused") => {
            "; start a local cluster with `tinykv up`, or name another with --scheduler; if it is restarting, retry"
        }
        client::Error::Unreachable { causes } if causes.contains("no response") => {
            "; check the scheduler's process and its network, and retry"
        }
        client::Error::NoLeader { .. } | client::Error::Timeout { .. } => SEE_HEALTH,
        _ => "",
    }
}

fn call_remedy(error: &CallError) -> &'static str {
    match error {
        // The released error has its cause only as text. After "then" comes an outage that has followed the contention.
        CallError::TimedOut { last, .. } if last.contains("; then ") => SEE_HEALTH,
        CallError::TimedOut { last, .. } if last.contains("is locked by") => {
            "; retry after it has ended (`tinykv-ctl txn lock list` shows its locks)"
        }
        CallError::TimedOut { last, .. }
            if last.contains("write conflict") || last.contains("keep writing the key") =>
        {
            "; retry when the key is less busy"
        }
        CallError::TimedOut { .. } | CallError::Undetermined(_) => SEE_HEALTH,
        CallError::RolledBack { .. } => "; run the transaction again",
        _ => "",
    }
}

impl Error {
    /// The error of an atomic write. A timeout alone does not say that nothing was written.
    pub fn of_write(cause: CallError) -> Self {
        match cause {
            CallError::TimedOut { .. } => Self::Write {
                cause: Box::new(cause.into()),
                state: "the write was not applied".into(),
                is_partial: false,
            },
            cause => cause.into(),
        }
    }

    /// Adds what may be left of a write that is not atomic.
    pub fn after(self, state: impl Into<String>) -> Self {
        Self::Write { cause: Box::new(self), state: state.into(), is_partial: true }
    }

    /// Whether a write may have been applied, wholly or in part.
    pub fn is_undetermined(&self) -> bool {
        match self {
            Self::Call(cause) => matches!(cause, CallError::Undetermined(_)),
            Self::Write { is_partial, .. } => *is_partial,
            Self::Script { cause, .. } => cause.is_undetermined(),
            _ => false,
        }
    }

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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_timeout_on_a_busy_key_does_not_blame_the_cluster() {
        let remedy = |last: String| call_remedy(&CallError::TimedOut { spent: String::new(), last });
        let conflict = |written| CallError::Conflict { txn: 1, key: "k".into(), written }.to_string();
        assert!(remedy(conflict(0)).contains("txn lock list"));
        assert!(remedy(conflict(2)).contains("less busy"));
        assert_eq!(remedy(conflict(0) + "; then store 1: no response in 9.0 s"), SEE_HEALTH);
    }
}
