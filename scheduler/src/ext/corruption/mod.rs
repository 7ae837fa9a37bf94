//! Replaces the replicas that stores report as corrupted.
//!
//! - If another store has space, the replica moves there, and the new peer is added first.
//! - Otherwise it is replaced on the same store. The old peer must then be removed first, which needs a healthy
//!   majority of the other voters. Until there is one, the corrupted replica keeps its vote.
//!
//! A store that has lost its Raft log stays stopped until all its replicas have been removed in this way.
//!
//! Owner: [`Cluster`]. Stores repeat their reports, so there is no state. An administrator's operator has priority,
//! unless it depends on the corrupted replica.

pub(crate) mod advice;

use proto::eraftpb::ConfChangeType;
use proto::metapb::{Peer, PeerRole};
use storage::Engine;

use crate::state::operators::lags;
use crate::state::placement::premises::IS_CORRUPTED;
use crate::state::{Author, Cluster, Decision, Operator, OperatorKind, RegionInfo, Result, Step, StoreInfo};

/// For this long after a replacement has begun, a store's report may still refer to the old peer.
const STALE_REPORT_MS: u64 = 30_000;

/// The decision about a corrupted replica.
#[derive(Debug, PartialEq)]
pub struct Replacement {
    /// The region.
    pub region_id: u64,
    /// The started operator; `None` if too few of the other replicas are healthy.
    pub ordered: Option<OperatorKind>,
}

impl StoreInfo {
    /// Whether it stays stopped until its corrupted replicas have been removed from their regions.
    pub(crate) fn awaits_repair(&self) -> bool {
        self.stats.as_ref().is_some_and(|stats| stats.is_stopping && !stats.damaged_regions_id.is_empty())
            && !self.is_tombstone()
            && self.silent_ms() < self.disconnect_timeout_ms()
    }
}

impl<E: Engine> Cluster<E> {
    /// Starts to replace the corrupted replicas in a store's last heartbeat, except in regions with a running operator.
    ///
    /// # Errors
    /// Those of [`Cluster::add_operator`].
    pub fn replace_corrupted(&mut self, store_id: u64, now_ms: u64) -> Result<Vec<Replacement>> {
        let corrupted = self.stores.get(store_id)?.corrupted_regions().to_vec();
        let mut replacements = Vec::new();
        for region_id in corrupted {
            let Some(region) = self.regions.get(region_id) else { continue };
            let Some(old) = region.meta.peers.iter().find(|peer| peer.store_id == store_id) else { continue };
            if self.operators.is_running(region_id)
                && !self.is_failed_replacement(region, old, now_ms)
                && !self.waits_for_other_repair(region, store_id)
            {
                continue;
            }
            let ordered = match self.view().best_target(region, Some(store_id)) {
                Some(to) => Some(OperatorKind::MovePeer { from: store_id, to: to.id }),
                None => self
                    .has_healthy_quorum_without(region, old, now_ms)
                    .then_some(OperatorKind::ReplacePeer { store_id })
                    .or_else(|| {
                        let to = self.view().repair_target(region, Some(store_id))?.id;
                        Some(OperatorKind::MovePeer { from: store_id, to })
                    }),
            };
            if let Some(kind) = ordered {
                let why = format!("its replica on store {store_id} {IS_CORRUPTED}");
                let decision = Decision { region_id, kind, author: Author::Repair, why };
                self.start_operator(decision, Vec::new(), now_ms)?;
            }
            replacements.push(Replacement { region_id, ordered });
        }
        Ok(replacements)
    }

    /// Whether a peer that is reported as corrupted is the new learner of the running replacement, which would wait for
    /// it in vain. Reports name only the region, and a wrong guess only replaces a learner.
    fn is_failed_replacement(&self, region: &RegionInfo, peer: &Peer, now_ms: u64) -> bool {
        let is_awaited = |operator: &Operator| {
            operator.kind == OperatorKind::ReplacePeer { store_id: peer.store_id }
                && operator.old_peer != peer.id
                && operator.duration_ms(now_ms) >= STALE_REPORT_MS
        };
        let is_stuck = lags(region, peer) || self.stores.get(peer.store_id).is_ok_and(StoreInfo::awaits_repair);
        peer.role() == PeerRole::Learner && is_stuck && self.operator(region.id()).is_some_and(is_awaited)
    }

    /// Whether the running operator needs a new peer on another store that awaits its repair. That store may in turn
    /// wait for this one, in another region.
    fn waits_for_other_repair(&self, region: &RegionInfo, store_id: u64) -> bool {
        let Some(operator) = self.operator(region.id()) else { return false };
        let is_removing = matches!(operator.kind, OperatorKind::ReplacePeer { .. })
            && region.meta.peers.iter().any(|peer| peer.id == operator.old_peer);
        let target = operator.kind.added_store().filter(|target| *target != store_id && !is_removing);
        target.is_some_and(|target| self.stores.get(target).is_ok_and(StoreInfo::awaits_repair))
    }

    /// Forbids a step that relies on a corrupted or lost replica. Such a replica may never vote or catch up again, and
    /// a running operator would delay its replacement.
    pub(crate) fn check_step_for_corruption(
        &self,
        operator: &Operator,
        region: &RegionInfo,
        step: &Step,
    ) -> std::result::Result<(), &'static str> {
        let is_corrupted = |peer: &Peer| self.is_corrupted(region, peer.store_id);
        // After a majority loss, a corrupted replica may be all that is left.
        if !region.has_majority(|store_id| !self.is_removed(store_id)) {
            return Ok(());
        }
        let is_healthy = |peer: &Peer| !is_corrupted(peer) && !self.is_removed(peer.store_id);
        let needed_store = match operator.kind {
            // The scheduler's own transfers time out within seconds.
            OperatorKind::TransferLeader { .. } if operator.author != Author::People => None,
            OperatorKind::TransferLeader { store_id }
            | OperatorKind::AddPeer { store_id, learner: false }
            | OperatorKind::MovePeer { to: store_id, .. } => Some(store_id),
            OperatorKind::AddPeer { learner: true, .. }
            | OperatorKind::RemovePeer { .. }
            | OperatorKind::ReplacePeer { .. }
            | OperatorKind::Split => None,
        };
        if *step != Step::Done
            && region.meta.peers.iter().any(|it| Some(it.store_id) == needed_store && is_corrupted(it))
        {
            return Err("the replica on the target store is corrupted; retry after it has been replaced");
        }
        // A step with two changes adds a healthy voter for the one that it demotes.
        if let Step::Change(changes) = step
            && let [change] = &changes[..]
            && change.change_type() != ConfChangeType::AddNode
            && let Some(leaving) = change.peer.filter(|peer| peer.role() == PeerRole::Voter && is_healthy(peer))
        {
            let staying = || region.voters().filter(|peer| peer.id != leaving.id);
            if 2 * staying().filter(|peer| is_corrupted(peer)).count() >= staying().count().max(1) {
                return Err("the quorum would need a corrupted replica; retry after it has been replaced");
            }
            if 2 * staying().filter(|peer| !is_healthy(peer)).count() >= staying().count().max(1) {
                return Err("the quorum would need a removed store; retry after its replica is replaced");
            }
        }
        Ok(())
    }

    /// Whether a store reports its replica of the region as corrupted.
    pub(crate) fn is_corrupted(&self, region: &RegionInfo, store_id: u64) -> bool {
        self.stores.get(store_id).is_ok_and(|store| store.corrupted_regions().contains(&region.id()))
    }

    /// Whether most voters other than `old` are healthy.
    fn has_healthy_quorum_without(&self, region: &RegionInfo, old: &Peer, now_ms: u64) -> bool {
        let others = || region.meta.peers.iter().filter(|peer| peer.id != old.id && peer.role() == PeerRole::Voter);
        let is_healthy = |peer: &&Peer| {
            let lags = region.pending_peers.iter().any(|pending| pending.id == peer.id);
            let runs = self.stores.get(peer.store_id).is_ok_and(|store| store.has_recent_heartbeat(now_ms));
            !lags && runs && !self.is_corrupted(region, peer.store_id)
        };
        2 * others().filter(is_healthy).count() > others().count()
    }
}

#[cfg(test)]
mod tests;
