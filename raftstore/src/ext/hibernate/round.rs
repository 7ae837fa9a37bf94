//! Gives the hibernating peers of a store their turns, a few in each tick.
//!
//! Owner: the router, on the thread that ticks it.

use std::{ops::Bound, sync::Arc};

use storage::Engine;

use crate::batch::{PeerMailbox, Router};

/// The limit on turns in one tick. More peers make the round longer, not a tick more expensive.
const TURNS_OF_A_TICK: u64 = 16;

/// The position in the round-robin over a store's peers.
pub(crate) struct Round {
    /// How many ticks it takes at least.
    shortest: u64,
    /// How many this one takes.
    ticks: u64,
    now: u64,
    /// The region that was last.
    last: u64,
}

impl Round {
    pub(crate) fn new(shortest: u64) -> Self {
        Round { shortest, ticks: shortest, now: 0, last: 0 }
    }

    /// How many of `count` peers have their turn in this tick.
    pub(crate) fn next(&mut self, count: u64) -> u64 {
        if self.now == self.ticks {
            *self = Round { ticks: self.shortest.max(count.div_ceil(TURNS_OF_A_TICK)), ..Round::new(self.shortest) };
        }
        let now = self.now;
        self.now += 1;
        (now + 1) * count / self.ticks - now * count / self.ticks
    }
}

impl<E: Engine> Router<E> {
    /// Records whether a peer hibernates. Only its poller may call this.
    pub fn set_asleep(&self, region_id: u64, mailbox: &Arc<PeerMailbox<E>>, asleep: bool) {
        match (mailbox.set_asleep(asleep), asleep) {
            (false, _) => {}
            (true, true) => drop(self.awake().remove(&region_id)),
            (true, false) => drop(self.awake().insert(region_id, mailbox.clone())),
        }
    }
}

/// Adds the hibernating peers whose turn it is in this tick.
pub(crate) fn add_turns<E: Engine>(router: &Router<E>, due: &mut Vec<Arc<PeerMailbox<E>>>) {
    let (peers, mut round) = (router.peers(), router.ext().round.lock());
    let round = round.as_mut().expect("invariant: the lock is not poisoned");
    let count = round.next(peers.len() as u64) as usize;
    let turn = (Bound::Excluded(round.last), Bound::Unbounded);
    for (region_id, mailbox) in peers.range(turn).take(count) {
        round.last = *region_id;
        if mailbox.is_asleep() {
            due.push(mailbox.clone());
        }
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
