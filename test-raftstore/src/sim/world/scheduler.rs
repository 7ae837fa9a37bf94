//! The scheduler: its real state machine, behind a post box.

mod administration;

use std::collections::BTreeMap;
use std::sync::Mutex;

use proto::featurepb::StoreReport;
use proto::metapb::{Peer, Region, Store, StoreLabel};
use proto::operatorpb::Schedule;
use proto::pdpb::{OperatorStatus, RegionHeartbeatRequest, RegionHeartbeatResponse, StoreStats};
use raftstore::store::bootstrap::{initial_id_count, initial_regions};
use raftstore::{KnownRegion, ProbeCallback, RegionCallback, SchedulerLink, SplitIdsCallback};
use scheduler::state::{
    Admission, Cluster, DEFAULT_SCHEDULE, Decision, Error, MANUAL, NewKeyspace, OperatorKind, Options, RegionInfo,
    RegionTree, StoreInfo,
};
use storage::MemEngine;

use super::lock;
use crate::show::Show;
use crate::sim::placement_check::Placement;

/// More ids than the scheduler reserves at a time.
const IDS_OF_MONTHS: u32 = 1_100;

/// Bytes that every store has free.
const ROOM: u64 = 1 << 40;

/// What a store sends to the scheduler.
pub enum SchedulerMail {
    /// A leader's report.
    Heartbeat(Box<RegionHeartbeatRequest>),
    /// A split that was applied.
    Split(Vec<Region>),
    /// A question for a region, by a peer that has no leader.
    Region(Region, RegionCallback),
    /// A store's report on itself.
    Store(Box<StoreStats>),
    /// A question for ids.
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

struct SchedulerState {
    cluster: Cluster<MemEngine>,
    disk: MemEngine,
    /// The last copy of the disk that somebody has made.
    copy: MemEngine,
    is_away: bool,
    outgoing: Vec<SchedulerMail>,
    /// The probes that were sent since the driver last looked; `None` if probes are dropped.
    probes: Option<Vec<ProbeCallback>>,
    /// The present start of each store.
    starts: BTreeMap<u64, u64>,
    /// The last report of each leader, by store and region.
    reported: BTreeMap<(u64, u64), RegionHeartbeatRequest>,
    /// Stores tell once more what they have told when the scheduler is back. Only one that was set back, or has to tell two processes apart, needs it.
    asks_again: bool,
    exact_splits: bool,
    /// Its disk is gone, and it stays away until it is rebuilt.
    is_lost: bool,
    /// How often it has started on an old or a rebuilt disk.
    resets: u64,
    /// The highest GC safe point that API V1 and each keyspace have had.
    highest_safe_points: BTreeMap<Option<u32>, u64>,
}

impl SchedulerState {
    /// A store has started, or the scheduler does not know yet that it has.
    fn register(&mut self, store_id: u64, now_ms: u64) -> scheduler::state::Result<()> {
        let incarnation = self.starts.get(&store_id).copied().unwrap_or_default();
        if self.cluster.cluster_format() > proto::format::FIRST {
            self.report_format(store_id)?;
        }
        self.cluster.start_store(&Store { incarnation, ..store(store_id) }, now_ms)
    }

    fn report_format(&mut self, store_id: u64) -> scheduler::state::Result<()> {
        self.cluster.report_store(StoreReport { store_id, format: proto::format::CURRENT, ..Default::default() })
    }

    /// Starts on an old or a rebuilt disk, with the same settings.
    fn start_on(&mut self, disk: MemEngine) {
        let (max_peer_count, schedule) = (self.cluster.config().max_peer_count, *self.cluster.schedule());
        let options = Options { new_cluster_id: None, max_peer_count, schedule };
        self.cluster = Cluster::open(disk.clone(), options).expect("invariant: a copy can be opened");
        (self.disk, self.is_away) = (disk, false);
        self.resets += 1;
    }

    fn report_formats(&mut self) {
        let stores: Vec<u64> = self.cluster.stores().iter().map(|store| store.meta.id).collect();
        stores.into_iter().try_for_each(|id| self.report_format(id)).expect("invariant: memory does not fail");
    }

    /// As a store reports: if the scheduler does not know its start, it registers again.
    fn store_heartbeat(&mut self, stats: StoreStats, now_ms: u64) {
        let incarnation = self.starts.get(&stats.store_id).copied().unwrap_or_default();
        let stats = StoreStats { incarnation, available: ROOM, ..stats };
        let refused = self.cluster.store_heartbeat(stats.clone(), now_ms).err();
        if matches!(refused, Some(Error::StoreRunsElsewhere { .. } | Error::UnknownStore { .. }))
            && self.register(stats.store_id, now_ms).is_ok()
        {
            // What is still wrong shows in ids that are never given out.
            let _ = self.cluster.store_heartbeat(stats, now_ms);
        }
    }
}

/// Refuses a report if anything that is known of these keys, or of this region, is newer.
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

/// What a replica without a leader is told.
fn known(cluster: &Cluster<MemEngine>, asked: &Region) -> KnownRegion {
    let known = cluster.regions().get(asked.id).map(|region| region.meta.clone());
    let region = known.unwrap_or_else(|| Region { id: asked.id, ..Default::default() });
    let (removed, there): (Vec<_>, Vec<_>) = cluster.stores().iter().partition(|store| store.is_tombstone());
    let ids = |stores: Vec<&StoreInfo>| stores.iter().map(|store| store.meta.id).collect();
    let heirs = cluster.regions().scan(&asked.start_key, &asked.end_key).map(|heir| heir.meta.clone()).collect();
    KnownRegion { region, removed_stores: ids(removed), stores: ids(there), heirs }
}

fn store(id: u64) -> Store {
    Store { id, address: format!("127.0.0.1:{}", 20_000 + id), ..Default::default() }
}

/// The scheduler's real state machine, behind a post box: what stores send is collected for the driver, which delivers or loses it.
pub struct SimScheduler {
    state: Mutex<SchedulerState>,
    /// Whether starts of stores are let in.
    admits: bool,
}

impl SimScheduler {
    /// A scheduler that knows these stores, and the first regions, which it returns: with peers on the first `replicas` stores.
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
            copy: disk.copied(),
            disk,
            is_away: false,
            outgoing: Vec::new(),
            probes: None,
            starts: BTreeMap::new(),
            reported: BTreeMap::new(),
            asks_again: false,
            exact_splits: false,
            is_lost: false,
            resets: 0,
            highest_safe_points: BTreeMap::new(),
        };
        (Self { state: Mutex::new(state), admits: true }, regions)
    }

    /// The same as a process sees it that the scheduler has not let in.
    pub fn out_of_reach(self) -> Self {
        Self { admits: false, ..self }
    }

    /// A store finds that the scheduler is back, and tells it again what it has told.
    pub fn report_again(&self, store_id: u64, largest_id: u64) {
        let mut state = lock(&self.state);
        let reports = state.reported.range((store_id, 0)..=(store_id, u64::MAX));
        let reports = reports.map(|(_, report)| SchedulerMail::Heartbeat(Box::new(report.clone())));
        let reports: Vec<_> = reports.collect();
        state.outgoing.extend(reports);
        let stats = StoreStats { store_id, largest_id, ..Default::default() };
        state.outgoing.push(SchedulerMail::Store(Box::new(stats)));
    }

    /// The scheduler is told everything, and takes what is newer: nobody has written its own rule yet.
    pub fn admit_what_is_newer(&self) {
        lock(&self.state).cluster.admit_by(admit_newer);
    }

    /// From now on the scheduler sees to replicas and leaders by itself, and gives a store ten seconds to come back. The stores may be in zones.
    pub fn run_by_itself(&self, has_zones: bool) {
        let mut state = lock(&self.state);
        state.asks_again = true;
        let stores: Vec<u64> = state.cluster.stores().iter().map(|store| store.meta.id).collect();
        for store in stores.into_iter().filter(|_| has_zones) {
            let zone = StoreLabel { key: "zone".to_owned(), value: Placement::zone(store).to_string() };
            state.cluster.change_store(store, &[zone], None).expect("invariant: the store is there");
        }
        let schedule = Schedule { max_store_down_seconds: 10, ..DEFAULT_SCHEDULE };
        state.cluster.put_schedule(schedule).expect("invariant: memory does not fail");
    }

    /// What the scheduler decides now that a store has reported, and what it orders: a store, and an order for a leader there.
    pub fn look_around(&self, store_id: u64, now_ms: u64) -> (Vec<Decision>, Vec<(u64, RegionHeartbeatResponse)>) {
        let mut state = lock(&self.state);
        if state.is_away {
            return Default::default();
        }
        let changed = state.cluster.new_orders(store_id, now_ms).into_iter().map(|order| (store_id, order));
        let mut orders: Vec<_> = changed.collect();
        // Without new ids there is nothing new for a while.
        let decisions = state.cluster.look_around(now_ms).unwrap_or_default();
        orders.extend(decisions.iter().filter_map(|decision| state.cluster.order_now(decision.region_id, now_ms)));
        (decisions, orders)
    }

    /// Another scheduler takes over, with what is on disk.
    pub fn succeed(&self) {
        let mut state = lock(&self.state);
        let (max_peer_count, schedule) = (state.cluster.config().max_peer_count, *state.cluster.schedule());
        let options = Options { new_cluster_id: None, max_peer_count, schedule };
        let is_current = state.cluster.check_heard().is_ok();
        state.cluster = Cluster::open(state.disk.clone(), options).expect("invariant: memory does not fail");
        if is_current {
            state.cluster.mark_state_current();
        }
    }

    /// From now on the stores' probes wait for [`SimScheduler::answer_probes`] instead of being dropped.
    pub(in crate::sim) fn take_probes(&self) {
        lock(&self.state).probes = Some(Vec::new());
    }

    /// Answers the probes that wait, or drops them if their sender is not `reachable` or the scheduler is down.
    pub(in crate::sim) fn answer_probes(&self, reachable: bool) {
        let mut state = lock(&self.state);
        let probes = state.probes.as_mut().map(std::mem::take).unwrap_or_default();
        if reachable && !state.is_away {
            probes.into_iter().for_each(|on_success| on_success());
        }
    }

    /// Allows or forbids exact splits. A store learns it when it starts, and with its next heartbeat.
    pub fn allow_exact_splits(&self, allow: bool) {
        lock(&self.state).exact_splits = allow;
    }

    /// Whether exact splits are allowed.
    pub fn exact_splits(&self) -> bool {
        lock(&self.state).exact_splits
    }

    /// Starts to create a keyspace, unless it exists or is being created. The orders travel with the heartbeats. Repeat
    /// the call until [`SimScheduler::keyspace_id`] knows the keyspace, because the scheduler may be down or lose its state.
    pub fn create_keyspace(&self, name: &str, now_ms: u64) {
        let mut state = lock(&self.state);
        if state.is_away {
            return;
        }
        state.report_formats();
        // A rejection shows in that the keyspace has no id.
        let _ = state.cluster.create_keyspace(NewKeyspace::named(name), now_ms);
    }

    /// The id of a keyspace whose creation is complete.
    pub fn keyspace_id(&self, name: &str) -> Option<u32> {
        lock(&self.state).cluster.keyspace_by_name(name).map(|keyspace| keyspace.id)
    }

    /// The orders for new keyspaces that are due, each with the store of the region's leader.
    pub(in crate::sim) fn keyspace_orders(&self, now_ms: u64) -> Vec<(u64, RegionHeartbeatResponse)> {
        let mut state = lock(&self.state);
        if state.is_away { Vec::new() } else { state.cluster.keyspace_orders(now_ms) }
    }

    /// What is under way, by region.
    pub fn running_operators(&self) -> Vec<(u64, OperatorKind)> {
        let state = lock(&self.state);
        let running = state.cluster.operators().filter(|(_, operator)| operator.status == OperatorStatus::Running);
        running.map(|(region_id, operator)| (region_id, operator.kind)).collect()
    }

    /// An operator that had to make room for another one.
    pub fn replaced_operator(&self) -> Option<String> {
        let state = lock(&self.state);
        let mut replaced = state.cluster.operators().filter(|(_, operator)| operator.status == OperatorStatus::Replace);
        replaced.next().map(|(region_id, operator)| format!("region {region_id}: {}", operator.kind))
    }

    /// The stores that the scheduler does not count on: they were silent for long, or are to leave.
    pub fn unfit_stores(&self) -> Vec<u64> {
        let state = lock(&self.state);
        let limit = state.cluster.schedule().max_store_down_seconds * 1000;
        state.cluster.stores().iter().filter(|store| store.silent_ms() >= limit).map(|store| store.meta.id).collect()
    }

    /// The weight of what each store has, and how many regions it leads.
    pub fn loads(&self) -> BTreeMap<u64, (u64, u64)> {
        let state = lock(&self.state);
        let load = |id: u64| {
            let load = state.cluster.regions().load_of(id);
            (id, (load.weight(), load.leader_count as u64))
        };
        state.cluster.stores().iter().map(|store| load(store.meta.id)).collect()
    }

    /// How many replicas each region should have.
    pub fn wanted_replicas(&self) -> usize {
        lock(&self.state).cluster.config().max_peer_count as usize
    }

    /// Why a region is as it is.
    pub fn why(&self, region_id: u64, now_ms: u64) -> String {
        lock(&self.state).cluster.why_region(region_id, now_ms).unwrap_or_default()
    }

    /// From now on, stores keep what they tell, for a scheduler that forgets it.
    pub fn ask_again(&self) {
        lock(&self.state).asks_again = true;
    }

    /// A store has started.
    pub fn register(&self, store_id: u64, incarnation: u64, now_ms: u64) {
        let mut state = lock(&self.state);
        state.starts.insert(store_id, incarnation);
        state.reported.retain(|(store, _), _| *store != store_id);
        if !state.is_away {
            state.register(store_id, now_ms).expect("invariant: a store can start again at its address");
        }
    }

    /// Another process says that it is this store, at another address. Is it taken for the store?
    pub fn admits_elsewhere(&self, store_id: u64, now_ms: u64) -> bool {
        let elsewhere = Store { address: "127.0.0.2:1".to_owned(), incarnation: u64::MAX, ..store(store_id) };
        let mut state = lock(&self.state);
        !state.is_away && state.cluster.start_store(&elsewhere, now_ms).is_ok()
    }

    /// Somebody copies the scheduler's folder. The cluster goes on for so long afterwards that it needs ids which the copy does not know to be
    /// reserved.
    pub fn back_up(&self) {
        let mut state = lock(&self.state);
        state.copy = state.disk.copied();
        // While the scheduler does not give any out, nothing goes on.
        let _ = state.cluster.alloc_ids(IDS_OF_MONTHS);
    }

    /// The scheduler stops: what is sent to it is lost. Returns false if it has stopped already.
    pub fn stop(&self) -> bool {
        !std::mem::replace(&mut lock(&self.state).is_away, true)
    }

    /// A scheduler that has stopped starts on the last copy of the folder. It has forgotten what came after that, and its operators. Returns
    /// false if it runs.
    pub fn start_on_copy(&self) -> bool {
        let mut state = lock(&self.state);
        if !state.is_away || state.is_lost {
            return false;
        }
        let copy = state.copy.copied();
        state.start_on(copy);
        true
    }

    /// Takes what was sent since the last call.
    pub fn take_mail(&self) -> Vec<SchedulerMail> {
        std::mem::take(&mut lock(&self.state).outgoing)
    }

    /// A piece of mail arrives. What the scheduler refuses, because it knows better, is lost. Returns the answer to a heartbeat.
    pub fn deliver(&self, mail: SchedulerMail, now_ms: u64) -> Option<RegionHeartbeatResponse> {
        let mut state = lock(&self.state);
        if state.is_away {
            return None;
        }
        match mail {
            SchedulerMail::Store(stats) => state.store_heartbeat(*stats, now_ms),
            SchedulerMail::Heartbeat(heartbeat) => {
                let answer = state.cluster.region_heartbeat(*heartbeat).ok()?;
                return Some(state.cluster.add_order(answer, now_ms));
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

    /// Somebody wants something done. Returns whether the scheduler sees to it.
    pub fn add_operator(&self, region: u64, kind: OperatorKind, now_ms: u64) -> bool {
        let mut state = lock(&self.state);
        !state.is_away && state.cluster.add_operator(region, kind, now_ms).is_ok()
    }

    /// Somebody says that a store is lost for good. Returns whether the scheduler believes that.
    pub fn give_up(&self, store: u64, now_ms: u64) -> bool {
        let mut state = lock(&self.state);
        !state.is_away && state.cluster.give_up_store(store, now_ms).is_ok()
    }

    /// Does the scheduler see to it that a region has no peer on this store?
    pub fn is_leaving(&self, region: u64, store: u64) -> bool {
        match self.running_operator(region) {
            Some(OperatorKind::RemovePeer { store_id }) => store_id == store,
            Some(OperatorKind::MovePeer { from, .. }) => from == store,
            _ => false,
        }
    }

    /// What the scheduler still wants to do with a region.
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
        if let (true, Some(region), Some(leader)) = (state.asks_again, &heartbeat.region, &heartbeat.leader) {
            let place = (leader.store_id, region.id);
            state.reported.insert(place, heartbeat.clone());
        }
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
