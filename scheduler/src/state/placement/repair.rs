//! Replica repair: keeps the configured number of replicas of each region on live stores.
//!
//! The first rule that applies decides. None takes a region further below its target of healthy replicas:
//!
//! 1. A voter is missing, and a cancelled operator has left a learner: promote it. If it is stuck and a better target
//!    exists, remove it instead.
//! 2. There are too many voters: remove the worst.
//! 3. A voter's store is offline, down or a tombstone: move the replica. Without a target it stays, because its vote
//!    counts again if the store returns.
//! 4. There are too few voters: add one.
//! 5. A learner is surplus: remove it.
//! 6. Two replicas share a failure domain, and a better store exists: move one there.

use proto::metapb::{Peer, PeerRole};

use super::location::Proximity;
use super::veto::Fitness;
use super::view::{CANDIDATES, Health, Store, View};
use crate::ext::hooks;
use crate::state::error::counted;
use crate::state::operators::{is_joint, lags, leads};
use crate::state::{Author, Operator, OperatorKind, RegionInfo};

/// The result of checking a region.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Verdict {
    /// It needs no repair.
    Healthy,
    /// It needs this operator, for this reason.
    Repair(OperatorKind, String),
    /// It needs a repair that cannot start yet.
    Wait(Obstacle),
}

/// Why a repair cannot start.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Obstacle {
    /// An operator is running.
    Operator,
    /// No leader is known.
    NoLeader,
    /// Most of its voters are on stores that are disconnected or down.
    NoQuorum,
    /// It is in a joint configuration.
    Joint,
    /// No store can take a replica.
    NoTarget,
    /// The best target is at its limit of incoming replicas.
    Limit(u64),
}

/// Decides which repair a region needs.
pub(crate) fn check(view: &View<'_>, region: &RegionInfo) -> Verdict {
    let peers = || region.meta.peers.iter();
    let (voters, learners) = (|| peers().filter(|peer| !is_learner(peer)), || peers().filter(|peer| is_learner(peer)));
    let good = voters().filter(|peer| view.may_hold(peer.store_id)).count();
    if good == view.replicas && peers().count() == good {
        return spread(view, region);
    }
    if let Some(obstacle) = obstacle(view, region) {
        return Verdict::Wait(obstacle);
    }
    if let Some((kind, reason)) = hooks::before_repair(view, region) {
        return Verdict::Repair(kind, reason.to_owned());
    }
    let count = format!("it has {}, and the target is {}", counted(good, "healthy replica"), view.replicas);
    if let Some(learner) = learners().find(|peer| good < view.replicas && view.may_hold(peer.store_id)) {
        let store_id = learner.store_id;
        if should_abandon(view, region, learner) {
            let why = format!("its new replica on store {store_id} is stuck, and another store can take one");
            return Verdict::Repair(OperatorKind::RemovePeer { store_id }, why);
        }
        return Verdict::Repair(OperatorKind::AddPeer { store_id, learner: false }, count);
    }
    if voters().count() > view.replicas {
        let worst = voters().max_by_key(|peer| removal_rank(view, region, peer)).map_or(0, |peer| peer.store_id);
        let count = format!("it has {} replicas, and the target is {}", voters().count(), view.replicas);
        return Verdict::Repair(OperatorKind::RemovePeer { store_id: worst }, count);
    }
    let lost = voters().filter(|peer| !view.may_hold(peer.store_id)).max_by_key(|peer| view.health(peer.store_id));
    if let Some(Peer { store_id: from, .. }) = lost.copied() {
        let kind = |to| OperatorKind::MovePeer { from, to };
        return place(view, region, Some(from), kind, format!("store {from} {}", state(view.health(from))));
    }
    if good < view.replicas {
        return place(view, region, None, |store_id| OperatorKind::AddPeer { store_id, learner: false }, count);
    }
    let left = learners().next().map_or(0, |peer| peer.store_id);
    Verdict::Repair(OperatorKind::RemovePeer { store_id: left }, "it has a surplus learner".to_owned())
}

/// Whether a learner is unlikely to become a working voter, while a replica on another store might.
fn should_abandon(view: &View<'_>, region: &RegionInfo, learner: &Peer) -> bool {
    let rank @ (failures, fitness) = view.repair_rank(region, learner.store_id);
    let is_behind = lags(region, learner) || view.health(learner.store_id) != Health::Up;
    let is_better = |other: &Store<'_>| fitness == Fitness::Unfit || view.repair_rank(region, other.id) < rank;
    (failures > 0 || (is_behind && fitness >= Fitness::Doubtful))
        && view.repair_target(region, None).is_some_and(is_better)
}

/// Whether a balancing move occupies a region or a target that a repair needs. Only its wait for the snapshot counts:
/// the other steps are short, and may already be in flight.
pub(super) fn is_delayed_by(view: &View<'_>, region: &RegionInfo, operator: &Operator) -> bool {
    let OperatorKind::MovePeer { from, to } = operator.kind else { return false };
    let is_copying = region.meta.peers.iter().any(|peer| peer.store_id == to && is_learner(peer) && lags(region, peer));
    if !is_copying || matches!(operator.author, Author::People | Author::Repair) || !view.may_hold(from) {
        return false;
    }
    let unfit = view.stores().filter(|store| !view.may_hold(store.id));
    let mut lost = unfit.flat_map(|store| view.regions.all_on_store(store.id).take(CANDIDATES));
    view.lacks_replica(region) || lost.any(|other| check(view, other) == Verdict::Wait(Obstacle::Limit(to)))
}

/// The source and target of a move that separates the region's replicas better, if there is one.
pub(super) fn isolation_move<'v>(view: &'v View<'_>, region: &RegionInfo) -> Option<(&'v Store<'v>, &'v Store<'v>)> {
    let stores = region.meta.peers.iter().filter_map(|peer| view.store(peer.store_id));
    let near = |store: &Store<'_>| view.proximity(region, store, None);
    let from = stores.max_by_key(|store| (near(store), store.weight))?;
    if near(from) == Proximity::default() {
        return None;
    }
    let to = view.best_target(region, Some(from.id))?;
    (view.proximity(region, to, Some(from.id)) < near(from)).then_some((from, to))
}

/// Moves a replica only if that lowers its proximity, so these moves end, and balancing never undoes them.
fn spread(view: &View<'_>, region: &RegionInfo) -> Verdict {
    match isolation_move(view, region) {
        None => Verdict::Healthy,
        Some(_) if !view.is_stable(region, 0) => obstacle(view, region).map_or(Verdict::Healthy, Verdict::Wait),
        Some((_, to)) if view.is_at_incoming_limit(to.id) => Verdict::Wait(Obstacle::Limit(to.id)),
        Some((from, to)) => {
            let shared = view.shared_domain(region, from).unwrap_or_default();
            let kind = OperatorKind::MovePeer { from: from.id, to: to.id };
            Verdict::Repair(kind, format!("two of its replicas share {shared}"))
        }
    }
}

fn is_learner(peer: &Peer) -> bool {
    peer.role() == PeerRole::Learner
}

fn obstacle(view: &View<'_>, region: &RegionInfo) -> Option<Obstacle> {
    match region {
        _ if view.is_busy(region) => Some(Obstacle::Operator),
        _ if region.leader.is_none_or(|leader| view.health(leader.store_id) == Health::Tombstone) => {
            Some(Obstacle::NoLeader)
        }
        _ if view.lacks_quorum(region) => Some(Obstacle::NoQuorum),
        _ if is_joint(region) => Some(Obstacle::Joint),
        _ => None,
    }
}

/// Places a new replica on the best target.
fn place(
    view: &View<'_>,
    region: &RegionInfo,
    leaving: Option<u64>,
    kind: impl Fn(u64) -> OperatorKind,
    why: String,
) -> Verdict {
    match view.repair_target(region, leaving) {
        None => Verdict::Wait(Obstacle::NoTarget),
        Some(store) if view.is_at_incoming_limit(store.id) => Verdict::Wait(Obstacle::Limit(store.id)),
        Some(store) => Verdict::Repair(kind(store.id), why),
    }
}

/// Ranks a voter by its store: whether the others keep a working majority without it, its health, and whether it is
/// silent. Missing health reports show a crash long before its health changes.
pub(super) type Dispensability = (bool, Health, bool);

pub(super) fn dispensability(view: &View<'_>, region: &RegionInfo, store_id: u64) -> Dispensability {
    let works = |store: &&Store<'_>| store.is_reporting && store.veto.is_none_or(|it| it.fitness < Fitness::Doubtful);
    let others = || region.voters().filter(|peer| peer.store_id != store_id);
    let working = others().filter_map(|peer| view.store(peer.store_id)).filter(works).count();
    (2 * working > others().count(), view.health(store_id), view.store(store_id).is_none_or(|it| !it.is_reporting))
}

/// The peer of the highest rank is removed first. The criteria, in order: its dispensability, being pending, proximity,
/// not being the leader, its store's weight.
fn removal_rank(view: &View<'_>, region: &RegionInfo, peer: &Peer) -> (Dispensability, bool, Proximity, bool, u64) {
    let store = view.store(peer.store_id);
    let near = store.map_or_else(Proximity::default, |store| view.proximity(region, store, None));
    let weight = store.map_or(0, |store| store.weight);
    (dispensability(view, region, peer.store_id), lags(region, peer), near, !leads(region, peer), weight)
}

/// A store's state, as the end of a sentence.
pub(crate) fn state(health: Health) -> &'static str {
    match health {
        Health::Up => "is up",
        Health::Disconnected => "is disconnected",
        Health::Offline => "is being removed",
        Health::Down => "is down",
        Health::Tombstone => "was removed",
    }
}
