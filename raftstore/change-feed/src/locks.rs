//! The keys of a subscription that belong to transactions which are not decided. They hold up the resolved timestamp.
//!
//! Only locks count behind which there is something to commit: a pessimistic lock is replaced before that.

use std::{collections::BTreeMap, ops::Bound};

use bytes::Bytes;
use storage::mvcc::Lock;

/// What a subscription remembers of a lock.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Open {
    /// The transaction.
    pub start_ts: u64,
    /// It is not committed before this.
    pub earliest: u64,
}

impl Open {
    /// `None` if nothing will be committed that the lock stands for.
    pub fn of(lock: &Lock) -> Option<Self> {
        let writes = lock.changes_value();
        writes.then(|| Self { start_ts: lock.start_ts, earliest: lock.start_ts.max(lock.min_commit_ts) })
    }
}

/// See the module. Invariant: `earliest` counts the locks in `by_key`.
#[derive(Debug, Default)]
pub(crate) struct OpenLocks {
    by_key: BTreeMap<Bytes, Open>,
    earliest: BTreeMap<u64, usize>,
}

impl OpenLocks {
    /// Returns what was there before.
    pub(crate) fn put(&mut self, key: &Bytes, open: Open) -> Option<Open> {
        *self.earliest.entry(open.earliest).or_default() += 1;
        // A part of the entry would keep all of it in memory.
        let before = match self.by_key.get_mut(key) {
            Some(before) => Some(std::mem::replace(before, open)),
            None => self.by_key.insert(Bytes::copy_from_slice(key), open),
        };
        self.forget(before)
    }

    pub(crate) fn remove(&mut self, key: &[u8]) -> Option<Open> {
        let removed = self.by_key.remove(key);
        self.forget(removed)
    }

    fn forget(&mut self, open: Option<Open>) -> Option<Open> {
        let count = self.earliest.get_mut(&open?.earliest).expect("invariant: every lock is counted");
        *count -= 1;
        if *count == 0 {
            self.earliest.remove(&open?.earliest);
        }
        open
    }

    pub(crate) fn get(&self, key: &[u8]) -> Option<Open> {
        self.by_key.get(key).copied()
    }

    /// The locked keys of a range; an empty end is unbounded.
    pub(crate) fn keys_in(&self, start: &[u8], end: &[u8]) -> Vec<Bytes> {
        let from = self.by_key.range::<[u8], _>((Bound::Included(start), Bound::Unbounded));
        from.map(|(key, _)| key).take_while(|key| end.is_empty() || key[..] < *end).cloned().collect()
    }

    /// Up to where everything is decided that is committed up to `ts`.
    pub(crate) fn resolved(&self, ts: u64) -> u64 {
        self.earliest.keys().next().map_or(ts, |earliest| ts.min(earliest - 1))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_oldest_lock_holds_everything_up() {
        let mut locks = OpenLocks::default();
        let open = |start_ts, earliest| Open { start_ts, earliest };
        assert_eq!(locks.resolved(20), 20);
        assert_eq!(locks.put(&"a".into(), open(5, 5)), None);
        locks.put(&"b".into(), open(7, 9));
        assert_eq!(locks.resolved(20), 4);
        assert_eq!(locks.put(&"a".into(), open(5, 12)), Some(open(5, 5)), "somebody has read past the lock");
        assert_eq!((locks.resolved(20), locks.resolved(3)), (8, 3));
        assert_eq!(locks.keys_in(b"a", b"b"), ["a"]);
        assert_eq!(locks.remove(b"b"), Some(open(7, 9)));
        assert_eq!((locks.remove(b"b"), locks.resolved(20)), (None, 11));
    }
}
