//! Reads the etcd keys in which `tinykv backup` records its last success; see [`BACKUP_RECORD_PREFIX`].
//!
//! Any etcd client can write these keys, so whatever is malformed is ignored. Invariant: a kind and a scope have only
//! one valid key.

use proto::BACKUP_RECORD_PREFIX;
use proto::etcdserverpb::KeyValue;
use storage::Engine;

use super::Etcd;
use crate::shell::node::Node;
use crate::state::Result;

/// The digits of the largest `u64`.
const MAX_DIGITS: usize = 20;
/// The end of the year 9999, in Unix seconds. A later time is in another unit.
const MAX_SECONDS: u64 = 253_402_300_799;

/// The last good backup of one kind and scope.
pub(in crate::shell) struct BackupRecord {
    /// `scheduled` or `manual`.
    pub kind: String,
    /// `cluster`, `v1` or `keyspace/ID`.
    pub scope: String,
    /// The time of the snapshot, in Unix seconds.
    pub seconds: u64,
}

impl BackupRecord {
    fn parse(pair: &KeyValue) -> Option<Self> {
        let (kind, scope) = kind_and_scope(&pair.key, &pair.value)?;
        let seconds = str::from_utf8(&pair.value).ok()?.parse().ok().filter(|seconds| *seconds <= MAX_SECONDS)?;
        let is_scope = ["cluster", "v1"].contains(&scope) || keyspace_of(scope).is_some();
        is_scope.then(|| Self { kind: kind.to_owned(), scope: scope.to_owned(), seconds })
    }
}

/// The keyspace of which this key and value record a backup.
pub(in crate::shell) fn recorded_keyspace(key: &[u8], value: &[u8]) -> Option<u32> {
    keyspace_of(kind_and_scope(key, value)?.1)
}

/// Parses a keyspace id in a reserved key. Spellings such as `01` and `+1` would give a keyspace any number of keys.
pub(in crate::shell) fn canonical_id(text: &str) -> Option<u32> {
    text.parse().ok().filter(|id: &u32| id.to_string() == text)
}

fn kind_and_scope<'a>(key: &'a [u8], value: &[u8]) -> Option<(&'a str, &'a str)> {
    let (kind, scope) = str::from_utf8(key).ok()?.strip_prefix(BACKUP_RECORD_PREFIX)?.split_once('/')?;
    let is_number = (1..=MAX_DIGITS).contains(&value.len()) && value.iter().all(u8::is_ascii_digit);
    (is_number && ["scheduled", "manual"].contains(&kind)).then_some((kind, scope))
}

fn keyspace_of(scope: &str) -> Option<u32> {
    canonical_id(scope.strip_prefix("keyspace/")?)
}

impl<E: Engine> Node<E> {
    /// All valid records.
    pub(in crate::shell) fn backup_records(&self) -> Result<Vec<BackupRecord>> {
        let etcd = self.in_session(&self.etcd.loaded, |engine| Etcd::open(engine, self.replica.now_ms()))?;
        Ok(etcd.keys_with_prefix(BACKUP_RECORD_PREFIX).filter_map(BackupRecord::parse).collect())
    }
}
