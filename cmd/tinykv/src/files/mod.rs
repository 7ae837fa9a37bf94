//! `tinykv import` and `tinykv export`: pairs in CSV and JSON Lines files.
//!
//! An import reads its input several times: `source` decodes it, `reading` finds out how to read it, `plan` checks
//! every row, and only then `import` writes. Invariants:
//!
//! - A guess is reported in a note. A file that gives no ground for one is refused before the first write, with the
//!   line, the cause and the flag that decides it.
//! - An export imports to the same bytes without flags. That of an earlier release needs `--backslashes escapes` only
//!   if it has no mark and reads as well as another program's text.
//! - Memory depends on the longest row, not on the number of rows.

mod array;
mod backslashes;
mod etcd;
mod expiry;
mod export;
mod import;
mod json;
mod layout;
mod options;
mod origin;
mod part;
mod plan;
mod postgres;
mod progress;
mod reading;
mod records;
mod rows;
mod source;
mod spelling;
mod stream;
#[cfg(test)]
mod tests;
mod truncation;

use std::path::Path;

use bytes::Bytes;
use clap::ValueEnum;
use serde::{Deserialize, Serialize};

pub use self::export::Export;
pub use self::import::Import;
pub use self::source::MAX_ROW_BYTES;
use crate::error::{Error, Result};

/// The name of the column or field with a raw pair's expiry.
const EXPIRES_AT: &str = "expires_at";

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum, Serialize, Deserialize)]
enum Format {
    Csv,
    Tsv,
    Jsonl,
}

impl Format {
    /// The format that the file name's extension stands for, in any letter case.
    fn of(path: &Path) -> Option<Self> {
        match path.extension()?.to_str()?.to_ascii_lowercase().as_str() {
            "csv" => Some(Self::Csv),
            "tsv" | "tab" => Some(Self::Tsv),
            "jsonl" | "ndjson" => Some(Self::Jsonl),
            _ => None,
        }
    }
}

/// A pair as the cluster stores it.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
struct Entry {
    key: Bytes,
    value: Bytes,
    /// In Unix seconds.
    expires_at: Option<u64>,
}

impl Entry {
    fn size(&self) -> usize {
        self.key.len() + self.value.len()
    }
}

/// Whether `path` stands for standard input or output.
fn is_standard_stream(path: &Path) -> bool {
    path == Path::new("-")
}

fn at(path: &Path) -> impl Fn(std::io::Error) -> Error + '_ {
    move |source| Error::File { path: path.to_owned(), source }
}

/// Treats a reader that has closed standard output, such as `head`, as the end of the work.
fn ignore_closed_pipe(result: Result<()>) -> Result<()> {
    match result {
        Err(Error::File { source, .. }) if source.kind() == std::io::ErrorKind::BrokenPipe => Ok(()),
        other => other,
    }
}

fn pair_count(count: u64) -> String {
    if count == 1 { "1 pair".to_owned() } else { format!("{count} pairs") }
}

/// The start of a user's text, in backticks and safe to print in a message.
fn excerpt(text: &str) -> String {
    let start: String = text.chars().take(40).map(|c| if c.is_control() { ' ' } else { c }).collect();
    format!("`{start}{}`", if text.chars().nth(40).is_some() { "..." } else { "" })
}
