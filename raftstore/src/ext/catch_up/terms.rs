//! Knows the terms of old entries, so that a probe reads no entry of many megabytes on a Raft thread.
//!
//! Owner: the peer's storage. It has one item for each term of the log that was appended since the peer's start.

use std::cell::Cell;

use proto::eraftpb::Entry;

/// An index and its term.
type Position = (u64, u64);

#[derive(Debug, Default)]
pub(crate) struct Terms {
    /// From each position on, the log has its term, up to the next position or its end.
    runs: Vec<Position>,
    /// The last entry that was read.
    read: Cell<Position>,
}

impl Terms {
    /// Entries are about to be written to a log that is truncated up to `truncated`, and ends at `last`.
    pub(crate) fn append(&mut self, truncated: u64, last: Position, entries: &[Entry]) {
        let Some(first) = entries.first() else { return };
        if self.runs.is_empty() {
            self.runs.push(last);
        }
        self.runs.truncate(self.runs.partition_point(|run| run.0 < first.index));
        self.runs.drain(..self.runs.partition_point(|run| run.0 <= truncated).saturating_sub(1));
        if self.read.get().0 >= first.index {
            self.read.take();
        }
        for entry in entries {
            if self.runs.last().is_none_or(|run| run.1 != entry.term) {
                self.runs.push((entry.index, entry.term));
            }
        }
    }

    pub(crate) fn remember(&self, entry: &Entry) {
        self.read.set((entry.index, entry.term));
    }

    /// The term of an entry that is in the log.
    pub(crate) fn get(&self, index: u64, truncated_term: u64) -> Option<u64> {
        let run = self.runs.iter().rfind(|run| run.0 <= index);
        // Terms never decrease along a log.
        let run = run.or(self.runs.first().filter(|first| first.1 == truncated_term));
        run.copied().or(Some(self.read.get()).filter(|read| read.0 == index)).map(|(_, term)| term)
    }
}

#[test]
fn terms_follow_overwrites_and_are_never_guessed() {
    let entry = |(index, term)| Entry { index, term, ..Entry::default() };
    let known = |terms: &Terms, truncated_term| [6, 7, 8, 9].map(|index| terms.get(index, truncated_term).unwrap_or(0));
    let mut terms = Terms::default();
    terms.append(5, (8, 2), &[(9, 3)].map(entry));
    assert_eq!((known(&terms, 1), known(&terms, 2)), ([0, 0, 2, 3], [2, 2, 2, 3]));
    terms.remember(&entry((7, 1)));
    assert_eq!(known(&terms, 1), [0, 1, 2, 3]);
    terms.append(5, (9, 3), &[(7, 4), (8, 4), (9, 5)].map(entry));
    assert_eq!(known(&terms, 1), [0, 4, 4, 5]);
}
