//! Why a command failed, and what to do about it.

use crate::remedies::{scheduler_failure, timed_out};

/// Result of a command of the tool.
pub type Result<T> = std::result::Result<T, Error>;

/// Why a command of the tool failed. The text names the thing and, where there is one, the remedy.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// The scheduler could not help.
    #[error("{}", scheduler_failure(.0))]
    Scheduler(#[from] client::Error),
    /// A key or value on the command line is not written as it should be.
    #[error("`{0}`: a backslash must be followed by xNN (two hexadecimal digits) or another backslash")]
    Escape(String),
    /// The certificates are of no use, or could not be made.
    #[error(transparent)]
    Certificates(#[from] security::Error),
    /// The store refused the command.
    #[error("store: {0}")]
    Refused(String),
    /// The data folder of a stopped store could not be read.
    #[error(transparent)]
    Folder(#[from] crate::Error),
    /// A scheduler cannot be put together from what the stores say.
    #[error("recovery: {0}")]
    Recovery(String),
    /// A setting of the scheduler is not written as it should be.
    #[error("{0}")]
    Setting(String),
    /// The scheduler does not know the region.
    #[error("region {0} not found; `tinykv-ctl region list` lists the regions")]
    UnknownRegion(u64),
    /// What was ordered was not done.
    #[error("region {region_id}: {what}: {how}; for details, run `tinykv-ctl scheduler why region {region_id}`")]
    NotDone {
        /// The region.
        region_id: u64,
        /// What was ordered.
        what: String,
        /// How it ended.
        how: &'static str,
    },
    /// Nobody could serve the key; the text says what the last try met.
    #[error("{}", timed_out(.last))]
    Unavailable {
        /// How many calls were made, each with retries of its own.
        tries: u32,
        /// What the last try met.
        last: String,
    },
}

impl From<client::CallError> for Error {
    fn from(error: client::CallError) -> Self {
        match error {
            client::CallError::TimedOut { last, .. } => Self::Unavailable { tries: 1, last },
            client::CallError::Refused(reason) => Self::Refused(reason),
            error => Self::Refused(error.to_string()),
        }
    }
}

impl Error {
    /// The error of an atomic write. A timeout alone does not say that nothing was written.
    pub(super) fn of_write(error: client::CallError) -> Self {
        match error.into() {
            Self::Unavailable { tries, last } => {
                Self::Unavailable { tries, last: last + "; the write was not applied" }
            }
            error => error,
        }
    }

    /// Whether a command that has failed so may still have changed something.
    pub fn is_undetermined(&self) -> bool {
        match self {
            Self::Refused(reason) => reason.starts_with("result undetermined"),
            Self::Scheduler(
                error @ (client::Error::Timeout { .. } | client::Error::Status { .. } | client::Error::Refused { .. }),
            ) => error.is_retryable(),
            Self::NotDone { how, .. } => how.starts_with("still running"),
            _ => false,
        }
    }

    /// Whether the same command may succeed later.
    pub fn is_retryable(&self) -> bool {
        match self {
            Self::Scheduler(error) => error.is_retryable(),
            Self::Unavailable { .. } | Self::NotDone { .. } => true,
            Self::Escape(_)
            | Self::Refused(_)
            | Self::UnknownRegion(_)
            | Self::Folder(_)
            | Self::Recovery(_)
            | Self::Setting(_)
            | Self::Certificates(_) => false,
        }
    }
}

/// Whether the caller's certificate does not allow the call.
pub(super) fn is_denied(error: &client::Error) -> bool {
    matches!(error, client::Error::Status { code: tonic::Code::PermissionDenied, .. })
}
