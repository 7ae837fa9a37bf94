//! The rows of a table or of JSON lines as text, before backslashes are interpreted.

use std::time::UNIX_EPOCH;

use bytes::Bytes;
use kv_types::text::unescape;

use super::layout::{Layout, delimiter_argument};
use super::options::{Backslashes, ReadOptions};
use super::records::{self, Record};
use super::source::{Lines, Source};
use super::{EXPIRES_AT, Entry, excerpt, json};
use crate::error::Result;

#[derive(Debug, Default)]
pub struct Row {
    pub line: u64,
    pub key: String,
    pub value: String,
    /// Whether the value is JSON other than a string, whose backslashes belong to JSON.
    pub is_document: bool,
    /// Empty if the pair never expires.
    pub expiry: String,
    /// A JSON field that is not imported.
    pub ignored_field: Option<String>,
}

impl Row {
    /// The fields in which a backslash may start an escape.
    pub fn texts(&self) -> impl Iterator<Item = &str> {
        [self.key.as_str()].into_iter().chain((!self.is_document).then_some(self.value.as_str()))
    }

    pub fn to_entry(&self, backslashes: Backslashes) -> Result<Entry, String> {
        let bytes = |text: &str, is_document: bool| {
            if is_document || backslashes == Backslashes::Literal {
                return Ok(Bytes::copy_from_slice(text.as_bytes()));
            }
            unescape(text).ok_or_else(|| {
                let reason = "a backslash must be followed by xNN or another backslash";
                format!("{}: {reason}; --backslashes literal keeps backslashes as text", excerpt(text))
            })
        };
        let (key, value) = (bytes(&self.key, false)?, bytes(&self.value, self.is_document)?);
        Ok(Entry { key, value, expires_at: parse_expiry(self.expiry.trim())? })
    }
}

fn parse_expiry(text: &str) -> Result<Option<u64>, String> {
    if text.is_empty() {
        return Ok(None);
    }
    let time = humantime::parse_rfc3339(text).ok().and_then(|time| time.duration_since(UNIX_EPOCH).ok());
    time.map(|time| Some(time.as_secs())).ok_or_else(|| {
        let reason = "is not a UTC time such as 2026-01-31T12:00:00Z; correct it, or pass --ignore-expiry";
        format!("{EXPIRES_AT} {} {reason}", excerpt(text))
    })
}

/// How to get rows from a source.
#[derive(Clone, Debug)]
pub struct Syntax {
    /// `None` for JSON lines.
    pub layout: Option<Layout>,
    pub options: ReadOptions,
    /// Whether every record is a pair, even one that looks like an empty row or a comment.
    pub is_export: bool,
}

impl Syntax {
    pub fn rows<'a>(&'a self, source: &'a Source) -> Rows<'a> {
        Rows { syntax: self, lines: source.lines(self.options.skip_lines) }
    }

    fn row_of(&self, layout: &Layout, mut record: Record) -> Result<Option<Row>, String> {
        if record.line <= layout.header_line || (!self.is_export && record.is_filler()) {
            return Ok(None);
        }
        if !self.is_export && record.resembles_comment() {
            let remedy = "pass --comments if it is, or put the key in double quotes";
            return Err(format!("{} may be a comment; {remedy}", excerpt(&record.fields[0])));
        }
        let (needed, delimiter) = (layout.key.max(layout.value) + 1, layout.dialect.delimiter);
        if record.fields.len() < needed {
            let (found, row) = (record.fields.len(), excerpt(&record.fields.join(&delimiter.to_string())));
            return Err(format!(
                "expected {needed} fields separated by {}, found {found} in {row}; correct or remove the line, or pass \
                 --delimiter or --skip-lines",
                delimiter_argument(delimiter)
            ));
        }
        if record.width() > layout.width {
            let is_padded = record.fields.iter().any(|field| field.starts_with(" \""));
            return Err(format!(
                "expected {} fields, found {}; put a field that contains {} in double quotes, or pass {}",
                layout.width,
                record.width(),
                delimiter_argument(delimiter),
                if is_padded { "--trim" } else { "--key-column and --value-column" }
            ));
        }
        let mut take = |column: usize| record.fields.get_mut(column).map(std::mem::take).unwrap_or_default();
        let (key, value, expiry) = (take(layout.key), take(layout.value), layout.expiry.map(take).unwrap_or_default());
        Ok(Some(Row { line: record.line, key, value, expiry, ..Row::default() }))
    }
}

/// One pass over the rows.
pub struct Rows<'a> {
    syntax: &'a Syntax,
    lines: Lines<'a>,
}

impl Rows<'_> {
    pub fn read(&mut self) -> Result<Option<Row>> {
        let (source, options) = (self.lines.source, &self.syntax.options);
        loop {
            let (line, row) = match &self.syntax.layout {
                Some(layout) => match records::read(&mut self.lines, layout.dialect)? {
                    Some(record) => (record.line, self.syntax.row_of(layout, record)),
                    None => return Ok(None),
                },
                None => match self.lines.read()? {
                    Some((line, text)) => (line, json::parse(line, text, options)),
                    None => return Ok(None),
                },
            };
            if let Some(mut row) = row.map_err(|reason| source.error(line, reason))? {
                if options.ignore_expiry {
                    row.expiry.clear();
                }
                return Ok(Some(row));
            }
        }
    }
}
