//! What can go wrong in a store. Most of it is fatal for the store, and none of it is ever the answer to a client: that is a
//! [`Refusal`](crate::Refusal).

/// Result of this crate: of what can fail in the store itself, if nothing else is said.
pub type Result<T, E = Error> = std::result::Result<T, E>;

/// Errors of this crate.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// The engine failed. Local to this store and fatal for it.
    #[error("engine: {0}")]
    Engine(#[from] storage::Error),
    /// Data of a region cannot be read on this store. Other stores have it.
    #[error("data of region {region_id} is corrupted on this store: {reason}")]
    Damaged {
        /// The region.
        region_id: u64,
        /// What the engine said.
        reason: String,
    },
    /// A snapshot is not whole, or makes no sense. Another one can take its place.
    #[error("snapshot: {0}")]
    Snapshot(String),
    /// A file of a snapshot could not be read or written. Another snapshot can take its place.
    #[error("snapshot file: {0}")]
    SnapshotIo(#[from] std::io::Error),
    /// raft-core refused.
    #[error("raft: {0}")]
    Raft(#[from] raft_core::Error),
    /// A record on disk does not decode, or contradicts another. Fatal for the store.
    #[error("data is corrupted: {0}")]
    Corrupted(String),
    /// The Raft log lacks entries that were synced. The store has forgotten what others count on, and must not take part any more.
    #[error("the Raft log has lost entries that were synced: {0}")]
    LogLost(String),
    /// The data folder belongs to another store or cluster.
    #[error(
        "data directory belongs to {found}, but this process was started for {expected}; use that store's directory or an empty one"
    )]
    IdentMismatch {
        /// What the folder says.
        found: String,
        /// What was asked for.
        expected: String,
    },
    /// A stage has panicked: an invariant is broken. What it was, stands on standard error. Fatal for the store.
    #[error("the {stage} stage panicked; see the panic message on standard error")]
    Panicked {
        /// The stage.
        stage: &'static str,
    },
    /// The operating system refused a thread.
    #[error("cannot start a thread: {0}")]
    Thread(String),
    /// A setting is out of range.
    #[error("setting {name} {reason}")]
    Config {
        /// Name of the setting.
        name: &'static str,
        /// What is expected of it.
        reason: String,
    },
}

impl Error {
    /// From reading data of a region: damage is the region's business alone, all else concerns the store.
    pub(crate) fn from_data_of(region_id: u64, error: impl Into<Error>) -> Error {
        match error.into() {
            Error::Engine(storage::Error::Corrupted { message }) => Error::Damaged { region_id, reason: message },
            other => other,
        }
    }
}
