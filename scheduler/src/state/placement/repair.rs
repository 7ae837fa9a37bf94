//! Every region has as many replicas as are wanted, each on a store that is there.
//!
//! One thing at a time, what helps most first. In each case the region has at least as many good replicas afterwards as before:
//!
//! 1. Most of its voters are lost for good, and it goes on without them: its learners become voters, and the lost ones are removed before the others forget
//!    that they are not to count them.
//! 2. It lacks a good voter, and a learner is there already: that becomes one. (An operator was given up half way.)
//! 3. It has too many voters: the worst goes.
//! 4. A voter is on a store that is removed, down or to leave: a new one takes its place. If there is no store for it, the old one stays, as its vote
//!    still counts if the store comes back.
//! 5. It has too few voters: one more.
//! 6. A learner is left that nobody needs: it goes.
//! 7. Two replicas would be lost together, and there is a place where this one would not: it moves there.

use proto::metapb::{Peer, PeerRole};

use super::super::error::counted;
use super::super::operators::{OperatorKind, is_joint, lags, leads};
use super::super::region::RegionInfo;
use super::location::Nearness;
use super::view::{Health, Store, View};

/// What is to be done about a region.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Verdict {
    /// Nothing.
    Fine,
    /// This, for this reason.
    Order(OperatorKind, String),
    /// Nothing now.
    Wait(Obstacle),
}

/// Why nothing can be done now.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Obstacle {
    /// Somebody is at work on it.
    Operator,
    /// Nobody has reported to lead it.
    NoLeader,
    /// Most of its voters are on stores that are silent or down.
    NoQuorum,
    /// It is between two configurations.
    Joint,
    /// No store can take a replica.
    NoPlace,
    /// The best store has enough replicas on their way to it.
    Limit(u64),
}

/// Looks at one region.
pub(super) fn check(view: &View<'_>, region: &RegionInfo) -> Verdict {
    let peers = || region.meta.peers.iter();
    let (voters, learners) = (|| peers().filter(|peer| !is_learner(peer)), || peers().filter(|peer| is_learner(peer)));
    let good = voters().filter(|peer| view.may_hold(peer.store_id)).count();
    if good == view.replicas && peers().count() == good {
        return spread(view, region);
    }
    if let Some(obstacle) = obstacle(view, region) {
        return Verdict::Wait(obstacle);
    }
    if let Some(kind) = after_loss(view, region) {
        return Verdict::Order(kind, "most of its replicas are lost".to_owned());
    }
    let count = format!("it has {}, and the target is {}", counted(good, "healthy replica"), view.replicas);
    if let Some(learner) = learners().find(|peer| good < view.replicas && view.may_hold(peer.store_id)) {
        return Verdict::Order(OperatorKind::AddPeer { store_id: learner.store_id, learner: false }, count);
    }
    if voters().count() > view.replicas {
        let worst = voters().max_by_key(|peer| badness(view, region, peer)).map_or(0, |peer| peer.store_id);
        let count = format!("it has {} replicas, and the target is {}", voters().count(), view.replicas);
        return Verdict::Order(OperatorKind::RemovePeer { store_id: worst }, count);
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
    Verdict::Order(OperatorKind::RemovePeer { store_id: left }, "it has a surplus learner".to_owned())
}

/// What a region needs next that goes on without most of its voters.
pub(super) fn after_loss(view: &View<'_>, region: &RegionInfo) -> Option<OperatorKind> {
    if !view.is_given_up(region) {
        return None;
    }
    let peers = &region.meta.peers;
    let learner = peers.iter().find(|peer| is_learner(peer) && view.may_hold(peer.store_id));
    let lost = peers.iter().max_by_key(|peer| view.health(peer.store_id)).map_or(0, |peer| peer.store_id);
    Some(learner.map_or(OperatorKind::RemovePeer { store_id: lost }, |learner| OperatorKind::AddPeer {
        store_id: learner.store_id,
        learner: false,
    }))
}

/// The store with the replica that is nearest to others, and one where it would be further away from them, if there is any.
pub(super) fn better_apart<'v>(view: &'v View<'_>, region: &RegionInfo) -> Option<(&'v Store<'v>, &'v Store<'v>)> {
    let stores = region.meta.peers.iter().filter_map(|peer| view.store(peer.store_id));
    let near = |store: &Store<'_>| view.nearness(region, store, None);
    let from = stores.max_by_key(|store| (near(store), store.weight))?;
    if near(from) == Nearness::default() {
        return None;
    }
    let to = view.place_for(region, Some(from.id))?;
    (view.nearness(region, to, Some(from.id)) < near(from)).then_some((from, to))
}

/// Moves a replica only if that takes it further away from the others. So this ends, and balance never undoes it.
fn spread(view: &View<'_>, region: &RegionInfo) -> Verdict {
    match better_apart(view, region) {
        None => Verdict::Fine,
        Some(_) if !view.is_at_rest(region, 0) => obstacle(view, region).map_or(Verdict::Fine, Verdict::Wait),
        Some((_, to)) if view.is_full_of_work(to.id) => Verdict::Wait(Obstacle::Limit(to.id)),
        Some((from, to)) => {
            let shared = view.shared_place(region, from).unwrap_or_default();
            let kind = OperatorKind::MovePeer { from: from.id, to: to.id };
            Verdict::Order(kind, format!("two of its replicas share {shared}"))
        }
    }
}

fn is_learner(peer: &Peer) -> bool {
    peer.role() == PeerRole::Learner
}

fn obstacle(view: &View<'_>, region: &RegionInfo) -> Option<Obstacle> {
    match region {
        _ if view.is_busy(region) => Some(Obstacle::Operator),
        _ if region.leader.is_none_or(|leader| view.health(leader.store_id) == Health::Gone) => {
            Some(Obstacle::NoLeader)
        }
        _ if view.lacks_quorum(region) => Some(Obstacle::NoQuorum),
        _ if is_joint(region) => Some(Obstacle::Joint),
        _ => None,
    }
}

/// Has a replica made on the best store.
fn place(
    view: &View<'_>,
    region: &RegionInfo,
    leaving: Option<u64>,
    kind: impl Fn(u64) -> OperatorKind,
    why: String,
) -> Verdict {
    match view.place_for(region, leaving) {
        None => Verdict::Wait(Obstacle::NoPlace),
        Some(store) if view.is_full_of_work(store.id) => Verdict::Wait(Obstacle::Limit(store.id)),
        Some(store) => Verdict::Order(kind(store.id), why),
    }
}

/// The larger, the sooner a peer can be done without: the state of its store, whether it has its data yet, how near others are, whether it follows, how full
/// its store is.
fn badness(view: &View<'_>, region: &RegionInfo, peer: &Peer) -> (Health, bool, Nearness, bool, u64) {
    let store = view.store(peer.store_id);
    let near = store.map_or_else(Nearness::default, |store| view.nearness(region, store, None));
    let weight = store.map_or(0, |store| store.weight);
    (view.health(peer.store_id), lags(region, peer), near, !leads(region, peer), weight)
}

/// A store's state, as the end of a sentence.
pub(super) fn state(health: Health) -> &'static str {
    match health {
        Health::Up => "is up",
        Health::Silent => "is disconnected",
        Health::Leaving => "is being removed",
        Health::Down => "is down",
        Health::Gone => "was removed",
    }
}
