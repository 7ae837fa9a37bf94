//! Regions that belong together, such as those of a new table, are spread over all stores when a client asks for it (`ScatterRegion`): their replicas first, then
//! their leaders, by number.
//!
//! Clients may ask for one region after the other, so it is remembered for a while which regions a group has. Balance makes room with others meanwhile, and leaves
//! these where they are. Only in memory: with another scheduler a client
//! finds nothing under way any more, and may ask again.

use std::collections::{BTreeMap, BTreeSet};

use storage::Engine;

use super::super::cluster::Cluster;
use super::super::error::{Error, Result, counted};
use super::super::operators::{Author, OperatorKind};
use super::super::region::RegionInfo;
use super::Decision;
use super::balance_leaders::{takes_part, voters};
use super::view::{Store, View};

/// A group is forgotten when nobody has added to it for so long, and what is not done by then is given up.
const PATIENCE_MS: u64 = 5 * 60 * 1000;
/// Most regions of all groups; past that, the oldest group goes.
const MOST_REGIONS: usize = 10_000;

/// Longest name of a group.
const MAX_GROUP_NAME_BYTES: usize = 256;

/// See the module.
#[derive(Debug, Default)]
pub(in super::super) struct Scatter(BTreeMap<String, Group>);

#[derive(Debug, Default)]
struct Group {
    regions: BTreeSet<u64>,
    /// Those that are not where they should be yet, as far as anybody has looked.
    waiting: BTreeSet<u64>,
    asked_ms: u64,
}

/// What each store has of a group: replicas, and leaderships.
type Shares = BTreeMap<u64, (u32, u32)>;

impl<E: Engine> Cluster<E> {
    /// Has regions spread over all stores, together with those that were spread for the same group lately. Returns those that are not known.
    ///
    /// # Errors
    /// A name that is too long.
    pub fn scatter(&mut self, group: &str, regions: &[u64], now_ms: u64) -> Result<Vec<u64>> {
        if group.len() > MAX_GROUP_NAME_BYTES {
            return Err(Error::invalid(format!("a scatter group's name is limited to {MAX_GROUP_NAME_BYTES} bytes")));
        }
        let (known, unknown): (Vec<u64>, Vec<u64>) =
            regions.iter().copied().partition(|region_id| self.regions.get(*region_id).is_some());
        let groups = &mut self.scatter.0;
        if !known.is_empty() {
            let group = groups.entry(group.to_owned()).or_default();
            group.asked_ms = now_ms;
            group.regions.extend(&known);
            group.waiting.extend(&known);
        }
        while groups.len() > 1 && groups.values().map(|group| group.regions.len()).sum::<usize>() > MOST_REGIONS {
            let oldest = groups.iter().min_by_key(|(_, group)| group.asked_ms).map(|(name, _)| name.clone());
            groups.remove(&oldest.unwrap_or_default());
        }
        Ok(unknown)
    }

    /// Is the region still to be moved for the sake of its group?
    pub fn is_scattering(&self, region_id: u64) -> bool {
        self.scatter.0.values().any(|group| group.waiting.contains(&region_id))
    }
}

impl Scatter {
    pub(super) fn forget_old(&mut self, now_ms: u64) {
        self.0.retain(|_, group| now_ms.saturating_sub(group.asked_ms) < PATIENCE_MS);
    }

    /// Was the region spread lately, or is it to be?
    pub(super) fn has(&self, region_id: u64) -> bool {
        self.0.values().any(|group| group.regions.contains(&region_id))
    }

    /// These regions are where they should be, or gone.
    pub(super) fn done(&mut self, regions: &[u64]) {
        for group in self.0.values_mut() {
            group.waiting.retain(|region_id| !regions.contains(region_id));
        }
    }
}

/// What can be done now for all groups. The second list has the regions for which nothing is left to do.
pub(super) fn decide(view: &mut View<'_>) -> (Vec<Decision>, Vec<u64>) {
    let (mut decisions, mut done) = (Vec::new(), Vec::new());
    let groups = view.scatter;
    for group in groups.0.values().filter(|group| !group.waiting.is_empty()) {
        let mut shares = shares(view, &group.regions);
        for region_id in group.waiting.iter().copied() {
            let region = view.regions.get(region_id);
            if region.is_some_and(|region| !view.is_at_rest(region, 0)) {
                continue;
            }
            let better = region.and_then(|region| Some((region, better(view, region, &shares)?)));
            let Some((region, (kind, why))) = better else {
                done.push(region_id);
                continue;
            };
            if !kind.comes_to().is_some_and(|store_id| view.is_full_of_work(store_id)) {
                view.take_in(region, kind);
                count(&mut shares, region, kind);
                decisions.push(Decision { region_id, kind, author: Author::Scatter, why });
            }
        }
    }
    (decisions, done)
}

/// With everything that is under way done.
fn shares(view: &View<'_>, regions: &BTreeSet<u64>) -> Shares {
    let mut shares = Shares::new();
    for region in regions.iter().filter_map(|region_id| view.regions.get(*region_id)) {
        region.meta.peers.iter().for_each(|peer| shares.entry(peer.store_id).or_default().0 += 1);
        region.leader.iter().for_each(|leader| shares.entry(leader.store_id).or_default().1 += 1);
        view.under_way(region).into_iter().for_each(|kind| count(&mut shares, region, kind));
    }
    shares
}

/// Counts an operator as if it were done.
fn count(shares: &mut Shares, region: &RegionInfo, kind: OperatorKind) {
    let has_peer = |store_id: &u64| region.meta.peers.iter().any(|peer| peer.store_id == *store_id);
    if let Some(store_id) = kind.comes_to().filter(|store_id| !has_peer(store_id)) {
        shares.entry(store_id).or_default().0 += 1;
    }
    if let Some(store_id) = kind.leaves().filter(has_peer) {
        shares.entry(store_id).or_default().0 -= 1;
    }
    if let (OperatorKind::TransferLeader { store_id }, Some(leader)) = (kind, region.leader) {
        shares.entry(leader.store_id).or_default().1 -= 1;
        shares.entry(store_id).or_default().1 += 1;
    }
}

/// What brings a region's stores closer to equal shares of the group, if anything does.
fn better(view: &View<'_>, region: &RegionInfo, shares: &Shares) -> Option<(OperatorKind, String)> {
    let share = |store: &Store<'_>| shares.get(&store.id).copied().unwrap_or_default();
    let here = region.meta.peers.iter().filter_map(|peer| view.store(peer.store_id));
    let from = here.max_by_key(|store| share(store).0)?;
    let leaving = Some(from.id);
    let is_possible = |store: &&Store<'_>| {
        let is_nearer = view.nearness(region, store, leaving) > view.nearness(region, from, leaving);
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
    let leader = view.store(region.leader?.store_id).filter(|store| takes_part(store))?;
    let to = voters(view, region).filter(|store| takes_part(store)).min_by_key(|store| share(store).1)?;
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
