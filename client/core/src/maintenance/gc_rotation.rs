//! Which keyspaces the stores' collector visits in a round.
//!
//! Owned by the collector. Invariants: the work of a round is bounded however many keyspaces there are; a keyspace is
//! not visited twice at once; and keyspaces take turns, so one that fails or is held back displaces no other.

use std::collections::BTreeSet;

/// Most collections that start in one round.
const PER_ROUND: usize = 100;
/// Most collections in flight.
const IN_FLIGHT: usize = 1000;

/// The safe point of a keyspace, or of the cluster's API V1 data.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct ScopeSafePoint {
    /// `None` for API V1 data.
    pub keyspace: Option<u32>,
    /// Whether it is a keyspace that follows the cluster's safe point.
    pub is_unified: bool,
    /// The safe point that stores sweep to. All locks below it are resolved.
    pub safe_point: u64,
    /// The safe point that an application has set, or that a keyspace with unified GC has to follow.
    pub target: u64,
}

impl ScopeSafePoint {
    /// Reads a state in the form of [`SafePoints::gc_state`](super::SafePoints::gc_state).
    pub fn of(state: &proto::pdpb::GcState) -> Self {
        let keyspace = state.keyspace_scope.map(|scope| scope.keyspace_id).filter(|id| *id != proto::keyspace::NULL_ID);
        let is_unified = keyspace.is_some() && !state.is_keyspace_level_gc;
        Self { keyspace, is_unified, safe_point: state.gc_safe_point, target: state.txn_safe_point }
    }

    /// Whether a collection may advance it. `is_automatic` says that the stores advance safe points by themselves.
    pub fn is_due(&self, is_automatic: bool) -> bool {
        self.target > self.safe_point || (is_automatic && !self.is_unified)
    }
}

/// Lets keyspaces take turns: at most 100 collections start in a round, and at most 1,000 are in flight.
#[derive(Debug, Default)]
pub struct KeyspaceRotation {
    last_started: Option<u32>,
    in_flight: BTreeSet<u32>,
}

impl KeyspaceRotation {
    /// Chooses the keyspaces of this round from those that are `due`, which are in ascending order.
    pub fn start(&mut self, due: &[u32]) -> Vec<u32> {
        let (had_their_turn, next) = due.split_at(due.partition_point(|id| Some(*id) <= self.last_started));
        let waiting = next.iter().chain(had_their_turn).filter(|id| !self.in_flight.contains(id));
        let started: Vec<u32> = waiting.take(PER_ROUND.min(IN_FLIGHT - self.in_flight.len())).copied().collect();
        self.last_started = started.last().copied().or(self.last_started);
        self.in_flight.extend(&started);
        started
    }

    /// Records that the collection in `keyspace` has ended, with or without success.
    pub fn finish(&mut self, keyspace: u32) {
        self.in_flight.remove(&keyspace);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_thousand_keyspaces_take_ten_rounds_although_one_never_finishes() {
        let (mut rotation, due) = (KeyspaceRotation::default(), Vec::from_iter(0..1000));
        let mut cycle = || {
            let round = |_| {
                let started = rotation.start(&due);
                assert_eq!(started.len(), PER_ROUND);
                started.iter().filter(|id| **id != 7).for_each(|id| rotation.finish(*id));
                started
            };
            (0..10).flat_map(round).collect::<BTreeSet<u32>>()
        };
        assert_eq!(cycle(), due.iter().copied().collect());
        assert_eq!(cycle(), due.iter().copied().filter(|id| *id != 7).collect());
    }

    #[test]
    fn collections_in_flight_are_bounded() {
        let (mut rotation, due) = (KeyspaceRotation::default(), Vec::from_iter(0..5000));
        assert_eq!((0..20).map(|_| rotation.start(&due).len()).sum::<usize>(), IN_FLIGHT);
        rotation.finish(3);
        assert_eq!(rotation.start(&due), [1000]);
    }

    #[test]
    fn a_unified_keyspace_is_due_only_while_it_lags() {
        let due = |is_unified, target, is_automatic| {
            ScopeSafePoint { keyspace: Some(1), is_unified, safe_point: 10, target }.is_due(is_automatic)
        };
        assert!(!due(true, 10, true) && due(true, 11, false));
        assert!(!due(false, 10, false) && due(false, 10, true) && due(false, 11, false));
    }
}
