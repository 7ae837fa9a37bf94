//! Writes an export to a stream, which cannot be revised.
//!
//! A table's mark is in its header, but depends on its rows. So rows wait until one needs the mark, the export ends, or
//! they exceed the lookahead. Invariant: a header without the mark is never followed by a row that needs it.

use std::io::{self, Write};

use super::Entry;
use super::spelling::{Lines, Spelling};

pub struct Stream<W> {
    out: W,
    spelling: Spelling,
    /// In bytes. A longer table gets the mark in any case.
    lookahead: usize,
    /// The rows that wait for the header, until that is written.
    waiting: Option<String>,
}

impl<W: Write> Stream<W> {
    pub fn new(out: W, spelling: Spelling, lookahead: usize) -> Self {
        Self { out, spelling, lookahead, waiting: (!spelling.header().is_empty()).then(String::new) }
    }

    /// Returns the number of escaped cells.
    pub fn append(&mut self, entries: &[Entry]) -> io::Result<u64> {
        let Lines { text, needs_mark, escaped_cells } = self.spelling.lines(entries);
        match self.waiting.take().map(|rows| rows + &text) {
            Some(rows) if !needs_mark && rows.len() <= self.lookahead => self.waiting = Some(rows),
            Some(rows) => write!(self.out, "{}{rows}", self.spelling.marked_header())?,
            None => self.out.write_all(text.as_bytes())?,
        }
        self.out.flush().map(|()| escaped_cells)
    }

    pub fn finish(mut self) -> io::Result<()> {
        if let Some(rows) = self.waiting {
            write!(self.out, "{}{rows}", self.spelling.header())?;
        }
        self.out.flush()
    }
}
