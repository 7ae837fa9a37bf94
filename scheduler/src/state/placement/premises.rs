//! Judges the running operators again, because the stores and the settings change while they run.
//!
//! It runs in every round, and before any step is sent after a change of the settings. Repair cleans up after an
//! operator that is cancelled halfway.
//!
//! Invariants: a move whose new peer votes is finished, and an administrator's operator ends only if it has become
//! impossible or unsafe.

use proto::metapb::{Peer, PeerRole, StoreState};
use proto::pdpb::OperatorStatus;
use storage::Engine;

use super::repair;
use super::view::{Health, View};
use crate::ext::hooks;
use crate::state::operators::lags;
use crate::state::{Author, Cluster, Operator, OperatorKind, RegionInfo, Step};

/// How the reason for replacing a corrupted replica ends. The reason is stored with the operator.
pub(crate) const IS_CORRUPTED: &str = "is corrupted";

impl<E: Engine> Cluster<E> {
    /// Cancels the operators that the scheduler would no longer start.
    pub(crate) fn cancel_obsolete_operators(&mut self, now_ms: u64) {
        self.operators.have_premises_changed = false;
        let view = self.view();
        let is_obsolete = |(region_id, operator): &(u64, &Operator)| {
            self.regions.get(*region_id).is_none_or(|region| self.is_obsolete(&view, region, operator))
        };
        for region_id in Vec::from_iter(self.operators.running().filter(is_obsolete).map(|(region_id, _)| region_id)) {
            self.end_operator(region_id, OperatorStatus::Cancel, now_ms);
        }
    }

    fn is_obsolete(&self, view: &View<'_>, region: &RegionInfo, operator: &Operator) -> bool {
        let target = match operator.kind {
            OperatorKind::TransferLeader { store_id } => Some(store_id),
            kind => kind.added_store(),
        };
        if target.is_some_and(|store_id| !view.may_hold(store_id)) {
            return true;
        }
        // An operator from before the loss of a majority could remove the last replica.
        if let Some((kind, _)) = hooks::before_repair(view, region).filter(|_| self.schedule.repair) {
            return kind != operator.kind;
        }
        if operator.next_step(region) == Step::Done {
            return false;
        }
        match operator.author {
            Author::People => self.check_quorum_after_removal(region.id(), operator.kind).is_err(),
            _ if self.schedule.repair && repair::is_delayed_by(view, region, operator) => true,
            _ => self.can_abandon(region, operator) && !is_wanted(view, region, operator),
        }
    }

    /// Whether cancelling leaves nothing behind but a learner that repair removes.
    fn can_abandon(&self, region: &RegionInfo, operator: &Operator) -> bool {
        operator.added_peer(region).is_none_or(|peer| peer.role() == PeerRole::Learner && self.schedule.repair)
    }

    /// Whether repair must wait before it removes a voter from a store that seems well. Another voter's store may have
    /// crashed just before the decision, or the latest heartbeat may show that it lags, and then that one has to go.
    pub(crate) fn awaits_other_voters(&self, region: &RegionInfo, operator: &Operator) -> bool {
        let (Author::Repair, OperatorKind::RemovePeer { store_id }) = (operator.author, operator.kind) else {
            return false;
        };
        let seems_well = hooks::is_reporting(self, store_id)
            && self.stores.get(store_id).is_ok_and(|store| store.meta.state() == StoreState::Up);
        let is_silent = |other| other != store_id && !self.stores.is_heard_since(other, operator.begun_at_contact);
        let stores = || region.voters().map(|peer| peer.store_id);
        // A new leader lists every follower as pending until it responds. Without a majority, nothing commits anyway.
        let is_uninformed = 2 * region.voters().filter(|peer| !lags(region, peer)).count() <= stores().count();
        seems_well
            && stores().any(|id| id == store_id)
            && (is_uninformed || stores().any(is_silent) || !is_repair_wanted(&self.view(), region, operator))
    }
}

/// Whether the reason for one of the scheduler's own operators still holds.
fn is_wanted(view: &View<'_>, region: &RegionInfo, operator: &Operator) -> bool {
    let schedule = view.schedule;
    let is_switched_on = match operator.author {
        Author::Repair => return is_repair_wanted(view, region, operator),
        Author::BalanceRegions => schedule.balance_regions || hooks::is_changing(view.ext, region.id()),
        Author::BalanceLeaders => schedule.balance_leaders,
        Author::BalanceLoad if operator.kind == OperatorKind::Split => schedule.split_hot_regions,
        Author::BalanceLoad => schedule.hot_region_keys > 0,
        Author::AssignLeaders | Author::Scatter | Author::People => true,
    };
    let is_still_useful = match operator.kind {
        OperatorKind::TransferLeader { store_id } => view.health(store_id) == Health::Up,
        // With another number of replicas, repair goes first, and may remove the one that this would copy.
        OperatorKind::MovePeer { .. } => !schedule.repair || region.voters().count() == view.replicas,
        _ => true,
    };
    is_switched_on && is_still_useful
}

fn is_repair_wanted(view: &View<'_>, region: &RegionInfo, operator: &Operator) -> bool {
    let is_corrupted = |store_id| view.store(store_id).is_some_and(|store| store.corrupted.contains(&region.id()));
    match operator.kind {
        // The replacement of a corrupted replica has no switch. A restart loses the evidence, but repairs nothing.
        OperatorKind::MovePeer { from, .. } if is_corrupted(from) || operator.why.ends_with(IS_CORRUPTED) => true,
        // Its first step removes the old peer, after which the other voters must form a quorum.
        OperatorKind::ReplacePeer { .. } => {
            let others = || region.voters().filter(|peer| peer.id != operator.old_peer);
            let remaining = others().filter(|peer| view.health(peer.store_id) < Health::Down).count();
            others().count() == region.voters().count() || 2 * remaining > others().count()
        }
        OperatorKind::TransferLeader { .. } | OperatorKind::Split => true,
        _ if !view.schedule.repair => false,
        OperatorKind::AddPeer { .. } => view.lacks_replica(region),
        OperatorKind::RemovePeer { store_id } => {
            let Some(voter) = region.voters().find(|peer| peer.store_id == store_id) else { return true };
            let rank = |peer: &Peer| (repair::dispensability(view, region, peer.store_id), lags(region, peer));
            region.voters().count() > view.replicas && region.voters().map(rank).max() == Some(rank(voter))
        }
        OperatorKind::MovePeer { from, to } => {
            region.voters().count() <= view.replicas && (!view.may_hold(from) || separates(view, region, from, to))
        }
    }
}

/// Whether a move takes a replica farther from the others. Its own learner does not count among those.
fn separates(view: &View<'_>, region: &RegionInfo, from: u64, to: u64) -> bool {
    let (Some(source), Some(target)) = (view.store(from), view.store(to)) else { return false };
    view.proximity(region, target, Some(from)) < view.proximity(region, source, Some(to))
}
