//! Finds the locks of a scan without reading far ahead of it.
//!
//! Every two-phase commit leaves tombstones in the column family `lock`, and a plain cursor skips all of them on its
//! way to the next lock, however few rows the scan wants. So two kinds of cursor alternate: one that is bounded to a
//! *window* of the scan's next keys, and one that gives up after half as many tombstones. The windows grow.
//!
//! Owner: a scanner. Invariant: each cursor starts where the last is known to have been, so the keys between two rows
//! are covered too, and a lock on a key without versions is found.

use super::key::AFTER_VERSIONS;
use super::{Key, Lock, View, split_versioned};
use crate::{Cf, Cursor, Error, Reader, Result};

/// The keys in the second window. The first has one.
const FIRST_REACH: u64 = 16;

pub(super) struct LockCursor<'a, R: Reader + 'a> {
    reader: &'a R,
    view: &'a View,
    reverse: bool,
    /// The part of the scan's range that may have further locks, unless `has_ended`.
    lower: Vec<u8>,
    upper: Option<Vec<u8>>,
    has_ended: bool,
    cursor: Option<R::Cursor<'a>>,
    /// The far bound of the latest cursor, if that had a window.
    window: Option<Vec<u8>>,
    /// The keys that the next window reaches ahead.
    reach: u64,
}

impl<'a, R: Reader> LockCursor<'a, R> {
    pub(super) fn new(reader: &'a R, view: &'a View, (lower, upper): (&[u8], Option<&[u8]>), reverse: bool) -> Self {
        let (lower, upper) = (lower.to_vec(), upper.map(<[u8]>::to_vec));
        Self { reader, view, reverse, lower, upper, has_ended: false, cursor: None, window: None, reach: 0 }
    }

    /// Returns the next encoded key that has a lock. It returns the same key until that is taken.
    ///
    /// The search may end after the encoded key `until`, so `None` only means that there is no lock up to and including
    /// that key. Without `until`, it goes on to the end of the range.
    #[inline]
    pub(super) fn peek(&mut self, until: Option<&[u8]>) -> Result<Option<&[u8]>> {
        self.search(until)?;
        Ok(self.found().map(Cursor::key))
    }

    /// Moves past the key that [`peek`](Self::peek) has returned, if any, and returns its lock.
    pub(super) fn take(&mut self) -> Result<Option<Lock>> {
        let Some(found) = self.found() else { return Ok(None) };
        let lock = Lock::parse(found.value())?;
        if self.view.rejects_newer {
            self.view.on_lock(&Key::from_encoded(found.key()).to_user()?, &lock)?;
        }
        self.cut(self.bound_after(found.key()));
        if let Some(cursor) = &mut self.cursor {
            if self.reverse { cursor.prev() } else { cursor.next() }
        }
        Ok(Some(lock))
    }

    /// The cursor at the lock that [`search`](Self::search) has found.
    #[inline]
    fn found(&self) -> Option<&R::Cursor<'a>> {
        self.cursor.as_ref().filter(|cursor| cursor.valid())
    }

    /// Searches for the next lock, at least up to and including the key `until`. With `None`, searches to the end.
    #[inline]
    fn search(&mut self, until: Option<&[u8]>) -> Result<()> {
        while !self.has_ended && self.found().is_none() {
            if let Some(cursor) = &self.cursor {
                match (cursor.status(), self.window.clone()) {
                    (Ok(()), Some(bound)) => self.cut(bound),
                    (Ok(()), None) => self.has_ended = true,
                    (Err(Error::ManyRecords), None) => {}
                    (Err(error), _) => return Err(error),
                }
                self.cursor = None;
            } else if until.is_some_and(|key| self.has_passed(key)) {
                break;
            } else {
                self.open(until)?;
            }
        }
        Ok(())
    }

    fn has_passed(&self, key: &[u8]) -> bool {
        if self.reverse { self.upper.as_deref().is_some_and(|upper| upper <= key) } else { key < &self.lower[..] }
    }

    /// The bound between `key` and the keys that the scan reaches later.
    fn bound_after(&self, key: &[u8]) -> Vec<u8> {
        if self.reverse { key.max(&self.lower[..]).to_vec() } else { [key, b"\0"].concat() }
    }

    fn cut(&mut self, bound: Vec<u8>) {
        if self.reverse { self.upper = Some(bound) } else { self.lower = bound }
    }

    fn open(&mut self, until: Option<&[u8]>) -> Result<()> {
        let (lower, upper) = (Some(&self.lower[..]), self.upper.as_deref());
        let mut cursor = match (until, self.window.take()) {
            (None, _) => self.reader.cursor(Cf::Lock, lower, upper)?,
            (Some(_), Some(_)) => {
                self.reach += self.reach / 2 + FIRST_REACH;
                self.reader.limited_cursor(Cf::Lock, lower, upper, self.reach / 2)?
            }
            (Some(key), None) => {
                self.window = Some(self.bound_after(&self.look_ahead(key)?));
                let bound = self.window.as_deref();
                let (lower, upper) = if self.reverse { (bound, upper) } else { (lower, bound) };
                self.reader.cursor(Cf::Lock, lower, upper)?
            }
        };
        if self.reverse {
            cursor.seek_to_last()
        } else {
            cursor.seek_to_first()
        }
        self.cursor = Some(cursor);
        Ok(())
    }

    /// Returns a key with write records, about `reach` such keys after `from`. Unreadable data ends the search early:
    /// it is an error only if the scan gets there.
    fn look_ahead(&self, from: &[u8]) -> Result<Vec<u8>> {
        let mut last = from.to_vec();
        if self.reach == 0 {
            return Ok(last);
        }
        let mut writes = self.reader.limited_cursor(Cf::Write, Some(&self.lower), self.upper.as_deref(), self.reach)?;
        let seek_past = |writes: &mut R::Cursor<'a>, key: &[u8]| match self.reverse {
            true => writes.seek_for_prev(key),
            false => writes.seek(&[key, AFTER_VERSIONS].concat()),
        };
        seek_past(&mut writes, from);
        for _ in 0..self.reach {
            let Some(Ok((key, _))) = writes.valid().then(|| split_versioned(writes.key())) else { break };
            key.clone_into(&mut last);
            if self.reverse {
                writes.prev()
            } else {
                writes.next()
            }
            if writes.valid() && writes.key().starts_with(&last) {
                seek_past(&mut writes, &last);
            }
        }
        Ok(last)
    }
}
