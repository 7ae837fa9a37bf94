//! The hint for a key that looks like a pattern of redis-cli. It is still used as it is written.

/// Says on standard error that `*` is no wildcard, if one of the keys is text that has one.
pub fn warn<'a>(keys: impl IntoIterator<Item = &'a bytes::Bytes>, remedy: &str) {
    if keys.into_iter().any(|key| str::from_utf8(key).is_ok_and(|text| text.contains('*'))) {
        eprintln!("hint: * is an ordinary character, not a wildcard; for a prefix, use `{remedy}` without it");
    }
}
