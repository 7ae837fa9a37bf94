//! Splits lines into the records of RFC 4180, or of PostgreSQL's text format.
//!
//! The `csv` crate never reports malformed quoting: it drops the quotes of `"a" b`, and an unclosed quote takes the
//! rest of the file into one field. An import must refuse both. A property test compares the two on valid input.

use super::source::{Lines, MAX_ROW_BYTES};
use super::{postgres, truncation};
use crate::error::Result;

/// More than any spreadsheet has. It bounds the memory for a line of nothing but delimiters.
const MAX_FIELDS: usize = 1 << 16;
const QUOTE_REMEDY: &str = "double each quote inside a quoted field, or pass --no-quotes if quotes are ordinary text";

#[derive(Clone, Copy, Debug)]
pub struct Dialect {
    pub delimiter: char,
    /// Whether a field may be enclosed in double quotes.
    pub has_quotes: bool,
    /// Whether PostgreSQL's rules apply: fields can be NULL, and `\.` ends the data. With quotes this is its CSV
    /// format, and without them its text format, in which a backslash protects a delimiter.
    pub is_postgres: bool,
    /// Whether lines that start with `#` are skipped.
    pub has_comments: bool,
    /// Whether a line that starts with `#` is known to be no comment.
    pub has_hash_keys: bool,
    /// Whether spaces before a field are padding.
    pub trims_start: bool,
    /// Whether spaces after a field are padding.
    pub trims_end: bool,
}

#[derive(Debug)]
pub struct Record {
    /// The line on which it starts.
    pub line: u64,
    /// At least one.
    pub fields: Vec<String>,
    /// The indexes of the fields that were in quotes.
    pub quoted: Vec<usize>,
    /// Whether it starts with a `#` that may begin a comment.
    starts_with_hash: bool,
}

impl Record {
    /// The number of fields up to the last one that is not blank.
    pub fn width(&self) -> usize {
        self.fields.iter().rposition(|field| !field.trim().is_empty()).map_or(0, |last| last + 1)
    }

    /// Whether it starts like a comment. A key such as `#fff` does not.
    pub fn resembles_comment(&self) -> bool {
        self.starts_with_hash && (self.fields.len() == 1 || self.fields[0].starts_with("# "))
    }

    /// Whether it starts with `#` and has no second field, so that it cannot be a pair.
    pub fn is_comment(&self) -> bool {
        self.starts_with_hash && self.fields.len() == 1
    }

    /// Whether it has nothing but delimiters, empty fields and white space outside quotes.
    pub fn is_blank(&self) -> bool {
        self.width() == 0 && self.quoted.iter().all(|column| self.fields[*column].is_empty())
    }

    /// Whether a quoted field has a tab, a doubled quote or a line break, which shows that quotes are syntax.
    pub fn needs_quotes(&self) -> bool {
        let has = |special: &[char]| self.quoted.iter().any(|column| self.fields[*column].contains(special));
        has(&['"']) || (has(&['\t', '\r', '\n']) && !self.could_be_rows())
    }

    /// Whether it spans lines that are tab-separated rows themselves, as the lines between two stray quotes do.
    fn could_be_rows(&self) -> bool {
        let is_row = |line: &str| line.contains('\t') && !line.starts_with('\t');
        self.multiline_column().is_some() && {
            let quote = |column| if self.quoted.contains(&column) { "\"" } else { "" };
            let fields = self.fields.iter().enumerate().map(|(column, field)| format!("{0}{field}{0}", quote(column)));
            let text = Vec::from_iter(fields).join("\t");
            let mut lines = text.rsplit(['\r', '\n']);
            // A line break in a middle column leaves tabs on both sides, but no line with all columns.
            lines.clone().any(|line| line.split('\t').count() >= self.fields.len())
                && lines.next().is_some_and(is_row)
                && lines.all(|line| is_row(line) || line.trim().is_empty() || line.starts_with('#'))
        }
    }

    /// Whether a field is empty and unquoted, which is how PostgreSQL's CSV spells NULL.
    pub fn is_omitted(&self, column: usize) -> bool {
        self.fields.get(column).is_some_and(String::is_empty) && !self.quoted.contains(&column)
    }

    /// The first field with a line break.
    pub fn multiline_column(&self) -> Option<usize> {
        self.quoted.iter().copied().find(|column| self.fields[*column].contains(['\r', '\n']))
    }
}

/// Reads the next record, which spans several lines if a quoted field contains line breaks.
pub fn read(lines: &mut Lines, dialect: Dialect) -> Result<Option<Record>> {
    let source = lines.source;
    let (line, mut rest) = loop {
        match lines.read()? {
            None => return Ok(None),
            Some((_, text)) if dialect.has_comments && text.starts_with('#') => {}
            Some(line) => break line,
        }
    };
    if dialect.is_postgres && postgres::is_end(rest) {
        return postgres::check_rest_is_blank(lines).map(|()| None);
    }
    let starts_with_hash = !dialect.has_hash_keys && rest.starts_with('#');
    let mut record = Record { line, fields: Vec::new(), quoted: Vec::new(), starts_with_hash };
    let is_padding = |c| c == ' ' && c != dialect.delimiter;
    while record.fields.len() < MAX_FIELDS {
        if dialect.trims_start {
            rest = rest.trim_start_matches(is_padding);
        }
        let mut field = String::new();
        if dialect.has_quotes && rest.starts_with('"') {
            record.quoted.push(record.fields.len());
            rest = &rest[1..];
            loop {
                if let Some((text, after)) = rest.split_once('"') {
                    field.push_str(text);
                    rest = after;
                    let Some(after) = rest.strip_prefix('"') else { break };
                    field.push('"');
                    rest = after;
                } else {
                    field.push_str(rest);
                    match lines.read()? {
                        Some((_, next)) if field.len() <= MAX_ROW_BYTES => rest = next,
                        _ => {
                            let reason = format!("a quote is never closed: {}", truncation::REMEDY);
                            return Err(source.error(line, format!("{reason}. Otherwise {QUOTE_REMEDY}")));
                        }
                    }
                }
            }
            rest = rest.trim_start_matches(is_padding);
        } else {
            let (text, after) = rest.split_at(end_of_unquoted(rest, dialect).unwrap_or(rest.len()));
            field.push_str(if dialect.trims_end { text.trim_end_matches(is_padding) } else { text });
            rest = after;
        }
        record.fields.push(field);
        match rest.strip_prefix(dialect.delimiter) {
            Some(after) => rest = after,
            None if rest.is_empty() || rest.starts_with(['\r', '\n']) => return Ok(Some(record)),
            None => return Err(source.error(line, format!("text follows a closing quote; {QUOTE_REMEDY}"))),
        }
    }
    Err(source.error(line, format!("the row has more than {MAX_FIELDS} fields")))
}

/// The offset of the delimiter or line end after a field without quotes.
fn end_of_unquoted(text: &str, dialect: Dialect) -> Option<usize> {
    let (has_escapes, mut is_escaped) = (dialect.is_postgres && !dialect.has_quotes, false);
    if dialect.delimiter.is_ascii() && !has_escapes {
        return memchr::memchr3(dialect.delimiter as u8, b'\r', b'\n', text.as_bytes());
    }
    text.find(|c| {
        let ends = matches!(c, '\r' | '\n') || (c == dialect.delimiter && !is_escaped);
        is_escaped = has_escapes && c == '\\' && !is_escaped;
        ends
    })
}
