//! Hot region balancing: moves the leaders of hot regions to the least loaded stores, and splits a region that is too
//! hot for any store.
//!
//! A transfer helps only if the stores' loads differ by more than the region's traffic. Traffic fluctuates, so a margin
//! keeps the leader from moving back after the next heartbeat.

use super::Decision;
use super::balance_leaders::{is_eligible, voters};
use super::view::{Store, View};
use crate::ext::hooks;
use crate::state::{Author, OperatorKind, RegionInfo, ReplicaState};

/// The margin is 1/`TOLERANCE` of the source's traffic.
const TOLERANCE: u64 = 5;
/// A smaller region is not split: its load is on a few keys.
const MIN_SPLIT_KEYS: u64 = 1_000;

/// The next transfer or split of a hot region, if any.
pub(super) fn next(view: &View<'_>) -> Option<Decision> {
    if view.schedule.hot_region_keys == 0 || view.transfers >= view.schedule.leaders_at_a_time {
        return None;
    }
    let mut stores: Vec<&Store<'_>> = view.stores().filter(|store| is_eligible(store)).collect();
    stores.sort_by_key(|store| std::cmp::Reverse(store.traffic));
    let share = stores.iter().map(|store| store.traffic).sum::<u64>() / (stores.len() as u64).max(1);
    stores.into_iter().take_while(|store| store.traffic > share).find_map(|store| {
        let mut hot = view.candidates(store.id, ReplicaState::Leader).filter(|region| view.is_hot(region));
        hot.find_map(|region| {
            let cooler = cooler_leader(view, region, store).map(|to| transfer(region, store, to));
            cooler.or_else(|| should_split(view, region, share).then(|| split(region, share)))
        })
    })
}

/// The store that should lead a hot region instead of this one, if any.
pub(crate) fn cooler_leader<'v>(view: &'v View<'_>, region: &RegionInfo, from: &Store<'_>) -> Option<&'v Store<'v>> {
    if !view.is_stable(region, 0) {
        return None;
    }
    let to = voters(view, region).filter(|store| is_eligible(store)).min_by_key(|store| store.traffic)?;
    let difference = from.traffic.saturating_sub(to.traffic);
    (difference > u64::from(region.traffic) + from.traffic / TOLERANCE).then_some(to)
}

/// Whether the region can be split, and has more traffic than the average store.
fn should_split(view: &View<'_>, region: &RegionInfo, share: u64) -> bool {
    let is_large = region.approximate_keys >= MIN_SPLIT_KEYS;
    let is_due = view.schedule.split_hot_regions && is_large && u64::from(region.traffic) > share;
    is_due && view.is_stable(region, 0) && hooks::may_split_hot(view, region)
}

fn transfer(region: &RegionInfo, from: &Store<'_>, to: &Store<'_>) -> Decision {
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
