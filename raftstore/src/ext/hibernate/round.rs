//! The way around all peers of a store, a few in each tick: those that sleep get no other tick.
//!
//! Owner: the router, for whoever ticks.

/// The most peers that have their turn in one tick. With more of them the round takes longer, and those that sleep cost no more.
const TURNS_OF_A_TICK: u64 = 16;

/// See the module.
pub(super) struct Round {
    /// How many ticks it takes at least.
    shortest: u64,
    /// How many this one takes.
    ticks: u64,
    now: u64,
    /// The region that was last.
    pub(super) last: u64,
}

impl Round {
    pub(super) fn new(shortest: u64) -> Self {
        Round { shortest, ticks: shortest, now: 0, last: 0 }
    }

    /// How many of `count` peers have their turn in this tick.
    pub(super) fn next(&mut self, count: u64) -> u64 {
        if self.now == self.ticks {
            *self = Round { ticks: self.shortest.max(count.div_ceil(TURNS_OF_A_TICK)), ..Round::new(self.shortest) };
        }
        let now = self.now;
        self.now += 1;
        (now + 1) * count / self.ticks - now * count / self.ticks
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The turns of each tick of the second round.
    fn turns(count: u64) -> Vec<u64> {
        let mut round = Round::new(200);
        (0..200).for_each(|_| _ = round.next(count));
        let mut turns = vec![round.next(count)];
        turns.extend((1..round.ticks).map(|_| round.next(count)));
        turns
    }

    #[test]
    fn everybody_has_one_turn_in_a_round_which_grows_with_their_number() {
        for (count, ticks) in [(0, 200), (3, 200), (3_200, 200), (3_201, 201), (100_000, 6_250)] {
            let turns = turns(count);
            assert_eq!((turns.len(), turns.iter().sum::<u64>()), (ticks, count));
            assert!(turns.iter().all(|turns| *turns <= TURNS_OF_A_TICK));
        }
    }
}
