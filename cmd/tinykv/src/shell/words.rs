//! Splits a line of the shell into words.
//!
//! Quotes group words as in a POSIX shell, but `\xNN` and JSON documents need none. Invariants: no quote or backslash
//! that could be data is dropped without a warning, and a line that the released versions read correctly keeps its
//! meaning.

use kv_types::text::{escape, unescape};

use crate::text::{json_length, readable};

/// The words of a line, in the notation of [`crate::text::bytes_of`].
#[derive(Debug, Default)]
pub struct Words {
    pub words: Vec<String>,
    /// One for each word that has a second plausible meaning.
    pub warnings: Vec<String>,
}

/// A word in its two readings, which differ in doubled backslashes.
#[derive(Default)]
struct Word {
    /// With `\\` as one backslash of the data.
    direct: String,
    /// With `\\` reduced by the splitting first, so that `\\x00` is a byte. The released versions required this.
    posix: String,
    /// It has a backslash that the released versions dropped, so it was not written for them.
    has_bare_escape: bool,
    /// It begins without a quote, and has quoted text later.
    has_inner_quotes: bool,
}

impl Word {
    fn push(&mut self, character: char) {
        self.direct.push(character);
        self.posix.push(character);
    }

    fn push_doubled_backslash(&mut self) {
        self.direct.push_str(r"\\");
        self.posix.push('\\');
    }
}

/// Splits a line, or says why it cannot.
pub fn split(line: &str) -> Result<Words, String> {
    let mut result = Words::default();
    let mut rest = line.trim_start_matches(is_blank);
    while !rest.is_empty() && !begins_comment(rest, &result.words) {
        let length = match json_length(rest).filter(|&length| ends_word(&rest[length..])) {
            Some(length) => {
                result.words.push(protected(&rest.as_bytes()[..length]));
                length
            }
            None => {
                let (word, after) = read_word(rest)?;
                let written = &rest[..rest.len() - after.len()];
                result.add(&word, written)?;
                written.len()
            }
        };
        rest = rest[length..].trim_start_matches(is_blank);
    }
    Ok(result)
}

impl Words {
    fn add(&mut self, word: &Word, written: &str) -> Result<(), String> {
        if word.has_inner_quotes && written.starts_with(['{', '[']) {
            return Err(format!(
                "{written} does not begin a valid JSON document; correct it, or quote the whole value"
            ));
        }
        let direct = unescape(&word.direct);
        let posix = if word.has_bare_escape { None } else { unescape(&word.posix) };
        let Some(bytes) = posix.or(direct.clone()) else {
            // Quoted JSON with escapes of its own, or an error that the argument's parser explains.
            self.words.push(word.direct.clone());
            return Ok(());
        };
        if word.has_inner_quotes || direct.is_some_and(|direct| direct != bytes) {
            let meaning = readable(&bytes);
            self.warnings.push(format!("{written} is read as '{meaning}'; quote the whole word to avoid ambiguity"));
        }
        self.words.push(protected(&bytes));
        Ok(())
    }
}

/// Escapes bytes so that they are not taken for a JSON document, whose backslashes would stay doubled.
fn protected(bytes: &[u8]) -> String {
    match bytes {
        [first @ (b'{' | b'['), rest @ ..] => format!("\\x{first:02x}{}", escape(rest)),
        _ => readable(bytes),
    }
}

fn is_blank(character: char) -> bool {
    matches!(character, ' ' | '\t' | '\r' | '\n')
}

fn ends_word(rest: &str) -> bool {
    rest.chars().next().is_none_or(is_blank)
}

/// `#` begins a comment, except where it must be the value, as in `put colour #fff`.
fn begins_comment(rest: &str, words: &[String]) -> bool {
    let lacks_value = matches!(words, [name, _] if ["put", "set"].contains(&name.to_lowercase().as_str()));
    rest.strip_prefix('#').is_some_and(|after| !lacks_value || ends_word(after))
}

/// Reads the word at the start of `text`, and returns the text after it.
fn read_word(text: &str) -> Result<(Word, &str), String> {
    let (mut word, mut characters) = (Word::default(), text.chars());
    let begins_quoted = text.starts_with(['"', '\'', '\\']);
    while !ends_word(characters.as_str()) {
        match characters.next().expect("invariant: the word has not ended") {
            quote @ ('"' | '\'') => match closing_quote(characters.as_str(), quote) {
                Some(end) => {
                    read_quoted(&characters.as_str()[..end], quote, &mut word);
                    characters = characters.as_str()[end + 1..].chars();
                    word.has_inner_quotes |= !begins_quoted;
                }
                None if begins_quoted => return Err(format!("the closing {quote} is missing")),
                // An apostrophe, as in O'Brien.
                None => word.push(quote),
            },
            '\\' => match characters.next() {
                Some('\\') => word.push_doubled_backslash(),
                Some(next) if next.is_ascii_punctuation() || is_blank(next) => word.push(next),
                next => {
                    word.has_bare_escape = true;
                    word.push('\\');
                    word.direct.extend(next);
                }
            },
            character => word.push(character),
        }
    }
    Ok((word, characters.as_str()))
}

fn closing_quote(text: &str, quote: char) -> Option<usize> {
    let mut characters = text.char_indices();
    while let Some((at, character)) = characters.next() {
        if character == quote {
            return Some(at);
        }
        if quote == '"' && character == '\\' {
            characters.next();
        }
    }
    None
}

fn read_quoted(text: &str, quote: char, word: &mut Word) {
    let mut characters = text.chars().peekable();
    while let Some(character) = characters.next() {
        let is_escape = quote == '"' && character == '\\';
        match characters.next_if(|next| is_escape && matches!(next, '\\' | '"' | '$' | '`')) {
            Some('\\') => word.push_doubled_backslash(),
            escaped => word.push(escaped.unwrap_or(character)),
        }
    }
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;
    use proptest::prelude::*;

    use super::*;
    use crate::text::value_of;

    /// The value that `put k TEXT` stores, and whether the shell warns.
    fn stored(text: &str) -> Result<(Bytes, bool), String> {
        let Words { words, warnings } = split(&format!("put k {text}"))?;
        assert_eq!(words.len(), 3, "{words:?}");
        Ok((value_of(&words[2])?, !warnings.is_empty()))
    }

    #[test]
    fn values_are_stored_as_they_are_typed() {
        let documents = [r#"{"a":1}"#, r#"{"a": [1, "b c"], "d": "e\n\"f\" \\x64"}"#, r#"["it's", "Zoë"]"#];
        for text in documents.into_iter().chain(["O'Brien", "5\"", "#fff", "-5", "{user}:1", "[1]2", "a#b"]) {
            assert_eq!(stored(text), Ok((text.into(), false)));
        }
    }

    #[test]
    fn escapes_work_with_and_without_quotes() {
        for (text, value) in [
            (r"\x00\x01", &b"\0\x01"[..]),
            (r"'\x00 a'", b"\0 a"),
            (r#""\x00 \"a\"""#, b"\0 \"a\""),
            (r"C:\\Users\\me", br"C:\Users\me"),
            (r#""C:\\Users""#, br"C:\Users"),
            (r"'D:\\x64'", br"D:\x64"),
            (r"\\\x00", b"\\\0"),
            (r"a\ b # a comment", b"a b"),
            (r"'it'\''s'", b"it's"),
            (r#"'{"a": "b\n"}'"#, br#"{"a": "b\n"}"#),
            ("''", b""),
        ] {
            assert_eq!(stored(text), Ok((value.into(), false)), "{text}");
        }
    }

    #[test]
    fn an_ambiguous_word_keeps_its_released_meaning_with_a_warning() {
        for (text, value) in [(r"\\x00", "\0"), (r"a\\\\b", r"a\b"), (r#"user/"a b""#, "user/a b"), ("a='1'", "a=1")] {
            assert_eq!(stored(text), Ok((value.into(), true)), "{text}");
        }
    }

    #[test]
    fn what_would_lose_characters_is_rejected() {
        for (text, cause) in [
            (r"C:\Users\me", "backslash"),
            (r"a\n", "backslash"),
            (r"a\", "backslash"),
            (r#"{"a":1"#, "JSON"),
            ("{'a':1}", "JSON"),
            ("'a b", "closing '"),
        ] {
            assert!(stored(text).unwrap_err().contains(cause), "{text}");
        }
    }

    proptest! {
        /// Scripts for the released versions escape a value, and then quote it for a POSIX shell.
        #[test]
        fn a_value_that_is_quoted_as_for_a_released_version_keeps_its_bytes(
            value in prop::collection::vec(prop::sample::select(&b"ax0 \\'\"{}[]:#$\n\xff"[..]), 0..12),
        ) {
            let escaped = escape(&value);
            let quoted = shlex::try_quote(&escaped).unwrap();
            prop_assert_eq!(stored(&quoted).unwrap().0, value, "{}", quoted);
        }
    }
}
