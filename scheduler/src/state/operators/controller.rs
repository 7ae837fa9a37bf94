//! Starts and ends operators, and keeps a short history of them.
//!
//! Owner: [`Cluster`]. Invariants: a region has at most one running operator, which is written before it starts.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use bytes::Bytes;
use proto::healthpb::RejectedChange;
use proto::metapb::StoreState;
use proto::pdpb::OperatorStatus;
use storage::Engine;

use super::persistence;
use super::{Author, Operator, OperatorKind, Step};
use crate::ext::hooks;
use crate::state::error::stores_text;
use crate::state::{Cluster, Decision, Error, RegionInfo, Result, StoreInfo};

/// How many operators that have ended are remembered.
const MAX_HISTORY: usize = 256;
/// How much is kept of a leader's reason for a rejection.
const MAX_REASON_CHARS: usize = 500;

/// The operators of all regions.
#[derive(Debug, Default)]
pub(crate) struct Operators {
    pub(super) running: BTreeMap<u64, Operator>,
    /// The finished operators with their regions, the newest last.
    ended: VecDeque<(u64, Operator)>,
    /// Whether an operator or a merge has ended since the last scheduling round.
    pub(in crate::state) is_round_due: bool,
    /// Whether a setting or a store's record has changed since the running operators were judged.
    pub(in crate::state) have_premises_changed: bool,
    /// The regions whose leader may still be retrying a conf change of a cancelled operator.
    pub(super) withdrawn: BTreeSet<u64>,
}

impl Operators {
    /// Resumes the operators of an earlier scheduler.
    pub(crate) fn resume(running: Vec<(u64, Operator)>) -> Self {
        Self { running: running.into_iter().collect(), ..Self::default() }
    }

    /// Whether the region has a running operator.
    pub(crate) fn is_running(&self, region_id: u64) -> bool {
        self.running.contains_key(&region_id)
    }

    /// The running operators, by region.
    pub(crate) fn running(&self) -> impl Iterator<Item = (u64, &Operator)> {
        self.running.iter().map(|(region_id, operator)| (*region_id, operator))
    }

    /// The last operators that have ended, the newest first, with their regions.
    pub(crate) fn ended(&self) -> impl Iterator<Item = (u64, &Operator)> {
        self.ended.iter().rev().map(|(region_id, operator)| (*region_id, operator))
    }

    /// Makes the region's operator send its current step again.
    pub(crate) fn resend_step(&mut self, region_id: u64) {
        self.running.entry(region_id).and_modify(|operator| operator.last_step = None);
    }

    /// Requests an early scheduling round, as the end of an operator does.
    pub(crate) fn request_round(&mut self) {
        self.is_round_due = true;
    }

    pub(crate) fn note_changed_premises(&mut self) {
        self.have_premises_changed = true;
    }

    pub(crate) fn end(&mut self, region_id: u64, status: OperatorStatus, now_ms: u64) {
        let Some(operator) = self.running.remove(&region_id) else { return };
        let changes_peers = operator.kind.added_store().or(operator.kind.removed_store()).is_some();
        if changes_peers && matches!(status, OperatorStatus::Cancel | OperatorStatus::Timeout) {
            self.withdrawn.insert(region_id);
        }
        self.is_round_due = true;
        self.ended.push_back((region_id, Operator { status, ended_ms: now_ms, ..operator }));
        if self.ended.len() > MAX_HISTORY {
            self.ended.pop_front();
        }
    }
}

impl<E: Engine> Cluster<E> {
    /// Starts an administrator's operator, replacing the region's running one.
    ///
    /// # Errors
    /// Why its first step is impossible. Nothing changes then.
    pub fn add_operator(&mut self, region_id: u64, kind: OperatorKind, now_ms: u64) -> Result<Operator> {
        self.check_quorum_after_removal(region_id, kind)?;
        let decision = Decision { region_id, kind, author: Author::People, why: String::new() };
        let operator = self.start_operator(decision, Vec::new(), now_ms)?;
        hooks::on_manual_operator(self, region_id, now_ms);
        Ok(operator)
    }

    /// Rejects the removal of a peer unless most remaining voters are connected. The removal itself could commit, but
    /// nothing after it.
    pub(in crate::state) fn check_quorum_after_removal(&self, region_id: u64, kind: OperatorKind) -> Result<()> {
        let OperatorKind::RemovePeer { store_id } = kind else { return Ok(()) };
        let Some(region) = self.regions().get(region_id) else { return Ok(()) };
        let remaining = || region.voters().map(|peer| peer.store_id).filter(|store| *store != store_id);
        let is_disconnected = |store: &u64| self.stores().get(*store).is_ok_and(|store| store.is_disconnected());
        let disconnected: Vec<u64> = remaining().filter(is_disconnected).collect();
        if disconnected.is_empty() || 2 * disconnected.len() < remaining().count() {
            return Ok(());
        }
        Err(Error::invalid(format!(
            "without its peer on store {store_id}, region {region_id} would have no quorum: start {}, or add another \
             peer first (tinykv-ctl region add-peer)",
            stores_text(disconnected)
        )))
    }

    /// Starts the operator for a decision. `split_keys` matter only for a split.
    pub(crate) fn start_operator(
        &mut self,
        decision: Decision,
        split_keys: Vec<Bytes>,
        now_ms: u64,
    ) -> Result<Operator> {
        let Decision { region_id, kind, author, why } = decision;
        self.require_bootstrapped()?;
        let region = self.regions().get(region_id).ok_or(Error::UnknownRegion { region_id })?;
        let (added_store, old_peer) = peers_of(region, kind)?;
        let version = region.epoch().version;
        let new_peer = match added_store {
            Some(store_id) => {
                self.stores().get_live(store_id)?;
                self.alloc_ids(1)?
            }
            None => 0,
        };
        let operator = Operator {
            kind,
            author,
            why,
            status: OperatorStatus::Running,
            begun_ms: now_ms,
            ended_ms: 0,
            transfer: (0, 0),
            new_peer,
            old_peer,
            version,
            split_keys,
            is_resumed: false,
            offered_in: None,
            last_step: None,
            begun_at_contact: self.stores.last_contact(),
            progress: None,
            rejected_in: None,
        };
        let impossible = self.regions().get(region_id).map(|region| self.checked_step(&operator, region));
        if let Some(Step::Impossible(reason)) = impossible {
            return Err(Error::invalid(format!("region {region_id}: {reason}")));
        }
        persistence::save(&self.records, region_id, &operator)?;
        self.operators.end(region_id, OperatorStatus::Replace, now_ms);
        self.operators.running.insert(region_id, operator.clone());
        Ok(operator)
    }

    /// An operator's next step, unless an extension forbids it.
    pub(super) fn checked_step(&self, operator: &Operator, region: &RegionInfo) -> Step {
        // The leader retries, so it may have made the change since.
        if operator.rejected_in == Some(region.epoch().conf_ver) {
            return Step::Impossible("the leader has rejected it");
        }
        if self.removes_needed_voter(operator, region) {
            return Step::Impossible("the peer is no longer surplus");
        }
        let step = operator.next_step(region);
        hooks::check_step(self, operator, region, &step).map_or_else(Step::Impossible, |()| step)
    }

    /// Whether repair is about to remove a learner that the last step of a cancelled operator has promoted since.
    fn removes_needed_voter(&self, operator: &Operator, region: &RegionInfo) -> bool {
        let (OperatorKind::RemovePeer { store_id }, Author::Repair) = (operator.kind, operator.author) else {
            return false;
        };
        let stays = |store_id| {
            let is_serving =
                |store: &StoreInfo| store.meta.state() == StoreState::Up && !store.is_down(self.max_down_ms());
            self.stores.get(store_id).ok().is_none_or(is_serving)
        };
        let staying = || region.voters().filter(|peer| stays(peer.store_id));
        staying().any(|peer| peer.store_id == store_id) && staying().count() <= self.config().max_peer_count as usize
    }

    /// Makes the operator end whose current step a leader has rejected. Its reason becomes the leader's.
    ///
    /// The scheduler's own copies end as stalls instead. Those are remembered, so the next attempt has another target
    /// or another leader, and is not rejected again.
    pub(crate) fn reject_step(&mut self, rejected: &RejectedChange) {
        let is_current =
            self.regions.get(rejected.region_id).is_some_and(|it| it.epoch().conf_ver == rejected.conf_ver);
        if let Some(operator) = self.operators.running.get_mut(&rejected.region_id).filter(|_| is_current)
            && let Some(Step::Change(changes)) = &operator.last_step
            && changes.iter().filter_map(|change| Some(change.peer?.id)).eq(rejected.peer_ids.iter().copied())
            && !(self.schedule.repair && operator.author != Author::People && operator.kind.added_store().is_some())
        {
            operator.why = rejected.reason.chars().take(MAX_REASON_CHARS).collect();
            operator.rejected_in = Some(rejected.conf_ver);
        }
    }

    /// Whether an operator depends on the stores' health reports, and should not wait for their next heartbeats.
    #[cfg(feature = "shell")]
    pub(crate) fn has_operator_awaiting_reports(&self) -> bool {
        self.operators.running().any(|(_, operator)| {
            let is_removal =
                operator.author == Author::Repair && matches!(operator.kind, OperatorKind::RemovePeer { .. });
            operator.rejected_in.is_some() || (is_removal && operator.last_step == Some(Step::Wait))
        })
    }

    /// Ends a region's operator with this status.
    pub(crate) fn end_operator(&mut self, region_id: u64, status: OperatorStatus, now_ms: u64) {
        self.operators.end(region_id, status, now_ms);
        // A scheduler whose write fails is no longer the leader. The next one loads the operator and ends it again.
        let _ = persistence::forget(&self.records, region_id);
    }

    /// The operator of a region that runs, or the last one that has ended.
    pub fn operator(&self, region_id: u64) -> Option<&Operator> {
        let ended = || self.operators.ended.iter().rev().find(|(region, _)| *region == region_id);
        self.operators.running.get(&region_id).or_else(|| ended().map(|(_, operator)| operator))
    }

    /// All operators that run, and the last ones that have ended, the newest first; with their regions.
    pub fn operators(&self) -> impl Iterator<Item = (u64, &Operator)> {
        self.operators.running().chain(self.operators.ended())
    }
}

/// The store on which an operator adds a peer, and the id of the peer that it removes, or 0.
fn peers_of(region: &RegionInfo, kind: OperatorKind) -> Result<(Option<u64>, u64)> {
    let region_id = region.id();
    let peer_on = |store_id: u64| region.meta.peers.iter().find(|peer| peer.store_id == store_id).map(|peer| peer.id);
    let require_peer = |store_id: u64| {
        peer_on(store_id).ok_or_else(|| Error::invalid(format!("region {region_id} has no peer on store {store_id}")))
    };
    Ok(match kind {
        OperatorKind::Split => (None, 0),
        OperatorKind::TransferLeader { store_id } => {
            require_peer(store_id)?;
            (None, 0)
        }
        OperatorKind::AddPeer { store_id, .. } => (Some(store_id).filter(|store| peer_on(*store).is_none()), 0),
        OperatorKind::RemovePeer { store_id } => (None, require_peer(store_id)?),
        OperatorKind::MovePeer { to, .. } if peer_on(to).is_some() => {
            return Err(Error::invalid(format!("region {region_id} already has a peer on store {to}")));
        }
        OperatorKind::MovePeer { from, to } => (Some(to), require_peer(from)?),
        OperatorKind::ReplacePeer { store_id } => (Some(store_id), require_peer(store_id)?),
    })
}
