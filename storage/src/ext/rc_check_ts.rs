//! The isolation level `RCCheckTS`: a reader reuses an old timestamp, and must fail if it would miss anything newer.
//!
//! The client then takes a fresh timestamp and reads again. At other isolation levels these checks do nothing.

use bytes::Bytes;
use proto::kvrpcpb::{KeyError, WriteConflict, write_conflict::Reason};

use crate::mvcc::{Key, Lock, MvccTxn, View};
use crate::{Error, Reader, Result};

impl View {
    /// Fails with a write conflict if the key has a newer version than the view, or a lock that may become one.
    pub(crate) fn before_get(&self, reader: &impl Reader, user_key: &[u8]) -> Result<()> {
        if !self.rejects_newer {
            return Ok(());
        }
        if let Some(lock) = MvccTxn::new(reader, self.ts).lock(&Key::new(user_key))? {
            self.on_lock(user_key, &lock)?;
        }
        self.on_versions(reader, user_key)
    }

    /// The part of the check that concerns the key's lock.
    pub(crate) fn on_lock(&self, user_key: &[u8], lock: &Lock) -> Result<()> {
        if self.rejects_newer && lock.changes_value() && !self.knows(lock.start_ts) {
            let primary = lock.primary.clone();
            let newer = WriteConflict { conflict_ts: lock.start_ts, primary, ..Default::default() };
            return Err(self.conflict(user_key, newer));
        }
        Ok(())
    }

    /// The part of the check that concerns the key's versions.
    pub(crate) fn on_versions(&self, reader: &impl Reader, user_key: &[u8]) -> Result<()> {
        if self.rejects_newer
            && let Some((conflict_commit_ts, write)) =
                MvccTxn::new(reader, self.ts).committed_since(&Key::new(user_key), self.ts)?
        {
            let newer = WriteConflict { conflict_ts: write.start_ts, conflict_commit_ts, ..Default::default() };
            return Err(self.conflict(user_key, newer));
        }
        Ok(())
    }

    fn conflict(&self, user_key: &[u8], newer: WriteConflict) -> Error {
        let (key, reason) = (Bytes::copy_from_slice(user_key), Reason::RcCheckTs as i32);
        let conflict = Some(WriteConflict { start_ts: self.ts, key, reason, ..newer });
        Error::Key(Box::new(KeyError { conflict, ..Default::default() }))
    }
}
