//! How a user's keys are sent to stores, and how they compare with region boundaries.
//!
//! | keys | in a request | compared with boundaries |
//! |---|---|---|
//! | raw, API V1 | `key` | `key` |
//! | transactional, API V1 | `key` | `E(key)` |
//! | either kind in a keyspace | `prefix + key` | `E(prefix + key)` |
//!
//! E is the memcomparable encoding. Invariant: a boundary may be any byte string, so no code decodes one. It is rounded
//! up to the next key instead, and a region may turn out to hold no key at all.

use bytes::Bytes;
use kv_types::codec::encode_bytes;
use proto::keyspace::{self, Mode};
use proto::metapb;

use crate::error::{Error, Result};
use crate::scan::Range;

/// Bytes of a key in one group of the encoding.
const GROUP: usize = 8;
/// The marker after a group without a byte of the key. Each byte adds one, up to 0xFF, after which a group follows.
const EMPTY_GROUP: u8 = 0xF7;

/// The least key whose encoding is not below `boundary`, which may be any byte string.
///
/// A region holds the transactional keys from `first_key_from(start)` to before `first_key_from(end)`. There is no
/// counterpart that rounds down: below most byte strings, no encoding is the greatest.
pub fn first_key_from(boundary: &[u8]) -> Vec<u8> {
    let (mut key, mut rest) = (Vec::with_capacity(boundary.len()), boundary);
    while let Some(([group @ .., u8::MAX], tail)) = rest.split_first_chunk::<{ GROUP + 1 }>() {
        key.extend_from_slice(group);
        rest = tail;
    }
    let (group, tail) = rest.split_at(rest.len().min(GROUP));
    // Padding is zero, so every byte up to the last other one belongs to the key.
    let by_padding = group.iter().rposition(|byte| *byte != 0).map_or(0, |last| last + 1);
    let by_marker = match tail {
        // Bytes after the marker put the boundary above the encoding that ends with it.
        [marker @ EMPTY_GROUP..=u8::MAX, more @ ..] => {
            usize::from(marker - EMPTY_GROUP) + usize::from(!more.is_empty())
        }
        _ => 0,
    };
    key.extend_from_slice(&group[..by_padding.max(by_marker)]);
    key
}

/// How one kind of user keys is sent to stores and compared with region boundaries.
///
/// A key in a keyspace is sent with the keyspace's prefix. It is compared in the memcomparable encoding, as is every
/// transactional key. A raw key outside keyspaces is sent and compared unchanged.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Layout {
    mode: Mode,
    keyspace: Option<u32>,
}

impl Layout {
    /// Raw keys in a keyspace, or of API V1.
    pub fn raw(keyspace: Option<u32>) -> Self {
        Self { mode: Mode::Raw, keyspace }
    }

    /// Transactional keys in a keyspace, or of API V1.
    pub fn transactional(keyspace: Option<u32>) -> Self {
        Self { mode: Mode::Txn, keyspace }
    }

    /// The id of the keyspace; `None` for API V1.
    pub fn keyspace(self) -> Option<u32> {
        self.keyspace
    }

    fn prefix(self) -> Option<[u8; keyspace::PREFIX_LEN]> {
        self.keyspace.map(|id| self.mode.prefix(id))
    }

    fn is_encoded(self) -> bool {
        self.mode == Mode::Txn || self.keyspace.is_some()
    }

    /// A user's key as a request carries it.
    pub fn wire_key(self, key: &Bytes) -> Bytes {
        self.prefix().map_or_else(|| key.clone(), |prefix| [&prefix, &key[..]].concat().into())
    }

    /// The end of an unbounded range as a request carries it.
    pub(crate) fn wire_end(self) -> Bytes {
        let next = |prefix| Bytes::copy_from_slice(&(u32::from_be_bytes(prefix) + 1).to_be_bytes());
        self.prefix().map(next).unwrap_or_default()
    }

    /// The user's key for a key in a response.
    ///
    /// # Errors
    /// [`Error::Refused`] if the key is outside the keyspace.
    pub fn user_key(self, wire: &Bytes) -> Result<Bytes> {
        match self.prefix().zip(self.keyspace) {
            None => Ok(wire.clone()),
            Some((prefix, _)) if wire.starts_with(&prefix) => Ok(wire.slice(prefix.len()..)),
            Some((_, id)) => Err(Error::Refused(format!("a store returned a key that is outside keyspace {id}"))),
        }
    }

    /// Converts a user's key to the encoding of region boundaries.
    pub fn place(self, key: &Bytes) -> Bytes {
        let wire = self.wire_key(key);
        if self.is_encoded() { encode_bytes(&wire).into() } else { wire }
    }

    /// The boundaries between which all keys lie. An empty end is unbounded.
    pub fn span(self) -> (Bytes, Bytes) {
        let Range { start, end } = self.places(&Range::ALL);
        (start, end)
    }

    /// The boundaries between which a range of user keys lies.
    pub(crate) fn places(self, Range { start, end }: &Range) -> Range {
        let is_v1 = self.keyspace.is_none();
        let start = if is_v1 && start.is_empty() { Bytes::new() } else { self.place(start) };
        let end = match end.is_empty() {
            true if is_v1 => Bytes::new(),
            true => encode_bytes(&self.wire_end()).into(),
            false => self.place(end),
        };
        Range { start, end }
    }

    /// The least user key at or after a boundary; `None` after the end of the keyspace.
    pub(crate) fn first_key(self, boundary: &Bytes) -> Option<Bytes> {
        let wire: Bytes = if self.is_encoded() { first_key_from(boundary).into() } else { boundary.clone() };
        match self.prefix() {
            None => Some(wire),
            Some(prefix) if wire.starts_with(&prefix) => Some(wire.slice(prefix.len()..)),
            Some(prefix) => (wire[..] < prefix[..]).then(Bytes::new),
        }
    }

    /// The part of a range of user keys that a region holds; `None` if it holds none of them.
    pub(crate) fn part_in(self, region: &metapb::Region, range: &Range) -> Option<Range> {
        let start = self.first_key(&region.start_key)?;
        let end = match Some(&region.end_key).filter(|end| !end.is_empty()).and_then(|end| self.first_key(end)) {
            // The region ends before the least key. As the end of a range, that key would mean unbounded.
            Some(end) if end.is_empty() => return None,
            end => end.unwrap_or_default(),
        };
        Range { start, end }.intersection(range)
    }

    /// The shortest prefix of a boundary with no key between the two. A reverse scan continues from there, and so
    /// passes a whole run of regions without keys in one lookup.
    pub(crate) fn rewind(self, boundary: &Bytes) -> Bytes {
        let (first, lengths) = (self.first_key(boundary), Vec::from_iter(0..boundary.len()));
        boundary.slice(..lengths.partition_point(|len| self.first_key(&boundary.slice(..*len)) != first))
    }

    /// Whether a region is assigned to this keyspace, or for API V1 to none.
    pub(crate) fn owns(self, region: &metapb::Region) -> bool {
        keyspace::of_region(region) == self.keyspace
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    /// Strings of the bytes at which the encoding changes its behaviour.
    fn bytes(longest: usize) -> impl Strategy<Value = Vec<u8>> {
        let byte = prop::sample::select(vec![0, 0, 0, 1, b'a', 0xF6, 0xF7, 0xF8, 0xFB, 0xFE, 0xFF, 0xFF]);
        prop::collection::vec(byte, 0..=longest)
    }

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(4096))]

        #[test]
        fn the_first_key_divides_keys_as_the_boundary_divides_their_encodings(
            key in bytes(20), kept in 0..30_usize, tail in bytes(12),
        ) {
            let encoded = encode_bytes(&key);
            let boundary = [&encoded[..kept.min(encoded.len())], &tail].concat();
            let first = first_key_from(&boundary);
            prop_assert!(encode_bytes(&first) >= boundary);
            prop_assert_eq!(key >= first, encoded >= boundary);
            for shorter in (0..first.len()).map(|len| &first[..len]) {
                prop_assert!(encode_bytes(shorter) < boundary);
            }
            prop_assert_eq!(first_key_from(&encoded), key);
        }
    }

    #[test]
    fn a_reverse_scan_passes_raw_keys_with_a_common_prefix_in_one_step() {
        let rewound = Layout::transactional(None).rewind(&Bytes::from("session:0004711"));
        assert_eq!(rewound, "session:");
    }

    #[test]
    fn a_key_of_another_keyspace_or_kind_is_rejected() {
        let layout = Layout::raw(Some(255));
        assert_eq!(layout.user_key(&Bytes::from_static(b"r\0\0\xffk")).unwrap(), "k");
        for other in [&b"r\0\x01\0k"[..], b"x\0\0\xffk", b"k"] {
            assert!(layout.user_key(&Bytes::from_static(other)).is_err());
        }
    }
}
