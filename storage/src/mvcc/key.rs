//! Keys of transactional data.

use bytes::Bytes;

use crate::{Error, Result, codec};

const TIMESTAMP: usize = 8;
/// A suffix that sorts after every timestamp.
pub(super) const AFTER_VERSIONS: &[u8] = b"\xFF\xFF\xFF\xFF\xFF\xFF\xFF\xFF\0";

/// E(key), the memcomparable encoding of a user key. It is a prefix of all versions of this key, and of no other key.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Key(Bytes);

impl Key {
    /// Encodes a user key.
    pub fn new(user_key: &[u8]) -> Self {
        Self(codec::encode_bytes(user_key).into())
    }

    /// Encodes a bound of a range of user keys. An empty bound means unbounded, and stays empty.
    pub fn bound(user_key: &[u8]) -> Bytes {
        kv_types::codec::encode_bound(user_key)
    }

    /// Wraps bytes that are already encoded.
    pub fn from_encoded(encoded: &[u8]) -> Self {
        Self(Bytes::copy_from_slice(encoded))
    }

    /// The encoded key, without a timestamp.
    pub fn encoded(&self) -> &Bytes {
        &self.0
    }

    /// The engine key of this key's record at `ts`.
    pub fn at(&self, ts: u64) -> Bytes {
        let mut versioned = Vec::with_capacity(self.0.len() + TIMESTAMP);
        versioned.extend_from_slice(&self.0);
        versioned.extend_from_slice(&(!ts).to_be_bytes());
        versioned.into()
    }

    /// A bound after all versions of this key, and before those of the next.
    pub fn end(&self) -> Bytes {
        [&self.0[..], AFTER_VERSIONS].concat().into()
    }

    /// Decodes the user key.
    ///
    /// # Errors
    /// [`Error::TxnRecord`] if the encoding is invalid.
    pub fn to_user(&self) -> Result<Bytes> {
        let mut user_key = Vec::new();
        to_user_in(&self.0, &mut user_key)?;
        Ok(user_key.into())
    }
}

/// Decodes `encoded` into `user_key`, reusing its allocation.
#[inline]
pub(super) fn to_user_in(encoded: &[u8], user_key: &mut Vec<u8>) -> Result<()> {
    codec::decode_bytes_exact_in(encoded, user_key).map_err(|error| Error::TxnRecord { message: error.to_string() })
}

/// Splits the key of a version into E(key) and its timestamp.
///
/// # Errors
/// [`Error::TxnRecord`] if it is too short to be one.
#[inline]
pub fn split_versioned(stored: &[u8]) -> Result<(&[u8], u64)> {
    match stored.split_last_chunk::<TIMESTAMP>() {
        Some((encoded, ts)) if !encoded.is_empty() => Ok((encoded, !u64::from_be_bytes(*ts))),
        _ => Err(Error::TxnRecord { message: format!("\"{}\" is not a key with a timestamp", stored.escape_ascii()) }),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn versions_of_a_key_stand_together_and_the_newest_comes_first() {
        let (a, ab) = (Key::new(b"a"), Key::new(b"ab"));
        let mut sorted = vec![a.at(u64::MAX), a.at(9), a.at(8), a.at(0), a.end(), ab.at(u64::MAX), ab.at(3)];
        let expected = sorted.clone();
        sorted.sort();
        assert_eq!(sorted, expected);
        assert_eq!(split_versioned(&a.at(9)).unwrap(), (&a.encoded()[..], 9));
        assert!(split_versioned(b"12345678").is_err());
        assert_eq!(a.to_user().unwrap(), "a");
        assert!(Key::from_encoded(&a.at(9)).to_user().is_err());
    }
}
