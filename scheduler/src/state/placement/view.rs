//! The cluster as decisions see it: the regions, and of each store how it is and what it will carry when everything that is under way is done.

#![deny(clippy::wildcard_enum_match_arm, clippy::match_wildcard_for_single_variants)]

use std::cmp::Ordering;
use std::collections::BTreeMap;

use proto::healthpb::DiskCondition;
use proto::metapb::{Leadership, NodeState, Peer};
use proto::operatorpb::Schedule;
use storage::Engine;

use super::super::cluster::Cluster;
use super::super::operators::{OperatorKind, is_joint};
use super::super::region::{Duty, RegionInfo};
use super::super::region_tree::RegionTree;
use super::super::stores::StoreInfo;
use super::location::{Location, Nearness};
use super::merge::Merges;
use super::scatter::Scatter;

/// Most regions of a store with the same duty there that are looked at for one decision.
pub(super) const CANDIDATES: usize = 100;
/// Balance goes on while no more than one in so many replicas is of unknown size.
const UNMEASURED: usize = 10;
/// A store takes a replica if that leaves it this many bytes.
const SPARE_BYTES: u64 = 1 << 30;

/// How a store is, from the best to the worst.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Health {
    /// It reports.
    Up,
    /// It has been silent for a moment, or has stopped in order.
    Silent,
    /// It is to leave: its replicas move away.
    Leaving,
    /// It has been silent for too long: its replicas are rebuilt.
    Down,
    /// It was removed, and its data with it.
    Gone,
}

impl Health {
    fn of(store: &StoreInfo, max_down_ms: u64) -> Self {
        match store.meta.node_state() {
            NodeState::Removed => Self::Gone,
            NodeState::Preparing | NodeState::Serving | NodeState::Removing if store.is_down(max_down_ms) => Self::Down,
            NodeState::Removing => Self::Leaving,
            NodeState::Preparing | NodeState::Serving if !store.may_lead() => Self::Silent,
            NodeState::Preparing | NodeState::Serving => Self::Up,
        }
    }
}

/// Room for writes that lasts until a store has reported again, as a rule.
const LAST_BYTES: u64 = 64 << 20;

/// A store, and what it will carry.
#[derive(Clone, Copy, Debug)]
pub(in super::super) struct Store<'a> {
    pub(in super::super) id: u64,
    pub(super) health: Health,
    /// Free bytes, as it has reported.
    available: u64,
    /// Weight of its replicas, see [`weight`].
    pub(super) weight: u64,
    /// Regions that it leads.
    pub(super) leaders: u64,
    /// Keys read and written a second in these.
    pub(super) traffic: u64,
    /// Which regions it is to lead: those that people want it to, or none if it has no room for writes.
    pub(super) leadership: Leadership,
    pub(super) is_full: bool,
    /// It must get no leaders, and the only reason is a slow or hung disk.
    pub(super) is_slow: bool,
    is_hung: bool,
    /// It has stopped or has been silent for long, so its replicas are assumed not to vote.
    is_absent: bool,
    location: Location<'a>,
    /// Replicas on their way to it.
    pub(super) coming: u32,
    /// Replicas on their way from it.
    pub(super) leaving: u32,
}

impl Store<'_> {
    /// Which regions it is to lead, as the end of a sentence.
    pub(super) fn leads(&self) -> &'static str {
        match self.leadership {
            Leadership::Balanced => "takes part in leader balancing",
            Leadership::Evicted if self.is_full => "has a full disk and must lead no regions",
            Leadership::Evicted if self.is_slow => "has a slow or hung disk and gets no leaders",
            Leadership::Evicted => "is set to lead no regions",
            Leadership::Granted => "is set to lead all its regions",
        }
    }
}

/// Does it refuse writes, or will it soon? Then others should lead.
fn is_full(store: &StoreInfo) -> bool {
    store.stats.as_ref().is_some_and(|stats| stats.capacity > 0 && stats.available < LAST_BYTES)
}

/// What a region costs each of its stores, as [`StoreLoad::weight`](super::super::StoreLoad::weight) counts it.
pub(super) fn weight(region: &RegionInfo) -> u64 {
    u64::from(region.approximate_size).max(1)
}

/// See the module.
pub(crate) struct View<'a> {
    pub(super) regions: &'a RegionTree,
    pub(super) schedule: &'a Schedule,
    /// How many replicas of a region are wanted.
    pub(super) replicas: usize,
    /// Are the sizes of nearly all regions known? A scheduler that has just begun has to be told them, and balance waits for that: whoever tells first
    /// would seem to carry everything.
    pub(super) is_measured: bool,
    stores: BTreeMap<u64, Store<'a>>,
    /// What is under way, by region.
    busy: BTreeMap<u64, OperatorKind>,
    /// Leaderships that are being handed over.
    pub(super) transfers: u32,
    pub(super) scatter: &'a Scatter,
    merges: &'a Merges,
    /// Of many regions, those with an id from this one on are looked at.
    first: u64,
}

impl<E: Engine> Cluster<E> {
    /// The cluster as it is now.
    pub(in super::super) fn view<'a>(&'a self) -> View<'a> {
        let max_down_ms = self.max_down_ms();
        let (mut replicas, mut unmeasured) = (0, 0);
        let store = |store: &'a StoreInfo| {
            let (id, load) = (store.meta.id, self.regions.load_of(store.meta.id));
            (replicas, unmeasured) = (replicas + load.region_count, unmeasured + load.unmeasured_count);
            let is_slow = self.has_slow_disk(id) && !is_full(store) && store.meta.leadership() != Leadership::Evicted;
            let seen = Store {
                id,
                health: Health::of(store, max_down_ms),
                available: store.stats.as_ref().map_or(0, |stats| stats.available),
                weight: load.weight(),
                leaders: load.leader_count as u64,
                traffic: load.traffic,
                leadership: if is_full(store) || is_slow { Leadership::Evicted } else { store.meta.leadership() },
                is_full: is_full(store),
                is_slow,
                is_hung: self.disk_condition(id) == DiskCondition::Hung,
                is_absent: store.is_tombstone() || store.is_silent() || store.is_down(max_down_ms),
                location: Location::of(&store.meta, &self.location_labels),
                coming: 0,
                leaving: 0,
            };
            (id, seen)
        };
        let stores = self.stores.iter().map(store).collect();
        let mut view = View {
            regions: &self.regions,
            schedule: &self.schedule,
            replicas: self.config().max_peer_count as usize,
            is_measured: unmeasured * UNMEASURED <= replicas,
            stores,
            busy: BTreeMap::new(),
            transfers: 0,
            scatter: &self.scatter,
            merges: &self.merges,
            first: self.reach.balance,
        };
        for (region_id, operator) in self.operators.running() {
            if let Some(region) = self.regions.get(region_id) {
                view.take_in(region, operator.kind);
            }
        }
        view
    }
}

impl<'a> View<'a> {
    /// Counts an operator as if it were done.
    pub(super) fn take_in(&mut self, region: &RegionInfo, kind: OperatorKind) {
        self.busy.insert(region.id(), kind);
        if self.lacks_quorum(region) {
            return; // The operator cannot make progress, so it must not hold a slot.
        }
        let has_peer = |store_id: u64| region.meta.peers.iter().any(|peer| peer.store_id == store_id);
        if let Some(store) = kind.comes_to().and_then(|store_id| self.stores.get_mut(&store_id)) {
            store.coming += 1;
            store.weight += if has_peer(store.id) { 0 } else { weight(region) };
        }
        if let Some(store) = kind.leaves().and_then(|store_id| self.stores.get_mut(&store_id)) {
            store.leaving += 1;
            store.weight -= if has_peer(store.id) { weight(region).min(store.weight) } else { 0 };
        }
        if let OperatorKind::TransferLeader { store_id } = kind {
            self.transfers += 1;
            let from = region.leader.map_or(0, |leader| leader.store_id);
            if let Some(store) = self.stores.get_mut(&from).filter(|_| from != store_id) {
                store.leaders = store.leaders.saturating_sub(1);
                store.traffic = store.traffic.saturating_sub(region.traffic.into());
                if let Some(store) = self.stores.get_mut(&store_id) {
                    (store.leaders, store.traffic) = (store.leaders + 1, store.traffic + u64::from(region.traffic));
                }
            }
        }
    }

    /// Is something under way for the region?
    pub(super) fn is_busy(&self, region: &RegionInfo) -> bool {
        self.busy.contains_key(&region.id())
    }

    /// That.
    pub(super) fn under_way(&self, region: &RegionInfo) -> Option<OperatorKind> {
        self.busy.get(&region.id()).copied()
    }

    /// All stores.
    pub(super) fn stores(&self) -> impl Iterator<Item = &Store<'a>> {
        self.stores.values()
    }

    /// One store.
    pub(super) fn store(&self, store_id: u64) -> Option<&Store<'a>> {
        self.stores.get(&store_id)
    }

    /// How the store of a peer is. One that nobody knows here has not registered yet, because this scheduler has forgotten it.
    pub(super) fn health(&self, store_id: u64) -> Health {
        self.stores.get(&store_id).map_or(Health::Silent, |store| store.health)
    }

    /// Were most of its voters on stores that are removed? Then it goes on with what the others have, see [`Cluster::give_up_store`].
    pub(super) fn is_given_up(&self, region: &RegionInfo) -> bool {
        !region.has_majority(|store_id| self.health(store_id) != Health::Gone)
    }

    /// Whether the region can commit nothing until some store returns. One that [is given up](Self::is_given_up) needs no quorum.
    pub(super) fn lacks_quorum(&self, region: &RegionInfo) -> bool {
        let votes = |store_id| self.stores.get(&store_id).is_none_or(|store| !store.is_absent);
        !region.has_majority(votes) && !self.is_given_up(region)
    }

    /// Can a replica stay on this store?
    pub(super) fn may_hold(&self, store_id: u64) -> bool {
        self.health(store_id) <= Health::Silent
    }

    /// Has the store as many replicas on their way to it as it may have at a time?
    pub(super) fn is_full_of_work(&self, store_id: u64) -> bool {
        self.stores.get(&store_id).is_some_and(|store| store.coming >= self.schedule.replicas_at_a_time)
    }

    /// What speaks against another replica of a region on a store.
    pub(super) fn obstacle(&self, region: &RegionInfo, store: &Store<'_>) -> Option<&'static str> {
        let needed = SPARE_BYTES.saturating_add(u64::from(region.approximate_size) << 20);
        match store.health {
            Health::Up if region.meta.peers.iter().any(|peer| peer.store_id == store.id) => {
                Some("already has a replica")
            }
            Health::Up if store.available < needed => Some("has too little disk space"),
            Health::Up if store.is_hung => Some("has a hung disk"),
            Health::Up => None,
            Health::Silent => Some("is disconnected"),
            Health::Leaving => Some("is being removed"),
            Health::Down => Some("is down"),
            Health::Gone => Some("was removed"),
        }
    }

    /// The store for another replica of a region, in place of that on store `leaving`, if any: as far from the others as possible, then one that can take it
    /// at once, then the one with the least data.
    pub(in super::super) fn place_for(&self, region: &RegionInfo, leaving: Option<u64>) -> Option<&Store<'a>> {
        let places = self.stores.values().filter(|store| self.obstacle(region, store).is_none());
        places.min_by_key(|store| (self.nearness(region, store, leaving), self.is_full_of_work(store.id), store.weight))
    }

    /// Does a store carry more than its share? Of those that are near to each other the fuller ones give first, also to stores elsewhere. One that is fuller
    /// counts only if it has something to give: the others would wait in vain for a store that a single huge region fills.
    pub(super) fn has_surplus(&self, store: &Store<'_>) -> bool {
        let is_near = |other: &Store<'_>| {
            let mut near = Nearness::default();
            store.location.count(other.location, &mut near);
            other.id == store.id || near != Nearness::default()
        };
        let can_give = |other: &Store<'_>| other.weight <= store.weight || self.keeps_without_one(other, store.weight);
        let against_mean_of = |others: &dyn Fn(&Store<'_>) -> bool| {
            let fit = || self.stores().filter(|other| other.health == Health::Up && others(other) && can_give(other));
            let (count, sum) = fit().fold((0, 0), |(count, sum), other| (count + 1, sum + other.weight));
            // A store that one more move takes below the mean waits for much fuller ones, or it would get a replica back.
            let is_marginal = (sum + 1..sum + count).contains(&(store.weight * count));
            if is_marginal && fit().any(|other| other.weight > store.weight + 1) {
                return Ordering::Less;
            }
            (store.weight * count).cmp(&sum)
        };
        match against_mean_of(&is_near) {
            Ordering::Greater => true,
            Ordering::Equal => against_mean_of(&|_| true) == Ordering::Greater,
            Ordering::Less => false,
        }
    }

    /// Does a store still carry this weight when one of its regions has left, the right one?
    fn keeps_without_one(&self, store: &Store<'_>, rest: u64) -> bool {
        let mut regions = self.regions.all_on_store(store.id).take(CANDIDATES);
        regions.any(|region| rest + weight(region) <= store.weight)
    }

    /// How near a replica on this store is, or would be, to the other ones of a region without that on store `leaving`.
    pub(super) fn nearness(&self, region: &RegionInfo, store: &Store<'_>, leaving: Option<u64>) -> Nearness {
        let mut near = Nearness::default();
        if self.schedule.spread_replicas {
            let others = region.meta.peers.iter().map(|peer| peer.store_id);
            let others = others.filter(|other| *other != store.id && Some(*other) != leaving);
            others
                .filter_map(|other| self.store(other))
                .for_each(|other| store.location.count(other.location, &mut near));
        }
        near
    }

    /// The place that a replica on this store shares with another one of the region, for people.
    pub(super) fn shared_place(&self, region: &RegionInfo, store: &Store<'_>) -> Option<String> {
        let mut others = region.meta.peers.iter().filter(|peer| peer.store_id != store.id);
        others.find_map(|peer| store.location.shared(self.store(peer.store_id)?.location))
    }

    /// Whether a balancing move should wait, because it would take its target above the mean while a move to a lighter
    /// store is only delayed: that store is busy, or the region for it is not at rest. The target would have to give a
    /// replica away again, and might be getting back one that it gave away.
    pub(super) fn awaits_lighter_store(&self, region: &RegionInfo, from: &Store<'_>, to: &Store<'_>) -> bool {
        let up = || self.stores().filter(|store| store.health == Health::Up);
        let (count, sum) = up().fold((0, 0), |(count, sum), store| (count + 1, sum + store.weight));
        let could_relieve_source_later = |store: &Store<'_>| {
            self.regions.all_on_store(from.id).take(CANDIDATES).any(|other| {
                let near = |store| self.nearness(other, store, Some(from.id));
                let is_delayed = self.is_full_of_work(store.id) || !self.is_at_rest(other, from.id);
                is_delayed && self.obstacle(other, store).is_none() && near(store) <= near(from)
            })
        };
        (to.weight + weight(region)) * count > sum
            && up().any(|store| store.weight < to.weight && could_relieve_source_later(store))
    }

    /// Does the region make so much work that it counts where it is led from?
    pub(super) fn is_hot(&self, region: &RegionInfo) -> bool {
        let limit = self.schedule.hot_region_keys;
        limit > 0 && region.traffic >= limit
    }

    /// Has the region what it needs, and nothing under way, so that it can be moved for the sake of balance? `except` is a peer that may lag.
    pub(super) fn is_at_rest(&self, region: &RegionInfo, except: u64) -> bool {
        let is_well = |peer: &Peer| self.health(peer.store_id) == Health::Up;
        let peers = &region.meta.peers;
        region.leader.is_some()
            && !self.is_busy(region)
            && !is_joint(region)
            && peers.len() == self.replicas
            && peers.iter().all(is_well)
            && region.pending_peers.iter().all(|peer| peer.store_id == except)
            && self.merges.of(region.id()).is_none()
    }

    /// Some of the regions of which a store has a peer with this duty, and which balance may move; others with the next look.
    pub(super) fn candidates(&self, store_id: u64, duty: Duty) -> impl Iterator<Item = &'a RegionInfo> {
        let regions = self.regions.on_store(store_id, duty, self.first).take(CANDIDATES);
        regions.filter(|region| !self.scatter.has(region.id()))
    }
}
