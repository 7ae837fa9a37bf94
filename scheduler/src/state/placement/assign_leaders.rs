//! Evicts all leaders from a store, as before maintenance, or grants it all (`tinykv-ctl store leaders ID none|all`).

use proto::metapb::Leadership;

use super::Decision;
use super::balance_leaders::voters;
use super::view::{Health, Store, View};
use crate::state::{Author, OperatorKind, RegionInfo, ReplicaState};

/// The next leader transfer, if any.
pub(super) fn next(view: &View<'_>) -> Option<Decision> {
    if view.transfers >= view.schedule.leaders_at_a_time {
        return None;
    }
    view.stores().find_map(|store| match store.leadership {
        Leadership::Balanced => None,
        // A store with a bad disk or link loses its leaders without the scheduler, if another replica can be elected.
        Leadership::Evicted if store.leader_veto.is_some() => None,
        Leadership::Evicted => {
            view.regions.with_replica(store.id, ReplicaState::Leader, 0).find_map(|region| evict(view, region, store))
        }
        Leadership::Granted if store.health != Health::Up => None,
        Leadership::Granted => {
            view.candidates(store.id, ReplicaState::Follower).find_map(|region| grant(view, region, store))
        }
    })
}

fn evict(view: &View<'_>, region: &RegionInfo, from: &Store<'_>) -> Option<Decision> {
    // A full leader rejects writes and cannot generate snapshots, so the region's operator might never end.
    let is_transferring = match view.operator_of(region) {
        Some(OperatorKind::TransferLeader { .. }) => true,
        // Its new peer votes, so the transfer is its next step. If it ended now, repair might remove another peer.
        Some(OperatorKind::MovePeer { from: leaving, to }) => {
            leaving == from.id && region.voters().any(|peer| peer.store_id == to)
        }
        _ => false,
    };
    let replaces_operator = from.is_full && !is_transferring && !view.lacks_quorum(region);
    if view.is_busy(region) && !replaces_operator {
        return None;
    }
    let rank = |store: &&Store<'_>| {
        (
            from.is_full && is_pending(region, store),
            store.veto.map(|veto| veto.fitness),
            store.leadership,
            store.leaders,
        )
    };
    // A store that is nearly full is better than one that rejects writes.
    let ends_outage = |store: &Store<'_>| {
        let may_lead =
            store.is_responsive && store.is_balanced && store.veto.is_none_or(|it| it.transfer_error.is_none());
        from.missing > 0 && store.missing == 0 && may_lead
    };
    let to = voters(view, region).filter(|store| store.can_take_leaders()).min_by_key(rank);
    let to = to.or_else(|| voters(view, region).filter(|store| ends_outage(store)).min_by_key(rank))?;
    decision(region, to, format!("store {} {}", from.id, from.leadership_text()))
}

fn grant(view: &View<'_>, region: &RegionInfo, to: &Store<'_>) -> Option<Decision> {
    let leader = region.leader.and_then(|leader| view.store(leader.store_id))?;
    let is_voter = voters(view, region).any(|store| store.id == to.id);
    if leader.leadership == Leadership::Granted || !is_voter || view.is_busy(region) {
        return None;
    }
    decision(region, to, format!("store {} {}", to.id, to.leadership_text()))
}

fn decision(region: &RegionInfo, to: &Store<'_>, why: String) -> Option<Decision> {
    let kind = OperatorKind::TransferLeader { store_id: to.id };
    let decision = Decision { region_id: region.id(), kind, author: Author::AssignLeaders, why };
    (!is_pending(region, to)).then_some(decision)
}

fn is_pending(region: &RegionInfo, store: &Store<'_>) -> bool {
    region.pending_peers.iter().any(|peer| peer.store_id == store.id)
}
