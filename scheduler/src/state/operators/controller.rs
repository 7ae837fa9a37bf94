//! Who has an operator, how the leaders are told what to do, and what became of earlier ones.
//!
//! Those that run are on disk ([`super::operator_records`]), so the next scheduler goes on with them. One that does not come to an end in time is given up,
//! and so is one whose new peer would be on a store that is gone.
//!
//! A leader is told the next step in the answer to each of its reports, and as soon as there is another one. Its store tries for a while what the
//! region refuses because it is busy; here nothing is told twice without a new report.

use std::borrow::Cow;
use std::collections::{BTreeMap, VecDeque};

use bytes::Bytes;
use proto::metapb::Peer;
use proto::pdpb::{ChangePeerV2, CheckPolicy, OperatorStatus, RegionHeartbeatResponse, SplitRegion, TransferLeader};
use storage::Engine;

use super::cluster::Cluster;
use super::error::{Error, Result, stores_text};
use super::operator_records;
use super::operators::{Author, Operator, OperatorKind, Step};
use super::placement::Decision;
use super::region::RegionInfo;
use super::stores::StoreInfo;

/// An operator that takes longer is given up.
const TIMEOUT_MS: u64 = 10 * 60 * 1000;
/// A region is split in a moment, or refuses it for good. Meanwhile nothing else can be done with it.
const SPLIT_MS: u64 = 30_000;
/// A leadership is handed over in milliseconds. While it is tried the region takes no writes, so it is not tried for long.
const TRANSFER_MS: u64 = 2_000;
/// How many operators that have ended are remembered.
const REMEMBERED: usize = 256;

/// The operators of all regions.
#[derive(Debug, Default)]
pub(crate) struct Operators {
    running: BTreeMap<u64, Operator>,
    /// Those that have ended, with their regions; the newest last.
    ended: VecDeque<(u64, Operator)>,
    /// One has ended since somebody has looked.
    pub(super) has_news: bool,
}

impl Operators {
    /// Goes on with those that an earlier scheduler has begun.
    pub(crate) fn resume(running: Vec<(u64, Operator)>) -> Self {
        Self { running: running.into_iter().collect(), ..Self::default() }
    }

    /// Is something under way for a region?
    pub(crate) fn is_running(&self, region_id: u64) -> bool {
        self.running.contains_key(&region_id)
    }

    /// What is under way, by region.
    pub(crate) fn running(&self) -> impl Iterator<Item = (u64, &Operator)> {
        self.running.iter().map(|(region_id, operator)| (*region_id, operator))
    }

    pub(super) fn end(&mut self, region_id: u64, status: OperatorStatus, now_ms: u64) {
        let Some(operator) = self.running.remove(&region_id) else { return };
        self.has_news = true;
        self.ended.push_back((region_id, Operator { status, ended_ms: now_ms, ..operator }));
        if self.ended.len() > REMEMBERED {
            self.ended.pop_front();
        }
    }
}

impl<E: Engine> Cluster<E> {
    /// People have something done with a region, in place of what was under way for it. Returns the operator.
    ///
    /// # Errors
    /// What makes it impossible from the start; nothing is changed then.
    pub fn add_operator(&mut self, region_id: u64, kind: OperatorKind, now_ms: u64) -> Result<Operator> {
        self.check_can_spare(region_id, kind)?;
        let decision = Decision { region_id, kind, author: Author::People, why: String::new() };
        let operator = self.start_operator(decision, Vec::new(), now_ms)?;
        self.replace_merge(region_id, now_ms);
        Ok(operator)
    }

    /// Do most of those answer who stay in a region without a peer? The order itself could still be carried out if they do not, and nothing after it.
    fn check_can_spare(&self, region_id: u64, kind: OperatorKind) -> Result<()> {
        let OperatorKind::RemovePeer { store_id } = kind else { return Ok(()) };
        let Some(region) = self.regions().get(region_id) else { return Ok(()) };
        let stay = || region.voters().map(|peer| peer.store_id).filter(|store| *store != store_id);
        let is_silent = |store: &u64| self.stores().get(*store).is_ok_and(|store| store.is_silent());
        let silent: Vec<u64> = stay().filter(is_silent).collect();
        if silent.is_empty() || 2 * silent.len() < stay().count() {
            return Ok(());
        }
        Err(Error::invalid(format!(
            "without its peer on store {store_id}, region {region_id} would have no quorum: start {}, or add another \
             peer first (tinykv-ctl region add-peer)",
            stores_text(silent)
        )))
    }

    /// The same for anybody, who gives a reason. `split_keys` say where a region is split that is to be.
    pub(super) fn start_operator(
        &mut self,
        decision: Decision,
        split_keys: Vec<Bytes>,
        now_ms: u64,
    ) -> Result<Operator> {
        let Decision { region_id, kind, author, why } = decision;
        self.require_bootstrapped()?;
        let region = self.regions().get(region_id).ok_or(Error::UnknownRegion { region_id })?;
        let (comes_to, old_peer) = peers_of(region, kind)?;
        let version = region.epoch().version;
        let new_peer = match comes_to {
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
            heir: (0, 0),
            new_peer,
            old_peer,
            version,
            split_keys,
            is_resumed: false,
            told: None,
        };
        let impossible = self.regions().get(region_id).map(|region| self.step_beside_corruption(&operator, region));
        if let Some(Step::Impossible(reason)) = impossible {
            return Err(Error::invalid(format!("region {region_id}: {reason}")));
        }
        operator_records::save(&self.records, region_id, &operator)?;
        self.operators.end(region_id, OperatorStatus::Replace, now_ms);
        self.operators.running.insert(region_id, operator.clone());
        Ok(operator)
    }

    /// An operator has come to its end, this way or that.
    pub(super) fn end_operator(&mut self, region_id: u64, status: OperatorStatus, now_ms: u64) {
        self.operators.end(region_id, status, now_ms);
        // Who cannot write leads no more. The next scheduler finds the operator, and that it has come to its end.
        let _ = operator_records::forget(&self.records, region_id);
    }

    /// The operator of a region that runs, or the last one that has ended.
    pub fn operator(&self, region_id: u64) -> Option<&Operator> {
        let ended = || self.operators.ended.iter().rev().find(|(region, _)| *region == region_id);
        self.operators.running.get(&region_id).or_else(|| ended().map(|(_, operator)| operator))
    }

    /// All operators that run, and the last ones that have ended, the newest first; with their regions.
    pub fn operators(&self) -> impl Iterator<Item = (u64, &Operator)> {
        let ended = self.operators.ended.iter().rev().map(|(region_id, operator)| (*region_id, operator));
        self.operators.running().chain(ended)
    }

    /// What the leader of a region is to do now, without waiting for its next report; and the leader's store.
    pub fn order_now(&mut self, region_id: u64, now_ms: u64) -> Option<(u64, RegionHeartbeatResponse)> {
        let region = self.regions().get(region_id)?;
        let leader = region.leader?;
        let (region_epoch, target_peer) = (Some(region.epoch()), Some(leader));
        let answer = RegionHeartbeatResponse { region_id, region_epoch, target_peer, ..Default::default() };
        Some((leader.store_id, self.add_order(answer, now_ms)))
    }

    /// What the leaders on a store are to do by now instead of what they were told: some steps only time shows to be hopeless, and regions report rarely
    /// while nothing changes.
    pub fn new_orders(&mut self, store_id: u64, now_ms: u64) -> Vec<RegionHeartbeatResponse> {
        let is_led_there = |region_id: &u64| {
            let leader = self.regions().get(*region_id).and_then(|region| region.leader);
            leader.is_some_and(|leader| leader.store_id == store_id)
        };
        let regions: Vec<u64> = self.operators.running.keys().copied().filter(is_led_there).collect();
        let mut new_order = |region_id: u64| {
            let told = self.operators.running.get(&region_id)?.told.clone();
            let (_, order) = self.order_now(region_id, now_ms)?;
            let operator = self.operators.running.get(&region_id);
            let is_for_keyspace = told.is_none() && order.split_region.is_some();
            (is_for_keyspace || operator.is_none_or(|operator| operator.told != told)).then_some(order)
        };
        let mut orders: Vec<_> = regions.into_iter().filter_map(&mut new_order).collect();
        orders.extend(self.keyspace_orders_for(|store| store == store_id, now_ms).into_iter().map(|(_, order)| order));
        orders
    }

    /// The region, with the peers on some stores among those that lag behind: a leader notices late that somebody is gone.
    fn with_lagging<'a>(&self, region: &'a RegionInfo, lags: impl Fn(&StoreInfo) -> bool) -> Cow<'a, RegionInfo> {
        let lags = |peer: &&Peer| self.stores.get(peer.store_id).is_ok_and(&lags);
        let lagging: Vec<Peer> = region.meta.peers.iter().filter(lags).copied().collect();
        if lagging.is_empty() {
            return Cow::Borrowed(region);
        }
        let mut region = region.clone();
        region.pending_peers = [&region.pending_peers[..], &lagging].concat().into();
        Cow::Owned(region)
    }

    /// What a region's leader is to do next. Whoever has been told to lead for a while and does not is dead, although nobody has noticed yet: somebody
    /// else is to lead, or nobody, if that was all that was wanted. While nobody else can, the leader goes on as it is: with each try the region would stand
    /// still.
    fn next_step(&mut self, region_id: u64, now_ms: u64) -> Option<Step> {
        if self.renew_id(region_id).is_err() {
            return Some(Step::Wait); // for the stores to be heard, so that there are ids
        }
        let region = self.regions.get(region_id)?;
        let operator = self.operators.running.get(&region_id)?;
        let step = self.step_beside_corruption(operator, &self.with_lagging(region, StoreInfo::is_silent));
        if !matches!(step, Step::Transfer(_)) {
            return Some(step);
        }
        let may_not_lead = |store: &StoreInfo| !store.may_lead() || self.has_slow_disk(store.meta.id);
        let step = operator.next_step(&self.with_lagging(region, may_not_lead));
        let Step::Transfer(Peer { store_id, .. }) = step else { return Some(step) };
        let is_all = matches!(operator.kind, OperatorKind::TransferLeader { .. });
        if is_all && self.has_slow_disk(store_id) {
            return Some(Step::Impossible("the target store's disk is slow or hung"));
        }
        if !is_all && !self.stores.get(store_id).is_ok_and(StoreInfo::may_lead) {
            self.operators.running.entry(region_id).and_modify(|operator| operator.heir = (0, 0));
            return Some(Step::Wait);
        }
        if operator.heir.0 == store_id && now_ms.saturating_sub(operator.heir.1) >= TRANSFER_MS {
            self.stores.doubt(store_id);
            return match (is_all, operator.author) {
                (false, _) => self.next_step(region_id, now_ms),
                (true, Author::People) => Some(step),
                (true, _) => Some(Step::Impossible("the target store did not become the leader in time")),
            };
        }
        if operator.heir.0 != store_id {
            self.operators.running.entry(region_id).and_modify(|operator| operator.heir = (store_id, now_ms));
        }
        Some(step)
    }

    /// A new peer that is not there gets another id, if an earlier scheduler may have had it made and removed: ids never come back. One that is there
    /// may be so only in the report of a leader that was deposed long ago.
    fn renew_id(&mut self, region_id: u64) -> Result<()> {
        let Some(operator) = self.operators.running.get(&region_id).filter(|operator| operator.is_resumed) else {
            return Ok(());
        };
        let region = self.regions.get(region_id);
        let is_there =
            |store_id| region.is_some_and(|region| region.meta.peers.iter().any(|peer| peer.store_id == store_id));
        if operator.new_peer == 0 || operator.kind.comes_to().is_none_or(is_there) {
            return Ok(());
        }
        let new_peer = self.alloc_ids(1)?;
        let renew = |operator: &mut Operator| (operator.new_peer, operator.is_resumed) = (new_peer, false);
        self.operators.running.entry(region_id).and_modify(renew);
        Ok(())
    }

    /// Completes the answer to a leader's report by what it is to do next.
    pub fn add_order(&mut self, mut answer: RegionHeartbeatResponse, now_ms: u64) -> RegionHeartbeatResponse {
        if let Some(order) = self.merge_order(answer.region_id, now_ms) {
            return RegionHeartbeatResponse { merge: Some(order), ..answer };
        }
        if let Some(order) = self.keyspace_order(answer.region_id, now_ms) {
            // The operator's step must be sent again in its next turn.
            self.operators.running.entry(answer.region_id).and_modify(|operator| operator.told = None);
            return RegionHeartbeatResponse { split_region: Some(order), ..answer };
        }
        let region_id = answer.region_id;
        let Some(operator) = self.operators.running.get(&region_id) else { return answer };
        let patience_ms = if operator.kind == OperatorKind::Split { SPLIT_MS } else { TIMEOUT_MS };
        if operator.begun_ms.saturating_add(patience_ms) <= now_ms {
            self.end_operator(region_id, OperatorStatus::Timeout, now_ms);
            return answer;
        }
        let Some(step) = self.next_step(region_id, now_ms) else { return answer };
        self.operators.running.entry(region_id).and_modify(|operator| operator.told = Some(step.clone()));
        match step {
            Step::Done => self.end_operator(region_id, OperatorStatus::Success, now_ms),
            Step::Impossible(_) => self.end_operator(region_id, OperatorStatus::Cancel, now_ms),
            Step::Wait => {}
            Step::Transfer(peer) => {
                answer.transfer_leader = Some(TransferLeader { peer: Some(peer), peers: vec![peer] });
            }
            Step::Change(mut changes) if changes.len() == 1 => answer.change_peer = changes.pop(),
            Step::Change(changes) => answer.change_peer_v2 = Some(ChangePeerV2 { changes }),
            Step::Split(keys) => {
                let policy = if keys.is_empty() { CheckPolicy::Approximate } else { CheckPolicy::Usekey };
                answer.split_region = Some(SplitRegion { policy: policy as i32, keys });
            }
        }
        answer
    }
}

/// The store to which an operator brings a peer, and the peer that it removes or 0.
fn peers_of(region: &RegionInfo, kind: OperatorKind) -> Result<(Option<u64>, u64)> {
    let region_id = region.id();
    let on = |store_id: u64| region.meta.peers.iter().find(|peer| peer.store_id == store_id).map(|peer| peer.id);
    let there = |store_id: u64| {
        on(store_id).ok_or_else(|| Error::invalid(format!("region {region_id} has no peer on store {store_id}")))
    };
    Ok(match kind {
        OperatorKind::Split => (None, 0),
        OperatorKind::TransferLeader { store_id } => {
            there(store_id)?;
            (None, 0)
        }
        OperatorKind::AddPeer { store_id, .. } => (Some(store_id).filter(|store| on(*store).is_none()), 0),
        OperatorKind::RemovePeer { store_id } => (None, there(store_id)?),
        OperatorKind::MovePeer { to, .. } if on(to).is_some() => {
            return Err(Error::invalid(format!("region {region_id} already has a peer on store {to}")));
        }
        OperatorKind::MovePeer { from, to } => (Some(to), there(from)?),
        OperatorKind::ReplacePeer { store_id } => (Some(store_id), there(store_id)?),
    })
}
