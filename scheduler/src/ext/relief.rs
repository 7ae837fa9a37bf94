//! Moves replicas off a store that is up, but gets no new ones: at once if its disk is filling up, and after
//! `max-store-down-seconds` if its disk stays slow or its links stay broken.
//!
//! Owner: the [`Cluster`], in memory; the next scheduler leader measures again. Invariants: a target would need no
//! relief itself after the move, and no move brings a region's replicas closer together.

use std::collections::BTreeMap;

use storage::Engine;

use super::health::TICK_MS;
use crate::state::placement::balance_leaders::voters;
use crate::state::placement::view::{Health, Store, View, weight};
use crate::state::{Author, Cluster, Decision, OperatorKind, RegionInfo, ReplicaState};

/// For how many milliseconds each store's disk or links have been faulty without a break.
#[derive(Debug, Default)]
pub(super) struct FaultTimes(BTreeMap<u64, u64>);

impl<E: Engine> Cluster<E> {
    /// Called at every tick of the health model.
    pub(super) fn tick_relief(&mut self) {
        let ids = self.stores.iter().map(|store| store.meta.id);
        let faulty =
            ids.filter(|id| self.is_reporting(*id) && self.disk_veto(*id).or(self.network_veto(*id)).is_some());
        let times = faulty.map(|id| (id, self.ext.fault_times.0.get(&id).unwrap_or(&0) + TICK_MS));
        self.ext.fault_times.0 = times.collect();
    }
}

/// Why a store's replicas should leave it, as the end of a sentence.
pub(super) fn reason(view: &View<'_>, store: &Store<'_>) -> Option<&'static str> {
    let faulty_seconds = view.ext.fault_times.0.get(&store.id).map_or(0, |time_ms| time_ms / 1000);
    match store.health {
        Health::Up if view.is_short_of_space(store, 0) => Some("is short of disk space"),
        Health::Up if faulty_seconds >= view.schedule.max_store_down_seconds => store.replica_veto(),
        _ => None,
    }
}

/// The best store for the replica on `from`, even if it is busy with other moves.
pub(super) fn target<'v>(view: &'v View<'_>, region: &RegionInfo, from: &Store<'_>) -> Option<&'v Store<'v>> {
    let near = |store: &Store<'_>| view.proximity(region, store, Some(from.id));
    let is_possible = |store: &&Store<'_>| {
        // Its last heartbeat does not show the replicas that are on their way.
        let incoming_bytes = (weight(region) << 20).saturating_mul(u64::from(store.incoming) + 1);
        store.health == Health::Up
            && store.has_space_for(region)
            && !view.is_short_of_space(store, incoming_bytes)
            && store.replica_veto().is_none()
            && region.meta.peers.iter().all(|peer| peer.store_id != store.id)
            && near(store) <= near(from)
    };
    let rank =
        |store: &&Store<'_>| (near(store), view.is_crowded(store), view.is_at_incoming_limit(store.id), store.weight);
    view.stores().filter(is_possible).min_by_key(rank)
}

/// Adds this round's moves.
pub(super) fn decide(view: &mut View<'_>, decisions: &mut Vec<Decision>) {
    while let Some((region, decision)) = next(view) {
        view.count_operator(region, decision.kind);
        decisions.push(decision);
    }
}

fn next<'a>(view: &View<'a>) -> Option<(&'a RegionInfo, Decision)> {
    let mut sources = view.stores().filter(|_| view.schedule.balance_regions);
    // A full leader may be unable to generate the snapshot, so its eviction goes first.
    let awaits_eviction = |region: &RegionInfo| {
        let leader = region.leader.and_then(|leader| view.store(leader.store_id));
        leader.is_some_and(|store| store.is_full) && voters(view, region).any(|store| store.can_take_leaders())
    };
    sources.find_map(|from| {
        let why = format!("store {} {}", from.id, reason(view, from)?);
        let regions = ReplicaState::ALL.into_iter().flat_map(|state| view.candidates(from.id, state));
        let mut movable = regions.filter(|region| view.is_stable(region, from.id) && !awaits_eviction(region));
        let (region, to) = movable.find_map(|region| {
            Some((region, target(view, region, from).filter(|to| !view.is_at_incoming_limit(to.id))?))
        })?;
        let kind = OperatorKind::MovePeer { from: from.id, to: to.id };
        Some((region, Decision { region_id: region.id(), kind, author: Author::BalanceRegions, why }))
    })
}
