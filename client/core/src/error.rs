//! The errors of reads, writes and transactions, and of the transport below them.

use bytes::Bytes;

/// The result of a read, a write or a transaction.
pub type Result<T, E = Error> = std::result::Result<T, E>;

/// A transport failure: a request to a store or scheduler got no usable response.
#[derive(Clone, Debug, thiserror::Error)]
#[error("{reason}")]
pub struct Unreachable {
    /// A description of the cause.
    pub reason: String,
    /// Whether the request was never sent, and so was certainly not applied.
    pub is_unsent: bool,
    /// Whether a retry cannot succeed, for example because access is denied.
    pub is_final: bool,
}

impl Unreachable {
    /// A retryable failure that happened before the request was sent.
    pub fn unsent(reason: impl ToString) -> Self {
        Self { reason: reason.to_string(), is_unsent: true, is_final: false }
    }
}

/// The error of a read, a write, a commit or a change feed. The crate `client` exports it as `CallError`.
///
/// The client handles leader changes, splits and store failures by retrying. They cause [`TimedOut`](Self::TimedOut)
/// only if they outlast the call's timeout.
///
/// A commit that fails has written nothing, unless its error is [`Undetermined`](Self::Undetermined).
/// [`is_retryable`](Self::is_retryable) tells whether to run the transaction again.
#[derive(Clone, Debug, thiserror::Error)]
pub enum Error {
    /// The call's timeout has passed. A transaction is not committed, but part of a raw batch or range may be written.
    #[error("deadline exceeded: {last}")]
    TimedOut {
        /// The number of retries and the time spent, for each cause.
        spent: String,
        /// The failure of the last attempt.
        last: String,
    },
    /// The request is rejected, and a retry would not help: for example, a key is too long, access is denied, or the
    /// timestamp is below the GC safe point.
    #[error("request rejected: {0}")]
    Refused(String),
    /// The write or commit may or may not have been applied. It may still be applied later, so repeat it only if that
    /// is harmless.
    #[error("result undetermined, the request may or may not have been applied: {0}")]
    Undetermined(String),
    /// A write conflict: another transaction has written a key since this one began, or has locked it to do so.
    #[error("write conflict: key \"{}\" {}", key.escape_ascii(), describe_conflict(*txn, *written))]
    Conflict {
        /// The start timestamp of this transaction.
        txn: u64,
        /// The key that both transactions wrote.
        key: Bytes,
        /// The commit timestamp of the other transaction; 0 if it has not committed yet.
        written: u64,
    },
    /// Pessimistic transactions wait for each other's locks, and this one must roll back to break the cycle.
    #[error("deadlock between transactions: {}", circle.iter().map(u64::to_string).collect::<Vec<_>>().join(", "))]
    Deadlock {
        /// The start timestamps of the transactions in the cycle, as far as the store reports them.
        circle: Vec<u64>,
    },
    /// A key given to [`Transaction::insert`](crate::Transaction::insert) already has a value.
    #[error("key \"{}\" already exists", key.escape_ascii())]
    Exists {
        /// The existing key.
        key: Bytes,
    },
    /// The transaction was rolled back: its locks expired, or it held up garbage collection.
    #[error("transaction {txn} was rolled back: {reason}")]
    RolledBack {
        /// The start timestamp of the transaction.
        txn: u64,
        /// The store's message.
        reason: String,
    },
}

fn describe_conflict(txn: u64, written: u64) -> String {
    match written {
        0 => format!("is locked by a transaction that is concurrent with transaction {txn}"),
        _ => format!("was committed at {written}, after transaction {txn} started"),
    }
}

impl Error {
    /// Whether the call, or its whole transaction, may succeed if it is run again from the start.
    ///
    /// This holds for `TimedOut`, `Conflict`, `Deadlock` and `RolledBack`.
    pub fn is_retryable(&self) -> bool {
        matches!(self, Self::TimedOut { .. } | Self::Conflict { .. } | Self::Deadlock { .. } | Self::RolledBack { .. })
    }

    /// Whether the same read would succeed for fewer keys. Stores say that only as text.
    pub(crate) fn is_response_too_large(&self) -> bool {
        matches!(self, Self::Refused(text) if text.starts_with("the response is too large"))
    }

    /// The same error for a request that may have been applied.
    pub(crate) fn into_undetermined(self) -> Self {
        match self {
            Self::Undetermined(_) => self,
            error => Self::Undetermined(error.to_string()),
        }
    }

    /// The result that the `error` text of a response stands for.
    pub(crate) fn refused(text: String) -> Result<()> {
        // Stores send `UndeterminedResult`, except those of earlier releases, and any store after a panic.
        const IN_DOUBT: [&str; 3] = ["result undetermined", "whether the command took effect", " panicked: "];
        match text {
            text if text.is_empty() => Ok(()),
            text if IN_DOUBT.iter().any(|words| text.contains(words)) => Err(Self::Undetermined(text)),
            text => Err(Self::Refused(text)),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_raw_write_that_may_have_been_applied_is_not_reported_as_rejected() {
        for text in [
            "storage engine error: result undetermined: the command may or may not have been applied in region 4",
            "whether the command took effect in region 4 is not known to this peer any more",
            "storage has stopped; whether the command took effect is unknown",
            "RawPut panicked: a bug",
        ] {
            assert!(matches!(Error::refused(text.to_owned()), Err(Error::Undetermined(_))), "{text}");
        }
        assert!(matches!(Error::refused("the key is too large".to_owned()), Err(Error::Refused(_))));
        assert!(Error::refused(String::new()).is_ok());
    }
}
