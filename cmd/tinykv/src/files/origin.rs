//! Recognises the files that an export of any release writes.
//!
//! Such a file has an export's header, its spelling of every pair, and keys in ascending order. Nothing in it is a
//! title, a comment or padding. Marked JSON lines can be in any order, as `sort` and `cat` leave them.

use super::layout::Layout;
use super::options::ReadOptions;
use super::rows::{Decoding, Syntax};
use super::source::Source;
use super::spelling::{MARKED_LINE_END, Spelling};
use super::{Format, backslashes};
use crate::error::Result;

/// What is known about the program that wrote a file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Origin {
    /// Another program has written or changed it.
    Other,
    /// An export could have written it, but so could another program that sorts its keys.
    LikeExport,
    /// It also has an export's mark.
    MarkedExport,
}

/// The syntax of an export, if `source` could be one and `options` do not contradict that.
pub fn export_syntax(source: &Source, format: Format, options: &ReadOptions) -> Result<Option<Syntax>> {
    let has_columns = options.key_column.is_some() || options.value_column.is_some();
    let skips = options.skip_lines > 0 || options.comments || options.trim;
    if has_columns || skips || options.no_header || options.no_quotes {
        return Ok(None);
    }
    let mut lines = source.lines(0);
    let first = lines.read()?.map_or("", |(_, line)| line);
    let spellings = [false, true].map(|has_expiry| Spelling::new(format, has_expiry));
    let mut headers = spellings.into_iter().flat_map(|each| [(each, each.header()), (each, each.marked_header())]);
    let Some((spelling, header)) = headers.find(|(_, header)| first.starts_with(header)) else { return Ok(None) };
    if options.delimiter.is_some_and(|delimiter| delimiter != spelling.delimiter()) {
        return Ok(None);
    }
    let layout = (format != Format::Jsonl).then(|| Layout::of_export(spelling.delimiter(), spelling.has_expiry));
    let syntax = Syntax { layout, options: ReadOptions::default(), origin: Origin::LikeExport };
    let origin = origin_of(source, &syntax, spelling, &header);
    Ok((origin != Origin::Other).then(|| Syntax { options: options.clone(), origin, ..syntax }))
}

/// Errors count as [`Origin::Other`]: the next pass reports them, with a layout that fits the file.
fn origin_of(source: &Source, syntax: &Syntax, spelling: Spelling, header: &str) -> Origin {
    let (mut rows, mut previous, mut is_marked) = (syntax.rows(source), None, header != spelling.header());
    let (mut lines, mut length) = (source.lines(u64::from(!header.is_empty())), header.len() as u64);
    let (mut is_ascending, mut marks_each_line) = (true, spelling.format == Format::Jsonl);
    while let Ok(Some(row)) = rows.read() {
        let (Ok(entry), Ok(Some((_, line)))) = (row.to_entry(Decoding::Escapes), lines.read()) else {
            // A cut within the last escape must not turn all others into text. The next pass reports it.
            let is_cut = rows.unterminated().is_some() && super::truncation::ends_within_escape(&row.key, &row.value);
            return if is_marked && is_cut { Origin::MarkedExport } else { Origin::Other };
        };
        length += line.len() as u64;
        let before_mark = line.strip_suffix(MARKED_LINE_END).filter(|_| spelling.format == Format::Jsonl);
        let unmarked = before_mark.map(|text| format!("{text}\n"));
        is_marked |= unmarked.is_some();
        marks_each_line &= unmarked.is_some() || !backslashes::is_ambiguous([row.key.as_str(), row.value.as_str()]);
        is_ascending &= previous.as_ref().is_none_or(|previous| *previous < entry.key);
        if !(is_ascending || marks_each_line)
            || !spelling.could_write(unmarked.as_deref().unwrap_or(line), [&row.key, &row.value], &entry)
        {
            return Origin::Other;
        }
        previous = Some(entry.key);
    }
    match (length == source.length() && (is_ascending || is_marked), is_marked) {
        (false, _) => Origin::Other,
        (true, false) => Origin::LikeExport,
        (true, true) => Origin::MarkedExport,
    }
}
