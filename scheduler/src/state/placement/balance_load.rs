//! A few regions may make most of the work. These hot ones are led from the stores with the least to do; one that is too much for any store is split, and
//! its halves are led from different ones.
//!
//! A leadership that moves takes its traffic along. Only if the difference between the two stores is larger than that does anybody gain by it, and traffic
//! goes up and down: so it has to be larger by a good part, or the region would come back with the next report.

use super::super::operators::{Author, OperatorKind};
use super::super::region::{Duty, RegionInfo};
use super::Decision;
use super::balance_leaders::{takes_part, voters};
use super::view::{Store, View};

/// Differences below a fifth are let be.
const TOLERANCE: u64 = 5;
/// A region with fewer keys is not split any more: it is a few of them that are hot.
const FEWEST_KEYS: u64 = 1_000;

/// The next hot region whose leadership is to be handed over, or that is to be split, if there is one.
pub(super) fn next(view: &View<'_>) -> Option<Decision> {
    if view.schedule.hot_region_keys == 0 || view.transfers >= view.schedule.leaders_at_a_time {
        return None;
    }
    let mut stores: Vec<&Store<'_>> = view.stores().filter(|store| takes_part(store)).collect();
    stores.sort_by_key(|store| std::cmp::Reverse(store.traffic));
    let share = stores.iter().map(|store| store.traffic).sum::<u64>() / (stores.len() as u64).max(1);
    stores.into_iter().take_while(|store| store.traffic > share).find_map(|store| {
        let mut hot = view.candidates(store.id, Duty::Leads).filter(|region| view.is_hot(region));
        hot.find_map(|region| {
            let calmer = calmer_leader(view, region, store).map(|to| hand_over(region, store, to));
            calmer.or_else(|| is_too_much(view, region, share).then(|| split(region, share)))
        })
    })
}

/// The store that should lead a hot region instead of this one, if any.
pub(super) fn calmer_leader<'v>(view: &'v View<'_>, region: &RegionInfo, from: &Store<'_>) -> Option<&'v Store<'v>> {
    if !view.is_at_rest(region, 0) {
        return None;
    }
    let to = voters(view, region).filter(|store| takes_part(store)).min_by_key(|store| store.traffic)?;
    let difference = from.traffic.saturating_sub(to.traffic);
    (difference > u64::from(region.traffic) + from.traffic / TOLERANCE).then_some(to)
}

/// Has the region more traffic than all that a store should have, wherever it is led from?
fn is_too_much(view: &View<'_>, region: &RegionInfo, share: u64) -> bool {
    let is_large = region.approximate_keys >= FEWEST_KEYS;
    view.schedule.split_hot_regions && is_large && u64::from(region.traffic) > share && view.is_at_rest(region, 0)
}

fn hand_over(region: &RegionInfo, from: &Store<'_>, to: &Store<'_>) -> Decision {
    Decision {
        region_id: region.id(),
        kind: OperatorKind::TransferLeader { store_id: to.id },
        author: Author::BalanceLoad,
        why: format!(
            "the region is hot ({} keys/s); store {} serves {} keys/s, store {} serves {} keys/s",
            region.traffic, from.id, from.traffic, to.id, to.traffic
        ),
    }
}

fn split(region: &RegionInfo, share: u64) -> Decision {
    Decision {
        region_id: region.id(),
        kind: OperatorKind::Split,
        author: Author::BalanceLoad,
        why: format!("the region is hot ({} keys/s); the average store serves {share} keys/s", region.traffic),
    }
}
