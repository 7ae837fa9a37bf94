//! Keys and values as text: how arguments are read, and how results are printed.
//!
//! Invariant: [`bytes_of`] reverses [`readable`].

use std::ops::Bound;

use bytes::Bytes;
use kv_types::text::{escape, unescape};
use program::is_invisible;

/// Reads text in which `\xNN` is a byte and `\\` is a backslash.
pub fn bytes_of(text: &str) -> Result<Bytes, String> {
    unescape(text).ok_or_else(|| r"a backslash must begin \xNN; write \\ for a backslash itself".to_owned())
}

/// Like [`bytes_of`], but keeps a JSON object or array as it is, because its backslashes are JSON's own.
pub fn value_of(text: &str) -> Result<Bytes, String> {
    match json_length(text) {
        Some(length) if length == text.trim_end().len() => Ok(Bytes::copy_from_slice(text.as_bytes())),
        _ => bytes_of(text),
    }
}

/// The length of the JSON object or array at the start of `text`.
pub fn json_length(text: &str) -> Option<usize> {
    if !text.starts_with(['{', '[']) {
        return None;
    }
    let mut documents = serde_json::Deserializer::from_str(text).into_iter::<serde::de::IgnoredAny>();
    documents.next()?.ok().map(|_| documents.byte_offset())
}

/// Prints UTF-8 text as text. Binary data, and characters that are invisible or control a terminal, become `\xNN`.
pub fn readable(bytes: &[u8]) -> String {
    let Ok(text) = std::str::from_utf8(bytes) else { return escape(bytes) };
    let mut printed = String::with_capacity(text.len());
    for character in text.chars() {
        if character.is_ascii() || is_invisible(character) {
            printed.push_str(&escape(character.encode_utf8(&mut [0; 4]).as_bytes()));
        } else {
            printed.push(character);
        }
    }
    printed
}

/// The keys from `from` up to but excluding `to`; without `to`, all keys from `from` on.
pub fn range(from: Bytes, to: Option<Bytes>) -> (Bound<Bytes>, Bound<Bytes>) {
    (Bound::Included(from), to.map_or(Bound::Unbounded, Bound::Excluded))
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn text_is_printed_as_text_and_nothing_controls_the_terminal() {
        assert_eq!(readable("Zoë 東京".as_bytes()), "Zoë 東京");
        assert_eq!(readable("a\\b\t\u{1b}[0m\u{9b}".as_bytes()), r"a\\b\x09\x1b[0m\xc2\x9b");
        assert_eq!(readable("\u{202e}\u{a0}".as_bytes()), r"\xe2\x80\xae\xc2\xa0");
        assert_eq!(readable(b"\xc3\xab\xff"), r"\xc3\xab\xff");
    }

    #[test]
    fn a_json_document_keeps_its_backslashes() {
        let document = r#"{"path": "C:\\x64", "text": "a\n\"b\""}"#;
        assert_eq!(value_of(document).unwrap(), document);
        assert_eq!(value_of(r"[\x00]").unwrap(), &b"[\0]"[..]);
    }

    proptest! {
        #[test]
        fn what_is_printed_reads_back(text: String, bytes: Vec<u8>) {
            prop_assert_eq!(bytes_of(&readable(text.as_bytes())).unwrap(), text.as_bytes());
            prop_assert_eq!(bytes_of(&readable(&bytes)).unwrap(), bytes);
        }
    }
}
