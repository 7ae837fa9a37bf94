//! Chooses the regions whose resolved timestamps advance in each round. Owner: the worker.
//!
//! Each of them wakes for a read index. Invariant: a round has at most twice [`PER_ROUND`] regions, so that a large
//! feed neither overflows the transport's queues nor keeps all its regions awake.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

/// The subscriptions whose turn comes in one round.
const PER_ROUND: usize = 1000;
/// Beyond this many regions the rounds shrink, down to a quarter. Regions then hibernate between their turns, and
/// each turn costs a second of heartbeats.
const MANY: usize = 5000;
/// A stream that adds more subscriptions than this between two rounds is still starting.
const STARTING: usize = 20;
/// A stream with at most this many subscriptions does not wait for its turn behind large ones.
const SMALL: usize = 100;

#[derive(Default)]
pub(super) struct Rounds {
    /// The rest of the current pass over all subscriptions: the region of each, unless an earlier one has it too.
    pass: VecDeque<Option<u64>>,
    per_round: usize,
    /// The subscriptions that each stream has added since the last round, and how many there were in all then.
    added: BTreeMap<u64, usize>,
    total: usize,
}

impl Rounds {
    /// Whether the next round starts a pass.
    pub(super) fn starts_pass(&self) -> bool {
        self.pass.is_empty()
    }

    pub(super) fn on_subscribed(&mut self, stream: u64) {
        *self.added.entry(stream).or_default() += 1;
    }

    pub(super) fn on_closed(&mut self, stream: u64) {
        self.added.remove(&stream);
    }

    /// The streams that skip this round. Resolving a feed's first regions again and again would starve the start of its
    /// last ones. Retries skip nothing, because they do not raise the `total`.
    pub(super) fn take_starting(&mut self, total: usize) -> BTreeSet<u64> {
        let has_grown = std::mem::replace(&mut self.total, total) < total;
        let added = std::mem::take(&mut self.added).into_iter();
        added.filter(|(_, count)| has_grown && *count > STARTING).map(|(stream, _)| stream).collect()
    }

    /// The regions of the next round, given those of each stream's subscriptions.
    pub(super) fn next(&mut self, streams: impl Iterator<Item: Iterator<Item = u64>> + Clone) -> BTreeSet<u64> {
        if self.starts_pass() {
            let mut seen = BTreeSet::new();
            self.pass = streams.clone().flatten().map(|region| seen.insert(region).then_some(region)).collect();
            self.per_round = (PER_ROUND * MANY / seen.len().max(MANY)).max(PER_ROUND / 4);
        }
        let small = streams.map(|regions| Vec::from_iter(regions.take(SMALL + 1))).filter(|first| first.len() <= SMALL);
        let due = self.pass.drain(..self.pass.len().min(self.per_round)).flatten();
        due.chain(small.flatten().take(PER_ROUND)).collect()
    }
}

#[cfg(test)]
mod tests {
    use std::cell::Cell;

    use super::*;

    #[test]
    fn a_stream_skips_rounds_only_while_it_grows() {
        let mut rounds = Rounds::default();
        let starting = [100, 200, 200].map(|total| {
            [1; 99].into_iter().chain([2]).for_each(|stream| rounds.on_subscribed(stream));
            Vec::from_iter(rounds.take_starting(total))
        });
        assert_eq!(starting, [vec![1], vec![1], vec![]]);
    }

    #[test]
    fn a_large_feed_is_resolved_in_linear_steps_and_does_not_delay_a_small_one() {
        let (mut rounds, mut resolved, steps) = (Rounds::default(), BTreeSet::new(), Cell::new(0));
        let streams = [1..50_000, 0..1].map(|regions| regions.inspect(|_| steps.set(steps.get() + 1)));
        for _ in 0..200 {
            let regions = rounds.next(streams.iter().cloned());
            assert!(regions.contains(&0) && regions.len() <= PER_ROUND / 4 + 1);
            resolved.extend(regions);
        }
        assert_eq!((resolved.len(), rounds.starts_pass()), (50_000, true));
        assert!(steps.get() < 80_000, "{steps:?}");
    }
}
