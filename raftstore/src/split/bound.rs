//! Split keys: the byte strings that may be the boundary between two regions.
//!
//! Every split key in this file is E(x), the memcomparable encoding of some x, so that transactional clients can decode
//! it. No encoding is a prefix of another. So a boundary never separates two versions of a transactional key, which
//! share the prefix E(key).
//!
//! Raw keys are compared with boundaries unencoded. In general an encoding separates them only if they differ within
//! their first eight bytes, because its ninth byte is a marker. `ext/exact_split/` separates the others.

use bytes::Bytes;
use proto::metapb::Region;
use storage::codec::{decode_bytes, encode_bytes};

use crate::{error::Result, refusal::Refusal};

/// Bytes of a group of the encoding.
const GROUP: usize = 8;
/// Bytes of the timestamp that follows E(key) in the column families of transactions.
const TIMESTAMP: usize = 8;

/// A short split key `b` with `before < b <= key`, or `None` if none is found.
pub fn bound_between(before: &[u8], key: &[u8]) -> Option<Bytes> {
    let fits = |bound: &Vec<u8>| before < bound.as_slice() && bound.as_slice() <= key;
    let own = encoded_prefix(key).map(<[u8]>::to_vec);
    let of_prefixes = (1..=key.len().min(GROUP)).map(|len| encode_bytes(&key[..len]));
    let last = bound_for_raw(key).map(Vec::from);
    own.into_iter().chain(of_prefixes).chain(last).find(fits).map(Bytes::from)
}

/// E(user key) of a key of a transactional column family.
fn encoded_prefix(key: &[u8]) -> Option<&[u8]> {
    let (_, rest) = decode_bytes(key).ok()?;
    matches!(rest.len(), 0 | TIMESTAMP).then(|| &key[..key.len() - rest.len()])
}

/// The split key that separates a transactional user key from all smaller ones.
pub fn bound_for_transactional(key: &[u8]) -> Bytes {
    encode_bytes(key).into()
}

/// The split key just before a raw key, or `None` if no key can precede it. It is exact for keys of up to eight bytes.
/// Longer keys stay with all keys that share their first eight bytes.
pub fn bound_for_raw(key: &[u8]) -> Option<Bytes> {
    storage::boundary::before_raw_prefix(key)
}

/// Checks that these keys split the region into non-empty ranges (invariant S-SPLIT-KEY).
///
/// # Errors
/// [`Refusal::AdminRefused`] names the first key that is wrong.
pub fn check_split_keys<'a>(region: &Region, keys: impl IntoIterator<Item = &'a Bytes>) -> Result<(), Refusal> {
    let refuse = |key: &Bytes, why: &str| {
        let reason = format!("key \"{}\" {why}", key.escape_ascii());
        Err(Refusal::AdminRefused { region_id: region.id, reason })
    };
    let mut before = &region.start_key;
    let mut count = 0;
    for key in keys {
        if key <= before {
            return refuse(key, "is not after the region's start key and the previous split key");
        }
        if !region.end_key.is_empty() && *key >= region.end_key {
            return refuse(key, "is not before the region's end key");
        }
        if !storage::codec::is_encoded(key) {
            return refuse(key, "is not a memcomparable encoding");
        }
        before = key;
        count += 1;
    }
    match count {
        0 => Err(Refusal::AdminRefused { region_id: region.id, reason: "no split key was given".to_owned() }),
        _ => Ok(()),
    }
}
