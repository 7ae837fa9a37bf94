//! A copy of a node's log, by which a harness finds out what has become of the log since it looked last.

use std::collections::VecDeque;

use crate::Entry;

/// What a log held when it was looked at last.
#[derive(Clone, Debug, Default, Hash)]
pub struct LogMirror {
    /// Index of the first entry; 0 if nothing was copied yet.
    first: u64,
    /// Term of the entry in front of the first one, if it is known.
    base_term: Option<u64>,
    entries: VecDeque<Entry>,
}

/// How a log differs from what it was.
#[derive(Clone, Debug, Default)]
pub struct LogChange {
    /// The first index at which the log differs; `None` if it does not. Compaction is no difference.
    pub from: Option<u64>,
    /// What stood there before, and at all indices after.
    pub replaced: Vec<Entry>,
}

impl LogMirror {
    /// Index of the first entry.
    pub fn first(&self) -> u64 {
        self.first
    }

    /// Index of the last entry; one before the first one if there is none.
    pub fn last(&self) -> u64 {
        (self.first + self.entries.len() as u64).saturating_sub(1)
    }

    /// What stands at `index`.
    pub fn get(&self, index: u64) -> Option<Entry> {
        index.checked_sub(self.first).and_then(|offset| self.entries.get(offset as usize)).copied()
    }

    /// The term at `index`, from one before the first entry on.
    pub fn term(&self, index: u64) -> Option<u64> {
        if index + 1 == self.first { self.base_term } else { self.get(index).map(|entry| entry.term) }
    }

    /// Indices in `[low, high]` of entries that change the membership.
    pub fn changes(&self, low: u64, high: u64) -> impl Iterator<Item = u64> + '_ {
        (low.max(self.first)..=high).filter(|index| self.get(*index).is_some_and(|entry| entry.changes_members))
    }

    /// Up to where a log that ends at `last` and has these terms is what it was. Looked for from the end: logs with an entry in common are equal up
    /// to it (R-LOG-MATCH, which is checked on all that is found to be different).
    pub fn common_with(&self, last: u64, term: impl Fn(u64) -> Option<u64>) -> u64 {
        let mut common = last.min(self.last());
        while common >= self.first && term(common) != self.term(common) {
            common -= 1;
        }
        common
    }

    /// The log begins at `first` now, behind an entry of term `base_term`: forgets what stands before.
    pub fn compact(&mut self, first: u64, base_term: Option<u64>) {
        let gone = first.saturating_sub(self.first).min(self.entries.len() as u64);
        self.entries.drain(..gone as usize);
        if self.first > first {
            self.entries.clear();
        }
        (self.first, self.base_term) = (first, base_term);
    }

    /// The log consists of `entries` from index `from` on. `from` is one of the mirror's indices, or the next one. What is there already is no
    /// difference.
    pub fn replace(&mut self, from: u64, entries: impl IntoIterator<Item = Entry>) -> LogChange {
        let offset = (from - self.first) as usize;
        let replaced: Vec<Entry> = self.entries.drain(offset..).collect();
        self.entries.extend(entries);
        let same = replaced.iter().zip(self.entries.range(offset..)).take_while(|(old, new)| old == new).count();
        if same == replaced.len() && offset + same == self.entries.len() {
            return LogChange::default();
        }
        LogChange { from: Some(from + same as u64), replaced: replaced[same..].to_vec() }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn entry(term: u64) -> Entry {
        Entry { term, digest: None, changes_members: false }
    }

    #[test]
    fn a_mirror_follows_appends_conflicts_and_compaction() {
        let mut log = LogMirror::default();
        log.compact(6, Some(5));
        assert_eq!((log.last(), log.term(5), log.get(5)), (5, Some(5), None));
        assert_eq!(log.replace(6, [6, 6, 6].map(entry)).from, Some(6));
        let change = log.replace(7, [6, 7, 7].map(entry));
        assert_eq!((change.from, change.replaced), (Some(8), vec![entry(6)]), "7 is what it was");
        assert_eq!(log.replace(8, [7, 7].map(entry)).from, None);
        let terms = |index| Some(if index < 9 { 7 } else { 8 });
        assert_eq!((log.common_with(12, terms), log.common_with(7, |_| Some(1))), (8, 5));
        assert_eq!((log.replace(9, []).from, log.last()), (Some(9), 8), "the end was cut off");
        log.compact(8, Some(6));
        assert_eq!((log.first(), log.term(7), log.term(6), log.last()), (8, Some(6), None, 8));
        log.compact(21, Some(9));
        assert_eq!((log.first(), log.last(), log.term(20)), (21, 20, Some(9)));
    }
}
