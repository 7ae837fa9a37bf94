//! `max_ts`: the newest timestamp at which this store has served a read. See [`concurrency`](super::concurrency).
//!
//! Owner: the mutex of `Concurrency`.
//!
//! Invariant: `max_ts` is at most [`AHEAD`] past a timestamp that the store has taken from the scheduler itself. The
//! fields are private and [`MaxTs::read_at`] makes the comparison, so no caller can raise `max_ts` without it.
//!
//! A read beyond that bound may still be genuine: a follower forwards timestamps that are newer than any its leader has
//! taken. Such a read does not raise `max_ts` but makes it unknown, until the store has taken a timestamp that it
//! requested after the read. That timestamp covers the read if it was genuine.

use kv_types::timestamp::LOGICAL_BITS;

/// How far a timestamp may be ahead of the last one that the store has taken (3 seconds). Without this tolerance almost
/// every request would wait for the scheduler.
const AHEAD: u64 = 3000 << LOGICAL_BITS;

/// See the module.
#[derive(Debug, Default)]
pub(super) struct MaxTs {
    max_ts: u64,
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
    /// An upper bound of all genuine read timestamps, or `None` if the store must take a timestamp to have one.
    pub fn get(&self) -> Option<u64> {
        (self.covered == self.unverified).then_some(self.max_ts)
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
    pub fn read_at(&mut self, ts: u64) {
        match self.is_plausible(ts) {
            true => self.max_ts = self.max_ts.max(ts),
            false => self.unverified += 1,
        }
    }

    /// Records a timestamp that the scheduler has issued to this store.
    pub fn took(&mut self, ts: u64) {
        self.taken = self.taken.max(ts);
        self.max_ts = self.max_ts.max(ts);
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
        max_ts.read_at(100 + AHEAD);
        assert_eq!(max_ts.get(), Some(100 + AHEAD));
        let too_early = max_ts.earlier_reads();
        max_ts.read_at(101 + AHEAD);
        max_ts.cover(too_early, 100);
        assert_eq!(max_ts.get(), None);
        max_ts.read_at(u64::MAX - 1);
        max_ts.cover(max_ts.earlier_reads(), 2 * AHEAD);
        assert_eq!(max_ts.get(), Some(2 * AHEAD));
    }
}
