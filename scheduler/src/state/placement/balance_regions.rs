//! Region balancing (project 3C): moves replicas from the stores with the most data to those with the least.
//!
//! A move is made only if the source remains the heavier store, so that the region does not move back (P-BACK). Small
//! differences are tolerated, because every move costs a snapshot.
//!
//! Two more rules avoid needless moves. A store without a surplus is never a source: if it stood in for a heavier store
//! that is busy, it would soon get a replica back. And a source prefers the region with the lightest target, because a
//! replica that went to a heavier target would have to move again.

use super::Decision;
use super::repair::isolation_move;
use super::view::{Health, Store, View, weight};
use crate::state::{Author, OperatorKind, RegionInfo, ReplicaState};

/// A difference of at most 1/`TOLERANCE` of the source's weight is not worth a move.
const TOLERANCE: u64 = 20;

/// The next replica move, or `None` if no move is useful now. The caller adds each move to the view and calls again.
pub(super) fn next(view: &View<'_>) -> Option<Decision> {
    // lab:begin 3C balance_regions::next  hint="one move from the heaviest store that is up, has a surplus, is below its limit of moves and has a movable region; pending replicas go before followers, followers before leaders"
    /// How many movable regions of a store are compared for one decision.
    const CHOICE: usize = 20;
    let mut stores: Vec<&Store<'_>> = view.stores().filter(|store| store.health == Health::Up).collect();
    stores.sort_by_key(|store| std::cmp::Reverse(store.weight));
    let emptiest = stores.iter().rfind(|store| !view.is_at_incoming_limit(store.id))?.weight;
    stores
        .retain(|store| should_balance(store.weight, emptiest, 1) && store.outgoing < view.schedule.replicas_at_a_time);
    stores.into_iter().filter(|store| view.has_surplus(store)).find_map(|store| {
        let regions = ReplicaState::ALL.into_iter().flat_map(|state| view.candidates(store.id, state));
        let moves = regions.filter_map(|region| Some((region, select_target(view, region, store)?)));
        let best = moves.take(CHOICE).min_by_key(|(_, to)| to.weight);
        best.map(|(region, to)| decision(region, store, to))
    })
    // lab:end
}

/// The store to which the replica of `region` on `from` should move, if any. The caller checks that `from` has a
/// surplus.
pub(crate) fn select_target<'v>(view: &'v View<'_>, region: &RegionInfo, from: &Store<'_>) -> Option<&'v Store<'v>> {
    // lab:begin 3C balance_regions::select_target was=balance_regions::better_place  hint="the best target, or None if the region is not stable or is due for repair, or if the target is at its limit of moves, gains nothing or is nearer to the other replicas"
    if !view.is_stable(region, from.id) || (view.schedule.repair && isolation_move(view, region).is_some()) {
        return None;
    }
    let leaving = Some(from.id);
    let to = view.best_target(region, leaving)?;
    let is_nearer = view.proximity(region, to, leaving) > view.proximity(region, from, leaving);
    (should_balance(from.weight, to.weight, weight(region)) && !view.is_at_incoming_limit(to.id) && !is_nearer)
        .then_some(to)
    // lab:end
}

/// Whether it is worth moving a region of weight `region` from a store of weight `from` to a store of weight `to`.
pub(super) fn should_balance(from: u64, to: u64, region: u64) -> bool {
    // lab:begin 3C balance_regions::should_balance was=balance_regions::gains  hint="true if and only if the source is still the heavier store after the move, and the difference before it exceeds 1/TOLERANCE of the source's weight"
    // A move reduces the difference between two stores by twice the region's weight.
    let difference = from.saturating_sub(to);
    difference > 2 * region && difference * TOLERANCE > from
    // lab:end
}

fn decision(region: &RegionInfo, from: &Store<'_>, to: &Store<'_>) -> Decision {
    Decision {
        region_id: region.id(),
        kind: OperatorKind::MovePeer { from: from.id, to: to.id },
        author: Author::BalanceRegions,
        why: from.compare_data(to),
    }
}
