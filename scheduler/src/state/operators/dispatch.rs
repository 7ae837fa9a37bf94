//! Sends each operator's next step to its region's leader, in a heartbeat response.
//!
//! A step is repeated in the response to every heartbeat until one shows its effect. Without a heartbeat, only a
//! changed step is sent: the store itself retries a step for which the region is too busy.
//!
//! Owner: [`Cluster`]. Invariant: a response carries at most one step.

use std::borrow::Cow;
use std::collections::BTreeSet;

use proto::metapb::{Peer, PeerRole};
use proto::pdpb::{ChangePeerV2, CheckPolicy, OperatorStatus, RegionHeartbeatResponse, SplitRegion, TransferLeader};
use storage::Engine;

use super::{Author, OperatorKind, Step, leads};
use crate::ext::hooks;
use crate::state::placement::space::is_full;
use crate::state::{Cluster, RegionInfo, Result, StoreInfo};

/// How long an operator may go without a conf change or an advancing snapshot.
const TIMEOUT_MS: u64 = 10 * 60 * 1000;
/// A split finishes quickly or never, and blocks other operators meanwhile.
const SPLIT_TIMEOUT_MS: u64 = 30_000;
/// A leader transfer takes milliseconds, and the region rejects writes while it is attempted.
const TRANSFER_TIMEOUT_MS: u64 = 2_000;

impl<E: Engine> Cluster<E> {
    /// Adds the next step to a heartbeat response, or ends the operator if it is done, impossible or timed out.
    pub fn dispatch(&mut self, mut response: RegionHeartbeatResponse, now_ms: u64) -> RegionHeartbeatResponse {
        if hooks::before_dispatch(self, &mut response, now_ms) {
            return response;
        }
        let region_id = response.region_id;
        if self.operators.have_premises_changed {
            self.cancel_obsolete_operators(now_ms);
        }
        self.operators.withdrawn.remove(&region_id);
        if self.has_timed_out(region_id, now_ms) {
            self.end_operator(region_id, OperatorStatus::Timeout, now_ms);
        }
        let Some(new_leader) = self.operators.running.get(&region_id).map(|it| it.transfer.0) else { return response };
        let Some(step) = self.next_step(region_id, now_ms) else { return response };
        self.operators.running.entry(region_id).and_modify(|operator| operator.last_step = Some(step.clone()));
        match step {
            Step::Done => {
                self.stores.end_transfer_backoff(new_leader);
                self.end_operator(region_id, OperatorStatus::Success, now_ms);
            }
            Step::Impossible(_) => self.end_operator(region_id, OperatorStatus::Cancel, now_ms),
            Step::Wait => {}
            Step::Transfer(peer) => {
                response.transfer_leader = Some(TransferLeader { peer: Some(peer), peers: vec![peer] });
            }
            Step::Change(mut changes) if changes.len() == 1 => response.change_peer = changes.pop(),
            Step::Change(changes) => response.change_peer_v2 = Some(ChangePeerV2 { changes }),
            Step::Split(keys) => {
                let policy = if keys.is_empty() { CheckPolicy::Approximate } else { CheckPolicy::Usekey };
                response.split_region = Some(SplitRegion { policy: policy as i32, keys });
            }
        }
        response
    }

    /// Records the progress of a region's operator, and returns whether it has made none for too long.
    fn has_timed_out(&mut self, region_id: u64, now_ms: u64) -> bool {
        let Some(operator) = self.operators.running.get_mut(&region_id) else { return false };
        let conf_ver = self.regions.get(region_id).map_or(0, |region| region.epoch().conf_ver);
        let target = operator.kind.added_store().and_then(|store_id| self.stores.get(store_id).ok());
        // A new scheduler leader does not know when a resumed operator last made progress.
        let first_ms = if operator.is_resumed { now_ms } else { operator.begun_ms };
        let progress = operator.progress.get_or_insert((conf_ver, first_ms));
        if progress.0 != conf_ver || target.is_some_and(StoreInfo::is_receiving_snapshot) {
            *progress = (conf_ver, now_ms);
        }
        let timeout_ms = if operator.kind == OperatorKind::Split { SPLIT_TIMEOUT_MS } else { TIMEOUT_MS };
        progress.1.saturating_add(timeout_ms) <= now_ms
    }

    /// A response for a region's leader that need not wait for its heartbeat, and the leader's store.
    pub fn dispatch_now(&mut self, region_id: u64, now_ms: u64) -> Option<(u64, RegionHeartbeatResponse)> {
        let region = self.regions().get(region_id)?;
        let leader = region.leader?;
        let (region_epoch, target_peer) = (Some(region.epoch()), Some(leader));
        let response = RegionHeartbeatResponse { region_id, region_epoch, target_peer, ..Default::default() };
        Some((leader.store_id, self.dispatch(response, now_ms)))
    }

    /// Responses for a store's leaders whose step has changed since it was sent. A timeout can change a step, and idle
    /// regions send heartbeats rarely. A response without a step withdraws that of a cancelled operator.
    pub fn dispatch_changed(&mut self, store_id: u64, now_ms: u64) -> Vec<RegionHeartbeatResponse> {
        self.operators.withdrawn.retain(|region_id| self.regions.get(*region_id).is_some());
        let is_led_there = |region_id: &u64| {
            let leader = self.regions().get(*region_id).and_then(|region| region.leader);
            leader.is_some_and(|leader| leader.store_id == store_id)
        };
        let regions = self.operators.running.keys().chain(&self.operators.withdrawn);
        let regions: BTreeSet<u64> = regions.copied().filter(is_led_there).collect();
        let mut if_changed = |region_id: u64| {
            let last_step = self.operators.running.get(&region_id).and_then(|operator| operator.last_step.clone());
            let (_, response) = self.dispatch_now(region_id, now_ms)?;
            let operator = self.operators.running.get(&region_id);
            // An extension may have put a split in place of the operator's step.
            let is_preempted = last_step.is_none() && response.split_region.is_some();
            (is_preempted || operator.is_none_or(|operator| operator.last_step != last_step)).then_some(response)
        };
        let mut responses: Vec<_> = regions.into_iter().filter_map(&mut if_changed).collect();
        responses.extend(hooks::on_dispatch_changed(self, store_id, now_ms));
        responses
    }

    /// The next step, given the state of the stores. A store that does not take over the leadership in time is presumed
    /// dead: another voter is tried, or the scheduler's own plain transfer is cancelled. Without a suitable voter the
    /// operator waits, because each attempt blocks writes.
    fn next_step(&mut self, region_id: u64, now_ms: u64) -> Option<Step> {
        if self.renew_peer_id(region_id).is_err() {
            return Some(Step::Wait); // No ids are allocated until the stores have reported.
        }
        let region = self.regions.get(region_id)?;
        let operator = self.operators.running.get(&region_id)?;
        let step = self.checked_step(operator, &self.with_pending_peers(region, StoreInfo::is_disconnected));
        if matches!(step, Step::Transfer(_) | Step::Change(_)) && self.awaits_other_voters(region, operator) {
            return Some(Step::Wait);
        }
        if !matches!(step, Step::Transfer(_)) {
            return Some(step);
        }
        let step_avoiding = |is_avoided: &dyn Fn(&StoreInfo) -> bool| {
            let step = operator.next_step(&self.with_pending_peers(region, is_avoided));
            let is_in_vain = matches!(&step, Step::Transfer(to) if self.stores.get(to.store_id).is_ok_and(is_avoided));
            (!is_in_vain).then_some(step)
        };
        // Avoiding a new learner would make its move wait, although it is not the successor.
        let votes = |id| region.meta.peers.iter().any(|peer| peer.store_id == id && peer.role() != PeerRole::Learner);
        let is_unfit = |store: &StoreInfo| is_full(store) || self.veto(store).is_some();
        // A leader rejects a successor with a worse disk than its own.
        let has_bad_disk =
            |store: &StoreInfo| is_full(store) || self.veto(store).is_some_and(|it| it.transfer_error.is_some());
        let followers = region.voters().filter(|peer| !leads(region, peer));
        let is_any_rejected = followers.filter_map(|peer| self.stores.get(peer.store_id).ok()).any(has_bad_disk);
        let step = step_avoiding(&|store| !store.may_lead() || votes(store.meta.id) && is_unfit(store))
            .or_else(|| step_avoiding(&|store| !store.may_lead() || votes(store.meta.id) && has_bad_disk(store)))
            .or_else(|| operator.early_promotion(region).filter(|_| is_any_rejected))
            .or_else(|| step_avoiding(&|store| !store.may_lead()))
            .unwrap_or(step);
        let Step::Transfer(Peer { store_id, .. }) = step else { return Some(step) };
        let is_plain_transfer = matches!(operator.kind, OperatorKind::TransferLeader { .. });
        if is_plain_transfer && let Some(error) = hooks::store_veto(self, store_id).and_then(|veto| veto.transfer_error)
        {
            return Some(Step::Impossible(error));
        }
        if !is_plain_transfer && !self.stores.get(store_id).is_ok_and(StoreInfo::may_lead) {
            self.operators.running.entry(region_id).and_modify(|operator| operator.transfer = (0, 0));
            return Some(Step::Wait);
        }
        if operator.transfer.0 == store_id && now_ms.saturating_sub(operator.transfer.1) >= TRANSFER_TIMEOUT_MS {
            self.stores.mark_missed_transfer(store_id);
            return match (is_plain_transfer, operator.author) {
                (false, _) => self.next_step(region_id, now_ms),
                (true, Author::People) => Some(step),
                (true, _) => Some(Step::Impossible("the target store did not become the leader in time")),
            };
        }
        if operator.transfer.0 != store_id {
            self.operators.running.entry(region_id).and_modify(|operator| operator.transfer = (store_id, now_ms));
        }
        Some(step)
    }

    /// The region with its peers on some stores marked as pending. A leader is slow to notice a dead store.
    fn with_pending_peers<'a>(&self, region: &'a RegionInfo, lags: impl Fn(&StoreInfo) -> bool) -> Cow<'a, RegionInfo> {
        let lags = |peer: &&Peer| self.stores.get(peer.store_id).is_ok_and(&lags);
        let lagging: Vec<Peer> = region.meta.peers.iter().filter(lags).copied().collect();
        if lagging.is_empty() {
            return Cow::Borrowed(region);
        }
        let mut region = region.clone();
        region.pending_peers = [&region.pending_peers[..], &lagging].concat().into();
        Cow::Owned(region)
    }

    /// Gives an operator's missing peer a new id if the old one may have been added and removed, because a store never
    /// recreates a removed peer. An earlier scheduler may have done that, or a leader after a majority loss. This is
    /// checked before every step: the peer may be listed only in a deposed leader's heartbeat.
    fn renew_peer_id(&mut self, region_id: u64) -> Result<()> {
        let (Some(operator), Some(region)) = (self.operators.running.get(&region_id), self.regions.get(region_id))
        else {
            return Ok(());
        };
        let has_peer = |store_id| region.meta.peers.iter().any(|peer| peer.store_id == store_id);
        if operator.new_peer == 0 || operator.kind.added_store().is_none_or(has_peer) {
            return Ok(());
        }
        let conf_ver = region.epoch().conf_ver;
        let may_be_used = operator.is_resumed || operator.offered_in.is_some_and(|offered| offered != conf_ver);
        let new_peer = if may_be_used { self.alloc_ids(1)? } else { operator.new_peer };
        self.operators.running.entry(region_id).and_modify(|operator| {
            (operator.new_peer, operator.is_resumed, operator.offered_in) = (new_peer, false, Some(conf_ver));
        });
        Ok(())
    }
}
