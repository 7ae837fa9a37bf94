//! Transactions in lines of text: when each of them was open, beside what it did.

use std::collections::BTreeSet;
use std::fmt::Write as _;

use bytes::Bytes;
use coprocessor::batch::Type;
use coprocessor::datum::Datum;
use coprocessor::row::{Found, Row};
use storage::mvcc::physical;

use super::{Fate, Read, Transaction};
use crate::history::text;

/// Columns between two timestamps.
const STEP: usize = 4;

/// A line for each transaction, with its writes, and what it read of keys that one of them writes. Time runs to the right, from one timestamp
/// that matters to the next.
pub fn draw(transactions: &[&Transaction]) -> String {
    let end = |txn: &Transaction| match txn.told.first() {
        Some(Fate::Committed(commit_ts)) => Some(*commit_ts),
        _ => None,
    };
    let moments = |txn: &&Transaction| {
        let reads = txn.reads.iter().map(|read| read.ts);
        [txn.start_ts].into_iter().chain(reads).chain(end(txn)).collect::<Vec<_>>()
    };
    let moments: BTreeSet<u64> = transactions.iter().flat_map(moments).collect();
    let column = |ts: u64| moments.range(..ts).count() * STEP;
    let width = moments.len() * STEP;
    let written: BTreeSet<_> = transactions.iter().flat_map(|txn| txn.writes.keys()).collect();
    let matters = |read: &&Read| transactions.len() == 1 || written.contains(&read.key);
    let mut drawn = BTreeSet::new();
    let mut lines = String::new();
    for txn in transactions.iter().filter(|txn| drawn.insert(txn.start_ts)) {
        let (first, last) = (column(txn.start_ts), end(txn).map_or(width, column));
        let closes = match txn.told.first() {
            Some(Fate::Committed(_)) => "]",
            Some(Fate::RolledBack) => "x",
            None if txn.writes.is_empty() => "]",
            None => "?",
        };
        let bar = format!("{}[{}{closes}", " ".repeat(first), "-".repeat(last.saturating_sub(first + 1)));
        let _ = write!(lines, "{bar:<width$}  client {} {}", txn.client, time(txn.start_ts), width = width + 1);
        for read in txn.reads.iter().filter(matters) {
            let _ = write!(lines, "  read {}", shown(read));
        }
        for (key, value) in &txn.writes {
            let value = value.as_ref().map_or("nothing".to_owned(), |value| short(value));
            let _ = write!(lines, "  wrote {}={value}", text(key));
        }
        let _ = match txn.told.first() {
            Some(Fate::Committed(commit_ts)) => writeln!(lines, "  committed {}", time(*commit_ts)),
            Some(Fate::RolledBack) => writeln!(lines, "  rolled back"),
            None if txn.writes.is_empty() => writeln!(lines),
            None => writeln!(lines, "  outcome undetermined"),
        };
    }
    lines
}

/// What was read, and as of when.
pub fn shown(read: &Read) -> String {
    let value = read.value.as_ref().map_or("nothing".to_owned(), |value| short(value));
    format!("{}={value} at {}", text(&read.key), time(read.ts))
}

/// Texts are padded with dots.
fn short(value: &[u8]) -> String {
    text(&text_of(value)).trim_end_matches('.').to_owned()
}

/// What stands in a value: it is the first column of a row, or the value itself.
pub fn text_of(value: &[u8]) -> Bytes {
    match Row::parse(value).and_then(|row| row.get(1, Type::TEXT)) {
        Ok(Found::Value(Datum::Text(text))) => text,
        _ => Bytes::copy_from_slice(value),
    }
}

/// A timestamp in milliseconds, and the count within them.
pub fn time(ts: u64) -> String {
    format!("{}.{}", physical(ts), ts & ((1 << 18) - 1))
}
