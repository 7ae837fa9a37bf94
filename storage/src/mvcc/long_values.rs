//! Fetches the values of a forward scan that are too long for their write records.
//!
//! Owner: a scanner. The values are in key order too, so a cursor step usually replaces a lookup. Invariant: a value is
//! returned only for its exact key and timestamp; after `None` the caller looks it up, and reports any error.

use super::split_versioned;
use crate::{Cf, Cursor, Reader};

/// The values that a scan looks up before a cursor is worth opening.
const LOOKUPS: usize = 2;
/// The number of cursor steps after which a seek is cheaper.
const STEPS: usize = 3;

pub(super) struct LongValues<'a, R: Reader + 'a> {
    reader: &'a R,
    upper: Option<Vec<u8>>,
    requests: usize,
    cursor: Option<R::Cursor<'a>>,
}

impl<'a, R: Reader> LongValues<'a, R> {
    pub(super) fn new(reader: &'a R, upper: Option<&[u8]>) -> Self {
        Self { reader, upper: upper.map(<[u8]>::to_vec), requests: 0, cursor: None }
    }

    /// The value that the transaction `start_ts` stored for the encoded `key`.
    pub(super) fn find(&mut self, key: &[u8], start_ts: u64) -> Option<Vec<u8>> {
        if self.requests == LOOKUPS {
            // Rollbacks and GC leave tombstones between the values.
            self.cursor = self.reader.limited_cursor(Cf::Default, None, self.upper.as_deref(), STEPS as u64).ok();
        }
        self.requests += 1;
        let cursor = self.cursor.as_mut()?;
        for step in 0..=STEPS {
            if step < STEPS {
                cursor.next();
            } else {
                cursor.seek(&super::Key::from_encoded(key).at(start_ts));
            }
            if cursor.valid() && split_versioned(cursor.key()).ok()? == (key, start_ts) {
                return Some(cursor.value().to_vec());
            }
        }
        None
    }
}
