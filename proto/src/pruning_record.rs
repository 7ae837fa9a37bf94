//! The etcd keys in which a scheduled `tinykv backup` reports that its pruning needs the operator.
//!
//! A key exists only while there is a problem. Any etcd client can write one, so whatever is malformed is no record.

use bytes::Bytes;

use crate::backup_record::Scope;

/// The prefix of the keys. A [`Scope`] follows it. The value is `failed`, `shrunk` or `failed+shrunk`, a space, and the
/// destination.
pub const PREFIX: &str = "/tinykv/backup/pruning/";
const MAX_DESTINATION_CHARS: usize = 200;

/// The result of a job's last pruning.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct PruningRecord {
    /// What the job's backups cover.
    pub scope: Scope,
    /// The start of its path or URL.
    pub destination: String,
    /// Whether a chain could not be deleted, or may not be the job's own.
    pub has_failed: bool,
    /// Whether a chain stays because later backups have much less data.
    pub has_shrunk: bool,
}

impl PruningRecord {
    /// A result without problems.
    pub fn new(scope: Scope, destination: &str) -> Self {
        let destination = destination.trim_end_matches('/').chars().take(MAX_DESTINATION_CHARS).collect();
        Self { scope, destination, has_failed: false, has_shrunk: false }
    }

    /// The scope of a valid key.
    pub fn scope_of(key: &[u8]) -> Option<Scope> {
        Scope::parse(str::from_utf8(key).ok()?.strip_prefix(PREFIX)?)
    }

    /// The record in an etcd key and its value.
    pub fn parse(key: &[u8], value: &[u8]) -> Option<Self> {
        let (problems, destination) = str::from_utf8(value).ok()?.split_once(' ')?;
        let (has_failed, has_shrunk) = (problems.contains("failed"), problems.contains("shrunk"));
        let record = Self { scope: Self::scope_of(key)?, destination: destination.to_owned(), has_failed, has_shrunk };
        (record.value()? == value && destination.chars().count() <= MAX_DESTINATION_CHARS).then_some(record)
    }

    /// The etcd key.
    pub fn key(&self) -> Bytes {
        format!("{PREFIX}{}", self.scope).into()
    }

    /// The etcd value; `None` if there is no problem.
    pub fn value(&self) -> Option<Bytes> {
        let problems = match (self.has_failed, self.has_shrunk) {
            (false, false) => return None,
            (true, false) => "failed",
            (false, true) => "shrunk",
            (true, true) => "failed+shrunk",
        };
        Some(format!("{problems} {}", self.destination).into())
    }
}
