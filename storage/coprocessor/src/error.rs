//! Why a plan comes to no end.

use proto::kvrpcpb::LockInfo;

/// Result of a part of a plan.
pub type Result<T, E = Error> = std::result::Result<T, E>;

/// See the module. Each reaches the SQL layer in another place of the answer.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// A transaction has a row. The SQL layer finds out what became of it, and comes again.
    #[error("a row is locked")]
    Locked(Box<LockInfo>),
    /// The statement fails for its user, with MySQL's number.
    #[error("{message}")]
    Statement {
        /// MySQL's number.
        code: i32,
        /// What the user reads.
        message: String,
    },
    /// This store cannot carry out such a plan.
    #[error("{0}")]
    Unsupported(String),
    /// What is stored, or asked, is not written as it should be.
    #[error("{0}")]
    Malformed(String),
    /// The store's own trouble.
    #[error(transparent)]
    Storage(#[from] storage::Error),
}

impl Error {
    /// A number that does not fit into its type.
    pub(crate) fn out_of_range(kind: &str, what: &str) -> Self {
        Self::Statement { code: 1690, message: format!("{kind} value is out of range in '{what}'") }
    }

    /// Text that is used as a number and is not entirely one.
    pub(crate) fn truncated(text: &[u8]) -> Self {
        const SHOWN_BYTES: usize = 128;
        let text = String::from_utf8_lossy(&text[..text.len().min(SHOWN_BYTES)]);
        Self::Statement { code: 1292, message: format!("Truncated incorrect DOUBLE value: '{text}'") }
    }

    pub(crate) fn malformed(what: impl Into<String>) -> Self {
        Self::Malformed(what.into())
    }
}
