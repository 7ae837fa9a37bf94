//! Leader balancing: evens out the stores' leader counts, because a leader does most of a region's work.
//!
//! The search starts from the store with the fewest leaders. A new store has few replicas, which a search from the
//! other side would rarely find. Hot regions are left to `balance_load.rs`.

use proto::metapb::{Leadership, Peer, PeerRole};

use super::Decision;
use super::view::{Health, Store, View};
use crate::state::error::counted;
use crate::state::{Author, OperatorKind, RegionInfo, ReplicaState};

/// A difference of at most 1/`TOLERANCE` of the source's count is not worth a transfer.
const TOLERANCE: u64 = 20;

/// The next leader transfer, if any.
pub(super) fn next(view: &View<'_>) -> Option<Decision> {
    if view.transfers >= view.schedule.leaders_at_a_time {
        return None;
    }
    let mut stores: Vec<&Store<'_>> = view.stores().filter(|store| is_eligible(store)).collect();
    stores.sort_by_key(|store| store.leaders);
    let most = view.stores().filter(|store| may_give(store)).map(|store| store.leaders).max()?;
    stores.into_iter().take_while(|store| should_balance(most, store.leaders)).find_map(|store| {
        let moves = view.candidates(store.id, ReplicaState::Follower).filter_map(|region| {
            let from = view.store(region.leader?.store_id)?;
            Some((region, from, better_leader(view, region, from)?))
        });
        let best = moves.max_by_key(|(_, from, _)| from.leaders);
        best.map(|(region, from, to)| decision(region, from, to))
    })
}

/// Whether the store takes part in leader balancing.
pub(crate) fn is_eligible(store: &Store<'_>) -> bool {
    store.health == Health::Up && store.leadership == Leadership::Balanced
}

/// Whether balancing may take leaders from the store, even if it gets none at present.
pub(crate) fn may_give(store: &Store<'_>) -> bool {
    is_eligible(store)
        || store.health == Health::Up
            && store.is_balanced
            && store.leader_veto.is_some()
            && store.replica_veto().is_none()
}

/// The store that should lead a region instead of this one, if any.
pub(crate) fn better_leader<'v>(view: &'v View<'_>, region: &RegionInfo, from: &Store<'_>) -> Option<&'v Store<'v>> {
    if !view.is_stable(region, 0) || view.is_hot(region) || !may_give(from) {
        return None;
    }
    let to = voters(view, region).filter(|store| is_eligible(store)).min_by_key(|store| store.leaders)?;
    should_balance(from.leaders, to.leaders).then_some(to)
}

/// The stores that could lead a region.
pub(crate) fn voters<'v>(view: &'v View<'_>, region: &RegionInfo) -> impl Iterator<Item = &'v Store<'v>> {
    let voters = region.meta.peers.iter().filter(|peer| peer.role() == PeerRole::Voter);
    voters.filter_map(|Peer { store_id, .. }| view.store(*store_id))
}

/// Whether one transfer reduces a difference that exceeds the tolerance.
fn should_balance(from: u64, to: u64) -> bool {
    let difference = from.saturating_sub(to);
    difference > 1 && difference * TOLERANCE > from
}

fn decision(region: &RegionInfo, from: &Store<'_>, to: &Store<'_>) -> Decision {
    Decision {
        region_id: region.id(),
        kind: OperatorKind::TransferLeader { store_id: to.id },
        author: Author::BalanceLeaders,
        why: format!(
            "store {} leads {}, store {} leads {}",
            from.id,
            counted(from.leaders, "region"),
            to.id,
            counted(to.leaders, "region")
        ),
    }
}
