//! Finds the keys of a scan that have write records, and the version of each that a reader sees. It ignores locks.
//!
//! Invisible versions are skipped step by step, and after a few steps with one seek, so a key with a thousand old
//! versions costs little more than one with ten. A seek costs several steps, so the cursor stops stepping while most
//! keys need a seek, and periodically tries again. It leaves a key's records only when the next key is requested.
//!
//! Owner: a scanner.

use std::borrow::Cow;
use std::sync::{Mutex, PoisonError};

use super::key::AFTER_VERSIONS;
use super::long_values::LongValues;
use super::records::StoredWrite;
use super::transaction::value_of;
use super::{Key, Lock, View, WriteKind, split_versioned};
use crate::{Cf, Cursor, Reader, Result};

/// The number of cursor steps after which a seek is cheaper.
const STEPS: usize = 8;

/// After this many keys, the cursor tries stepping again.
const RETRY_STEPPING: usize = 16;

/// A committed value.
#[derive(Clone, Copy)]
pub(super) struct Version {
    pub(super) commit_ts: u64,
    start_ts: u64,
    /// The value was in the write record, and the cursor has a copy.
    is_short: bool,
}

pub(super) struct VersionCursor<'a, R: Reader + 'a> {
    reader: &'a R,
    view: &'a View,
    writes: R::Cursor<'a>,
    reverse: bool,
    /// Whether to return empty values.
    key_only: bool,
    /// The number of keys taken so far.
    keys: usize,
    /// The number of steps to try on the current key before seeking.
    steps: usize,
    /// The current key, encoded.
    key: Vec<u8>,
    /// The timestamp of the record under `writes`, if that record belongs to the current key.
    at: Option<u64>,
    /// The current key's version was taken, but `writes` has yet to move past the key.
    must_leave: bool,
    short_value: Vec<u8>,
    /// Never contended. The lock lets a row fetch its value through `&self`.
    long_values: Mutex<LongValues<'a, R>>,
}

impl<'a, R: Reader> VersionCursor<'a, R> {
    pub(super) fn new(
        reader: &'a R,
        view: &'a View,
        (lower, upper): (&[u8], Option<&[u8]>),
        reverse: bool,
        key_only: bool,
    ) -> Result<Self> {
        let mut writes = reader.cursor(Cf::Write, Some(lower), upper)?;
        if reverse {
            writes.seek_to_last()
        } else {
            writes.seek_to_first()
        }
        let (keys, steps, (key, at, must_leave, short_value)) = (0, STEPS, Default::default());
        let long_values = Mutex::new(LongValues::new(reader, upper));
        Ok(Self { reader, view, writes, reverse, key_only, keys, steps, key, at, must_leave, short_value, long_values })
    }

    /// Returns the next encoded key that has write records, or `None` at the end of the range. It returns the same key
    /// until that is taken.
    #[inline]
    pub(super) fn peek(&mut self) -> Result<Option<&[u8]>> {
        if std::mem::take(&mut self.must_leave) {
            self.leave_key()?;
        }
        if !self.writes.valid() {
            self.at = None;
            // A failed cursor looks like one that has ended.
            return self.writes.status().map(|()| None);
        }
        let (key, ts) = split_versioned(self.writes.key())?;
        self.at = Some(ts);
        key.clone_into(&mut self.key);
        Ok(Some(&self.key))
    }

    /// Moves past the key that [`peek`](Self::peek) has returned. Returns its version that the view sees, or `None` if
    /// it has no value at that time.
    pub(super) fn take(&mut self) -> Result<Option<Version>> {
        // A forward scan is positioned at the key's newest record.
        if self.view.rejects_newer && self.at.is_some_and(|ts| self.reverse || ts > self.view.ts) {
            self.view.on_versions(self.reader, &Key::from_encoded(&self.key).to_user()?)?;
        }
        self.keys += 1;
        if self.keys.is_multiple_of(RETRY_STEPPING) {
            self.steps = STEPS;
        }
        if self.reverse { self.take_version_backward() } else { self.take_version_forward() }
    }

    /// Returns the value of the version that was just taken; empty with `key_only`. Call it before the next `peek`.
    pub(super) fn value(&self, version: Version) -> Result<Cow<'_, [u8]>> {
        if version.is_short { Ok(Cow::Borrowed(&self.short_value)) } else { self.fetch(&self.key, version.start_ts) }
    }

    /// Returns the value of a `Put` lock on `user_key`; empty with `key_only`.
    pub(super) fn value_of_lock(&self, user_key: &[u8], lock: &Lock) -> Result<Cow<'_, [u8]>> {
        match &lock.short_value {
            Some(value) if !self.key_only => Ok(Cow::Owned(value.to_vec())),
            _ => self.fetch(Key::new(user_key).encoded(), lock.start_ts),
        }
    }

    fn fetch(&self, key: &[u8], start_ts: u64) -> Result<Cow<'_, [u8]>> {
        if self.key_only {
            return Ok(Cow::Borrowed(&[]));
        }
        let mut long_values = self.long_values.lock().unwrap_or_else(PoisonError::into_inner);
        if !self.reverse
            && let Some(value) = long_values.find(key, start_ts)
        {
            return Ok(Cow::Owned(value));
        }
        Ok(Cow::Owned(value_of(self.reader, &Key::from_encoded(key), start_ts, None)?.into()))
    }

    /// Moves `writes`, and updates `at`.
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

    /// Moves `writes` past the remaining records of the current key.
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
