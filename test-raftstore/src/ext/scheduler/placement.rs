//! Lets the simulated scheduler place replicas and leaders by itself, and inspects its decisions.

use std::collections::BTreeMap;

use proto::metapb::StoreLabel;
use proto::operatorpb::Schedule;
use proto::pdpb::OperatorStatus;
use scheduler::state::{Author, DEFAULT_SCHEDULE, OperatorKind, StoreInfo};

use crate::ext::auto_schedule::Placement;
use crate::sim::SimScheduler;
use crate::sim::world::lock;

impl SimScheduler {
    /// Turns on automatic placement, which waits ten seconds for a store that is down. The stores may be in zones.
    pub fn run_by_itself(&self, has_zones: bool) {
        let mut state = lock(&self.state);
        state.ext.asks_again = true;
        let stores: Vec<u64> = state.cluster.stores().iter().map(|store| store.meta.id).collect();
        for store in stores.into_iter().filter(|_| has_zones) {
            let zone = StoreLabel { key: "zone".to_owned(), value: Placement::zone(store).to_string() };
            state.cluster.change_store(store, &[zone], None).expect("invariant: the store is there");
        }
        let schedule = Schedule { max_store_down_seconds: 10, ..DEFAULT_SCHEDULE };
        state.cluster.put_schedule(schedule).expect("invariant: memory does not fail");
    }

    /// Makes a store's heartbeats report this many free bytes, or plenty.
    pub(crate) fn limit_space(&self, store: u64, bytes: Option<u64>) {
        let scarce = &mut lock(&self.state).ext.scarce_space;
        scarce.remove(&store);
        scarce.extend(bytes.map(|bytes| (store, bytes)));
    }

    /// The stores whose latest heartbeat shows a full disk.
    pub(crate) fn stores_known_as_full(&self) -> Vec<u64> {
        let state = lock(&self.state);
        let is_full = |store: &&StoreInfo| store.stats.as_ref().is_some_and(|stats| stats.available < 1 << 30);
        state.cluster.stores().iter().filter(is_full).map(|store| store.meta.id).collect()
    }

    /// The running operators, by region.
    pub fn running_operators(&self) -> Vec<(u64, OperatorKind)> {
        let state = lock(&self.state);
        let running = state.cluster.operators().filter(|(_, operator)| operator.status == OperatorStatus::Running);
        running.map(|(region_id, operator)| (region_id, operator.kind)).collect()
    }

    /// An operator that another one has replaced, other than the eviction of a leader from a full disk.
    pub fn replaced_operator(&self) -> Option<String> {
        let state = lock(&self.state);
        let is_evicted = |region_id, at_ms| {
            let mut successors = state.cluster.operators().filter(|(id, it)| (*id, it.begun_ms) == (region_id, at_ms));
            successors.any(|(_, it)| it.author == Author::AssignLeaders && it.why.contains("full disk"))
        };
        let replaced = state.cluster.operators().filter(|(_, operator)| operator.status == OperatorStatus::Replace);
        let mut replaced = replaced.filter(|(region_id, operator)| !is_evicted(*region_id, operator.ended_ms));
        replaced.next().map(|(region_id, operator)| format!("region {region_id}: {}", operator.kind))
    }

    /// The stores that have been silent for so long that the scheduler replaces their replicas.
    pub fn unfit_stores(&self) -> Vec<u64> {
        let state = lock(&self.state);
        let limit = state.cluster.schedule().max_store_down_seconds * 1000;
        state.cluster.stores().iter().filter(|store| store.silent_ms() >= limit).map(|store| store.meta.id).collect()
    }

    /// The weight of what each store has, and how many regions it leads.
    pub fn loads(&self) -> BTreeMap<u64, (u64, u64)> {
        let state = lock(&self.state);
        let load = |id: u64| {
            let load = state.cluster.regions().load_of(id);
            (id, (load.weight(), load.leader_count as u64))
        };
        state.cluster.stores().iter().map(|store| load(store.meta.id)).collect()
    }

    /// How many replicas each region should have.
    pub fn wanted_replicas(&self) -> usize {
        lock(&self.state).cluster.config().max_peer_count as usize
    }

    /// The scheduler's explanation of a region's placement.
    pub fn why(&self, region_id: u64, now_ms: u64) -> String {
        lock(&self.state).cluster.explain_region(region_id, now_ms).unwrap_or_default()
    }

    /// Declares a store permanently lost. Returns whether the scheduler accepts that.
    pub fn give_up(&self, store: u64, now_ms: u64) -> bool {
        let mut state = lock(&self.state);
        !state.is_down && state.cluster.declare_store_lost(store, now_ms).is_ok()
    }

    /// Whether a running operator removes a region's peer from this store.
    pub fn is_leaving(&self, region: u64, store: u64) -> bool {
        match self.running_operator(region) {
            Some(OperatorKind::RemovePeer { store_id }) => store_id == store,
            Some(OperatorKind::MovePeer { from, .. }) => from == store,
            _ => false,
        }
    }
}
