//! Decides whether the backslashes of a file that is not an untouched export are text or escapes.
//!
//! One meaning holds for the whole file. `C:\Users` can only be text, `Zo\xc3\xab` is almost certainly escaped, and
//! `\\server` or `D:\x64` could be either.

use kv_types::text::unescape;

use super::options::Backslashes;
use super::rows::Syntax;
use super::source::Source;
use super::{excerpt, spelling};
use crate::error::Result;

/// What a field with a backslash says about its file.
#[derive(Clone, Copy)]
enum Evidence {
    /// It is not valid as escaped text.
    Text,
    /// It is escaped in a way that ordinary text is not.
    Escaped,
    /// It is valid as escaped text, but has an escape that no export writes.
    Needless,
    /// An export and a person could both have written it.
    Either,
}

fn evidence(text: &str) -> Evidence {
    let Some(bytes) = unescape(text) else { return Evidence::Text };
    let readable = spelling::readable(&bytes);
    if text != readable && text == spelling::cell(&bytes) {
        return Evidence::Escaped;
    }
    // Every byte that is escaped, in order.
    let escaped: Vec<u8> = text
        .split("\\\\")
        .flat_map(|part| part.split("\\x").skip(1))
        .filter_map(|rest| u8::from_str_radix(rest.get(..2)?, 16).ok())
        .collect();
    if escaped.iter().any(|byte| (b' '..=b'~').contains(byte)) {
        Evidence::Needless
    } else if escaped.len() > 1 || escaped.iter().any(u8::is_ascii_control) {
        Evidence::Escaped
    } else {
        // One high byte is not enough: `\x86` is a common directory name.
        Evidence::Either
    }
}

/// Reads all rows. Adds a note if it decides for escapes, and fails if the file does not decide.
pub fn detect(source: &Source, syntax: &Syntax, notes: &mut Vec<String>) -> Result<Backslashes> {
    // The line and the text of the first field with each kind of evidence.
    let mut first: [Option<(u64, String)>; 4] = Default::default();
    let mut rows = syntax.rows(source);
    while let Some(row) = rows.read()? {
        for text in row.texts().filter(|text| text.contains('\\')) {
            first[evidence(text) as usize].get_or_insert_with(|| (row.line, excerpt(text)));
        }
    }
    let remedy = "pass --backslashes literal to keep backslashes as text, or --backslashes escapes to read \\xNN as a \
                  byte and \\\\ as one backslash";
    match first {
        [Some((line, text)), Some((other_line, escaped)), _, _] => Err(source
            .error(line, format!("{text} is not escaped, but {escaped} on line {other_line} seems to be; {remedy}"))),
        [Some(_), None, _, _] | [None, None, None, None] => Ok(Backslashes::Literal),
        [None, _, Some((line, text)), _] | [None, None, None, Some((line, text))] => {
            Err(source.error(line, format!("{text} could be plain or escaped text; {remedy}")))
        }
        [None, Some((line, text)), None, _] => {
            notes.push(note(line, &text));
            Ok(Backslashes::Escapes)
        }
    }
}

/// Tells the user that the field `excerpt` is not imported as it stands.
pub fn note(line: u64, excerpt: &str) -> String {
    format!("line {line}: decoding the escapes in {excerpt} and elsewhere; --backslashes literal keeps them as text")
}
