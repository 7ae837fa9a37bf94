//! Keys of transactional data.

use bytes::Bytes;

use crate::{Error, Result, codec};

const TIMESTAMP: usize = 8;

/// E(key) of a user's key. All versions of the key have it as their prefix, and no other key has.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Key(Bytes);

impl Key {
    /// Encodes a user's key.
    pub fn new(user_key: &[u8]) -> Self {
        Self(codec::encode_bytes(user_key).into())
    }

    /// A bound of a range of users' keys, encoded. An empty one is none, and stays so.
    pub fn bound(user_key: &[u8]) -> Bytes {
        kv_types::codec::encode_bound(user_key)
    }

    /// Takes what is encoded already.
    pub fn from_encoded(encoded: &[u8]) -> Self {
        Self(Bytes::copy_from_slice(encoded))
    }

    /// The encoding.
    pub fn encoded(&self) -> &Bytes {
        &self.0
    }

    /// The key of the version of this timestamp.
    pub fn at(&self, ts: u64) -> Bytes {
        let mut versioned = Vec::with_capacity(self.0.len() + TIMESTAMP);
        versioned.extend_from_slice(&self.0);
        versioned.extend_from_slice(&(!ts).to_be_bytes());
        versioned.into()
    }

    /// A bound behind all versions of the key, and before those of the next.
    pub fn end(&self) -> Bytes {
        [&self.0[..], &[0xFF; TIMESTAMP], &[0]].concat().into()
    }

    /// The user's key.
    ///
    /// # Errors
    /// [`Error::TxnRecord`] if this is no encoding.
    pub fn to_user(&self) -> Result<Bytes> {
        let mut user_key = Vec::new();
        to_user_in(&self.0, &mut user_key)?;
        Ok(user_key.into())
    }
}

/// Makes `user_key` the key whose encoding is `encoded`.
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
