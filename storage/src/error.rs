//! The error type of this crate. It carries causes as text and is cheap to clone, so that one failed engine write can
//! fail every request that was part of it.

use std::path::PathBuf;

use proto::{errorpb, kvrpcpb::KeyError};

use crate::Cf;

/// Result with this crate's [`enum@Error`].
pub type Result<T, E = Error> = std::result::Result<T, E>;

/// What can go wrong in an engine, a storage or a raw command.
#[derive(Clone, Debug, PartialEq, thiserror::Error)]
#[non_exhaustive]
pub enum Error {
    /// The disk reported an error; whether the write reached it is unknown.
    #[error("storage I/O error: {message}")]
    Io { message: String },

    /// The disk or the configured space budget is used up; nothing was written.
    #[error("storage is out of disk space or inodes: {message}")]
    DiskFull { message: String },

    /// Bytes on disk (or in a column family) do not mean what they should.
    #[error("storage is corrupted: {message}")]
    Corrupted { message: String },

    /// A value of the raw API that was not written by the raw API. All replicas have it.
    #[error("a raw value of {len} bytes has no expiry field: it was not written by this version's raw commands")]
    RawValue { len: usize },

    /// Records of transactions that make no sense, or contradict each other. All replicas have them.
    #[error("invalid MVCC data on all replicas: {message}")]
    TxnRecord { message: String },

    /// A key has more records than the thread's scan limit allows (`mvcc::with_scan_limit`). Nothing was changed.
    #[error("scan limit exceeded: a key has too many MVCC records for this thread to read")]
    ManyRecords,

    /// Another process holds the data folder.
    #[error("data directory {} is in use by another process: stop that process or choose another directory", path.display())]
    Busy { path: PathBuf },

    /// Any other failure that the engine reports.
    #[error("storage engine error: {message}")]
    Engine { message: String },

    /// Pairs of a table have to come in ascending order of their keys, none twice.
    #[error("SST keys in column family {cf} are not sorted: key {} was added after {}", Hex(key), Hex(before))]
    Unsorted { cf: Cf, before: Vec<u8>, key: Vec<u8> },

    /// The engine or the storage was shut down (or has crashed, in the simulator).
    #[error("storage is stopped")]
    Stopped,

    /// No such column family in the raw API.
    #[error("unknown column family {name:?}: use \"default\" (or leave it empty)")]
    UnknownCf { name: String },

    /// A column family that belongs to transactions was named in a raw command.
    #[error(
        "column family {name:?} is reserved for transactions and not available to raw commands: use \"default\" (or leave it empty)"
    )]
    TransactionalCf { name: String },

    /// The key is empty. Only a caller's own checks return this error: the commands accept the empty key.
    #[cfg(not(without_compat))]
    #[deprecated(note = "the empty key is valid, so no command returns this error")]
    #[error("the key is empty")]
    KeyEmpty,

    /// The key is longer than the configured limit.
    #[error("the key is too long: {len} bytes, the limit is {limit}")]
    KeyTooLarge { len: usize, limit: usize },

    /// The value is longer than the configured limit.
    #[error("the value is too long: {len} bytes, the limit is {limit}")]
    ValueTooLarge { len: usize, limit: usize },

    /// A scan asked for more pairs than one request may.
    #[error("the scan limit is too high: {limit} keys, the maximum is {max}")]
    ScanLimit { limit: usize, max: usize },

    /// The pairs found do not fit into one response. Cutting them short would read as "no more pairs in this region".
    #[error("the response is too large: it would exceed {max} bytes; request fewer keys")]
    ResponseTooLarge { max: usize },

    /// A range whose start is greater than its end.
    #[error("the range is reversed: lower bound {} is greater than upper bound {}", Hex(lower), Hex(upper))]
    ReversedRange { lower: Vec<u8>, upper: Vec<u8> },

    /// A batch put must have no TTL, one for all pairs, or one for each.
    #[error("wrong number of TTLs (TTLs: {ttls}, keys: {pairs}): give none, one, or one for each key")]
    TtlCount { ttls: usize, pairs: usize },

    /// The request's API version or keys do not fit the keyspace of its region; see [`crate::ext::keyspace`].
    #[error("{message}")]
    Keyspace { message: String },

    /// The data rejects a transactional command, for example with a blocking lock or a write conflict.
    #[error("transaction rejected: {}", describe_key_error(.0))]
    Key(Box<KeyError>),

    /// A replicated storage refused the request; the client's region cache needs the details.
    #[error("region error: {}", .0.message)]
    Region(Box<errorpb::Error>),

    /// A write may have taken effect, or may still do so.
    // Released clients recognise it by the first two words.
    #[error("result undetermined: {reason}; the write may or may not take effect")]
    Undetermined { reason: String },
}

impl Error {
    /// A `ServerIsBusy` region error, after which a client backs off and retries.
    pub fn server_is_busy(reason: impl Into<String>) -> Self {
        let message = reason.into();
        let server_is_busy = Some(errorpb::ServerIsBusy { reason: message.clone(), ..Default::default() });
        Error::Region(Box::new(errorpb::Error { message, server_is_busy, ..Default::default() }))
    }

    /// The region error `UndeterminedResult`, if a write that has failed with this error may take effect nevertheless.
    pub fn to_undetermined(&self) -> Option<errorpb::Error> {
        let message = match self {
            Error::Undetermined { .. } => self.to_string(),
            Error::Stopped | Error::Io { .. } => Error::Undetermined { reason: self.to_string() }.to_string(),
            _ => return None,
        };
        let undetermined_result = Some(errorpb::UndeterminedResult { message: message.clone() });
        Some(errorpb::Error { message, undetermined_result, ..Default::default() })
    }

    /// Whether the same request may succeed later, unchanged, at this place or (for region errors) at another.
    pub fn is_retryable(&self) -> bool {
        matches!(self, Error::Busy { .. } | Error::DiskFull { .. } | Error::Region(_))
    }

    /// Whether every replica that executes the same request on the same data gets this same error. Only such errors may be the
    /// outcome of a committed log entry; all others mean that this replica must not go on.
    pub fn is_deterministic(&self) -> bool {
        match self {
            #[cfg(not(without_compat))]
            #[allow(deprecated)]
            Error::KeyEmpty => true,
            Error::UnknownCf { .. }
            | Error::TransactionalCf { .. }
            | Error::KeyTooLarge { .. }
            | Error::ValueTooLarge { .. }
            | Error::ScanLimit { .. }
            | Error::ResponseTooLarge { .. }
            | Error::ReversedRange { .. }
            | Error::TtlCount { .. }
            | Error::Keyspace { .. }
            | Error::TxnRecord { .. }
            | Error::Key(_)
            | Error::Region(_) => true,
            Error::Io { .. }
            | Error::DiskFull { .. }
            | Error::Corrupted { .. }
            | Error::RawValue { .. }
            | Error::ManyRecords
            | Error::Busy { .. }
            | Error::Engine { .. }
            | Error::Unsorted { .. }
            | Error::Undetermined { .. }
            | Error::Stopped => false,
        }
    }
}

/// A key error as text, for logs and for responses whose error field is a string.
pub(crate) fn describe_key_error(error: &KeyError) -> String {
    match error {
        // TiDB recognises the failure of an `RCCheckTS` query by the words "write conflict".
        KeyError { conflict: Some(conflict), .. } => format!(
            "write conflict: key {}, start_ts {}, conflict_start_ts {}, conflict_commit_ts {}, reason {}",
            Hex(&conflict.key),
            conflict.start_ts,
            conflict.conflict_ts,
            conflict.conflict_commit_ts,
            conflict.reason().as_str_name()
        ),
        KeyError { abort, .. } if !abort.is_empty() => abort.clone(),
        KeyError { retryable, .. } if !retryable.is_empty() => retryable.clone(),
        KeyError { locked: Some(lock), .. } => format!(
            "key {} is locked by transaction {} (primary key {})",
            Hex(&lock.key),
            lock.lock_version,
            Hex(&lock.primary_lock)
        ),
        KeyError { already_exist: Some(existing), .. } => format!("key {} already exists", Hex(&existing.key)),
        KeyError { deadlock: Some(deadlock), .. } => {
            format!("deadlock: key {} is locked by transaction {}", Hex(&deadlock.lock_key), deadlock.lock_ts)
        }
        KeyError { commit_ts_expired: Some(expired), .. } => format!(
            "commit_ts {} of transaction {} is below min_commit_ts {} of key {}",
            expired.attempted_commit_ts,
            expired.start_ts,
            expired.min_commit_ts,
            Hex(&expired.key)
        ),
        KeyError { txn_not_found: Some(missing), .. } => {
            format!("transaction {} not found at primary key {}", missing.start_ts, Hex(&missing.primary_key))
        }
        KeyError { assertion_failed: Some(failed), .. } => {
            format!("assertion of transaction {} failed on key {}", failed.start_ts, Hex(&failed.key))
        }
        KeyError { primary_mismatch: Some(_), .. } => "the key is not the transaction's primary key".to_owned(),
        _ => "unknown key error".to_owned(),
    }
}

/// Writes a key the way logs and error messages show it: printable ASCII as it is, everything else as `\xNN`.
struct Hex<'a>(&'a [u8]);

impl std::fmt::Display for Hex<'_> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "\"{}\"", self.0.escape_ascii())
    }
}
