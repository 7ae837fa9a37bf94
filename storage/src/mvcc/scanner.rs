//! Scans MVCC data in either direction, and returns the version of each key that a reader sees.
//!
//! A row borrows from the scanner until the next call. Most callers keep little of it, and allocating it would cost as
//! much as reading it.
//!
//! A locked key does not end a scan: its row holds the blocking lock.

use std::borrow::Cow;

use bytes::Bytes;
use proto::kvrpcpb::LockInfo;

use super::key::to_user_in;
use super::lock_cursor::LockCursor;
use super::version_cursor::VersionCursor;
use super::{LockCheck, LockKind, View};
use crate::{Reader, Result};

/// What a scan finds at a key.
#[derive(Clone, Debug, PartialEq)]
pub struct Row<'a> {
    /// The user key.
    pub key: &'a [u8],
    /// The commit timestamp and the value, or the blocking lock. The timestamp is 0 for a value that was read from the
    /// lock of a committed transaction.
    pub found: std::result::Result<(u64, Cow<'a, [u8]>), Box<LockInfo>>,
}

/// A scan over a range of keys, as one [`View`] sees them.
pub struct Scanner<'a, R: Reader + 'a> {
    #[allow(dead_code)] // a solution may read without the two cursors
    reader: &'a R,
    view: &'a View,
    reverse: bool,
    /// Whether to return empty values.
    #[allow(dead_code)] // as for `reader`
    key_only: bool,
    locks: LockCursor<'a, R>,
    versions: VersionCursor<'a, R>,
    /// A buffer from which a row can borrow its key.
    user_key: Vec<u8>,
    // lab:begin FIELDS Scanner  hint="your own fields; their initial values go into the next FIELDS block"
    // lab:end
}

impl<'a, R: Reader> Scanner<'a, R> {
    /// Creates a scan over the encoded keys in `[lower, upper)`; an empty `upper` is unbounded.
    ///
    /// # Errors
    /// The engine's errors.
    pub fn new(
        reader: &'a R,
        view: &'a View,
        (lower, upper): (&[u8], &[u8]),
        reverse: bool,
        key_only: bool,
    ) -> Result<Self> {
        let upper = (!upper.is_empty()).then_some(upper);
        Ok(Self {
            reader,
            view,
            reverse,
            key_only,
            locks: LockCursor::new(reader, view, (lower, upper), reverse),
            versions: VersionCursor::new(reader, view, (lower, upper), reverse, key_only)?,
            user_key: Vec::new(),
            // lab:begin FIELDS Scanner::initial  hint="the initial values of your own fields"
            // lab:end
        })
    }

    /// Returns the next key at which the reader sees a value or is blocked by a lock; `None` at the end.
    ///
    /// # Errors
    /// The engine's errors, [`Error::TxnRecord`](crate::Error::TxnRecord).
    pub fn next_row(&mut self) -> Result<Option<Row<'_>>> {
        // lab:begin 4C scanner::next_row  hint="a row for exactly those keys of the range at which a get returns a value or a lock, with that result; each key comes once, in the scan's order; a failed read is an error; the cost depends only on the keys passed so far"
        loop {
            let write = self.versions.peek()?;
            let lock = self.locks.peek(write)?;
            let comes_first = |lock: &[u8], write: &[u8]| if self.reverse { lock > write } else { lock < write };
            let (key, has_records) = match (lock, write) {
                (Some(lock), Some(write)) if comes_first(lock, write) => (lock, false),
                (_, Some(write)) => (write, true),
                (Some(lock), None) => (lock, false),
                (None, None) => return Ok(None),
            };
            to_user_in(key, &mut self.user_key)?;
            let lock = if lock == Some(key) { self.locks.take()? } else { None };
            let version = if has_records { self.versions.take()? } else { None };
            let check = lock.as_ref().map_or(LockCheck::Clear, |lock| self.view.check_lock(&self.user_key, lock));
            let found = match (check, &lock) {
                (LockCheck::Blocked, Some(lock)) => Err(Box::new(lock.info(Bytes::copy_from_slice(&self.user_key)))),
                (LockCheck::Committed, Some(lock)) if lock.kind() == LockKind::Delete => continue,
                (LockCheck::Committed, Some(lock)) => Ok((0, self.versions.value_of_lock(&self.user_key, lock)?)),
                _ => match version {
                    Some(version) => Ok((version.commit_ts, self.versions.value(version)?)),
                    None => continue,
                },
            };
            return Ok(Some(Row { key: &self.user_key, found }));
        }
        // lab:end
    }
}
