//! Scans MVCC data in either direction, and returns the version of each key that a reader sees.
//!
//! Two cursors advance together, one over the locks and one over the write records. Invisible versions are skipped step
//! by step, and after a few steps with one seek, so a key with a thousand old versions costs little more than one with
//! ten. A seek costs several steps, so the scanner stops stepping while most keys need a seek, and periodically tries
//! again. It leaves a key's records only when the next row is requested.
//!
//! A row borrows from the scanner until the next call. Most callers keep little of it, and allocating it would cost as
//! much as reading it.
//!
//! A locked key does not end a scan: its row holds the blocking lock.

use std::borrow::Cow;
use std::sync::{Mutex, PoisonError};

use bytes::Bytes;
use proto::kvrpcpb::LockInfo;

use super::key::{AFTER_VERSIONS, to_user_in};
use super::lock_cursor::LockCursor;
use super::long_values::LongValues;
use super::records::StoredWrite;
use super::transaction::value_of;
use super::{Key, Lock, LockCheck, LockKind, View, WriteKind, split_versioned};
use crate::{Cf, Cursor, Reader, Result};

/// The number of cursor steps after which a seek is cheaper.
const STEPS: usize = 8;

/// After this many keys, the scanner tries stepping again.
const RETRY_STEPPING: usize = 16;

/// What a scan finds at a key.
#[derive(Clone, Debug, PartialEq)]
pub struct Row<'a> {
    /// The user key.
    pub key: &'a [u8],
    /// The commit timestamp and the value, or the blocking lock. The timestamp is 0 for a value that was read from the
    /// lock of a committed transaction.
    pub found: std::result::Result<(u64, Cow<'a, [u8]>), Box<LockInfo>>,
}

/// A committed value.
#[derive(Clone, Copy)]
struct Version {
    commit_ts: u64,
    start_ts: u64,
    /// The value was in the write record, and the scanner has a copy.
    is_short: bool,
}

/// A scan over a range of keys, as one [`View`] sees them.
pub struct Scanner<'a, R: Reader + 'a> {
    reader: &'a R,
    view: &'a View,
    locks: LockCursor<'a, R>,
    writes: R::Cursor<'a>,
    reverse: bool,
    /// Whether to return empty values.
    key_only: bool,
    /// The number of keys visited so far.
    keys: usize,
    /// The number of steps to try on the current key before seeking.
    steps: usize,
    /// The current key: encoded, and as a user key.
    key: Vec<u8>,
    user_key: Vec<u8>,
    /// The timestamp of the record under `writes`, if that record belongs to the current key.
    at: Option<u64>,
    /// The current key's version was taken, but `writes` has yet to move past the key.
    must_leave: bool,
    short_value: Vec<u8>,
    /// Never contended. The lock lets a row fetch its value through `&self`.
    long_values: Mutex<LongValues<'a, R>>,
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
        let locks = LockCursor::new(reader, lower, upper, reverse);
        let mut writes = reader.cursor(Cf::Write, Some(lower), upper)?;
        if reverse {
            writes.seek_to_last()
        } else {
            writes.seek_to_first()
        }
        let (keys, steps, (key, user_key, short_value)) = (0, STEPS, Default::default());
        let long_values = Mutex::new(LongValues::new(reader, upper));
        Ok(Self {
            reader,
            view,
            locks,
            writes,
            reverse,
            key_only,
            keys,
            steps,
            key,
            user_key,
            at: None,
            must_leave: false,
            short_value,
            long_values,
            // lab:begin FIELDS Scanner::initial  hint="the initial values of your own fields"
            // lab:end
        })
    }

    /// Returns the next key at which the reader sees a value or is blocked by a lock; `None` at the end.
    ///
    /// # Errors
    /// The engine's errors, [`Error::TxnRecord`](crate::Error::TxnRecord).
    pub fn next_row(&mut self) -> Result<Option<Row<'_>>> {
        // lab:begin 4C scanner::next_row  hint="the next key at which a get would return a value or a lock; keys without either are skipped. Every key needs one take_lock and one take_version"
        while self.next_key()? {
            let lock = self.take_lock()?;
            let version = self.take_version()?;
            let check = lock.as_ref().map_or(LockCheck::Clear, |lock| self.view.check_lock(&self.user_key, lock));
            let found = match (check, &lock) {
                (LockCheck::Blocked, Some(lock)) => Err(Box::new(lock.info(Bytes::copy_from_slice(&self.user_key)))),
                (LockCheck::Committed, Some(lock)) if lock.kind() == LockKind::Delete => continue,
                (LockCheck::Committed, Some(lock)) => Ok((0, self.value_of_lock(lock)?)),
                _ => match version {
                    Some(version) => Ok((version.commit_ts, self.value_of_version(version)?)),
                    None => continue,
                },
            };
            return Ok(Some(Row { key: &self.user_key, found }));
        }
        Ok(None)
        // lab:end
    }

    /// Returns the value of a `Put` lock on the current key; empty with `key_only`.
    fn value_of_lock(&self, lock: &Lock) -> Result<Cow<'_, [u8]>> {
        self.fetch(lock.start_ts, lock.short_value.clone())
    }

    /// Returns the value of what `take_version` found for the current key; empty with `key_only`.
    fn value_of_version(&self, version: Version) -> Result<Cow<'_, [u8]>> {
        if version.is_short { Ok(Cow::Borrowed(&self.short_value)) } else { self.fetch(version.start_ts, None) }
    }

    fn fetch(&self, start_ts: u64, short: Option<Bytes>) -> Result<Cow<'_, [u8]>> {
        if self.key_only {
            return Ok(Cow::Borrowed(&[]));
        }
        let mut long_values = self.long_values.lock().unwrap_or_else(PoisonError::into_inner);
        if short.is_none()
            && !self.reverse
            && let Some(value) = long_values.find(&self.key, start_ts)
        {
            return Ok(Cow::Owned(value));
        }
        Ok(Cow::Owned(value_of(self.reader, &Key::from_encoded(&self.key), start_ts, short)?.into()))
    }

    /// Selects the next key that has a lock or write records, and sets `user_key`. Returns false at the end. It selects
    /// the same key again until its lock and its version are taken.
    fn next_key(&mut self) -> Result<bool> {
        if std::mem::take(&mut self.must_leave) {
            self.leave_key()?;
        }
        // A failed cursor looks like one that has ended, and a scan may stop at its limit before the other ends.
        let write = match self.writes.valid() {
            true => Some(split_versioned(self.writes.key())?),
            false => self.writes.status().map(|()| None)?,
        };
        self.locks.search(write.map(|(key, _)| key))?;
        let lock = self.locks.found().map(Cursor::key);
        let comes_first = |lock: &[u8], write: &[u8]| if self.reverse { lock > write } else { lock < write };
        let (key, at) = match (lock, write) {
            (Some(lock), Some((write, _))) if comes_first(lock, write) => (lock, None),
            (_, Some((write, ts))) => (write, Some(ts)),
            (Some(lock), None) => (lock, None),
            (None, None) => return Ok(false),
        };
        self.at = at;
        key.clone_into(&mut self.key);
        to_user_in(key, &mut self.user_key)?;
        Ok(true)
    }

    /// Returns the current key's lock, and moves the lock cursor past the key.
    fn take_lock(&mut self) -> Result<Option<Lock>> {
        let Some(found) = self.locks.found().filter(|found| found.key() == self.key) else { return Ok(None) };
        let lock = Lock::parse(found.value())?;
        self.view.on_lock(&self.user_key, &lock)?;
        self.locks.pass(&self.key);
        Ok(Some(lock))
    }

    /// Returns the current key's version that the reader sees, and lets the write cursor move past the key.
    fn take_version(&mut self) -> Result<Option<Version>> {
        // A forward scan is positioned at the key's newest record.
        if self.view.rejects_newer && self.at.is_some_and(|ts| self.reverse || ts > self.view.ts) {
            self.view.on_versions(self.reader, &self.user_key)?;
        }
        self.keys += 1;
        if self.keys.is_multiple_of(RETRY_STEPPING) {
            self.steps = STEPS;
        }
        if self.reverse { self.take_version_backward() } else { self.take_version_forward() }
    }

    /// Moves the write cursor, and updates `at`.
    fn move_writes(&mut self, step: impl FnOnce(&mut R::Cursor<'a>)) -> Result<()> {
        step(&mut self.writes);
        self.at = None;
        if self.writes.valid() {
            let (key, ts) = split_versioned(self.writes.key())?;
            self.at = (key == self.key).then_some(ts);
        } else if self.reverse {
            // The unreadable record may be a newer version of the current key.
            self.writes.status()?;
        }
        Ok(())
    }

    /// Seeks to the current key's newest record at or before `ts`.
    fn seek_to(&mut self, ts: u64) -> Result<()> {
        let newest = Key::from_encoded(&self.key).at(ts);
        self.move_writes(|writes| writes.seek(&newest))
    }

    /// Reads the record under the cursor. For a put or a delete, updates `found` and returns true.
    fn read_record(&mut self, commit_ts: u64, found: &mut Option<Version>) -> Result<bool> {
        let StoredWrite { kind, start_ts, short_value, .. } = StoredWrite::parse(self.writes.value())?;
        match kind {
            WriteKind::Put => *found = Some(Version { commit_ts, start_ts, is_short: short_value.is_some() }),
            WriteKind::Delete => *found = None,
            WriteKind::Lock | WriteKind::Rollback => return Ok(false),
        }
        if let Some(value) = short_value.filter(|_| !self.key_only) {
            value.clone_into(&mut self.short_value);
        }
        Ok(true)
    }

    /// The newest version comes first.
    fn take_version_forward(&mut self) -> Result<Option<Version>> {
        let mut passed = 0;
        while self.at.is_some_and(|ts| ts > self.view.ts) {
            passed += 1;
            if passed > self.steps || self.keys == 1 {
                self.seek_to(self.view.ts)?;
            } else {
                self.move_writes(Cursor::next)?;
            }
        }
        self.must_leave = true;
        self.find_version()
    }

    /// Moves the write cursor past the remaining records of the current key.
    fn leave_key(&mut self) -> Result<()> {
        if self.reverse {
            // No record has the bare E(key), so this finds the last record of the previous key.
            self.writes.seek_for_prev(&self.key);
            return Ok(());
        }
        for _ in 0..self.steps {
            if self.at.is_none() {
                return Ok(());
            }
            self.move_writes(Cursor::next)?;
        }
        if self.at.is_some() {
            self.steps = 1;
            let length = self.key.len();
            self.key.extend_from_slice(AFTER_VERSIONS);
            self.writes.seek(&self.key);
            self.key.truncate(length);
        }
        Ok(())
    }

    /// Finds the newest version from the cursor on, and leaves the cursor at its record.
    fn find_version(&mut self) -> Result<Option<Version>> {
        let (mut found, mut is_first) = (None, true);
        while let Some(commit_ts) = self.at
            && !self.read_record(commit_ts, &mut found)?
        {
            match StoredWrite::parse(self.writes.value())?.skip_to(commit_ts) {
                Some(ts) if !is_first => self.seek_to(ts)?,
                _ => self.move_writes(Cursor::next)?,
            }
            is_first = false;
        }
        Ok(found)
    }

    /// The oldest version comes first, so the last one at or before the view's timestamp counts.
    fn take_version_backward(&mut self) -> Result<Option<Version>> {
        let mut found = None;
        // Stepping reads up to the previous key, which a scan of one row does not need.
        let is_first = self.keys == 1;
        for _ in 0..if is_first { 0 } else { self.steps } {
            let Some(commit_ts) = self.at else { return Ok(found) };
            if commit_ts <= self.view.ts {
                self.read_record(commit_ts, &mut found)?;
            }
            self.move_writes(Cursor::prev)?;
        }
        if self.at.is_some() {
            self.steps = if is_first { STEPS } else { 1 };
            self.seek_to(self.view.ts)?;
            found = self.find_version()?;
            self.must_leave = true;
        }
        Ok(found)
    }
}
