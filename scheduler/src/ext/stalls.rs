//! Finds operators that make no progress, whatever the cause, and lets repair try something else.
//!
//! Progress is a new step, or an advancing snapshot on the target store. If a new replica stalls, its operator is
//! cancelled, and the failure is remembered twice:
//!
//! - For the region, so that its repair tries each target in turn, and other leaders too. The timeout doubles with each
//!   attempt on the same target, so work that no store reports finishes eventually.
//! - For the store, so that other regions avoid it. After a backoff, balancing may test it again.
//!
//! Owner: the [`Cluster`], in memory; the next scheduler leader measures again. Invariant: only an operator whose new
//! peer is still a learner is cancelled, so a wrong verdict costs a snapshot and never a voter.

use std::collections::BTreeMap;

use proto::metapb::{PeerRole, Store};
use proto::pdpb::OperatorStatus;
use storage::Engine;

use super::health::Symptom;
use crate::state::placement::balance_leaders::{is_eligible, voters};
use crate::state::placement::veto::{Fitness, Veto};
use crate::state::placement::view::View;
use crate::state::{Author, Cluster, Decision, Operator, OperatorKind, RegionInfo, Step, StoreInfo};

/// The default interval of store heartbeats, which carry the evidence. Shorter ones do not shorten any timeout.
const HEARTBEAT_MS: u64 = 10_000;
/// The allowance for generating and ingesting a snapshot, which stores do not report.
const MS_PER_MIB: u64 = 100;
/// How often a repair's timeout may double.
const MAX_REPAIR_DOUBLINGS: u32 = 5;
/// How long a store is vetoed after its first stall.
const BACKOFF_MS: u64 = 30_000;
/// How often that backoff, and the timeout of the move that follows it, may double.
const MAX_STORE_DOUBLINGS: u32 = 2;

const STALLED: Veto = Veto {
    reason: "has stalled while receiving a replica",
    remedy: "see tinykv-ctl health",
    fitness: Fitness::Doubtful,
    transfer_error: None,
};

/// The progress of a running operator.
#[derive(Debug)]
struct Progress {
    kind: OperatorKind,
    begun_ms: u64,
    /// The steps so far, each with its `conf_ver`. Returning to one of them is no progress.
    steps: Vec<(u64, Step)>,
    idle_ms: u64,
    /// It is stuck in a way that no other target would change, or it is not ours to abort.
    is_blocked: bool,
}

/// A store on which the last new replica has stalled.
#[derive(Debug)]
pub(crate) struct StalledStore {
    /// Its registration at the time. A restart may have removed the cause.
    start: Store,
    stalls: u32,
    vetoed_until_ms: u64,
    pub(crate) region_id: u64,
    /// It did not even create the peer, so no Raft message has reached it.
    pub(crate) is_unreachable: bool,
}

/// The progress of the running operators, and recent failures.
#[derive(Debug, Default)]
pub(crate) struct Stalls {
    /// The cluster time of the last round.
    round_ms: u64,
    /// Advances by at most one heartbeat interval per round, so a clock jump or a pause stalls nothing.
    clock_ms: u64,
    /// By region.
    running: BTreeMap<u64, Progress>,
    /// The failed attempts of unfinished repairs, by region and target store.
    attempts: BTreeMap<u64, BTreeMap<u64, u32>>,
    stores: BTreeMap<u64, StalledStore>,
}

impl Stalls {
    pub(crate) fn of_store(&self, store_id: u64) -> Option<&StalledStore> {
        self.stores.get(&store_id)
    }

    pub(super) fn veto(&self, store_id: u64) -> Option<&'static Veto> {
        self.of_store(store_id).filter(|store| self.clock_ms < store.vetoed_until_ms).map(|_| &STALLED)
    }

    pub(super) fn failed_attempts(&self, region_id: u64, store_id: u64) -> u32 {
        self.attempts.get(&region_id).and_then(|stores| stores.get(&store_id)).copied().unwrap_or_default()
    }

    pub(super) fn is_blocked(&self, region_id: u64, kind: OperatorKind) -> bool {
        self.running.get(&region_id).is_some_and(|progress| progress.kind == kind && progress.is_blocked)
    }

    /// The stores on which the region's current repair has stalled.
    pub(crate) fn failed_targets(&self, region_id: u64) -> impl Iterator<Item = u64> {
        self.attempts.get(&region_id).into_iter().flat_map(|stores| stores.keys().copied())
    }
}

/// A new replica that has timed out.
struct Stall {
    region_id: u64,
    store_id: u64,
    /// The store has a known fault, which is reported and vetoed for exactly as long as it lasts.
    is_explained: bool,
    new_leader: Option<u64>,
}

impl<E: Engine> Cluster<E> {
    /// Cancels the operators whose new replicas have stalled. Returns the leader transfers that it starts instead.
    pub(super) fn handle_stalls(&mut self, now_ms: u64) -> Vec<Decision> {
        self.measure_progress(now_ms);
        self.forget_stalls();
        let regions = self.operators.running().filter_map(|(region_id, _)| self.regions.get(region_id));
        let idle: Vec<u64> = regions.filter(|region| self.has_idle_operator(region)).map(RegionInfo::id).collect();
        let mut started = Vec::new();
        for region_id in idle {
            // A conf change may have been lost, and the region's next heartbeat may be a minute away.
            if self.operator(region_id).is_some_and(|operator| matches!(operator.last_step, Some(Step::Change(_)))) {
                self.operators.resend_step(region_id);
            }
            let Some(stall) = self.find_stall(region_id) else { continue };
            self.end_operator(region_id, OperatorStatus::Timeout, now_ms);
            self.remember_stall(&stall);
            if let Some(store_id) = stall.new_leader {
                let why = format!("its leader could not copy it to store {}", stall.store_id);
                let kind = OperatorKind::TransferLeader { store_id };
                let decision = Decision { region_id, kind, author: Author::Repair, why };
                // If this fails, the repair continues under the old leader.
                started.extend(self.start_operator(decision.clone(), Vec::new(), now_ms).ok().map(|_| decision));
            }
        }
        started
    }

    /// Whether the region's operator has made no progress for the shortest timeout.
    pub(crate) fn has_idle_operator(&self, region: &RegionInfo) -> bool {
        self.operators.is_running(region.id()) && self.is_idle_for(region, 0)
    }

    fn is_idle_for(&self, region: &RegionInfo, doublings: u32) -> bool {
        let progress = self.ext.stalls.running.get(&region.id());
        progress.is_some_and(|progress| progress.idle_ms >= self.stall_timeout_ms(region, progress.kind) << doublings)
    }

    fn stall_timeout_ms(&self, region: &RegionInfo, kind: OperatorKind) -> u64 {
        let interval_ms = self.target_of(kind).map_or(0, StoreInfo::heartbeat_interval_ms);
        2 * interval_ms.max(HEARTBEAT_MS) + MS_PER_MIB * u64::from(region.approximate_size)
    }

    fn target_of(&self, kind: OperatorKind) -> Option<&StoreInfo> {
        self.stores.get(kind.added_store()?).ok()
    }

    fn measure_progress(&mut self, now_ms: u64) {
        let longest_ms = self.stores.iter().map(StoreInfo::heartbeat_interval_ms).fold(HEARTBEAT_MS, u64::max);
        let passed_ms = now_ms.saturating_sub(std::mem::replace(&mut self.ext.stalls.round_ms, now_ms)).min(longest_ms);
        self.ext.stalls.clock_ms += passed_ms;
        let mut before = std::mem::take(&mut self.ext.stalls.running);
        for (region_id, operator @ &Operator { kind, begun_ms, .. }) in self.operators.running() {
            let Some(region) = self.regions.get(region_id) else { continue };
            let known = before.remove(&region_id).filter(|known| (known.kind, known.begun_ms) == (kind, begun_ms));
            let mut progress =
                known.unwrap_or(Progress { kind, begun_ms, steps: Vec::new(), idle_ms: 0, is_blocked: false });
            let step = (region.epoch().conf_ver, operator.next_step(region));
            progress.idle_ms += passed_ms;
            if !progress.steps.contains(&step) {
                // Rounds are rare, so the first step that they see may be as old as the operator.
                progress.idle_ms =
                    if progress.steps.is_empty() { operator.duration_ms(now_ms).min(passed_ms) } else { 0 };
                progress.steps.push(step);
            }
            if let Some(target) = self.target_of(kind).filter(|target| target.is_receiving_snapshot()) {
                progress.idle_ms = progress.idle_ms.min(target.silent_ms());
            }
            let is_leaderless = self.lasting_symptom(region) == Some(Symptom::NoLeader);
            let is_idle = progress.idle_ms >= self.stall_timeout_ms(region, kind);
            let may_abort = awaits_target(operator, region) && operator.author != Author::People;
            progress.is_blocked = is_leaderless || (is_idle && !may_abort);
            if is_leaderless || region.leader.is_none() || self.has_lost_quorum(region) {
                progress.idle_ms = 0; // No other target would do better.
            }
            self.ext.stalls.running.insert(region_id, progress);
        }
    }

    /// Forgets finished repairs, and the stores that have restarted, have completed a replica, or are no longer needed.
    fn forget_stalls(&mut self) {
        if self.ext.stalls.attempts.is_empty() && self.ext.stalls.stores.is_empty() {
            return;
        }
        let mut attempts = std::mem::take(&mut self.ext.stalls.attempts);
        let mut stores = std::mem::take(&mut self.ext.stalls.stores);
        let view = self.view();
        attempts.retain(|id, _| self.regions.get(*id).is_some_and(|region| view.lacks_replica(region)));
        stores.retain(|id, stalled| {
            // A learner counts as added before it has any data.
            let copies = |kind: OperatorKind| {
                kind.added_store() == Some(*id) && !matches!(kind, OperatorKind::AddPeer { learner: true, .. })
            };
            let statuses = || self.operators().filter(|(_, it)| copies(it.kind)).map(|(_, it)| it.status);
            let has_recovered = statuses().find(|it| *it != OperatorStatus::Running) == Some(OperatorStatus::Success);
            let is_tested = statuses().next() == Some(OperatorStatus::Running);
            let is_recent = self.ext.stalls.clock_ms <= stalled.vetoed_until_ms + HEARTBEAT_MS;
            let is_same_start = self.stores.get_live(*id).is_ok_and(|store| store.is_start_of(&stalled.start));
            is_same_start && !has_recovered && (is_tested || is_recent)
        });
        (self.ext.stalls.attempts, self.ext.stalls.stores) = (attempts, stores);
    }

    /// Decides whether to abort a region's idle operator.
    fn find_stall(&self, region_id: u64) -> Option<Stall> {
        let (view, stalls) = (self.view(), &self.ext.stalls);
        let (region, operator) = (self.regions.get(region_id)?, self.operator(region_id)?);
        let (store_id, is_repair) = (operator.kind.added_store()?, view.lacks_replica(region));
        // Only repair removes the learner, and after a majority loss it must not.
        let may_abort = self.schedule.repair
            && !view.is_majority_removed(region)
            && (is_repair || operator.author != Author::People);
        let has_untried_target =
            view.repair_target(region, None).is_some_and(|to| stalls.failed_attempts(region_id, to.id) == 0);
        let doublings = match stalls.of_store(store_id) {
            _ if is_repair && has_untried_target => 0,
            _ if is_repair => stalls.failed_attempts(region_id, store_id).min(MAX_REPAIR_DOUBLINGS),
            Some(store) if !store.is_unreachable => store.stalls.min(MAX_STORE_DOUBLINGS),
            _ => 0,
        };
        if !(awaits_target(operator, region) && may_abort && self.is_idle_for(region, doublings)) {
            return None;
        }
        let is_explained = view.fitness(region, store_id) == Fitness::Unfit || !self.is_reporting(store_id);
        let has_failed_before = stalls.attempts.contains_key(&region_id);
        let suspects_leader = is_repair && !is_explained && (has_failed_before || !has_untried_target);
        Some(Stall {
            region_id,
            store_id,
            is_explained,
            new_leader: next_leader(&view, region).filter(|_| suspects_leader),
        })
    }

    fn remember_stall(&mut self, &Stall { region_id, store_id, is_explained, .. }: &Stall) {
        let memory = &mut self.ext.stalls;
        memory.running.remove(&region_id);
        *memory.attempts.entry(region_id).or_default().entry(store_id).or_default() += 1;
        let Some(store) = self.stores.get(store_id).ok().filter(|_| !is_explained) else { return };
        let earlier = memory.of_store(store_id).map_or(0, |store| store.stalls);
        let stalled = StalledStore {
            start: store.meta.clone(),
            stalls: earlier + 1,
            vetoed_until_ms: memory.clock_ms + (BACKOFF_MS << earlier.min(MAX_STORE_DOUBLINGS)),
            region_id,
            is_unreachable: store.stats.as_ref().is_some_and(|stats| stats.region_count == 0),
        };
        memory.stores.insert(store_id, stalled);
    }
}

/// Whether the operator has added its learner, and waits for it to catch up or respond.
fn awaits_target(operator: &Operator, region: &RegionInfo) -> bool {
    operator.added_peer(region).is_some_and(|peer| peer.role() == PeerRole::Learner)
        && !matches!(operator.next_step(region), Step::Transfer(_) | Step::Done)
}

/// The next store in a cycle through the region's healthy voters.
fn next_leader(view: &View<'_>, region: &RegionInfo) -> Option<u64> {
    let leader = region.leader?.store_id;
    let is_current = |id: &u64| region.pending_peers.iter().all(|peer| peer.store_id != *id);
    let stores = voters(view, region).filter(|store| is_eligible(store)).map(|store| store.id);
    stores.filter(|id| *id != leader && is_current(id)).min_by_key(|id| (*id < leader, *id))
}
