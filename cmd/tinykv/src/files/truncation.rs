//! What an import says about input that may be cut short.
//!
//! Programs end every row with a line end, but editors and a shell's `$(...)` drop the last one. So its absence is a
//! warning, while a cut that breaks the syntax is an error. A cut between two rows of a line-based format leaves no
//! trace. Invariant: no other cut is silent.

use kv_types::text::unescape;

use super::excerpt;
use super::spelling::readable;

pub const REMEDY: &str = "the input may be cut short, so check the program or transfer that wrote it";
/// An export of an empty range looks the same, so this is no error.
pub const NO_PAIRS: &str = "has no pairs; if a program wrote it, check that program's exit code";

/// The warning for a last line without a line end.
pub fn warning(line: u64, last_key: Option<&[u8]>) -> String {
    let check = last_key.map_or_else(
        || "it has no pairs".to_owned(),
        |key| format!("check that the row with the key {} is complete and the last one", excerpt(&readable(key))),
    );
    format!("line {line}: the last line has no line end, so the input may be cut short; {check}")
}

pub fn ends_with_unpaired_backslash(text: &str) -> bool {
    text.bytes().rev().take_while(|byte| *byte == b'\\').count() % 2 == 1
}

/// Whether a row with an export's escapes is valid, except that its last escape is incomplete.
pub fn ends_within_escape(key: &str, value: &str) -> bool {
    let is_valid_with = |rest: &str| unescape(&format!("{value}{rest}")).is_some();
    unescape(key).is_some() && !is_valid_with("") && (is_valid_with("x00") || is_valid_with("00"))
}
