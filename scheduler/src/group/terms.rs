//! The terms of the log's recent entries. Raft asks for them on every tick, and an entry on disk can have many MiB.
//!
//! Owner: the [`Log`](super::log::Log). Invariant: it covers every entry from its first index to the end of the log.

use raft_core::eraftpb::Entry;

/// The first index and the term of each run of entries, in ascending order.
#[derive(Clone, Debug, Default)]
pub(super) struct Terms(Vec<(u64, u64)>);

impl Terms {
    /// Records the log's new last entry.
    pub(super) fn append(&mut self, entry: &Entry) {
        self.0.truncate(self.0.partition_point(|(first, _)| *first < entry.index));
        if self.0.last().is_none_or(|(_, term)| *term != entry.term) {
            self.0.push((entry.index, entry.term));
        }
    }

    /// The term of an entry of the log, unless it is older than all that were recorded.
    pub(super) fn get(&self, index: u64) -> Option<u64> {
        self.run_of(index).map(|run| self.0[run].1)
    }

    pub(super) fn forget_before(&mut self, index: u64) {
        self.0.drain(..self.run_of(index).unwrap_or(0));
    }

    fn run_of(&self, index: u64) -> Option<usize> {
        self.0.partition_point(|(first, _)| *first <= index).checked_sub(1)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn replaced_entries_get_their_new_terms() {
        let mut terms = Terms::default();
        for (index, term) in [(2, 1), (3, 1), (4, 3), (5, 4), (3, 2), (4, 2), (5, 2), (6, 5)] {
            terms.append(&Entry { index, term, ..Entry::default() });
        }
        assert_eq!([1, 2, 3, 5, 6].map(|index| terms.get(index)), [None, Some(1), Some(2), Some(2), Some(5)]);
        terms.forget_before(4);
        assert_eq!([2, 4, 6].map(|index| terms.get(index)), [None, Some(2), Some(5)]);
    }
}
