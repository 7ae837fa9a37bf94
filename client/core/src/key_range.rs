//! Builds a [`KeyRange`] from a prefix, or from a Rust range of borrowed keys.
//!
//! Invariant: an empty upper bound in a Rust range selects no key, although in a `KeyRange` it means no bound.

use std::ops::{Range, RangeFrom, RangeFull, RangeInclusive, RangeTo};

use bytes::Bytes;

use crate::KeyRange;
use crate::scan::after;

impl KeyRange {
    /// All keys that start with `prefix`. Every scan, range deletion and change feed accepts the result.
    pub fn prefix(prefix: impl AsRef<[u8]>) -> Self {
        let prefix = prefix.as_ref();
        let last = prefix.iter().rposition(|byte| *byte != u8::MAX);
        let end = last.map(|last| [&prefix[..last], &[prefix[last] + 1]].concat());
        Self { start: Bytes::copy_from_slice(prefix), end: end.unwrap_or_default().into() }
    }

    /// The part of the range after `key`, for reading the next page.
    #[must_use]
    pub fn after(self, key: impl AsRef<[u8]>) -> Self {
        Self { start: self.start.max(after(key.as_ref())), end: self.end }
    }

    fn bounded(start: &[u8], end: &[u8]) -> Self {
        match end {
            [] => Self { start: after(end), end: after(end) },
            _ => Self { start: Bytes::copy_from_slice(start), end: Bytes::copy_from_slice(end) },
        }
    }
}

impl<K: AsRef<[u8]>> From<Range<K>> for KeyRange {
    fn from(range: Range<K>) -> Self {
        Self::bounded(range.start.as_ref(), range.end.as_ref())
    }
}

impl<K: AsRef<[u8]>> From<RangeInclusive<K>> for KeyRange {
    fn from(range: RangeInclusive<K>) -> Self {
        Self::bounded(range.start().as_ref(), &after(range.end().as_ref()))
    }
}

impl<K: AsRef<[u8]>> From<RangeTo<K>> for KeyRange {
    fn from(range: RangeTo<K>) -> Self {
        Self::bounded(b"", range.end.as_ref())
    }
}

impl<K: AsRef<[u8]>> From<RangeFrom<K>> for KeyRange {
    fn from(range: RangeFrom<K>) -> Self {
        Self { start: Bytes::copy_from_slice(range.start.as_ref()), end: Bytes::new() }
    }
}

impl From<RangeFull> for KeyRange {
    fn from(_: RangeFull) -> Self {
        Self::default()
    }
}

#[cfg(test)]
mod tests {
    use std::ops::RangeBounds;

    use super::*;

    #[test]
    fn every_form_selects_exactly_its_keys() {
        let bytes = [0, 1, 254, 255];
        let longer = bytes.iter().flat_map(|first| bytes.map(|second| vec![*first, second]));
        let keys = Vec::from_iter([vec![]].into_iter().chain(bytes.map(|byte| vec![byte])).chain(longer));
        for (low, high) in keys.iter().flat_map(|low| keys.iter().map(move |high| (low, high))) {
            for key in &keys {
                let is_in = |range: KeyRange| range.contains(&Bytes::from(key.clone()));
                assert_eq!(is_in(KeyRange::prefix(low)), key.starts_with(low));
                assert_eq!(is_in(KeyRange::prefix(low).after(high)), key.starts_with(low) && key > high);
                assert_eq!(is_in((low..high).into()), low <= key && key < high);
                assert_eq!(is_in((low..=high).into()), low <= key && key <= high);
                assert_eq!((is_in((low..).into()), is_in((..high).into())), (low <= key, key < high));
            }
        }
    }
}
