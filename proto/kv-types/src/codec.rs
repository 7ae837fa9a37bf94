//! E(x), the memcomparable encoding of byte strings: `x < y` exactly if `E(x) < E(y)`, and no encoding is a prefix of another, so
//! a key can be followed by a timestamp.
//!
//! The bytes are cut into groups of eight, the last one padded with zeros; each group is followed by the marker `0xFF - padding`. A
//! length that is a multiple of eight gets one more group of padding alone, so `E("")` is eight zeros and `0xF7`.

use std::fmt;

use bytes::Bytes;

const GROUP: usize = 8;
const MARKER: u8 = 0xFF;
const ENCODED_GROUP: usize = GROUP + 1;

/// Bytes that are not a memcomparable encoding.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DecodeError(String);

impl fmt::Display for DecodeError {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str(&self.0)
    }
}

impl std::error::Error for DecodeError {}

type Result<T> = std::result::Result<T, DecodeError>;

/// How long `E(x)` is for an `x` of `len` bytes.
pub const fn encoded_len(len: usize) -> usize {
    (len / GROUP + 1) * ENCODED_GROUP
}

/// E(key).
pub fn encode_bytes(key: &[u8]) -> Vec<u8> {
    let mut out = Vec::with_capacity(encoded_len(key.len()));
    encode_bytes_into(key, &mut out);
    out
}

/// Encodes a range bound. An empty bound means "unbounded" and stays empty.
pub fn encode_bound(key: &[u8]) -> Bytes {
    if key.is_empty() { Bytes::new() } else { encode_bytes(key).into() }
}

/// Appends E(key) to `out`.
pub fn encode_bytes_into(key: &[u8], out: &mut Vec<u8>) {
    let (groups, rest) = key.as_chunks::<GROUP>();
    for group in groups {
        out.extend_from_slice(group);
        out.push(MARKER);
    }
    let padding = GROUP - rest.len();
    out.extend_from_slice(rest);
    out.resize(out.len() + padding, 0);
    out.push(MARKER - padding as u8);
}

/// The `x` whose encoding `encoded` begins with, and what follows it. Anything that [`encode_bytes`] cannot have made is
/// a [`DecodeError`].
pub fn decode_bytes(encoded: &[u8]) -> Result<(Vec<u8>, &[u8])> {
    let mut key = Vec::new();
    let rest = decode_bytes_in(encoded, &mut key)?;
    Ok((key, rest))
}

/// Makes `key` that `x`, or a part of it if there is an error, and returns what follows the encoding.
#[inline]
fn decode_bytes_in<'a>(encoded: &'a [u8], key: &mut Vec<u8>) -> Result<&'a [u8]> {
    key.clear();
    key.reserve(encoded.len() / ENCODED_GROUP * GROUP);
    let mut rest = encoded;
    loop {
        let Some(([group @ .., marker], tail)) = rest.split_first_chunk::<ENCODED_GROUP>() else {
            return Err(corrupted(encoded, "it ends in the middle of a group"));
        };
        rest = tail;
        // All eight bytes at once are one move of the processor; fewer are a call.
        key.extend_from_slice(group);
        match usize::from(MARKER - marker) {
            0 => {}
            padding if padding > GROUP => return Err(corrupted(encoded, "a group's marker is out of range")),
            padding if u64::from_le_bytes(*group) >> (8 * (GROUP - padding)) != 0 => {
                return Err(corrupted(encoded, "padding is not zero"));
            }
            padding => {
                key.truncate(key.len() - padding);
                return Ok(rest);
            }
        }
    }
}

/// The inverse of [`encode_bytes`]: nothing may follow the encoding.
pub fn decode_bytes_exact(encoded: &[u8]) -> Result<Vec<u8>> {
    let mut key = Vec::new();
    decode_bytes_exact_in(encoded, &mut key).map(|()| key)
}

/// Like [`decode_bytes_exact`], but reuses the allocation of `key`.
#[inline]
pub fn decode_bytes_exact_in(encoded: &[u8], key: &mut Vec<u8>) -> Result<()> {
    match decode_bytes_in(encoded, key)? {
        [] => Ok(()),
        _ => Err(corrupted(encoded, "it has trailing bytes")),
    }
}

/// Whether `encoded` is E(x) for some x.
pub fn is_encoded(encoded: &[u8]) -> bool {
    decode_bytes_exact(encoded).is_ok()
}

#[cold]
fn corrupted(encoded: &[u8], why: &str) -> DecodeError {
    DecodeError(format!("\"{}\" is not a memcomparable encoding: {why}", encoded.escape_ascii()))
}
