//! Moves replicas off a store that is up, but gets no new ones: at once if its disk is filling up, and after
//! `max-store-down-seconds` if its disk stays slow or its links stay broken.
//!
//! Owner: the [`Cluster`], in memory; the next scheduler leader measures again. Invariants: a target would need no
//! relief itself after the move, and no move brings a region's replicas closer together.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use proto::operatorpb::Schedule;
use storage::Engine;

use super::health::TICK_MS;
use super::shortages::{self, Urgency};
use crate::state::placement::balance_leaders::voters;
use crate::state::placement::view::{Health, Store, View, weight};
use crate::state::{Author, Cluster, Decision, OperatorKind, RegionInfo, ReplicaState};

/// How often the wait for a store's relief may quadruple.
const MAX_BACKOFFS: u32 = 4;

/// The faults of the stores' disks and links, by store.
#[derive(Debug, Default)]
pub(super) struct FaultTimes(BTreeMap<u64, FaultTime>);

#[derive(Debug, Default)]
struct FaultTime {
    /// For how long the store has been faulty without a break.
    lasted_ms: u64,
    /// Its earlier faults that led to relief. A fault may only show under load, and so return with the replicas.
    earlier: u32,
}

impl FaultTime {
    fn is_due(&self, schedule: &Schedule) -> bool {
        self.lasted_ms / 1000 >= schedule.max_store_down_seconds << (2 * self.earlier.min(MAX_BACKOFFS))
    }
}

impl<E: Engine> Cluster<E> {
    /// Called at every tick of the health model.
    pub(super) fn tick_relief(&mut self) {
        for id in self.stores.iter().map(|store| store.meta.id) {
            let is_faulty = self.is_reporting(id) && self.disk_veto(id).or(self.network_veto(id)).is_some();
            let time = self.ext.fault_times.0.entry(id).or_default();
            time.earlier += u32::from(!is_faulty && time.is_due(&self.schedule));
            time.lasted_ms = if is_faulty { time.lasted_ms + TICK_MS } else { 0 };
        }
    }
}

/// Why a store's replicas should leave it, as the end of a sentence.
pub(super) fn reason(view: &View<'_>, store: &Store<'_>) -> Option<&'static str> {
    let has_lasting_fault = view.ext.fault_times.0.get(&store.id).is_some_and(|time| time.is_due(view.schedule));
    match store.health {
        Health::Up if view.is_short_of_space(store, 0) => Some("is short of disk space"),
        Health::Up if has_lasting_fault => store.replica_veto(),
        _ => None,
    }
}

/// The best store for the replica on `from`, even if it is busy with other moves.
pub(super) fn target<'v>(view: &'v View<'_>, region: &RegionInfo, from: &Store<'_>) -> Option<&'v Store<'v>> {
    let near = |store: &Store<'_>| view.proximity(region, store, Some(from.id));
    let is_possible = |store: &&Store<'_>| {
        // Its last heartbeat does not show the replicas that are on their way.
        let incoming_bytes = (weight(region) << 20).saturating_mul(u64::from(store.incoming) + 1);
        view.obstacle(region, store).is_none()
            && !view.is_short_of_space(store, incoming_bytes)
            && near(store) <= near(from)
    };
    let rank =
        |store: &&Store<'_>| (near(store), view.is_crowded(store), view.is_at_incoming_limit(store.id), store.weight);
    view.stores().filter(is_possible).min_by_key(rank)
}

/// Adds this round's moves.
pub(super) fn decide(view: &mut View<'_>, decisions: &mut Vec<Decision>) {
    let needed = shortages::needed_stores(view);
    while let Some((region, decision)) = next(view, &needed) {
        view.count_operator(region, decision.kind);
        decisions.push(decision);
    }
}

fn next<'a>(view: &View<'a>, needed: &BTreeSet<u64>) -> Option<(&'a RegionInfo, Decision)> {
    let sources = view.stores().filter(|_| view.schedule.balance_regions);
    let sources =
        sources.filter_map(|from| reason(view, from).map(|why| (shortages::rank(view, needed, from), from, why)));
    let mut sources = Vec::from_iter(sources);
    sources.sort_by_key(|(rank, ..)| *rank);
    // A less urgent store gets no move, even if a slot is free: it would use up a region that a more urgent one needs.
    let &((most_urgent, _), ..) = sources.iter().find(|(_, from, _)| moves(view, from).next().is_some())?;
    // A full leader may be unable to generate the snapshot, so its eviction goes first.
    let awaits_eviction = |region: &RegionInfo| {
        let leader = region.leader.and_then(|leader| view.store(leader.store_id));
        leader.is_some_and(|store| store.is_full) && voters(view, region).any(|store| store.can_take_leaders())
    };
    sources
        .retain(|((urgency, _), from, _)| *urgency == most_urgent && from.outgoing < view.schedule.replicas_at_a_time);
    sources.into_iter().find_map(|((urgency, _), from, reason)| {
        let mut possible = moves(view, from).filter(|(region, to)| {
            !view.is_busy(region) && !awaits_eviction(region) && !view.is_at_incoming_limit(to.id)
        });
        let (region, to) = match urgency {
            Urgency::Ordinary => possible.next(),
            Urgency::BlocksWrites | Urgency::Unconfirmed => possible.min_by_key(|(region, _)| Reverse(weight(region))),
        }?;
        let (kind, why) = (OperatorKind::MovePeer { from: from.id, to: to.id }, format!("store {} {reason}", from.id));
        Some((region, Decision { region_id: region.id(), kind, author: Author::BalanceRegions, why }))
    })
}

/// The replicas that could leave a store now or after their current operator, each with its target.
fn moves<'a, 'v>(view: &'v View<'a>, from: &'v Store<'_>) -> impl Iterator<Item = (&'a RegionInfo, &'v Store<'v>)> {
    let regions = ReplicaState::ALL.into_iter().flat_map(|state| view.candidates(from.id, state));
    let regions = regions.filter(|region| view.is_stable(region, from.id) || view.is_busy(region));
    regions.filter_map(|region| Some((region, target(view, region, from)?)))
}
