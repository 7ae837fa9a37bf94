//! The memcomparable key encoding of [`kv_types::codec`], with decoding failures reported as [`Error::Corrupted`].

use kv_types::codec;
pub use kv_types::codec::{encode_bytes, encode_bytes_into, encoded_len, is_encoded};

use crate::{Error, Result};

/// Decodes the key at the start of `encoded`, and returns it with the remaining bytes.
pub fn decode_bytes(encoded: &[u8]) -> Result<(Vec<u8>, &[u8])> {
    codec::decode_bytes(encoded).map_err(corrupted)
}

/// The inverse of [`encode_bytes`]: nothing may follow the encoding.
pub fn decode_bytes_exact(encoded: &[u8]) -> Result<Vec<u8>> {
    codec::decode_bytes_exact(encoded).map_err(corrupted)
}

/// Like [`decode_bytes_exact`], but reuses the allocation of `key`.
pub(crate) fn decode_bytes_exact_in(encoded: &[u8], key: &mut Vec<u8>) -> Result<()> {
    codec::decode_bytes_exact_in(encoded, key).map_err(corrupted)
}

fn corrupted(error: codec::DecodeError) -> Error {
    Error::Corrupted { message: error.to_string() }
}
