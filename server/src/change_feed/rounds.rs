//! Chooses the regions whose resolved timestamps advance in each round. Owner: the worker.
//!
//! Each of them wakes for a read index. Invariant: a round has at most twice [`PER_ROUND`] regions, so that a large
//! feed neither overflows the transport's queues nor keeps all its regions awake.

use std::collections::{BTreeSet, VecDeque};

/// The subscriptions whose turn comes in one round.
const PER_ROUND: usize = 1000;
/// A stream with at most this many subscriptions does not wait for its turn behind large ones.
const SMALL: usize = 100;

#[derive(Default)]
pub(super) struct Rounds {
    /// The rest of the current pass over all subscriptions: the region of each, unless an earlier one has it too.
    pass: VecDeque<Option<u64>>,
}

impl Rounds {
    /// Whether the next round starts a pass.
    pub(super) fn starts_pass(&self) -> bool {
        self.pass.is_empty()
    }

    /// The regions of the next round, given those of each stream's subscriptions.
    pub(super) fn next(&mut self, streams: impl Iterator<Item: Iterator<Item = u64>> + Clone) -> BTreeSet<u64> {
        if self.starts_pass() {
            let mut seen = BTreeSet::new();
            self.pass = streams.clone().flatten().map(|region| seen.insert(region).then_some(region)).collect();
        }
        let small = streams.map(|regions| Vec::from_iter(regions.take(SMALL + 1))).filter(|first| first.len() <= SMALL);
        let due = self.pass.drain(..self.pass.len().min(PER_ROUND)).flatten();
        due.chain(small.flatten().take(PER_ROUND)).collect()
    }
}

#[cfg(test)]
mod tests {
    use std::cell::Cell;

    use super::*;

    #[test]
    fn a_large_feed_is_resolved_in_linear_steps_and_does_not_delay_a_small_one() {
        let (mut rounds, mut resolved, steps) = (Rounds::default(), BTreeSet::new(), Cell::new(0));
        let streams = [1..50_000, 0..1].map(|regions| regions.inspect(|_| steps.set(steps.get() + 1)));
        for _ in 0..50 {
            let regions = rounds.next(streams.iter().cloned());
            assert!(regions.contains(&0) && regions.len() <= PER_ROUND + 1);
            resolved.extend(regions);
        }
        assert_eq!((resolved.len(), rounds.starts_pass()), (50_000, true));
        assert!(steps.get() < 60_000, "{steps:?}");
    }
}
