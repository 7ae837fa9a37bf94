//! `max_ts`: the newest timestamp at which this store has served a read. See [`async_commit`](super).
//!
//! Owner: the mutex of `Concurrency`.
//!
//! Invariant: `max_ts` is at most [`AHEAD`] past a timestamp that the store has taken from the scheduler itself. The
//! fields are private and [`MaxTs::read_at`] makes the comparison, so no caller can raise `max_ts` without it.
//!
//! A read beyond that bound may still be genuine: a follower forwards timestamps that are newer than any its leader has
//! taken. Such a read does not raise `max_ts` but makes it unknown, until the store has taken a timestamp that it
//! requested after the read. That timestamp covers the read if it was genuine.
//!
//! A read within the bound may still be from the future, and then hides later commits until the scheduler's clock has
//! caught up. Each keyspace therefore has its own `max_ts`, so that its clients cannot do that to another one.

use std::collections::BTreeMap;

use kv_types::timestamp::LOGICAL_BITS;
use proto::{keyspace, metapb::RegionEpoch};

/// How far a timestamp may be ahead of the last one that the store has taken (3 seconds). Without this tolerance almost
/// every request would wait for the scheduler.
const AHEAD: u64 = 3000 << LOGICAL_BITS;

/// The data that a read or a commit concerns.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum KeyScope {
    /// Any data of the store.
    Store,
    /// The data of API V1.
    V1,
    Keyspace(u32),
}

impl KeyScope {
    /// The scope of a request with this epoch. If its region is in another one, the request fails and reads nothing.
    pub fn of(epoch: Option<RegionEpoch>) -> Self {
        // All invalid ids share one scope, which bounds the number of scopes.
        keyspace::of_epoch(epoch).map_or(Self::V1, |id| Self::Keyspace(id.min(keyspace::MAX_ID + 1)))
    }
}

/// The highest read timestamps of a store.
#[derive(Debug, Default)]
pub(super) struct MaxTs {
    /// The newest read timestamp of each scope.
    reads: BTreeMap<KeyScope, u64>,
    /// The newest timestamp that the store has taken itself.
    taken: u64,
    /// The number of reads that were beyond the bound.
    unverified: u64,
    /// How many of them a timestamp from the scheduler covers.
    covered: u64,
}

/// The reads that a timestamp covers if the store requests it from now on.
pub(super) struct Earlier(u64);

impl MaxTs {
    /// An upper bound of the scope's genuine read timestamps, or `None` if the store must take a timestamp to have one.
    pub fn get(&self, scope: KeyScope) -> Option<u64> {
        let newest = |scope| self.reads.get(&scope).copied().unwrap_or(0);
        self.is_known().then(|| self.taken.max(newest(scope)).max(newest(KeyScope::Store)))
    }

    /// Whether [`Self::get`] has a bound.
    pub fn is_known(&self) -> bool {
        self.covered == self.unverified
    }

    /// The newest timestamp that the store has taken itself.
    pub fn taken(&self) -> u64 {
        self.taken
    }

    /// Whether the scheduler can have issued `ts`, as far as the store knows.
    pub fn is_plausible(&self, ts: u64) -> bool {
        ts <= self.taken.saturating_add(AHEAD)
    }

    /// Records a read. `ts` may come from anybody.
    pub fn read_at(&mut self, scope: KeyScope, ts: u64) {
        if self.is_plausible(ts) {
            let max_ts = self.reads.entry(scope).or_default();
            *max_ts = ts.max(*max_ts);
        } else {
            self.unverified += 1;
        }
    }

    /// Records a timestamp that the scheduler has issued to this store.
    pub fn took(&mut self, ts: u64) {
        self.taken = self.taken.max(ts);
    }

    /// Call this before requesting a timestamp, and pass the result to [`Self::cover`].
    pub fn earlier_reads(&self) -> Earlier {
        Earlier(self.unverified)
    }

    /// Records a timestamp that the scheduler has issued after the `earlier` reads.
    pub fn cover(&mut self, earlier: Earlier, ts: u64) {
        self.took(ts);
        self.covered = self.covered.max(earlier.0);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_read_beyond_the_bound_needs_a_timestamp_that_was_requested_after_it() {
        let mut max_ts = MaxTs::default();
        max_ts.took(100);
        max_ts.read_at(KeyScope::V1, 100 + AHEAD);
        assert_eq!(max_ts.get(KeyScope::V1), Some(100 + AHEAD));
        let too_early = max_ts.earlier_reads();
        max_ts.read_at(KeyScope::V1, 101 + AHEAD);
        max_ts.cover(too_early, 100);
        assert_eq!(max_ts.get(KeyScope::V1), None);
        max_ts.read_at(KeyScope::V1, u64::MAX - 1);
        max_ts.cover(max_ts.earlier_reads(), 2 * AHEAD);
        assert_eq!(max_ts.get(KeyScope::V1), Some(2 * AHEAD));
    }
}
