//! How an arbitrary region boundary relates to transactional keys.
//!
//! All records of the transactional key `k` start with E(k), its memcomparable encoding, and no encoding is a prefix of
//! another. So each byte string is an encoding, lies inside one key, or lies in a *gap* that holds no transactional key.
//! Raw keys of API V1 are stored unencoded, and those that share their first eight bytes usually share a gap.
//!
//! These functions are pure. Stores and the scheduler use them, so that both accept the same split keys.

use bytes::Bytes;

use crate::codec::encode_bytes;

/// The longest boundary. A store's keys have at most 64 KiB, and grow when they are encoded.
pub const MAX_BYTES: usize = 80 << 10;
/// The most boundaries that one split adds. client-go sends up to 2,048 keys, and a raw key can need three.
pub const MAX_PER_SPLIT: usize = 3 * 2048;

/// Bytes of a group of the encoding. A marker follows each group: 0xFF minus the number of padding bytes.
const GROUP: usize = 8;

/// Where a byte string lies among the transactional keys.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Place {
    /// It is an encoding: a boundary that every client can decode.
    Encoding,
    /// It extends the encoding of `key`. It is never a boundary, because it could separate that key's records.
    InsideKey {
        /// The user key.
        key: Vec<u8>,
    },
    /// It lies between two keys: a valid boundary that official transactional clients cannot decode.
    Gap {
        /// The smallest user key whose encoding is larger.
        next_key: Vec<u8>,
    },
}

impl Place {
    /// Classifies a byte string.
    pub fn of(bytes: &[u8]) -> Place {
        let (mut key, mut rest) = (Vec::new(), bytes);
        while let Some(([group @ .., 0xFF], tail)) = rest.split_first_chunk::<{ GROUP + 1 }>() {
            key.extend_from_slice(group);
            rest = tail;
        }
        let group = &rest[..rest.len().min(GROUP)];
        let unpadded = group.iter().rposition(|byte| *byte != 0).map_or(0, |last| last + 1);
        let marked = rest.get(GROUP).and_then(|marker| GROUP.checked_sub(usize::from(0xFF - marker)));
        // A marker that is missing or invalid is below all markers that are valid after this group.
        let Some(len) = marked.filter(|len| *len >= unpadded) else {
            key.extend_from_slice(&group[..unpadded]);
            return Place::Gap { next_key: key };
        };
        key.extend_from_slice(&group[..len]);
        if rest.len() == GROUP + 1 { Place::Encoding } else { Place::InsideKey { key } }
    }
}

/// An encoding just below the gap that precedes `next_key`; `None` for the first gap.
///
/// A key usually has no direct predecessor. The only keys between this encoding and the gap are then those that have
/// eight 0xFF bytes after the byte in which they differ from `next_key`.
pub fn below_gap(next_key: &[u8]) -> Option<Bytes> {
    let key = match next_key.split_last()? {
        (0, head) => head.to_vec(),
        (last, head) => [head, &[last - 1], &[0xFF; GROUP]].concat(),
    };
    Some(encode_bytes(&key).into())
}

/// The encoding just before all raw keys that share their first eight bytes with `key`, or `None` if no encoding
/// precedes them.
pub fn before_raw_prefix(key: &[u8]) -> Option<Bytes> {
    let mut group = [0; GROUP];
    let len = key.len().min(GROUP);
    group[..len].copy_from_slice(&key[..len]);
    let before = u64::from_be_bytes(group).checked_sub(1)?;
    Some(encode_bytes(&before.to_be_bytes()).into())
}

/// An encoding that has the effect of a split at the raw key `key`. There is one if the key has at most eight bytes, not
/// all zero, or is an encoding itself.
pub fn encoding_for_raw(key: &[u8]) -> Option<Bytes> {
    match key.len() <= GROUP {
        true => before_raw_prefix(key),
        false => (Place::of(key) == Place::Encoding).then(|| Bytes::copy_from_slice(key)),
    }
}

/// Checks that `key` may become a boundary of a region that is assigned to `keyspace`, or to none.
///
/// # Errors
/// The cause and the remedy.
pub fn check(key: &[u8], keyspace: Option<u32>, exact_splits: bool) -> Result<(), String> {
    let why = match (Place::of(key), keyspace) {
        (Place::Encoding, _) => return Ok(()),
        _ if key.is_empty() => "no key precedes it".to_owned(),
        (_, Some(id)) => format!("it is in keyspace {id}, whose boundaries are encoded keys; split it with API V2"),
        (Place::InsideKey { key }, None) => format!(
            "it starts with the encoding of \"{}\", and would separate the versions of that transactional key; \
             choose another split key",
            key.escape_ascii()
        ),
        (Place::Gap { .. }, None) if exact_splits => return Ok(()),
        (Place::Gap { .. }, None) => EXACT_SPLITS_ARE_OFF.to_owned(),
    };
    Err(format!("cannot split at \"{}\": {why}", key.escape_ascii()))
}

/// Why raw keys with a common prefix stay in one region, and the remedy.
pub const EXACT_SPLITS_ARE_OFF: &str = "exact raw splits are off, so raw keys that share their first eight bytes stay \
    in one region; allow them with `tinykv-ctl scheduler set exact-raw-splits on` \
    (official transactional clients cannot scan across such a boundary)";

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;
    use crate::codec::decode_bytes;

    /// Strings that often have valid markers and padding, and often just miss them.
    fn near_encodings() -> impl Strategy<Value = Vec<u8>> {
        let byte = || prop::sample::select(vec![0, 0, 0, 1, b'a', 0xF6, 0xF7, 0xF8, 0xFB, 0xFE, 0xFF, 0xFF]);
        let bytes = move |most| prop::collection::vec(byte(), 0..most);
        (bytes(42), 0..12usize, bytes(4)).prop_map(|(key, cut, tail)| {
            let encoded = encode_bytes(&key);
            [&encoded[..encoded.len().saturating_sub(cut)], &tail].concat()
        })
    }

    proptest! {
        #[test]
        fn a_place_agrees_with_the_codec_and_a_gap_lies_between_its_encodings(bytes in near_encodings()) {
            match (Place::of(&bytes), decode_bytes(&bytes)) {
                (Place::Encoding, Ok((_, []))) => {}
                (Place::InsideKey { key }, Ok((decoded, [_, ..]))) => prop_assert_eq!(key, decoded),
                (Place::Gap { next_key }, Err(_)) => {
                    prop_assert!(bytes < encode_bytes(&next_key));
                    prop_assert!(below_gap(&next_key).map_or(next_key.is_empty(), |below| below < bytes));
                }
                (place, decoded) => prop_assert!(false, "{place:?}, but decoding gives {decoded:?}"),
            }
        }
    }

    #[test]
    fn the_encodings_around_a_gap_leave_out_neighbouring_keys() {
        assert_eq!(Place::of(b"session:0001"), Place::Gap { next_key: b"session:".to_vec() });
        assert!(encode_bytes(b"session9\xff\xffzzz") < below_gap(b"session:").unwrap());
    }

    #[test]
    fn a_rejected_split_key_names_its_cause() {
        let inside = [encode_bytes(b"k"), vec![1]].concat();
        for (key, keyspace, exact, cause) in [
            (&b"session:1"[..], None, false, "exact-raw-splits on"),
            (b"session:1", Some(7), true, "keyspace 7"),
            (&inside, None, true, "versions"),
            (b"", None, true, "no key precedes"),
        ] {
            let error = check(key, keyspace, exact).unwrap_err();
            assert!(error.contains(cause), "{error}");
        }
        assert_eq!((check(b"session:1", None, true), check(&encode_bytes(b"k"), Some(7), false)), (Ok(()), Ok(())));
        assert_eq!((encoding_for_raw(b"session:1"), encoding_for_raw(b"\0")), (None, None));
        assert_eq!(encoding_for_raw(b"session:").unwrap(), encode_bytes(b"session9"));
    }
}
