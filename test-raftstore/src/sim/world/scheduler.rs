//! The simulated scheduler: the real state machine behind a request queue.

use std::collections::BTreeMap;
use std::sync::Mutex;

use proto::metapb::{Peer, Region, Store};
use proto::pdpb::{OperatorStatus, RegionHeartbeatRequest, RegionHeartbeatResponse, StoreStats};
use raftstore::store::bootstrap::{initial_id_count, initial_regions};
use raftstore::{KnownRegion, ProbeCallback, RegionCallback, SchedulerLink, SplitIdsCallback};
use scheduler::state::{
    Admission, Cluster, Decision, Error, MANUAL, OperatorKind, Options, RegionInfo, RegionTree, StoreInfo,
};
use storage::MemEngine;

use super::lock;
use crate::show::Show;

/// Bytes that every store has free.
const FREE_BYTES: u64 = 1 << 40;

/// What a store sends to the scheduler.
pub enum SchedulerMail {
    /// A region heartbeat.
    Heartbeat(Box<RegionHeartbeatRequest>),
    /// A split that was applied.
    Split(Vec<Region>),
    /// A query for a region, from a peer that has no leader.
    Region(Region, RegionCallback),
    /// A store heartbeat.
    Store(Box<StoreStats>),
    /// A request for the ids of a split.
    Question(Region, u32, SplitIdsCallback),
}

impl SchedulerMail {
    /// Its name in traces.
    pub fn name(&self) -> &'static str {
        match self {
            Self::Heartbeat(_) => "heartbeat",
            Self::Split(_) => "split",
            Self::Store(_) => "store",
            Self::Question(..) => "ask ids",
            Self::Region(..) => "ask region",
        }
    }
}

pub(crate) struct SchedulerState {
    pub(crate) cluster: Cluster<MemEngine>,
    /// While the scheduler is down, all mail to it is lost.
    pub(crate) is_down: bool,
    pub(crate) outgoing: Vec<SchedulerMail>,
    /// The probes that were sent since the driver last looked; `None` if probes are dropped.
    probes: Option<Vec<ProbeCallback>>,
    /// The current incarnation of each store.
    starts: BTreeMap<u64, u64>,
    pub(crate) exact_splits: bool,
    #[cfg(not(core_only))]
    pub(crate) ext: crate::ext::scheduler::State,
}

impl SchedulerState {
    /// Registers a store's current incarnation.
    fn register(&mut self, store_id: u64, now_ms: u64) -> scheduler::state::Result<()> {
        let incarnation = self.starts.get(&store_id).copied().unwrap_or_default();
        #[cfg(not(core_only))]
        self.report_format_if_raised(store_id)?;
        self.cluster.start_store(&Store { incarnation, ..store(store_id) }, now_ms)
    }

    /// Like a real store, registers again if the scheduler does not know this incarnation.
    fn store_heartbeat(&mut self, stats: StoreStats, now_ms: u64) {
        let incarnation = self.starts.get(&stats.store_id).copied().unwrap_or_default();
        // A store is busy while its disk is full.
        let available = if stats.is_busy { 0 } else { FREE_BYTES };
        #[cfg(not(core_only))]
        let available = self.ext.scarce_space.get(&stats.store_id).copied().unwrap_or(available);
        let stats = StoreStats { incarnation, available, capacity: FREE_BYTES, ..stats };
        let refused = self.cluster.store_heartbeat(stats.clone(), now_ms).err();
        if matches!(refused, Some(Error::StoreRunsElsewhere { .. } | Error::UnknownStore { .. }))
            && self.register(stats.store_id, now_ms).is_ok()
        {
            // If this fails too, the scheduler allocates no ids, and the run gets stuck.
            let _ = self.cluster.store_heartbeat(stats, now_ms);
        }
    }
}

/// Rejects a heartbeat if this region, or one that overlaps it, is known with a newer epoch or term.
fn admit_newer(regions: &RegionTree, region: &RegionInfo) -> scheduler::state::Result<Admission> {
    let epoch = |info: &RegionInfo| info.meta.region_epoch.unwrap_or_default();
    let overlapping: Vec<&RegionInfo> = regions.scan(&region.meta.start_key, &region.meta.end_key).collect();
    for known in overlapping.iter().copied().chain(regions.get(region.id())) {
        let (old, new) = (epoch(known), epoch(region));
        let is_older =
            known.id() == region.id() && (new.conf_ver < old.conf_ver || (1..known.term).contains(&region.term));
        if new.version < old.version || is_older {
            let (reported, known_id, known) = (new.show(), known.id(), old.show());
            return Err(Error::StaleRegion { region_id: region.id(), reported, known_id, known });
        }
    }
    let displaced = overlapping.iter().map(|known| known.id()).filter(|id| *id != region.id()).collect();
    Ok(Admission { displaced, meta_changed: true })
}

/// The response to a peer that has no leader.
pub(crate) fn known(cluster: &Cluster<MemEngine>, asked: &Region) -> KnownRegion {
    let known = cluster.regions().get(asked.id).map(|region| region.meta.clone());
    let region = known.unwrap_or_else(|| Region { id: asked.id, ..Default::default() });
    let (removed, there): (Vec<_>, Vec<_>) = cluster.stores().iter().partition(|store| store.is_tombstone());
    let ids = |stores: Vec<&StoreInfo>| stores.iter().map(|store| store.meta.id).collect();
    let heirs = cluster.regions().scan(&asked.start_key, &asked.end_key).map(|heir| heir.meta.clone()).collect();
    KnownRegion { region, removed_stores: ids(removed), stores: ids(there), heirs }
}

pub(crate) fn store(id: u64) -> Store {
    Store { id, address: format!("127.0.0.1:{}", 20_000 + id), ..Default::default() }
}

/// The scheduler's real state machine. Requests wait in a queue for the driver, which delivers or drops them.
pub struct SimScheduler {
    pub(crate) state: Mutex<SchedulerState>,
    /// Whether the stores that use it count as registered.
    pub(crate) admits: bool,
}

impl SimScheduler {
    /// A scheduler that knows these stores, and the first regions, which it returns: with peers on the first `replicas`
    /// stores.
    pub fn new(store_ids: &[u64], replicas: usize) -> (Self, Vec<Region>) {
        let options = Options { new_cluster_id: Some(1), max_peer_count: replicas as u32, schedule: MANUAL };
        let disk = MemEngine::new();
        let mut cluster = Cluster::open(disk.clone(), options).expect("invariant: memory does not fail");
        let first_start = |id: u64| Store { incarnation: 1, ..store(id) };
        for id in store_ids {
            cluster.put_store(&first_start(*id)).expect("invariant: a new store is taken");
        }
        let members = &store_ids[..replicas];
        let count = initial_id_count(replicas) as u64;
        let last = cluster.alloc_ids(count as u32).expect("invariant: there are ids");
        let regions = initial_regions(members, &mut (last + 1 - count..=last)).expect("invariant: ids were counted");
        cluster.bootstrap(&first_start(store_ids[0]), regions.clone()).expect("invariant: the first regions are taken");
        let state = SchedulerState {
            cluster,
            is_down: false,
            outgoing: Vec::new(),
            probes: None,
            starts: BTreeMap::new(),
            exact_splits: false,
            #[cfg(not(core_only))]
            ext: crate::ext::scheduler::State::new(disk),
        };
        (Self { state: Mutex::new(state), admits: true }, regions)
    }

    /// Uses a built-in check for stale heartbeats, so that tests do not depend on project 3C.
    pub fn admit_what_is_newer(&self) {
        lock(&self.state).cluster.set_admission_rule(admit_newer);
    }

    /// From now on the stores' probes wait for [`SimScheduler::answer_probes`] instead of being dropped.
    pub(crate) fn take_probes(&self) {
        lock(&self.state).probes = Some(Vec::new());
    }

    /// Answers the probes that wait, or drops them if their sender is not `reachable` or the scheduler is down.
    pub(crate) fn answer_probes(&self, reachable: bool) {
        let mut state = lock(&self.state);
        let probes = state.probes.as_mut().map(std::mem::take).unwrap_or_default();
        if reachable && !state.is_down {
            probes.into_iter().for_each(|on_success| on_success());
        }
    }

    /// Whether exact splits are allowed.
    pub fn exact_splits(&self) -> bool {
        lock(&self.state).exact_splits
    }

    /// Registers a store that has started.
    pub fn register(&self, store_id: u64, incarnation: u64, now_ms: u64) {
        let mut state = lock(&self.state);
        // As in the server, consecutive numbers would belong to one start.
        state.starts.insert(store_id, incarnation << 16);
        #[cfg(not(core_only))]
        state.ext.forget_heartbeats(store_id);
        if !state.is_down {
            state.register(store_id, now_ms).expect("invariant: a store can start again at its address");
        }
    }

    /// Takes what was sent since the last call.
    pub fn take_mail(&self) -> Vec<SchedulerMail> {
        std::mem::take(&mut lock(&self.state).outgoing)
    }

    /// Handles a request, and returns the response if it is a region heartbeat. Stale requests are dropped.
    pub fn deliver(&self, mail: SchedulerMail, now_ms: u64) -> Option<RegionHeartbeatResponse> {
        let mut state = lock(&self.state);
        if state.is_down {
            return None;
        }
        match mail {
            SchedulerMail::Store(stats) => state.store_heartbeat(*stats, now_ms),
            SchedulerMail::Heartbeat(heartbeat) => {
                let answer = state.cluster.region_heartbeat(*heartbeat).ok()?;
                return Some(state.cluster.dispatch(answer, now_ms));
            }
            SchedulerMail::Split(parts) => drop(state.cluster.report_split(parts)),
            SchedulerMail::Region(asked, callback) => {
                let known = known(&state.cluster, &asked);
                drop(state);
                callback(known);
            }
            SchedulerMail::Question(region, new_regions, callback) => {
                let ids = state.cluster.ask_split(&region, new_regions).map_err(|error| error.to_string());
                drop(state);
                callback(ids);
            }
        }
        None
    }

    /// Schedules after a store's heartbeat. Returns the decisions, and each operator step with its leader's store.
    pub fn look_around(&self, store_id: u64, now_ms: u64) -> (Vec<Decision>, Vec<(u64, RegionHeartbeatResponse)>) {
        let mut state = lock(&self.state);
        if state.is_down {
            return Default::default();
        }
        let changed = state.cluster.dispatch_changed(store_id, now_ms).into_iter().map(|order| (store_id, order));
        let mut orders: Vec<_> = changed.collect();
        // A scheduler that cannot allocate ids yet decides nothing.
        let decisions = state.cluster.schedule_round(now_ms).unwrap_or_default();
        orders.extend(decisions.iter().filter_map(|decision| state.cluster.dispatch_now(decision.region_id, now_ms)));
        (decisions, orders)
    }

    /// Adds an operator. Returns whether the scheduler accepted it.
    pub fn add_operator(&self, region: u64, kind: OperatorKind, now_ms: u64) -> bool {
        let mut state = lock(&self.state);
        !state.is_down && state.cluster.add_operator(region, kind, now_ms).is_ok()
    }

    /// The running operator of a region.
    pub fn running_operator(&self, region: u64) -> Option<OperatorKind> {
        let state = lock(&self.state);
        let operator = state.cluster.operator(region)?;
        (operator.status == OperatorStatus::Running).then_some(operator.kind)
    }

    /// The region of a key, and the store of its leader.
    pub fn find(&self, key: &[u8]) -> Option<(Region, Option<u64>)> {
        let state = lock(&self.state);
        let info = state.cluster.regions().find(key)?;
        Some((info.meta.clone(), info.leader.map(|leader| leader.store_id)))
    }

    /// The leader of a region, as far as it was reported.
    pub fn leader(&self, region: u64) -> Option<Peer> {
        lock(&self.state).cluster.regions().get(region)?.leader
    }

    /// All regions in key order. There may be holes between them.
    pub fn regions(&self) -> Vec<Region> {
        lock(&self.state).cluster.regions().iter().map(|info| info.meta.clone()).collect()
    }
}

impl SchedulerLink for SimScheduler {
    fn has_admitted(&self) -> bool {
        self.admits
    }

    fn probe(&self, on_success: ProbeCallback) {
        if let Some(probes) = &mut lock(&self.state).probes {
            probes.push(on_success);
        }
    }

    fn region_heartbeat(&self, heartbeat: RegionHeartbeatRequest) {
        let mut state = lock(&self.state);
        #[cfg(not(core_only))]
        state.ext.remember_heartbeat(&heartbeat);
        state.outgoing.push(SchedulerMail::Heartbeat(Box::new(heartbeat)));
    }

    fn store_heartbeat(&self, stats: StoreStats) {
        lock(&self.state).outgoing.push(SchedulerMail::Store(Box::new(stats)));
    }

    fn ask_split(&self, region: Region, new_regions: u32, callback: SplitIdsCallback) {
        lock(&self.state).outgoing.push(SchedulerMail::Question(region, new_regions, callback));
    }

    fn ask_region(&self, region: &Region, callback: RegionCallback) {
        lock(&self.state).outgoing.push(SchedulerMail::Region(region.clone(), callback));
    }

    fn report_split(&self, parts: Vec<Region>) {
        lock(&self.state).outgoing.push(SchedulerMail::Split(parts));
    }
}
