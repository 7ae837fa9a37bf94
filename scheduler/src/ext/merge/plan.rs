//! The next step of a merge, as a function of the two regions and the cluster's view. It holds for requested and
//! automatic merges alike; which regions are small enough is decided in [`super::search`].

use std::collections::BTreeSet;

use bytes::Bytes;
use proto::merge::{boundary_obstacle, obstacle, reserved_boundary};
use proto::metapb::PeerRole;
use storage::Engine;

use crate::state::operators::is_joint;
use crate::state::placement::location::Proximity;
use crate::state::placement::repair::state;
use crate::state::placement::view::{Health, Store, View};
use crate::state::{Cluster, OperatorKind, RegionInfo, Result};

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Plan {
    /// The source's leader can be told to merge.
    Merge,
    /// One of the source's replicas has to move first.
    Move(OperatorKind),
    Wait(String),
    Impossible(String),
}

/// What clients have asked for that keeps regions apart.
pub(super) struct Rules {
    pub(super) is_paused: bool,
    label_bounds: BTreeSet<Bytes>,
}

impl<E: Engine> Cluster<E> {
    pub(super) fn merge_rules(&self, now_ms: u64) -> Result<Rules> {
        let label_bounds = self.label_rules()?.iter().flat_map(|rule| rule.bounds()).cloned().collect();
        Ok(Rules { is_paused: self.are_merges_paused(now_ms)?, label_bounds })
    }

    pub(super) fn plan_merge(&self, view: &View<'_>, rules: &Rules, source: &RegionInfo, target: &RegionInfo) -> Plan {
        if let Some(reason) = self.reason_to_keep_apart(rules, source, target) {
            return Plan::Impossible(reason.to_owned());
        }
        let both = [source, target];
        let mut replicas =
            both.iter().flat_map(|region| region.meta.peers.iter().map(|peer| (region.id(), peer.store_id)));
        let unfit = replicas.find_map(|(id, store_id)| Some((store_id, self.replica_obstacle(view, id, store_id)?)));
        if let Some((store_id, reason)) = unfit {
            return Plan::Impossible(format!("every replica must take part, but store {store_id} {reason}"));
        }
        for region in both {
            let what = match region {
                _ if view.is_busy(region) => "has a running operator",
                _ if region.leader.is_none() => "has no known leader",
                _ if is_joint(region) => "is in a joint configuration",
                _ if !region.pending_peers.is_empty() || !region.down_peers.is_empty() => "has a lagging replica",
                _ => continue,
            };
            return Plan::Wait(format!("region {} {what}", region.id()));
        }
        match obstacle(&source.meta, &target.meta) {
            None => Plan::Merge,
            Some(reason) => align(view, source, target, self.ext.merges.sizes.is_empty(source.id()))
                .unwrap_or_else(|| Plan::Impossible(reason.to_owned())),
        }
    }

    /// Why a store's replica of a region could not apply the entries of a merge.
    fn replica_obstacle(&self, view: &View<'_>, region_id: u64, store_id: u64) -> Option<&'static str> {
        if view.health(store_id) != Health::Up {
            return Some(state(view.health(store_id)));
        }
        // The source would stay frozen until that disk has caught up.
        if let Some(veto) = self.disk_veto(store_id) {
            return Some(veto.reason);
        }
        let stats = self.stores.get(store_id).ok()?.stats.as_ref()?;
        // `available` is 0 on an almost full disk too, which still takes entries.
        if stats.is_busy {
            return Some("has a full disk");
        }
        stats.damaged_regions_id.contains(&region_id).then_some("has a corrupted replica")
    }

    pub(super) fn reason_to_keep_apart(
        &self,
        rules: &Rules,
        source: &RegionInfo,
        target: &RegionInfo,
    ) -> Option<&'static str> {
        let boundary = (&source.meta.start_key).max(&target.meta.start_key);
        boundary_obstacle(&source.meta, &target.meta).or(match () {
            () if *boundary == reserved_boundary() => {
                Some("the last region is reserved, because the official raw client cannot scan it")
            }
            () if rules.is_paused => Some("a client has paused merges (checker/merge of the scheduler's HTTP API)"),
            () if rules.label_bounds.contains(boundary) => Some("a region label rule needs their boundary"),
            () if [source, target].iter().any(|region| self.ext.keyspaces.claims(&region.meta)) => {
                Some("one of them is about to be assigned to a keyspace")
            }
            () => None,
        })
    }
}

/// The next move that brings the source to the target's stores; `None` if it is there.
fn align(view: &View<'_>, source: &RegionInfo, target: &RegionInfo, is_empty: bool) -> Option<Plan> {
    let mut peers = source.meta.peers.iter().chain(&target.meta.peers);
    if source.meta.peers.len() != target.meta.peers.len() || peers.any(|peer| peer.role() != PeerRole::Voter) {
        let reason = "they differ in their number of replicas or in their learners; add or remove peers first";
        return Some(Plan::Impossible(reason.to_owned()));
    }
    if crowding(view, target) > crowding(view, source) {
        let reason = "the target's replicas are spread over fewer zones, racks or hosts than the source's";
        return Some(Plan::Impossible(reason.to_owned()));
    }
    let (surplus, missing) = (stores_only_of(view, source, target), stores_only_of(view, target, source));
    // These stores are up and take entries, so only vetoes and spare space matter. An empty source needs no space.
    let obstacle = |store: &Store<'_>| if is_empty { store.replica_veto() } else { view.obstacle(source, store) };
    if let Some((store, reason)) = missing.iter().find_map(|store| Some((store, obstacle(store)?))) {
        return Some(Plan::Impossible(format!("store {} {reason}", store.id)));
    }
    let moves = surplus.iter().flat_map(|from| missing.iter().map(move |to| (*from, *to)));
    let is_at_limit = |from: &Store<'_>, to: &Store<'_>| {
        view.is_at_incoming_limit(to.id) || from.outgoing >= view.schedule.replicas_at_a_time
    };
    // Moves within a zone come first, so that the region stays spread on its way.
    let (from, to) = moves.min_by_key(|(from, to)| {
        let near = |store| view.proximity(source, store, Some(from.id));
        (near(to) > near(from), near(to), is_at_limit(from, to))
    })?;
    Some(match is_at_limit(from, to) {
        true => Plan::Wait(format!("store {} or store {} is at max-concurrent-replica-moves", from.id, to.id)),
        false => Plan::Move(OperatorKind::MovePeer { from: from.id, to: to.id }),
    })
}

fn stores_only_of<'v>(view: &'v View<'_>, region: &RegionInfo, other: &RegionInfo) -> Vec<&'v Store<'v>> {
    let stores = region.meta.peers.iter().map(|peer| peer.store_id);
    let own = stores.filter(|store_id| other.meta.peers.iter().all(|peer| peer.store_id != *store_id));
    own.filter_map(|store_id| view.store(store_id)).collect()
}

/// How often two of the region's replicas share a zone, a rack and a host.
fn crowding(view: &View<'_>, region: &RegionInfo) -> Proximity {
    let mut sum = Proximity::default();
    for store in region.meta.peers.iter().filter_map(|peer| view.store(peer.store_id)) {
        sum.iter_mut().zip(view.proximity(region, store, None)).for_each(|(sum, count)| *sum += count);
    }
    sum
}
