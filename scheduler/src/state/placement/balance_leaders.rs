//! No store leads many more regions than another, as whoever leads has most of the work.
//!
//! Whoever leads the fewest takes first. A new store has few regions, and nobody would find them among all those that the others lead.
//!
//! Hot regions are led where there is least to do, whatever the numbers say; the others make up for it.

use proto::metapb::{Leadership, Peer, PeerRole};

use super::super::error::counted;
use super::super::operators::{Author, OperatorKind};
use super::super::region::{Duty, RegionInfo};
use super::Decision;
use super::view::{Health, Store, View};

/// Differences below a twentieth are let be.
const TOLERANCE: u64 = 20;

/// The next leadership to hand over, if there is one.
pub(super) fn next(view: &View<'_>) -> Option<Decision> {
    if view.transfers >= view.schedule.leaders_at_a_time {
        return None;
    }
    let mut stores: Vec<&Store<'_>> = view.stores().filter(|store| takes_part(store)).collect();
    stores.sort_by_key(|store| store.leaders);
    let most = stores.last()?.leaders;
    stores.into_iter().take_while(|store| gains(most, store.leaders)).find_map(|store| {
        let moves = view.candidates(store.id, Duty::Follows).filter_map(|region| {
            let from = view.store(region.leader?.store_id)?;
            Some((region, from, better_leader(view, region, from)?))
        });
        let best = moves.max_by_key(|(_, from, _)| from.leaders);
        best.map(|(region, from, to)| decision(region, from, to))
    })
}

/// Is it for balance to say what the store leads?
pub(super) fn takes_part(store: &Store<'_>) -> bool {
    store.health == Health::Up && store.leadership == Leadership::Balanced
}

/// The store that should lead a region instead of this one, if any.
pub(super) fn better_leader<'v>(view: &'v View<'_>, region: &RegionInfo, from: &Store<'_>) -> Option<&'v Store<'v>> {
    if !view.is_at_rest(region, 0) || view.is_hot(region) || !takes_part(from) {
        return None;
    }
    let to = voters(view, region).filter(|store| takes_part(store)).min_by_key(|store| store.leaders)?;
    gains(from.leaders, to.leaders).then_some(to)
}

/// The stores that could lead a region.
pub(super) fn voters<'v>(view: &'v View<'_>, region: &RegionInfo) -> impl Iterator<Item = &'v Store<'v>> {
    let voters = region.meta.peers.iter().filter(|peer| peer.role() == PeerRole::Voter);
    voters.filter_map(|Peer { store_id, .. }| view.store(*store_id))
}

/// Is the difference smaller after one leadership has moved, and worth it?
fn gains(from: u64, to: u64) -> bool {
    let difference = from.saturating_sub(to);
    difference > 1 && difference * TOLERANCE > from
}

fn decision(region: &RegionInfo, from: &Store<'_>, to: &Store<'_>) -> Decision {
    Decision {
        region_id: region.id(),
        kind: OperatorKind::TransferLeader { store_id: to.id },
        author: Author::BalanceLeaders,
        why: format!(
            "store {} leads {}, store {} leads {}",
            from.id,
            counted(from.leaders, "region"),
            to.id,
            counted(to.leaders, "region")
        ),
    }
}
