//! The pairs of a key range of a snapshot, read in one pass for the many lookups that follow.
//!
//! Owner: the snapshot, which never changes. Invariant: a [`Preloaded`] has every pair of its range. The range ends
//! where the pass did, so an error is left to the lookup that needs the unreadable data.

use bytes::Bytes;

use crate::{Cf, Cursor};

/// A pass ends after this many bytes.
const MAX_BYTES: usize = 1 << 20;

pub(super) struct Preloaded {
    cf: Cf,
    lower: Vec<u8>,
    upper: Vec<u8>,
    pairs: Vec<(Vec<u8>, Bytes)>,
}

impl Preloaded {
    /// Reads up to `max_pairs` with a cursor whose bounds are `[lower, upper)`.
    pub(super) fn read(mut cursor: impl Cursor, cf: Cf, (lower, upper): (&[u8], &[u8]), max_pairs: usize) -> Self {
        let (mut pairs, mut bytes) = (Vec::new(), 0);
        cursor.seek_to_first();
        while cursor.valid() && pairs.len() < max_pairs && bytes < MAX_BYTES {
            bytes += cursor.key().len() + cursor.value().len();
            pairs.push((cursor.key().to_vec(), Bytes::copy_from_slice(cursor.value())));
            cursor.next();
        }
        let upper = match cursor.status() {
            Ok(()) if cursor.valid() => cursor.key().to_vec(),
            Ok(()) => upper.to_vec(),
            Err(_) => pairs.last().map_or(lower.to_vec(), |(key, _)| [key, &[0][..]].concat()),
        };
        Self { cf, lower: lower.to_vec(), upper, pairs }
    }

    /// The result of a lookup, if the key is in the range.
    pub(super) fn get(&self, cf: Cf, key: &[u8]) -> Option<Option<Bytes>> {
        let find = || self.first_from(key).filter(|(found, _)| found == key).map(|(_, value)| value.clone());
        (cf == self.cf && *self.lower <= *key && *key < *self.upper).then(find)
    }

    /// Whether `[lower, upper)` is known to have no pair.
    pub(super) fn excludes(&self, cf: Cf, lower: &[u8], upper: &[u8]) -> bool {
        let is_inside = cf == self.cf && *self.lower <= *lower && *upper <= *self.upper;
        is_inside && self.first_from(lower).is_none_or(|(key, _)| **key >= *upper)
    }

    fn first_from(&self, key: &[u8]) -> Option<&(Vec<u8>, Bytes)> {
        self.pairs.get(self.pairs.partition_point(|(other, _)| **other < *key))
    }
}
