//! Reads a JSON array of pairs, compact or pretty-printed.
//!
//! An array may be one line of any length, so the import's thread streams it into a temporary file of JSON lines.
//! Invariants: memory depends on the largest element, up to the limit of a row, and the pairs do not depend on the
//! indentation.

use std::cell::Cell;
use std::fmt;
use std::io::{self, BufWriter, Read, Write};

use serde::de::{Deserializer, Error as _, IgnoredAny, SeqAccess, Visitor};
use serde_json::value::RawValue;

use super::json::{ItemReader, below_comments};
use super::options::ReadOptions;
use super::source::{MAX_ROW_BYTES, Source};
use super::{Format, pair_count, truncation};
use crate::error::{Error, Result};

/// Whether the input is an array of rows. `["a","1"]` is a single row, and `[[a]],1` belongs to a table.
pub fn detect(source: &Source, options: &ReadOptions) -> bool {
    let named = options.format.map_or_else(|| Format::of(&source.name), |format| format.of_export());
    named.is_none_or(|format| format == Format::Jsonl)
        && below_comments(source, options).is_ok_and(|text| {
            let head = text.bytes().map_while(io::Result::ok).filter(|byte| !byte.is_ascii_whitespace()).take(3);
            match Vec::from_iter(head)[..] {
                [b'['] | [b'[', b']' | b'{'] | [b'[', b'{' | b'[', b'"'] => true,
                [b'[', second, _] => second != b'"' && is_one_json_value(source, options, second == b'['),
                _ => false,
            }
        })
}

fn is_one_json_value(source: &Source, options: &ReadOptions, may_be_cut: bool) -> bool {
    let parsed = below_comments(source, options).map(serde_json::from_reader::<_, IgnoredAny>);
    parsed.is_ok_and(|value| value.err().is_none_or(|error| may_be_cut && error.is_eof()))
}

/// The elements of `source` as JSON lines.
pub fn flatten(source: &Source, options: &ReadOptions) -> Result<Source> {
    let taken = &Cell::new(0);
    let mut parser =
        serde_json::Deserializer::from_reader(ItemReader { text: below_comments(source, options)?, taken });
    let (mut outcome, mut elements) = (Ok(()), 0);
    let lines = source.derive(|file| {
        let mut copier = Copier { out: BufWriter::new(file), failure: None, elements: &mut elements, taken };
        outcome = parser.deserialize_seq(&mut copier).and_then(|()| parser.end());
        copier.failure.map_or_else(|| copier.out.flush(), Err)
    })?;
    outcome.map_err(|error| {
        let remedy = match error.is_eof() {
            true => truncation::REMEDY,
            false if taken.get() > MAX_ROW_BYTES => "split its value over several keys",
            false => "expected one valid JSON array",
        };
        Error::Usage(format!("{}: {error}, after {}; {remedy}", source.name.display(), pair_count(elements)))
    })?;
    source.check_unchanged()?;
    Ok(lines)
}

/// Writes a line for each element.
struct Copier<'a, W> {
    out: W,
    /// A failure to write, which is no fault of the input.
    failure: Option<io::Error>,
    elements: &'a mut u64,
    taken: &'a Cell<usize>,
}

impl<'de, W: Write> Visitor<'de> for &mut Copier<'_, W> {
    type Value = ();

    fn expecting(&self, formatter: &mut fmt::Formatter) -> fmt::Result {
        formatter.write_str("an array")
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut items: A) -> Result<(), A::Error> {
        while let Some(element) = items.next_element::<Box<RawValue>>()? {
            writeln!(self.out, "{}", compact(&element)).map_err(|error| {
                self.failure = Some(error);
                A::Error::custom("cannot write")
            })?;
            *self.elements += 1;
            self.taken.set(0);
        }
        Ok(())
    }
}

/// Removes the white space between tokens. A `serde_json::Value` would also round numbers and drop repeated fields.
fn compact(json: &RawValue) -> String {
    let (mut text, mut is_in_string, mut is_escaped) = (json.get().to_owned(), false, false);
    text.retain(|character| {
        is_in_string ^= character == '"' && !is_escaped;
        is_escaped = character == '\\' && !is_escaped;
        is_in_string || !character.is_ascii_whitespace()
    });
    text
}
