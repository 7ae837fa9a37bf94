//! Readers that show a request only its own data, under the keys that its client knows.

use bytes::Bytes;

use crate::codec::{decode_bytes_exact_in, encode_bytes};
use crate::{Cf, Cursor, Error, Reader, Result};

/// How the keys of a raw request map to stored keys.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum View {
    /// They are the same.
    Plain,
    /// The stored key is the encoding.
    Encoded,
    /// The request sees no pairs.
    Empty,
}

/// The snapshot of a [`RawKeys`](super::RawKeys).
#[derive(Clone, Debug)]
pub struct RawReader<R> {
    stored: R,
    view: View,
}

impl<R> RawReader<R> {
    pub(super) fn new(stored: R, view: View) -> Self {
        Self { stored, view }
    }
}

impl<R: Reader> Reader for RawReader<R> {
    type Cursor<'a>
        = RawCursor<R::Cursor<'a>>
    where
        R: 'a;

    fn get(&self, cf: Cf, key: &[u8]) -> Result<Option<Bytes>> {
        match self.view {
            View::Plain => self.stored.get(cf, key),
            View::Encoded => self.stored.get(cf, &encode_bytes(key)),
            View::Empty => Ok(None),
        }
    }

    fn cursor(&self, cf: Cf, lower: Option<&[u8]>, upper: Option<&[u8]>) -> Result<Self::Cursor<'_>> {
        let stored = match self.view {
            View::Plain => self.stored.cursor(cf, lower, upper)?,
            View::Encoded => {
                let (lower, upper) = (lower.map(encode_bytes), upper.map(encode_bytes));
                self.stored.cursor(cf, lower.as_deref(), upper.as_deref())?
            }
            View::Empty => self.stored.cursor(cf, Some(&[0]), Some(&[0]))?,
        };
        Ok(RawCursor { stored, decoded: (self.view == View::Encoded).then(Vec::new), error: None })
    }
}

/// The cursor of a [`RawReader`].
pub struct RawCursor<C> {
    stored: C,
    /// The current key, if stored keys are encoded.
    decoded: Option<Vec<u8>>,
    error: Option<Error>,
}

impl<C: Cursor> RawCursor<C> {
    #[inline]
    fn moved(&mut self, step: impl FnOnce(&mut C)) {
        step(&mut self.stored);
        if let Some(key) = &mut self.decoded
            && self.stored.valid()
            && decode_bytes_exact_in(self.stored.key(), key).is_err()
        {
            // All replicas have this key, so it is not reported as corruption.
            let message = format!("stored key \"{}\" in a keyspace is not encoded", self.stored.key().escape_ascii());
            self.error = Some(Error::Keyspace { message });
        }
    }

    fn seek_with(&mut self, key: &[u8], seek: fn(&mut C, &[u8])) {
        let encoded = self.decoded.is_some().then(|| encode_bytes(key));
        self.moved(|stored| seek(stored, encoded.as_deref().unwrap_or(key)));
    }
}

impl<C: Cursor> Cursor for RawCursor<C> {
    fn seek(&mut self, key: &[u8]) {
        self.seek_with(key, C::seek);
    }

    fn seek_for_prev(&mut self, key: &[u8]) {
        self.seek_with(key, C::seek_for_prev);
    }

    fn seek_to_first(&mut self) {
        self.moved(C::seek_to_first);
    }

    fn seek_to_last(&mut self) {
        self.moved(C::seek_to_last);
    }

    fn next(&mut self) {
        self.moved(C::next);
    }

    fn prev(&mut self) {
        self.moved(C::prev);
    }

    fn valid(&self) -> bool {
        self.error.is_none() && self.stored.valid()
    }

    fn key(&self) -> &[u8] {
        self.decoded.as_deref().unwrap_or_else(|| self.stored.key())
    }

    fn value(&self) -> &[u8] {
        self.stored.value()
    }

    fn status(&self) -> Result<()> {
        self.error.clone().map_or_else(|| self.stored.status(), Err)
    }
}

/// A snapshot without data, and its cursor.
pub(super) struct Empty;

impl Reader for Empty {
    type Cursor<'a> = Self;

    fn get(&self, _cf: Cf, _key: &[u8]) -> Result<Option<Bytes>> {
        Ok(None)
    }

    fn cursor(&self, _cf: Cf, _lower: Option<&[u8]>, _upper: Option<&[u8]>) -> Result<Self> {
        Ok(Self)
    }
}

impl Cursor for Empty {
    fn seek(&mut self, _key: &[u8]) {}

    fn seek_for_prev(&mut self, _key: &[u8]) {}

    fn seek_to_first(&mut self) {}

    fn seek_to_last(&mut self) {}

    fn next(&mut self) {}

    fn prev(&mut self) {}

    fn valid(&self) -> bool {
        false
    }

    fn key(&self) -> &[u8] {
        unreachable!("invariant: only a valid cursor is read")
    }

    fn value(&self) -> &[u8] {
        unreachable!("invariant: only a valid cursor is read")
    }

    fn status(&self) -> Result<()> {
        Ok(())
    }
}
