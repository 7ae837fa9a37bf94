//! No store has much more data than another: replicas move from the fullest store to the emptiest.
//!
//! A region that is moved takes its weight from one side to the other, so the difference shrinks by twice that. Only if it is larger does anybody gain
//! by it; otherwise the region would come back the next time. Small differences are let be, as every region costs a snapshot.
//!
//! A store that carries no more than its share gives nothing away. The fullest one may be unable to give for a moment, and what the next one gave in its stead would
//! come back as soon as it can. For the same reason a store gives the region that can go to the emptiest place: the emptiest store may have the others already, and what
//! went to a fuller one would have to move on.

use super::super::operators::{Author, OperatorKind};
use super::super::region::{Duty, RegionInfo};
use super::Decision;
use super::repair::better_apart;
use super::view::{Health, Store, View, weight};

/// Differences below a twentieth are not worth a move.
const TOLERANCE: u64 = 20;
/// Of so many regions that could leave a store, the best one does.
const CHOICE: usize = 20;

/// The next replica to move, if there is one.
pub(super) fn next(view: &View<'_>) -> Option<Decision> {
    // lab:begin 3C balance_regions::next  hint="the fullest store first, if it has more than its share: view.has_surplus(). Of its regions the one that can go to the emptiest store; of several, one that lags there, then one that it follows, then one that it leads: view.candidates() has them. Who can take none now need not be compared with"
    let mut stores: Vec<&Store<'_>> = view.stores().filter(|store| store.health == Health::Up).collect();
    stores.sort_by_key(|store| std::cmp::Reverse(store.weight));
    let emptiest = stores.iter().rfind(|store| !view.is_full_of_work(store.id))?.weight;
    stores.retain(|store| gains(store.weight, emptiest, 1) && store.leaving < view.schedule.replicas_at_a_time);
    stores.into_iter().filter(|store| view.has_surplus(store)).find_map(|store| {
        let regions = Duty::ALL.into_iter().flat_map(|duty| view.candidates(store.id, duty));
        let moves = regions.filter_map(|region| Some((region, better_place(view, region, store)?)));
        let best = moves.take(CHOICE).min_by_key(|(_, to)| to.weight);
        best.map(|(region, to)| decision(region, store, to))
    })
    // lab:end
}

/// The store that should have a region's replica instead of this one, if any, provided that this one has more than its share.
pub(super) fn better_place<'v>(view: &'v View<'_>, region: &RegionInfo, from: &Store<'_>) -> Option<&'v Store<'v>> {
    // lab:begin 3C balance_regions::better_place  hint="a region that lacks something has other worries: view.is_at_rest(), and better_apart() if repair is on. Who takes it, view.place_for(), must gain by it, and be no nearer to the other replicas: view.nearness()"
    if !view.is_at_rest(region, from.id) || (view.schedule.repair && better_apart(view, region).is_some()) {
        return None;
    }
    let leaving = Some(from.id);
    let to = view.place_for(region, leaving)?;
    let is_nearer = view.nearness(region, to, leaving) > view.nearness(region, from, leaving);
    (gains(from.weight, to.weight, weight(region)) && !view.is_full_of_work(to.id) && !is_nearer).then_some(to)
    // lab:end
}

/// Are two stores with these weights closer to each other after a region of this weight has moved, and is that worth the work?
pub(super) fn gains(from: u64, to: u64, region: u64) -> bool {
    // lab:begin 3C balance_regions::gains  hint="what happens to the difference when the region moves? It must not be worth moving back; and TOLERANCE"
    let difference = from.saturating_sub(to);
    difference > 2 * region && difference * TOLERANCE > from
    // lab:end
}

fn decision(region: &RegionInfo, from: &Store<'_>, to: &Store<'_>) -> Decision {
    Decision {
        region_id: region.id(),
        kind: OperatorKind::MovePeer { from: from.id, to: to.id },
        author: Author::BalanceRegions,
        why: format!("store {} holds {} MiB, store {} holds {} MiB", from.id, from.weight, to.id, to.weight),
    }
}
