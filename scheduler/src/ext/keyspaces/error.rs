//! Why the scheduler rejects a request about a keyspace.

use proto::pdpb::ErrorType;

use super::rules::MAX_NAME_LEN;
use crate::state::Error;

/// The result of a request about a keyspace.
pub type KeyspaceResult<T> = Result<T, KeyspaceError>;

/// Why a request about a keyspace failed. The messages go to clients as they are, and start with PD's words where PD
/// has the same error.
#[derive(Debug, Clone, thiserror::Error)]
#[non_exhaustive]
pub enum KeyspaceError {
    /// No keyspace has this name or id.
    #[error("keyspace does not exist: {what}; see `tinykv-ctl keyspace list` and `tinykv-ctl keyspace create`")]
    NotFound {
        /// The name or id.
        what: String,
    },
    /// The name is taken.
    #[error("keyspace already exists: {name}")]
    Exists {
        /// The name.
        name: String,
    },
    /// The request breaks a rule.
    #[error("{reason}")]
    Invalid {
        /// The rule.
        reason: String,
    },
    /// The request is valid, but the keyspaces or the data of the cluster prevent it.
    #[error("{reason}")]
    Conflict {
        /// What prevents it, and the remedy.
        reason: String,
    },
    /// The same request may succeed later.
    #[error("{reason}")]
    NotYet {
        /// What it waits for.
        reason: String,
    },
    /// An error that is not specific to keyspaces.
    #[error(transparent)]
    Cluster(#[from] Error),
}

impl KeyspaceError {
    /// The protocol's name for it.
    pub fn kind(&self) -> ErrorType {
        match self {
            Self::NotFound { .. } => ErrorType::EntryNotFound,
            Self::Exists { .. } => ErrorType::DuplicatedEntry,
            Self::Invalid { .. } => ErrorType::InvalidValue,
            Self::Conflict { .. } | Self::NotYet { .. } => ErrorType::Unknown,
            Self::Cluster(error) => error.kind(),
        }
    }

    pub(crate) fn invalid(reason: impl Into<String>) -> Self {
        Self::Invalid { reason: reason.into() }
    }

    pub(crate) fn unknown_name(name: &str) -> Self {
        Self::NotFound { what: quoted(name) }
    }

    pub(crate) fn unknown_id(id: u32) -> Self {
        Self::NotFound { what: format!("id {id}") }
    }
}

/// A name that has not been validated, short enough for a message.
pub(super) fn quoted(name: &str) -> String {
    format!("{:?}", name.chars().take(4 * MAX_NAME_LEN).collect::<String>())
}
