//! The key range that `--prefix` selects.

use bytes::Bytes;

/// The first key after all keys with this prefix, if there is one.
pub fn end_of_prefix(prefix: &[u8]) -> Option<Bytes> {
    let last = prefix.iter().rposition(|&byte| byte != u8::MAX)?;
    Some([&prefix[..last], &[prefix[last] + 1]].concat().into())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_prefix_ends_after_its_last_key() {
        assert_eq!(end_of_prefix(b"user/").unwrap(), "user0");
        assert_eq!(end_of_prefix(b"a\xff\xff").unwrap(), "b");
        assert_eq!((end_of_prefix(b"\xff"), end_of_prefix(b"")), (None, None));
    }
}
