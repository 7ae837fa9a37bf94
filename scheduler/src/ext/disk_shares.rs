//! Makes stores with unequal disks fill in proportion.
//!
//! Region balancing evens out weights. So each store's weight is padded by what its share of the data lacks to the
//! largest share. A scaled weight would not do: balancing relies on a move changing both weights by the region's size.
//!
//! It keeps no state. Invariants: similar disks get no padding, and no move changes a share.

use std::collections::BTreeMap;

use crate::state::placement::labels::MAX_LEVELS;
use crate::state::placement::view::{Store, View};

/// Disks count as equal if they differ by less than 1/`TOLERANCE`.
const TOLERANCE: u64 = 10;

/// The MiB to add to the weight of each store.
pub(super) fn paddings(view: &View<'_>) -> BTreeMap<u64, u64> {
    let stores = Vec::from_iter(view.stores().filter(|store| view.may_hold(store.id) && store.capacity > 0));
    let largest = stores.iter().map(|store| store.capacity).max().unwrap_or_default();
    if stores.iter().all(|store| store.capacity >= largest - largest / TOLERANCE) {
        return BTreeMap::new();
    }
    let total: u64 = stores.iter().map(|store| store.weight).sum();
    let capacity_of = |stores: &[&Store<'_>]| stores.iter().map(|store| u128::from(store.capacity)).sum::<u128>();
    let mut domains = failure_domains(view, &stores);
    domains.sort_by_key(|domain| std::cmp::Reverse(capacity_of(domain)));
    // However large, a domain holds one replica of each region at most. The smaller ones divide the rest.
    let most = u128::from(total) / view.replicas.clamp(1, domains.len()) as u128;
    let (mut data, mut capacity, mut shares) = (u128::from(total), capacity_of(&stores), BTreeMap::new());
    for domain in &domains {
        let own = capacity_of(domain);
        let share = (data.saturating_mul(own) / capacity).min(most);
        shares.extend(domain.iter().map(|store| (store.id, (share * u128::from(store.capacity) / own) as u64)));
        (data, capacity) = (data - share, capacity - own);
    }
    let largest = shares.values().copied().max().unwrap_or_default();
    shares.into_iter().map(|(id, share)| (id, largest - share)).collect()
}

/// The stores by failure domain, at the widest level that has a domain for each replica.
fn failure_domains<'s, 'a>(view: &View<'_>, stores: &[&'s Store<'a>]) -> Vec<Vec<&'s Store<'a>>> {
    let at_level = |level: usize| {
        let mut domains: Vec<Vec<&Store<'_>>> = Vec::new();
        for store in stores {
            match domains.iter_mut().find(|domain| domain[0].proximity_to(store)[level] > 0) {
                Some(domain) => domain.push(store),
                None => domains.push(vec![store]),
            }
        }
        domains
    };
    let mut levels = (0..MAX_LEVELS).filter(|_| view.schedule.spread_replicas).map(at_level);
    let separating = levels.find(|domains| (view.replicas..stores.len()).contains(&domains.len()));
    separating.unwrap_or_else(|| stores.iter().map(|store| vec![*store]).collect())
}
