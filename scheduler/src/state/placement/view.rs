//! [`View`]: the input of all placement decisions. It shows the stores as if all running operators had finished.

#![deny(clippy::wildcard_enum_match_arm, clippy::match_wildcard_for_single_variants)]

use std::cmp::Ordering;
use std::collections::BTreeMap;

use proto::metapb::{Leadership, NodeState, Peer};
use proto::operatorpb::Schedule;
use storage::Engine;

use super::location::{Location, Proximity};
use super::space::{capacity, is_full};
use super::veto::{Fitness, Veto};
use crate::ext::{Extensions, hooks};
use crate::state::operators::is_joint;
use crate::state::{Cluster, OperatorKind, RegionInfo, RegionTree, ReplicaState, StoreInfo};

/// The most regions that one decision inspects per store and replica state.
pub(super) const CANDIDATES: usize = 100;
/// Balancing pauses while more than 1/`UNMEASURED` of the replicas have an unknown size.
const UNMEASURED: usize = 10;

/// A store's state, from the best to the worst.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Health {
    /// It sends heartbeats.
    Up,
    /// It has missed heartbeats, or has shut down. It keeps its replicas.
    Disconnected,
    /// It is being removed: its replicas move away.
    Offline,
    /// It has been disconnected for too long: its replicas are rebuilt elsewhere.
    Down,
    /// It was removed, and its data with it.
    Tombstone,
}

impl Health {
    fn of(store: &StoreInfo, max_down_ms: u64) -> Self {
        match store.meta.node_state() {
            NodeState::Removed => Self::Tombstone,
            NodeState::Preparing | NodeState::Serving | NodeState::Removing if store.is_down(max_down_ms) => Self::Down,
            NodeState::Removing => Self::Offline,
            NodeState::Preparing | NodeState::Serving if store.is_disconnected() => Self::Disconnected,
            NodeState::Preparing | NodeState::Serving => Self::Up,
        }
    }
}

/// A store, with the load that it will have once the running operators have finished.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Store<'a> {
    pub(crate) id: u64,
    pub(crate) health: Health,
    /// It is heard from, which is known sooner than its health.
    pub(super) is_reporting: bool,
    /// Its free bytes.
    pub(crate) available: u64,
    /// The bytes that it must free before it takes writes again; 0 if it takes them.
    pub(crate) missing: u64,
    /// The bytes of its disk that it may use; 0 if unknown.
    pub(crate) capacity: u64,
    /// Weight of its replicas, see [`weight`], plus `padding`.
    pub(crate) weight: u64,
    /// Makes a store with a smaller disk seem heavier, so that it gets less data.
    pub(super) padding: u64,
    /// Regions that it leads.
    pub(crate) leaders: u64,
    /// Keys read and written per second in those regions.
    pub(crate) traffic: u64,
    /// The administrator's leadership policy, or `Evicted` if the store cannot lead.
    pub(crate) leadership: Leadership,
    /// The administrator has set no leadership policy.
    pub(super) is_balanced: bool,
    pub(crate) is_full: bool,
    /// The regions in which its replica is corrupted.
    pub(super) corrupted: &'a [u64],
    pub(crate) veto: Option<&'static Veto>,
    /// The same, if the store is evicted for no other reason.
    pub(crate) leader_veto: Option<&'static Veto>,
    /// It is up, and no missed leader transfer suggests that it has died since its last heartbeat.
    pub(super) is_responsive: bool,
    /// It is disconnected or removed, so its replicas are assumed not to vote.
    is_absent: bool,
    location: Location<'a>,
    /// The replicas that running operators add to it.
    pub(crate) incoming: u32,
    /// The replicas that running operators remove from it.
    pub(crate) outgoing: u32,
}

impl Store<'_> {
    /// Whether an evicted store may transfer its leaders to it, if only as a last resort.
    pub(crate) fn can_take_leaders(&self) -> bool {
        let is_last_resort = self.leader_veto.is_some_and(|veto| veto.transfer_error.is_none());
        self.is_responsive && (self.leadership != Leadership::Evicted || is_last_resort)
    }

    /// The failure domains that it shares with another store.
    pub(crate) fn proximity_to(&self, other: &Store<'_>) -> Proximity {
        let mut near = Proximity::default();
        self.location.count(other.location, &mut near);
        near
    }

    /// Why only a repair may add replicas to it, if anything may.
    pub(crate) fn replica_veto(&self) -> Option<&'static str> {
        self.veto.filter(|veto| veto.fitness != Fitness::Fit).map(|veto| veto.reason)
    }

    /// Its leadership policy, as the end of a sentence.
    pub(crate) fn leadership_text(&self) -> &'static str {
        match self.leadership {
            Leadership::Balanced => "takes part in leader balancing",
            Leadership::Evicted if self.is_full => "has a full disk and must lead no regions",
            Leadership::Evicted => self.leader_veto.map_or("is set to lead no regions", |veto| veto.reason),
            Leadership::Granted => "is set to lead all its regions",
        }
    }
}

/// A region's weight: its size in MiB, at least 1.
pub(crate) fn weight(region: &RegionInfo) -> u64 {
    u64::from(region.approximate_size).max(1)
}

/// The stores and regions, as if all running operators had finished.
pub(crate) struct View<'a> {
    pub(crate) regions: &'a RegionTree,
    pub(crate) schedule: &'a Schedule,
    /// The configured number of replicas per region.
    pub(crate) replicas: usize,
    /// Whether nearly all region sizes are known. After a start, balancing waits for that, or the first store to report
    /// would seem to hold all the data.
    pub(crate) is_measured: bool,
    stores: BTreeMap<u64, Store<'a>>,
    /// The most free bytes on a store that is up.
    pub(super) most_available: u64,
    /// The running operators, by region.
    busy: BTreeMap<u64, OperatorKind>,
    /// The number of running leader transfers.
    pub(super) transfers: u32,
    pub(crate) ext: &'a Extensions,
    /// The region id at which [`View::candidates`] starts.
    first: u64,
}

impl<E: Engine> Cluster<E> {
    /// The cluster as it is now.
    pub(crate) fn view<'a>(&'a self) -> View<'a> {
        let max_down_ms = self.max_down_ms();
        let (mut replicas, mut unmeasured) = (0, 0);
        let store = |store: &'a StoreInfo| {
            let (id, load) = (store.meta.id, self.regions.load_of(store.meta.id));
            (replicas, unmeasured) = (replicas + load.region_count, unmeasured + load.unmeasured_count);
            let veto = self.veto(store);
            let leader_veto = veto.filter(|_| !is_full(store) && store.meta.leadership() != Leadership::Evicted);
            let seen = Store {
                id,
                health: Health::of(store, max_down_ms),
                is_reporting: hooks::is_reporting(self, id),
                available: self.available_on(store),
                missing: self.missing_on(store),
                capacity: capacity(store),
                weight: load.weight(),
                padding: 0,
                leaders: load.leader_count as u64,
                traffic: load.traffic,
                leadership: if is_full(store) || leader_veto.is_some() {
                    Leadership::Evicted
                } else {
                    store.meta.leadership()
                },
                is_full: is_full(store),
                corrupted: store.corrupted_regions(),
                leader_veto,
                veto,
                is_balanced: store.meta.leadership() == Leadership::Balanced,
                is_responsive: Health::of(store, max_down_ms) == Health::Up && store.may_lead(),
                is_absent: store.is_tombstone() || store.is_disconnected() || store.is_down(max_down_ms),
                location: Location::of(&store.meta, &self.location_labels),
                incoming: 0,
                outgoing: 0,
            };
            (id, seen)
        };
        let stores = BTreeMap::from_iter(self.stores.iter().map(store));
        let available = stores.values().filter(|store| store.health == Health::Up).map(|store| store.available);
        let mut view = View {
            regions: &self.regions,
            schedule: &self.schedule,
            replicas: self.config().max_peer_count as usize,
            is_measured: unmeasured * UNMEASURED <= replicas,
            most_available: available.max().unwrap_or_default(),
            stores,
            busy: BTreeMap::new(),
            transfers: 0,
            ext: &self.ext,
            first: self.cursors.balance,
        };
        for (region_id, operator) in self.operators.running() {
            if let Some(region) = self.regions.get(region_id) {
                view.count_operator(region, operator.kind);
            }
        }
        for (id, padding) in hooks::weight_paddings(&view) {
            view.stores.entry(id).and_modify(|store| (store.weight, store.padding) = (store.weight + padding, padding));
        }
        view
    }
}

impl<'a> View<'a> {
    /// Counts an operator as if it were done.
    pub(crate) fn count_operator(&mut self, region: &RegionInfo, kind: OperatorKind) {
        self.busy.insert(region.id(), kind);
        if self.lacks_quorum(region) || hooks::is_blocked(self.ext, region.id(), kind) {
            return; // The operator cannot make progress, so it must not hold a slot.
        }
        let has_peer = |store_id: u64| region.meta.peers.iter().any(|peer| peer.store_id == store_id);
        if let Some(store) = kind.added_store().and_then(|store_id| self.stores.get_mut(&store_id)) {
            store.incoming += 1;
            store.weight += if has_peer(store.id) { 0 } else { weight(region) };
        }
        if let Some(store) = kind.removed_store().and_then(|store_id| self.stores.get_mut(&store_id)) {
            store.outgoing += 1;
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

    /// Whether the region has a running operator.
    pub(crate) fn is_busy(&self, region: &RegionInfo) -> bool {
        self.busy.contains_key(&region.id())
    }

    /// The region's running operator.
    pub(crate) fn operator_of(&self, region: &RegionInfo) -> Option<OperatorKind> {
        self.busy.get(&region.id()).copied()
    }

    /// All stores.
    pub(crate) fn stores(&self) -> impl Iterator<Item = &Store<'a>> {
        self.stores.values()
    }

    /// One store.
    pub(crate) fn store(&self, store_id: u64) -> Option<&Store<'a>> {
        self.stores.get(&store_id)
    }

    /// A store's health. An unknown store counts as disconnected: it may have yet to register with a rebuilt scheduler.
    pub(crate) fn health(&self, store_id: u64) -> Health {
        self.stores.get(&store_id).map_or(Health::Disconnected, |store| store.health)
    }

    /// Whether too many of the region's voters are on removed stores to leave a majority.
    pub(crate) fn is_majority_removed(&self, region: &RegionInfo) -> bool {
        !region.has_majority(|store_id| self.health(store_id) != Health::Tombstone)
    }

    /// Whether the region can commit nothing until some store returns. After a majority loss, it waits for none.
    pub(crate) fn lacks_quorum(&self, region: &RegionInfo) -> bool {
        let votes = |store_id| self.stores.get(&store_id).is_none_or(|store| !store.is_absent);
        !region.has_majority(votes) && !self.is_majority_removed(region)
    }

    /// Whether a replica may stay on this store.
    pub(crate) fn may_hold(&self, store_id: u64) -> bool {
        self.health(store_id) <= Health::Disconnected
    }

    /// Whether the store is receiving as many replicas as it may at a time.
    pub(crate) fn is_at_incoming_limit(&self, store_id: u64) -> bool {
        self.stores.get(&store_id).is_some_and(|store| store.incoming >= self.schedule.replicas_at_a_time)
    }

    /// Why a store cannot receive a replica of the region.
    pub(crate) fn obstacle(&self, region: &RegionInfo, store: &Store<'_>) -> Option<&'static str> {
        match store.health {
            Health::Up if region.meta.peers.iter().any(|peer| peer.store_id == store.id) => {
                Some("already has a replica")
            }
            Health::Up if !store.has_space_for(region) || self.is_short_of_space(store, weight(region) << 20) => {
                Some("has too little disk space")
            }
            Health::Up => store.replica_veto(),
            Health::Disconnected => Some("is disconnected"),
            Health::Offline => Some("is being removed"),
            Health::Down => Some("is down"),
            Health::Tombstone => Some("was removed"),
        }
    }

    /// The best store for a new replica, which replaces the one on `leaving`, if any. It prefers the lowest proximity,
    /// then a store below its incoming limit, then the lowest weight.
    pub(crate) fn best_target(&self, region: &RegionInfo, leaving: Option<u64>) -> Option<&Store<'a>> {
        // Only a better failure domain is worth the space of a crowded store.
        let near = |store: &Store<'_>| self.proximity(region, store, leaving);
        let is_farther =
            |store: &Store<'_>| leaving.and_then(|id| self.store(id)).is_none_or(|from| near(store) < near(from));
        let places = self.stores.values().filter(|store| self.obstacle(region, store).is_none());
        let places = places.filter(|store| !self.is_crowded(store) || is_farther(store));
        places.min_by_key(|store| (near(store), self.is_at_incoming_limit(store.id), store.weight))
    }

    /// Like [`View::best_target`], for a replica that is missing. A store that works matters more than its failure
    /// domain then, and a vetoed store is better than none.
    pub(crate) fn repair_target(&self, region: &RegionInfo, leaving: Option<u64>) -> Option<&Store<'a>> {
        let free = self.stores().filter(|store| region.meta.peers.iter().all(|peer| peer.store_id != store.id));
        free.filter(|store| self.fitness(region, store.id) != Fitness::Unfit).min_by_key(|store| {
            let near = self.proximity(region, store, leaving);
            let room = (self.is_crowded(store), self.is_at_incoming_limit(store.id));
            (self.repair_rank(region, store.id), near, room, store.weight)
        })
    }

    /// Lower is better. Failed attempts come first, so that a repair tries every possible target in turn.
    pub(crate) fn repair_rank(&self, region: &RegionInfo, store_id: u64) -> (u32, Fitness) {
        (hooks::failed_attempts(self.ext, region.id(), store_id), self.fitness(region, store_id))
    }

    /// How suitable a store is for a missing replica of the region.
    pub(crate) fn fitness(&self, region: &RegionInfo, store_id: u64) -> Fitness {
        let store = self.store(store_id).filter(|store| store.health == Health::Up && store.has_space_for(region));
        let fitness = store.map_or(Fitness::Unfit, |store| store.veto.map_or(Fitness::Fit, |veto| veto.fitness));
        if hooks::is_on_probation(self.ext, store_id) { fitness.max(Fitness::Doubtful) } else { fitness }
    }

    /// Whether too few of the region's voters are on stores where they may stay.
    pub(crate) fn lacks_replica(&self, region: &RegionInfo) -> bool {
        region.voters().filter(|peer| self.may_hold(peer.store_id)).count() < self.replicas
    }

    /// Whether a store is heavier than the mean of its failure domain or, if equal to that, of all stores. A heavier
    /// store counts only if it can spare a region, so that one filled by a single huge region blocks no other.
    pub(crate) fn has_surplus(&self, store: &Store<'_>) -> bool {
        let is_near = |other: &Store<'_>| other.id == store.id || store.proximity_to(other) != Proximity::default();
        let can_give = |other: &Store<'_>| other.weight <= store.weight || self.can_spare_region(other, store.weight);
        let against_mean_of = |others: &dyn Fn(&Store<'_>) -> bool| {
            let fit = || self.stores().filter(|other| other.health == Health::Up && others(other) && can_give(other));
            let (count, sum) = fit().fold((0, 0), |(count, sum), other| (count + 1, sum + other.weight));
            // A store that one more move takes below the mean waits for much fuller ones, or it would get a replica
            // back.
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

    /// Whether the store has a region without which it still weighs at least `rest`.
    fn can_spare_region(&self, store: &Store<'_>, rest: u64) -> bool {
        let mut regions = self.regions.all_on_store(store.id).take(CANDIDATES);
        regions.any(|region| rest + weight(region) <= store.weight)
    }

    /// How many failure domains a replica on `store` shares with the region's other replicas, except the one on
    /// `leaving`. Lower is better.
    pub(crate) fn proximity(&self, region: &RegionInfo, store: &Store<'_>, leaving: Option<u64>) -> Proximity {
        let mut near = Proximity::default();
        if self.schedule.spread_replicas {
            let others = region.meta.peers.iter().map(|peer| peer.store_id);
            let others = others.filter(|other| *other != store.id && Some(*other) != leaving);
            others
                .filter_map(|other| self.store(other))
                .for_each(|other| store.location.count(other.location, &mut near));
        }
        near
    }

    /// A failure domain that this store shares with another replica of the region, for display.
    pub(crate) fn shared_domain(&self, region: &RegionInfo, store: &Store<'_>) -> Option<String> {
        let mut others = region.meta.peers.iter().filter(|peer| peer.store_id != store.id);
        others.find_map(|peer| store.location.shared(self.store(peer.store_id)?.location))
    }

    /// Whether a balancing move should wait, because it would take its target above the mean while a move to a lighter
    /// store is only delayed: that store is busy, or the region for it is not stable. The target would have to give a
    /// replica away again, and might be getting back one that it gave away.
    pub(crate) fn awaits_lighter_store(&self, region: &RegionInfo, from: &Store<'_>, to: &Store<'_>) -> bool {
        let up = || self.stores().filter(|store| store.health == Health::Up);
        let (count, sum) = up().fold((0, 0), |(count, sum), store| (count + 1, sum + store.weight));
        let could_relieve_source_later = |store: &Store<'_>| {
            self.regions.all_on_store(from.id).take(CANDIDATES).any(|other| {
                let near = |store| self.proximity(other, store, Some(from.id));
                let is_delayed = self.is_at_incoming_limit(store.id) || !self.is_stable(other, from.id);
                is_delayed && self.obstacle(other, store).is_none() && near(store) <= near(from)
            })
        };
        (to.weight + weight(region)) * count > sum
            && up()
                .any(|store| store.weight < to.weight && !self.is_crowded(store) && could_relieve_source_later(store))
    }

    /// Whether the region's traffic reaches `hot-region-keys`.
    pub(crate) fn is_hot(&self, region: &RegionInfo) -> bool {
        let limit = self.schedule.hot_region_keys;
        limit > 0 && region.traffic >= limit
    }

    /// Whether the region has a leader and exactly `replicas` peers, all on stores that are up, and no change is in
    /// progress. Only the replica on store `except` may be pending; 0 allows none.
    pub(crate) fn is_stable(&self, region: &RegionInfo, except: u64) -> bool {
        let is_up = |peer: &Peer| self.store(peer.store_id).is_some_and(|store| store.is_responsive);
        let peers = &region.meta.peers;
        region.leader.is_some()
            && !self.is_busy(region)
            && !is_joint(region)
            && peers.len() == self.replicas
            && peers.iter().all(is_up)
            && region.pending_peers.iter().all(|peer| peer.store_id == except)
            && !hooks::is_changing(self.ext, region.id())
    }

    /// Up to [`CANDIDATES`] regions whose replica on this store is in this state. The next round gets others.
    pub(crate) fn candidates(&self, store_id: u64, state: ReplicaState) -> impl Iterator<Item = &'a RegionInfo> {
        let regions = self.regions.with_replica(store_id, state, self.first).take(CANDIDATES);
        regions.filter(|region| !hooks::is_pinned(self.ext, region.id()))
    }
}
