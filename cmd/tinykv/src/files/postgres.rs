//! The formats of PostgreSQL's `COPY` and `\copy`. Text has tabs, no quoting, backslash escapes, and `\N` for NULL.
//! CSV has no escapes, and an unquoted empty field for NULL.
//!
//! Such a file is also valid as a plain table. Invariant: without a flag, its escapes, NULLs and `bytea` values are
//! neither decoded nor kept without a note.

use bytes::Bytes;

use super::backslashes::{has_drive, is_json};
use super::layout::delimiter_argument;
use super::options::ReadOptions;
use super::origin::Origin;
use super::records::{Dialect, Record};
use super::rows::{Decoding, Syntax};
use super::source::{Lines, Source};
use super::{excerpt, truncation};
use crate::error::Result;

pub const NULL: &str = r"\N";
pub const REMEDY: &str = r"pass --format postgres if PostgreSQL's \copy wrote the file";
const TEXT_BYTEA: &str = r"\\x";
const CSV_BYTEA: &str = r"\x";
const END: &str = r"\.";

/// A line, and an excerpt of a field on it.
type Example = Option<(u64, String)>;

/// What speaks for and against PostgreSQL in a file that it could have written.
#[derive(Default)]
pub struct Survey {
    /// A NULL, a `bytea` or the end marker.
    marker: Example,
    /// An escape that no export has, such as `\n`.
    escape: Example,
    /// A Windows path, a field in quotes, JSON that decoding would break, or an escape that `COPY TO` never writes.
    plain: Example,
    /// Whether a backslash is doubled within a word, unlike those of `\\server`.
    has_doubled: bool,
}

impl Survey {
    /// `None` if the file is not in this format, or cannot be read, which the next pass reports.
    pub fn of(source: &Source, options: &ReadOptions) -> Option<Self> {
        if options.backslashes.is_some() || options.quotes || options.delimiter.is_some_and(|other| other != '\t') {
            return None;
        }
        let (mut survey, mut lines, mut has_rows) = (Self::default(), source.lines(options.skip_lines), false);
        while let Some((line, text)) = lines.read().ok()? {
            if is_end(text) {
                survey.marker.get_or_insert((line, excerpt(END)));
                break;
            }
            // A cut within the last escape must not change how the other rows are read.
            let is_cut = truncation::ends_with_unpaired_backslash(text) && survey.is_conclusive() && !has_drive(text);
            let text = if is_cut { &text[..text.len() - 1] } else { text };
            let (text, has_tab) = (text.trim_end_matches(['\r', '\n']), text.contains('\t'));
            if text.trim().is_empty() || (text.starts_with('#') && (!has_tab || options.comments)) {
                continue;
            }
            // A program that quotes the very first field writes CSV.
            if !has_tab || (!has_rows && text.split('\t').next().is_some_and(is_quoted)) {
                return None;
            }
            has_rows = true;
            for field in text.split('\t').filter(|field| field.contains(['\\', '"'])) {
                survey.add(line, field)?;
            }
        }
        has_rows.then_some(survey)
    }

    fn is_conclusive(&self) -> bool {
        self.plain.is_none() && (self.marker.is_some() || (self.escape.is_some() && self.has_doubled))
    }

    fn add(&mut self, line: u64, field: &str) -> Option<()> {
        let example = || (line, excerpt(field));
        if field == NULL || bytea(field).is_some() {
            self.marker.get_or_insert_with(example);
            return Some(());
        }
        for rest in field.split(r"\\").flat_map(|part| part.split('\\').skip(1)) {
            match rest.bytes().next()? {
                b'b' | b'f' | b'n' | b'r' | b't' | b'v' => _ = self.escape.get_or_insert_with(example),
                b'0'..=b'7' => {
                    self.escape.get_or_insert_with(example);
                    self.plain.get_or_insert_with(example);
                }
                b'x' => _ = self.plain.get_or_insert_with(example),
                _ => return None,
            }
        }
        self.has_doubled |= field.match_indices(r"\\").any(|(start, _)| {
            field[..start].ends_with(|c: char| c.is_alphanumeric() || c == ':')
                && field[start + 2..].starts_with(char::is_alphanumeric)
        });
        if is_quoted(field)
            || has_drive(field)
            || (field.contains('\\') && is_json(field.as_bytes()) && !is_json(&unescape(field)?))
        {
            self.plain.get_or_insert_with(example);
        }
        Some(())
    }

    /// Whether to read the file as PostgreSQL's. Fails if the evidence contradicts itself.
    pub fn decide(&self, source: &Source, options: &ReadOptions, notes: &mut Vec<String>) -> Result<bool> {
        let literal = "--backslashes literal";
        let marker = self.marker.as_ref().filter(|_| options.format.is_none());
        if let (Some((line, marker)), Some((other, plain))) = (marker, &self.plain) {
            let reason = format!("{marker} seems to be escaped, but {plain} on line {other} does not");
            return Err(source.error(*line, format!("{reason}; {REMEDY}, or else {literal}")));
        }
        let is_escaped = self.has_doubled && self.plain.is_none() && options.format.is_none();
        if let Some((line, text)) = marker.or(self.escape.as_ref().filter(|_| is_escaped)) {
            notes.push(format!(
                "line {line}: reading PostgreSQL's text format because of {text}; {literal} reads plain text"
            ));
            return Ok(true);
        }
        if let Some((line, text)) =
            self.escape.as_ref().or(self.marker.as_ref().filter(|(_, text)| *text == excerpt(NULL)))
        {
            notes.push(format!("line {line}: keeping the backslashes in {text} and elsewhere as text; {REMEDY}"));
        }
        Ok(false)
    }
}

pub fn is_quoted(field: &str) -> bool {
    field.strip_prefix('"').is_some_and(|rest| rest.ends_with('"'))
}

/// Whether a line is the marker that ends the data.
pub fn is_end(line: &str) -> bool {
    line.trim_end_matches(['\r', '\n']) == END
}

/// PostgreSQL ignores what follows the end marker, but that could be pairs.
pub fn check_rest_is_blank(lines: &mut Lines) -> Result<()> {
    let source = lines.source;
    while let Some((line, text)) = lines.read()? {
        if !text.trim().is_empty() {
            return Err(source.error(line, format!("text follows the end marker `{END}`; remove one or the other")));
        }
    }
    // The marker shows that the data is complete.
    lines.unterminated = None;
    Ok(())
}

pub fn is_null(record: &Record, column: usize, dialect: Dialect) -> bool {
    match (dialect.is_postgres, dialect.has_quotes) {
        (false, _) => false,
        (true, true) => record.is_omitted(column),
        (true, false) => record.fields.get(column).is_some_and(|field| field == NULL),
    }
}

/// How to read a plain table as PostgreSQL's text, if its delimiter has kept that from being detected.
pub fn text_remedy(syntax: &Syntax) -> Option<String> {
    let Dialect { delimiter, is_postgres, .. } = syntax.layout.as_ref()?.dialect;
    (delimiter != '\t' && !is_postgres && syntax.options.backslashes.is_none())
        .then(|| format!("pass --format postgres --delimiter {}", delimiter_argument(delimiter)))
}

/// Whether a field is a NULL of the text format or has its escapes, and is neither a Windows path nor JSON.
pub fn seems_escaped(field: &str) -> bool {
    let mut survey = Survey::default();
    field.contains('\\')
        && survey.add(0, field).is_some()
        && survey.plain.is_none()
        && (survey.marker.is_some() || survey.escape.is_some())
}

/// How to read a plain table as PostgreSQL's CSV, if it could be that.
pub fn csv_remedy(syntax: &Syntax) -> Option<String> {
    let Dialect { delimiter, has_quotes, is_postgres, .. } = syntax.layout.as_ref()?.dialect;
    (has_quotes && !is_postgres && syntax.origin != Origin::MarkedExport).then(|| match delimiter {
        ',' => "pass --format postgres-csv".to_owned(),
        other => format!("pass --format postgres-csv --delimiter {}", delimiter_argument(other)),
    })
}

/// The file has no types, so a column counts as `bytea` if all its fields are spelled like one.
pub fn decoding(source: &Source, syntax: &Syntax, notes: &mut Vec<String>) -> Result<Decoding> {
    let (mut rows, mut is_bytea, mut first) = (syntax.rows(source), [!syntax.options.no_bytea; 2], [None; 2]);
    let is_csv = syntax.layout.as_ref().is_some_and(|layout| layout.dialect.has_quotes);
    let prefix = if is_csv { CSV_BYTEA } else { TEXT_BYTEA };
    while is_bytea.contains(&true) {
        let Some(row) = rows.read()? else { break };
        for (column, text) in row.texts().enumerate() {
            let was_bytea = is_bytea[column] && first[column].is_some();
            is_bytea[column] &= hex_after(prefix, text).is_some();
            // A cut within the last field must not turn the whole column into text.
            let is_partial = || prefix.starts_with(text) || hex_after(prefix, &format!("{text}0")).is_some();
            if was_bytea && !is_bytea[column] && rows.unterminated().is_some() && is_partial() {
                let reason = format!("{} is an incomplete bytea; --no-bytea reads the column as text", excerpt(text));
                return Err(source.error(row.line, reason));
            }
            first[column].get_or_insert(row.line);
        }
    }
    for (column, name) in ["keys", "values"].into_iter().enumerate() {
        if let Some(line) = first[column].filter(|_| is_bytea[column]) {
            notes.push(format!("line {line}: decoding the {name} as bytea; --no-bytea keeps their hex digits"));
        }
    }
    Ok(if is_csv { Decoding::PostgresCsv { is_bytea } } else { Decoding::Postgres { is_bytea } })
}

/// The bytes of a field such as `\\x00ff`.
pub fn bytea(field: &str) -> Option<Bytes> {
    hex_after(TEXT_BYTEA, field)
}

/// The bytes of a CSV field such as `\x00ff`.
pub fn csv_bytea(field: &str) -> Option<Bytes> {
    hex_after(CSV_BYTEA, field)
}

fn hex_after(prefix: &str, field: &str) -> Option<Bytes> {
    let pairs = field.strip_prefix(prefix)?.as_bytes().chunks(2);
    pairs.map(|pair| Some(number(pair, 16, 2)).filter(|(_, length)| *length == 2).map(|(byte, _)| byte)).collect()
}

/// Decodes a field as `COPY FROM` does. `None` if it ends within an escape.
pub fn unescape(field: &str) -> Option<Bytes> {
    let (mut bytes, mut rest) = (Vec::with_capacity(field.len()), field.as_bytes());
    while let Some(start) = rest.iter().position(|byte| *byte == b'\\') {
        bytes.extend_from_slice(&rest[..start]);
        rest = &rest[start + 1..];
        let (byte, length) = match *rest.first()? {
            b'b' => (0x08, 1),
            b'f' => (0x0c, 1),
            b'n' => (b'\n', 1),
            b'r' => (b'\r', 1),
            b't' => (b'\t', 1),
            b'v' => (0x0b, 1),
            b'0'..=b'7' => number(rest, 8, 3),
            b'x' if rest.get(1).is_some_and(u8::is_ascii_hexdigit) => {
                rest = &rest[1..];
                number(rest, 16, 2)
            }
            other => (other, 1),
        };
        bytes.push(byte);
        rest = &rest[length..];
    }
    bytes.extend_from_slice(rest);
    Some(bytes.into())
}

/// The low byte of the number that starts `text`, and how many digits it has.
fn number(text: &[u8], radix: u32, max_digits: usize) -> (u8, usize) {
    let digits = text.iter().take(max_digits).map_while(|digit| char::from(*digit).to_digit(radix));
    let (value, length) = digits.fold((0, 0), |(value, length), digit| (value * radix + digit, length + 1));
    (value as u8, length)
}
