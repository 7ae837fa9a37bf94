//! The operations on write records that only pessimistic locks, overlapped rollbacks and extensions need.

use prost::Message;

use crate::mvcc::{Key, MvccTxn, Write, WriteKind};
use crate::{Cf, Modify, Reader, Result};

impl<R: Reader> MvccTxn<'_, R> {
    /// Returns the key's newest commit record after `ts`. Rollback records do not count.
    pub fn committed_since(&self, key: &Key, ts: u64) -> Result<Option<(u64, Write)>> {
        let mut newest = None;
        self.visit_writes(key, u64::MAX, |commit_ts, write| {
            if commit_ts > ts && write.kind() != WriteKind::Rollback {
                newest = Some((commit_ts, write));
            }
            commit_ts > ts && newest.is_none()
        })?;
        Ok(newest)
    }

    /// Returns the write record at exactly `ts`, of any transaction.
    pub fn write_at(&self, key: &Key, ts: u64) -> Result<Option<Write>> {
        self.reader.get(Cf::Write, &key.at(ts))?.map(|stored| Write::parse(&stored)).transpose()
    }

    /// Sets `overlapped_rollback` on the write record just collected for `key` at `ts`, which replaces another
    /// transaction's rollback record.
    pub fn keep_rollback(&mut self, key: &Key, ts: u64) {
        let versioned = key.at(ts);
        for change in &mut self.changes {
            if let Modify::Put { cf: Cf::Write, key, value } = change
                && *key == versioned
            {
                let write = Write::parse(value).expect("invariant: it was encoded a moment ago");
                *value = Write { overlapped_rollback: true, ..write }.encode_to_vec().into();
            }
        }
    }
}
