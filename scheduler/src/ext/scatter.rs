//! `ScatterRegion`: spreads a group of regions, such as those of a new table, evenly over all stores, first the
//! replicas and then the leaders.
//!
//! Clients may add regions one by one, so a group is kept for a while, and balancing skips its regions meanwhile.
//!
//! Owner: [`Cluster`], in memory only. After a failover, a client finds no scatter running and may repeat its request.

use std::collections::{BTreeMap, BTreeSet};

use storage::Engine;

use crate::state::error::counted;
use crate::state::placement::balance_leaders::{is_eligible, may_give, voters};
use crate::state::placement::view::{Store, View};
use crate::state::{Author, Cluster, Decision, Error, OperatorKind, RegionInfo, Result};

/// A group expires this long after its last request, finished or not.
const GROUP_TTL_MS: u64 = 5 * 60 * 1000;
/// The most regions in all groups. Beyond that, the oldest group is dropped.
const MAX_REGIONS: usize = 10_000;

/// Longest name of a group.
const MAX_GROUP_NAME_BYTES: usize = 256;

/// The scatter groups, by name.
#[derive(Debug, Default)]
pub(crate) struct Scatter(BTreeMap<String, Group>);

#[derive(Debug, Default)]
struct Group {
    regions: BTreeSet<u64>,
    /// The regions that may still have to move.
    waiting: BTreeSet<u64>,
    requested_ms: u64,
}

/// Each store's number of the group's replicas and leaders.
type Shares = BTreeMap<u64, (u32, u32)>;

impl<E: Engine> Cluster<E> {
    /// Adds regions to a scatter group. Returns the unknown ones.
    ///
    /// # Errors
    /// A name that is too long.
    pub fn scatter(&mut self, group: &str, regions: &[u64], now_ms: u64) -> Result<Vec<u64>> {
        if group.len() > MAX_GROUP_NAME_BYTES {
            return Err(Error::invalid(format!("a scatter group's name is limited to {MAX_GROUP_NAME_BYTES} bytes")));
        }
        let (known, unknown): (Vec<u64>, Vec<u64>) =
            regions.iter().copied().partition(|region_id| self.regions.get(*region_id).is_some());
        let groups = &mut self.ext.scatter.0;
        if !known.is_empty() {
            let group = groups.entry(group.to_owned()).or_default();
            group.requested_ms = now_ms;
            group.regions.extend(&known);
            group.waiting.extend(&known);
        }
        while groups.len() > 1 && groups.values().map(|group| group.regions.len()).sum::<usize>() > MAX_REGIONS {
            let oldest = groups.iter().min_by_key(|(_, group)| group.requested_ms).map(|(name, _)| name.clone());
            groups.remove(&oldest.unwrap_or_default());
        }
        Ok(unknown)
    }

    /// Whether the region may still have to move for its group.
    pub fn is_scattering(&self, region_id: u64) -> bool {
        self.ext.scatter.0.values().any(|group| group.waiting.contains(&region_id))
    }
}

impl Scatter {
    pub(crate) fn expire(&mut self, now_ms: u64) {
        self.0.retain(|_, group| now_ms.saturating_sub(group.requested_ms) < GROUP_TTL_MS);
    }

    /// Whether the region is in a group.
    pub(crate) fn has(&self, region_id: u64) -> bool {
        self.0.values().any(|group| group.regions.contains(&region_id))
    }

    /// Marks regions as finished.
    pub(crate) fn done(&mut self, regions: &[u64]) {
        for group in self.0.values_mut() {
            group.waiting.retain(|region_id| !regions.contains(region_id));
        }
    }
}

/// Adds the moves that can start now, and returns the finished regions.
pub(super) fn decide(view: &mut View<'_>, decisions: &mut Vec<Decision>) -> Vec<u64> {
    let mut done = Vec::new();
    let groups = &view.ext.scatter;
    for group in groups.0.values().filter(|group| !group.waiting.is_empty()) {
        let mut shares = shares(view, &group.regions);
        for region_id in group.waiting.iter().copied() {
            let region = view.regions.get(region_id);
            if region.is_some_and(|region| !view.is_stable(region, 0)) {
                continue;
            }
            let next_move = region.and_then(|region| Some((region, next_move(view, region, &shares)?)));
            let Some((region, (kind, why))) = next_move else {
                done.push(region_id);
                continue;
            };
            if !kind.added_store().is_some_and(|store_id| view.is_at_incoming_limit(store_id)) {
                view.count_operator(region, kind);
                count(&mut shares, region, kind);
                decisions.push(Decision { region_id, kind, author: Author::Scatter, why });
            }
        }
    }
    done
}

/// The shares once all running operators have finished.
fn shares(view: &View<'_>, regions: &BTreeSet<u64>) -> Shares {
    let mut shares = Shares::new();
    for region in regions.iter().filter_map(|region_id| view.regions.get(*region_id)) {
        region.meta.peers.iter().for_each(|peer| shares.entry(peer.store_id).or_default().0 += 1);
        region.leader.iter().for_each(|leader| shares.entry(leader.store_id).or_default().1 += 1);
        view.operator_of(region).into_iter().for_each(|kind| count(&mut shares, region, kind));
    }
    shares
}

/// Counts an operator as if it were done.
fn count(shares: &mut Shares, region: &RegionInfo, kind: OperatorKind) {
    let has_peer = |store_id: &u64| region.meta.peers.iter().any(|peer| peer.store_id == *store_id);
    if let Some(store_id) = kind.added_store().filter(|store_id| !has_peer(store_id)) {
        shares.entry(store_id).or_default().0 += 1;
    }
    if let Some(store_id) = kind.removed_store().filter(has_peer) {
        shares.entry(store_id).or_default().0 -= 1;
    }
    if let (OperatorKind::TransferLeader { store_id }, Some(leader)) = (kind, region.leader) {
        shares.entry(leader.store_id).or_default().1 -= 1;
        shares.entry(store_id).or_default().1 += 1;
    }
}

/// A move or transfer of the region that evens out the group's shares, with its reason.
fn next_move(view: &View<'_>, region: &RegionInfo, shares: &Shares) -> Option<(OperatorKind, String)> {
    let share = |store: &Store<'_>| shares.get(&store.id).copied().unwrap_or_default();
    let here = region.meta.peers.iter().filter_map(|peer| view.store(peer.store_id));
    let from = here.max_by_key(|store| share(store).0)?;
    let leaving = Some(from.id);
    let is_possible = |store: &&Store<'_>| {
        let is_nearer = view.proximity(region, store, leaving) > view.proximity(region, from, leaving);
        view.obstacle(region, store).is_none() && !is_nearer
    };
    let to = view.stores().filter(is_possible).min_by_key(|store| (share(store).0, store.weight));
    if let Some(to) = to.filter(|to| share(from).0 > share(to).0 + 1) {
        let why = format!(
            "store {} holds {} of its scatter group, store {} holds {}",
            from.id,
            counted(share(from).0, "replica"),
            to.id,
            counted(share(to).0, "replica")
        );
        return Some((OperatorKind::MovePeer { from: from.id, to: to.id }, why));
    }
    let leader = view.store(region.leader?.store_id).filter(|store| may_give(store))?;
    let to = voters(view, region).filter(|store| is_eligible(store)).min_by_key(|store| share(store).1)?;
    let why = || {
        format!(
            "store {} leads {} of its scatter group, store {} leads {}",
            leader.id,
            counted(share(leader).1, "region"),
            to.id,
            counted(share(to).1, "region")
        )
    };
    (share(leader).1 > share(to).1 + 1).then(|| (OperatorKind::TransferLeader { store_id: to.id }, why()))
}
