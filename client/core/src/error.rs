//! Why a client's call has failed.

use bytes::Bytes;

/// Result of a call.
pub type Result<T, E = Error> = std::result::Result<T, E>;

/// Nobody has answered.
#[derive(Clone, Debug, thiserror::Error)]
#[error("{reason}")]
pub struct Unreachable {
    /// What is known of why.
    pub reason: String,
    /// The command was certainly not carried out.
    pub is_unsent: bool,
    /// No other try would help.
    pub is_final: bool,
}

impl Unreachable {
    /// The command has not even left; the next try may be luckier.
    pub fn unsent(reason: impl ToString) -> Self {
        Self { reason: reason.to_string(), is_unsent: true, is_final: false }
    }
}

/// See the module. [`Error::is_retryable`] tells what may succeed if it is done once more from its beginning.
#[derive(Clone, Debug, thiserror::Error)]
pub enum Error {
    /// The time for the call is over.
    #[error("deadline exceeded; backoff: {spent}; last response: {last}")]
    TimedOut {
        /// What was waited for, and how long.
        spent: String,
        /// What the last try came to.
        last: String,
    },
    /// The command cannot be carried out, whoever is asked.
    #[error("request rejected: {0}")]
    Refused(String),
    /// The command may have been carried out, or not, and will not be any more.
    #[error("result undetermined, the request may or may not have been applied: {0}")]
    Undetermined(String),
    /// Another transaction has written a key since this one began.
    #[error(
        "write conflict: key \"{}\" was committed at {written}, after transaction {txn} started",
        key.escape_ascii()
    )]
    Conflict {
        /// The start timestamp of this transaction.
        txn: u64,
        /// The key.
        key: Bytes,
        /// When the other transaction was committed.
        written: u64,
    },
    /// Transactions wait for each other in a circle, and this one was chosen to give way.
    #[error("deadlock between transactions: {}", circle.iter().map(u64::to_string).collect::<Vec<_>>().join(", "))]
    Deadlock {
        /// The start timestamps of those that wait, as far as they are known.
        circle: Vec<u64>,
    },
    /// A key that was to be inserted is there.
    #[error("key \"{}\" already exists", key.escape_ascii())]
    Exists {
        /// The key.
        key: Bytes,
    },
    /// The transaction was rolled back: its locks expired, it held up garbage collection, or a store stopped during its prewrite.
    #[error("transaction {txn} was rolled back: {reason}")]
    RolledBack {
        /// Its start timestamp.
        txn: u64,
        /// The store's words.
        reason: String,
    },
}

impl Error {
    /// May the whole transaction, or call, succeed if it is begun again?
    pub fn is_retryable(&self) -> bool {
        matches!(self, Self::TimedOut { .. } | Self::Conflict { .. } | Self::Deadlock { .. } | Self::RolledBack { .. })
    }

    /// The result that the `error` text of a response stands for.
    pub(crate) fn refused(text: String) -> Result<()> {
        // The protocol's only other field is the region error, after which official clients would repeat the write.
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
