//! Keys and values as people write them on a command line.

use std::fmt::Write as _;

use bytes::Bytes;

/// Bytes as text: printable ASCII as it is, a backslash doubled, everything else as `\xNN`.
pub fn escape(bytes: &[u8]) -> String {
    let mut text = String::with_capacity(bytes.len());
    for &byte in bytes {
        match byte {
            b'\\' => text.push_str("\\\\"),
            b' '..=b'~' => text.push(char::from(byte)),
            _ => write!(text, "\\x{byte:02x}").expect("invariant: writing into a string cannot fail"),
        }
    }
    text
}

/// The reverse of [`escape`]; text beyond ASCII stands for its UTF-8 bytes. `None` for a backslash that begins nothing.
pub fn unescape(text: &str) -> Option<Bytes> {
    let mut bytes = Vec::with_capacity(text.len());
    let mut rest = text.as_bytes();
    while let Some((&byte, after)) = rest.split_first() {
        rest = after;
        if byte != b'\\' {
            bytes.push(byte);
            continue;
        }
        match rest {
            [b'\\', after @ ..] => {
                bytes.push(b'\\');
                rest = after;
            }
            [b'x', high, low, after @ ..] => {
                let digit = |c: &u8| char::from(*c).to_digit(16);
                bytes.push(u8::try_from(digit(high)? * 16 + digit(low)?).ok()?);
                rest = after;
            }
            _ => return None,
        }
    }
    Some(bytes.into())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_byte_string_can_be_written_on_a_command_line() {
        let all: Vec<u8> = (0..=255).collect();
        assert_eq!(unescape(&escape(&all)).unwrap(), all);
        assert_eq!(unescape("ä").unwrap(), "ä".as_bytes());
        assert_eq!(escape(b"a\\\n"), "a\\\\\\x0a");
        for wrong in ["\\", "\\x1", "\\xzz", "\\n"] {
            assert_eq!(unescape(wrong), None, "{wrong}");
        }
    }
}
