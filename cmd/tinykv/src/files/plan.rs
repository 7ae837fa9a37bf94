//! Checks a whole input before an import writes any of it, and then yields its pairs.

use super::layout::is_same_name;
use super::options::ReadOptions;
use super::reading::Reading;
use super::rows::{Decoding, Row, Rows, Syntax};
use super::source::Source;
use super::{EXPIRES_AT, Entry, excerpt};
use crate::error::Result;

/// The highest values of the stores' `storage.max-key-size` and `raftstore.max-entry-size`.
const MAX_KEY_BYTES: usize = 64 << 10;
const MAX_PAIR_BYTES: usize = 32 << 20;

/// An input in which every row is valid.
pub struct Plan {
    pub source: Source,
    syntax: Syntax,
    decoding: Decoding,
    pub summary: Summary,
    /// What the user should know about how the file is read.
    pub notes: Vec<String>,
}

/// Facts about all pairs of an input.
#[derive(Default)]
pub struct Summary {
    pub pairs: u64,
    /// A checksum of the pairs in order, so it covers both the file's content and the flags that it is read with.
    pub checksum: u64,
    /// The pair with the longest key, and its line.
    pub longest_key: (u64, Entry),
    /// The largest pair, and its line.
    pub largest: (u64, Entry),
}

impl Plan {
    /// Reads and checks all of `source`, for an import of raw or transactional data.
    pub fn new(source: Source, options: &ReadOptions, is_raw: bool) -> Result<Self> {
        let mut notes = Vec::new();
        let reading = Reading::detect(&source, options, &mut notes)?;
        let explain = |error| reading.explain(error);
        let (source, syntax, decoding) = reading.prepare(source, options, &mut notes).map_err(explain)?;
        let mut plan = Self { source, syntax, decoding, summary: Summary::default(), notes };
        let (summary, remarks) = plan.check_rows(is_raw).map_err(explain)?;
        plan.source.check_unchanged()?;
        plan.summary = summary;
        let Remarks { comments, unquoted, padded, odd, ignored } = remarks;
        plan.notes.extend([comments, unquoted, padded, odd, ignored].into_iter().flatten());
        Ok(plan)
    }

    pub fn entries(&self) -> Entries<'_> {
        Entries { plan: self, rows: self.syntax.rows(&self.source) }
    }

    fn check_rows(&self, is_raw: bool) -> Result<(Summary, Remarks)> {
        let (mut summary, mut remarks) = (Summary::default(), Remarks::default());
        let (mut rows, mut digest) = (self.syntax.rows(&self.source), crc64fast::Digest::new());
        while let Some(row) = rows.read()? {
            let entry = row.to_entry(self.decoding).and_then(|entry| self.check(entry, is_raw));
            let entry = entry.map_err(|reason| self.source.error(row.line, reason))?;
            self.remark(&row, &mut remarks);
            for number in [entry.key.len() as u64, entry.value.len() as u64, entry.expires_at.unwrap_or(u64::MAX)] {
                digest.write(&number.to_le_bytes());
            }
            digest.write(&entry.key);
            digest.write(&entry.value);
            summary.pairs += 1;
            if entry.key.len() > summary.longest_key.1.key.len() {
                summary.longest_key = (row.line, entry.clone());
            }
            if entry.size() > summary.largest.1.size() {
                summary.largest = (row.line, entry);
            }
        }
        if let Some((line, count)) = rows.comments.filter(|_| !self.syntax.options.comments) {
            let more = if count > 1 { format!(", and {} more", count - 1) } else { String::new() };
            remarks.comments = Some(format!("line {line}: skipping a comment{more}; --no-comments refuses such lines"));
        }
        summary.checksum = digest.sum64();
        Ok((summary, remarks))
    }

    fn check(&self, entry: Entry, is_raw: bool) -> Result<Entry, String> {
        if entry.key.is_empty() && !self.syntax.is_export() && !self.syntax.options.allow_empty_key {
            return Err("the key is empty; fill it in, or pass --allow-empty-key".to_owned());
        }
        if entry.expires_at.is_some() && !is_raw {
            return Err(format!("only raw pairs can have an {EXPIRES_AT}; pass --raw, or --ignore-expiry to drop it"));
        }
        for (what, size, limit) in [("key", entry.key.len(), MAX_KEY_BYTES), ("pair", entry.size(), MAX_PAIR_BYTES)] {
            if size > limit {
                return Err(format!("the {what} has {size} bytes, and no cluster accepts more than {limit}"));
            }
        }
        Ok(entry)
    }

    /// Notes the first row of each kind that is valid, but perhaps not what its author meant.
    fn remark(&self, row: &Row, Remarks { unquoted, padded, odd, ignored, .. }: &mut Remarks) {
        let (line, is_table) = (row.line, self.syntax.layout.is_some());
        if let (None, Some(field)) = (&unquoted, &row.unquoted_field) {
            *unquoted = Some(format!("line {line}: removing the quotes of {field}; --no-quotes keeps them as text"));
        }
        if padded.is_none() && is_table && !self.syntax.options.trim {
            let text = row.texts().find(|text| text.starts_with(' ') || text.ends_with(' ')).map(excerpt);
            *padded = text.map(|text| format!("line {line}: keeping the spaces around {text}; --trim removes them"));
        }
        if odd.is_none() && is_table {
            let is_header = is_same_name(&row.key, "key") && is_same_name(&row.value, "value");
            if is_header || row.key.is_empty() || row.key.starts_with("# ") {
                let remedy = if row.key.starts_with("# ") { "; --comments skips comments" } else { "" };
                *odd =
                    Some(format!("line {line}: taking the row with the key {} as a pair{remedy}", excerpt(&row.key)));
            }
        }
        if let (None, Some(name)) = (&ignored, &row.ignored_field) {
            *ignored = Some(format!("line {line}: ignoring other fields, such as {}", excerpt(name)));
        }
    }
}

/// At most one note of each kind.
#[derive(Default)]
struct Remarks {
    comments: Option<String>,
    unquoted: Option<String>,
    padded: Option<String>,
    odd: Option<String>,
    ignored: Option<String>,
}

/// One pass over the pairs.
pub struct Entries<'a> {
    plan: &'a Plan,
    rows: Rows<'a>,
}

impl Entries<'_> {
    pub fn read(&mut self) -> Result<Option<Entry>> {
        let Plan { source, decoding, .. } = self.plan;
        let entry = |row: Row| row.to_entry(*decoding).map_err(|reason| source.error(row.line, reason));
        self.rows.read()?.map(entry).transpose()
    }
}
