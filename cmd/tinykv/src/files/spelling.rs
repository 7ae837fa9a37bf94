//! How an export writes a pair: on one line, as readable text, with `\xNN` and `\\` as the only escapes.
//!
//! A spreadsheet runs `=1+1` and turns `007` into 7, quoted or not. Escaping one character keeps such a field text.
//! The usual apostrophe would not do: some spreadsheets drop it, and an import could not tell it from the user's own.

use std::fmt::Write as _;
use std::time::{Duration, UNIX_EPOCH};

use super::{EXPIRES_AT, Entry, Format};

const FORMULA_STARTS: [char; 4] = ['=', '+', '-', '@'];
/// Spreadsheets write longer numbers in scientific notation, or round them.
const MAX_PLAIN_DIGITS: usize = 11;
/// The last second of the year 9999, which ends the range of RFC 3339.
const LATEST_EXPIRY: u64 = 253_402_300_799;
const MONTHS: [&str; 12] = [
    "january",
    "february",
    "march",
    "april",
    "may",
    "june",
    "july",
    "august",
    "september",
    "october",
    "november",
    "december",
];

/// The columns and syntax of an exported file.
#[derive(Clone, Copy, Debug)]
pub struct Spelling {
    pub format: Format,
    /// Whether a table has a column for the expiry.
    pub has_expiry: bool,
}

impl Spelling {
    pub fn delimiter(self) -> char {
        if self.format == Format::Tsv { '\t' } else { ',' }
    }

    /// The text before the first pair.
    pub fn header(self) -> String {
        let names = &["key", "value", EXPIRES_AT][..2 + usize::from(self.has_expiry)];
        if self.format == Format::Jsonl { String::new() } else { names.join(&self.delimiter().to_string()) + "\n" }
    }

    pub fn line(self, entry: &Entry) -> String {
        let spell = if self.format == Format::Jsonl { readable } else { cell };
        // Spreadsheets also split at semicolons outside quotes.
        self.join(&spell(&entry.key), &spell(&entry.value), entry.expires_at, &[',', '"', ';'])
    }

    /// The line as the 0.1.0 releases wrote it: all ASCII, and unprotected against spreadsheets.
    pub fn ascii_line(self, entry: &Entry) -> String {
        let escape = kv_types::text::escape;
        self.join(&escape(&entry.key), &escape(&entry.value), None, &[',', '"'])
    }

    fn join(self, key: &str, value: &str, expires_at: Option<u64>, needs_quotes: &[char]) -> String {
        let expiry = expires_at.map(|seconds| {
            humantime::format_rfc3339_seconds(UNIX_EPOCH + Duration::from_secs(seconds.min(LATEST_EXPIRY))).to_string()
        });
        if self.format == Format::Jsonl {
            let [key, value] = [key, value].map(serde_json::Value::from);
            let expiry = expiry.map(|time| format!(",\"{EXPIRES_AT}\":\"{time}\"")).unwrap_or_default();
            return format!("{{\"key\":{key},\"value\":{value}{expiry}}}\n");
        }
        let mut line = String::with_capacity(key.len() + value.len() + 8);
        for field in [key, value].into_iter().chain(self.has_expiry.then(|| expiry.as_deref().unwrap_or_default())) {
            if field.contains(needs_quotes) {
                line.extend(["\"", field.replace('"', "\"\"").as_str(), "\""]);
            } else {
                line.push_str(field);
            }
            line.push(self.delimiter());
        }
        line.pop();
        line.push('\n');
        line
    }
}

/// Bytes as text. Only backslashes, invisible characters and bytes that are not UTF-8 are escaped.
pub fn readable(bytes: &[u8]) -> String {
    let mut text = String::with_capacity(bytes.len());
    for chunk in bytes.utf8_chunks() {
        for character in chunk.valid().chars() {
            match character {
                '\\' => text.push_str("\\\\"),
                _ if is_invisible(character) => push_escapes(&mut text, character.encode_utf8(&mut [0; 4]).as_bytes()),
                _ => text.push(character),
            }
        }
        push_escapes(&mut text, chunk.invalid());
    }
    text
}

/// [`readable`] text that a spreadsheet neither runs nor converts.
pub fn cell(bytes: &[u8]) -> String {
    let text = readable(bytes);
    let guarded = guard_position(&text);
    if guarded.is_none() && !text.contains(';') {
        return text;
    }
    let mut cell = String::with_capacity(text.len() + 3);
    for (index, character) in text.char_indices() {
        // Where the semicolon is the delimiter, a spreadsheet starts a cell after it.
        let starts_formula =
            character == ';' && text[index + 1..].trim_start_matches([' ', '"']).starts_with(FORMULA_STARTS);
        if guarded == Some(index) || starts_formula {
            push_escapes(&mut cell, character.encode_utf8(&mut [0; 4]).as_bytes());
        } else {
            cell.push(character);
        }
    }
    cell
}

/// The offset of the character to escape, if a spreadsheet would not keep `text` as it is.
fn guard_position(text: &str) -> Option<usize> {
    if is_plain_number(text) {
        return None;
    }
    let is_boolean = ["true", "false"].iter().any(|word| text.trim_end().eq_ignore_ascii_case(word));
    let starts_specially = text.starts_with(FORMULA_STARTS) || text.starts_with(['\'', ' ', '＝', '＋', '－', '＠']);
    if starts_specially || is_boolean || text.starts_with("# ") {
        return Some(0);
    }
    resembles_number_or_date(text).then(|| text.find(|c: char| !c.is_ascii_digit()).unwrap_or(text.len() - 1))
}

/// Whether `text` is a number that a spreadsheet writes back unchanged, such as `42` or `-1.5`.
fn is_plain_number(text: &str) -> bool {
    let number = text.strip_prefix('-').unwrap_or(text);
    let is_digits = |part: &str| !part.is_empty() && part.bytes().all(|byte| byte.is_ascii_digit());
    let is_whole = |part: &str| is_digits(part) && (part == "0" || !part.starts_with('0'));
    number.len() <= MAX_PLAIN_DIGITS
        && match number.split_once('.') {
            None => is_whole(number) && text != "-0",
            Some((whole, fraction)) => {
                is_whole(whole) && is_digits(fraction) && !fraction.ends_with('0') && !number.starts_with("0.0000")
            }
        }
}

/// Whether `text` has digits, and otherwise only the punctuation and words of numbers, dates and times.
fn resembles_number_or_date(text: &str) -> bool {
    let is_known_word = |word: &str| {
        let is_month = |month: &&str| month.get(..word.len()).is_some_and(|start| start.eq_ignore_ascii_case(word));
        ["", "am", "pm"].iter().any(|known| word.eq_ignore_ascii_case(known))
            || (word.len() >= 3 && MONTHS.iter().any(is_month))
            // An exponent, or the separator between a date and a time.
            || (matches!(word, "e" | "E" | "T") && !text.starts_with(word))
    };
    text.chars().all(|c| c.is_ascii_alphanumeric() || " .,:/+-%()$€£¥".contains(c))
        && text.contains(|c: char| c.is_ascii_digit())
        && text.split(|c: char| !c.is_ascii_alphabetic()).all(is_known_word)
}

/// Control characters, line separators, bidirectional overrides, the byte order mark and noncharacters.
fn is_invisible(character: char) -> bool {
    character.is_control()
        || matches!(character, '\u{2028}'..='\u{202e}' | '\u{2066}'..='\u{2069}' | '\u{feff}' | '\u{fffe}' | '\u{ffff}')
}

fn push_escapes(text: &mut String, bytes: &[u8]) {
    for byte in bytes {
        write!(text, "\\x{byte:02x}").expect("invariant: writing into a string cannot fail");
    }
}
