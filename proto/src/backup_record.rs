//! The etcd keys in which `tinykv backup` records its last success; see [`BACKUP_RECORD_PREFIX`].
//!
//! Any etcd client can write these keys, so whatever is malformed is no record. Invariant: a kind and a scope have only
//! one valid key.

use std::fmt;

use crate::BACKUP_RECORD_PREFIX;

/// The digits of the largest `u64`.
const MAX_DIGITS: usize = 20;
/// The end of the year 9999, in Unix seconds. A later time is in another unit.
const MAX_SECONDS: u64 = 253_402_300_799;

/// What a backup covers. It is displayed as in the key.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
#[non_exhaustive]
pub enum Scope {
    /// Everything.
    Cluster,
    /// The data outside all keyspaces.
    V1,
    /// The keyspace with this id.
    Keyspace(u32),
}

impl Scope {
    pub(crate) fn parse(text: &str) -> Option<Self> {
        match text {
            "cluster" => Some(Self::Cluster),
            "v1" => Some(Self::V1),
            _ => canonical_id(text.strip_prefix("keyspace/")?).map(Self::Keyspace),
        }
    }
}

impl fmt::Display for Scope {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Cluster => out.write_str("cluster"),
            Self::V1 => out.write_str("v1"),
            Self::Keyspace(id) => write!(out, "keyspace/{id}"),
        }
    }
}

/// The last good backup of one kind and scope. Records are ordered by time, and then the scheduled one is the greater.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
#[non_exhaustive]
pub struct BackupRecord {
    /// The time of the snapshot, in Unix seconds.
    pub seconds: u64,
    /// Whether a scheduled job took it.
    pub is_scheduled: bool,
    /// What it covers.
    pub scope: Scope,
}

impl BackupRecord {
    /// The record in an etcd key and its value.
    pub fn parse(key: &[u8], value: &[u8]) -> Option<Self> {
        let (kind, scope) = str::from_utf8(key).ok()?.strip_prefix(BACKUP_RECORD_PREFIX)?.split_once('/')?;
        let scope = Scope::parse(scope)?;
        let record =
            Self { seconds: str::from_utf8(value).ok()?.parse().ok()?, is_scheduled: kind == "scheduled", scope };
        let is_number = value.len() <= MAX_DIGITS && value.iter().all(u8::is_ascii_digit);
        (is_number && record.seconds <= MAX_SECONDS && kind == record.kind()).then_some(record)
    }

    /// `scheduled` or `manual`.
    pub fn kind(&self) -> &'static str {
        if self.is_scheduled { "scheduled" } else { "manual" }
    }
}

/// Parses a keyspace id in a reserved key. Spellings such as `01` and `+1` would give a keyspace any number of keys.
pub fn canonical_id(text: &str) -> Option<u32> {
    text.parse().ok().filter(|id: &u32| id.to_string() == text)
}
