//! Chooses how to read an input: its format, the syntax of its rows, and the decoding of its fields.
//!
//! Invariant: neither the name nor the pairs of an export can pass it off as another format.

use super::layout::Layout;
use super::options::{Backslashes, InputFormat, ReadOptions};
use super::origin::{Origin, export_syntax};
use super::postgres::{self, Survey};
use super::rows::{Decoding, Syntax};
use super::source::Source;
use super::{Format, array, backslashes, etcd, truncation};
use crate::error::{Error, Result};

/// The format of an input.
pub struct Reading {
    format: InputFormat,
    /// Whether JSON rows are the elements of an array.
    is_array: bool,
    export: Option<Syntax>,
    /// What to add to an error, because the input may have another format.
    hint: Option<&'static str>,
}

impl Reading {
    pub fn detect(source: &Source, options: &ReadOptions, notes: &mut Vec<String>) -> Result<Self> {
        let is_array = array::detect(source, options);
        let only = |format| Ok(Self { format, is_array, export: None, hint: None });
        let (named, guessed) = match options.format {
            // These two read no whole line. An export is no array, and has none of etcd's fields.
            None if etcd::detect(source, is_array, options, notes) => return only(InputFormat::Etcd),
            None | Some(InputFormat::Jsonl) if is_array => return only(InputFormat::Jsonl),
            Some(format) => match format.of_export() {
                Some(format) => (format, format),
                None => return only(format),
            },
            None => guess_format(source, options).map(|guess| (Format::of(&source.name).unwrap_or(guess), guess))?,
        };
        let export = export_syntax(source, guessed, options)?;
        let format = if export.is_some() { guessed } else { named };
        let is_marked = export.as_ref().is_some_and(|syntax| syntax.origin == Origin::MarkedExport);
        let survey = if format == Format::Jsonl || is_marked { None } else { Survey::of(source, options) };
        if let (None, Some(survey)) = (&export, &survey)
            && survey.decide(source, options, notes)?
        {
            let hint = Some("the file is read as PostgreSQL's text format, unless you pass --backslashes literal");
            return Ok(Self { format: InputFormat::Postgres, is_array, export, hint });
        }
        Ok(Self { format: format.into(), is_array, export, hint: survey.map(|_| postgres::REMEDY) })
    }

    /// The source that has the rows, unless `source` itself does, and how to read them.
    pub fn prepare(
        &self,
        source: &Source,
        options: &ReadOptions,
        notes: &mut Vec<String>,
        warnings: &mut Vec<String>,
    ) -> Result<(Option<Source>, Syntax, Decoding)> {
        let unused = options.unused_in(self.format).join(" ");
        if !unused.is_empty() {
            let kind = self.format.description();
            notes.push(format!("is read as {kind}, so {unused} has no effect; --format overrides that"));
        }
        let other = |layout, options| Syntax { layout, options, origin: Origin::Other };
        let syntax = match (&self.export, self.format) {
            (Some(syntax), _) => syntax.clone(),
            (None, InputFormat::Etcd) => {
                let for_pairs = ReadOptions { allow_empty_key: options.allow_empty_key, ..ReadOptions::default() };
                let pairs = etcd::flatten(source, options, notes, warnings)?;
                return Ok((Some(pairs), other(None, for_pairs), Decoding::Base64));
            }
            // The elements' file lacks the skipped lines.
            (None, InputFormat::Jsonl) if self.is_array => {
                other(None, ReadOptions { skip_lines: 0, ..options.clone() })
            }
            (None, InputFormat::Jsonl) => other(None, options.clone()),
            (None, format) => other(Some(Layout::detect(source, format, options, notes)?), options.clone()),
        };
        let has_elements = self.is_array && self.format == InputFormat::Jsonl;
        let elements = has_elements.then(|| array::flatten(source, options)).transpose()?;
        let source = elements.as_ref().unwrap_or(source);
        let decoding = if self.format.is_postgres() {
            // PostgreSQL writes none, so it is either an editor's or part of the data.
            if source.has_byte_order_mark() {
                notes.push("starts with U+FEFF, which is read as a byte order mark and not as data".to_owned());
            }
            postgres::decoding(source, &syntax, notes)?
        } else {
            match options.backslashes.map_or_else(|| backslashes::detect(source, &syntax, notes), Ok)? {
                Backslashes::Literal => Decoding::Literal,
                Backslashes::Escapes => Decoding::Escapes,
            }
        };
        Ok((elements, syntax, decoding))
    }

    /// Adds the other possible causes of an error: a cut, or another format.
    pub fn explain(&self, source: &Source, mut error: Error) -> Error {
        if let Error::Line { line, reason, .. } = &mut error {
            if let Some(hint) = self.hint {
                reason.extend(["; ", hint]);
            }
            if !reason.contains(truncation::REMEDY) && source.ends_within(*line) {
                reason.extend([". The line has no line end: ", truncation::REMEDY]);
            }
        }
        error
    }
}

/// The format of an input by its first line that is neither blank nor a comment.
fn guess_format(source: &Source, options: &ReadOptions) -> Result<Format> {
    let mut lines = source.lines(options.skip_lines);
    while let Some((_, line)) = lines.read()? {
        let line = line.trim();
        if line.starts_with("key\tvalue") || line.starts_with("key\t\"value\"") {
            return Ok(Format::Tsv);
        }
        if !line.is_empty() && !line.starts_with("//") && !line.starts_with('#') {
            // A table's first key may start with a bracket too, as in `{user}:1`.
            let inner = line.trim_start_matches(['[', '{', ' ']);
            let is_json = inner.len() < line.len() && (inner.is_empty() || inner.starts_with('"'));
            return Ok(if is_json { Format::Jsonl } else { Format::Csv });
        }
    }
    Ok(Format::Csv)
}
