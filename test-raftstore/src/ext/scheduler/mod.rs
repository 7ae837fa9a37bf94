//! What the extensions add to the simulated scheduler. This file has its outages, failovers and old backups.
//!
//! Owner: the [`SimScheduler`], whose lock also protects [`State`].

mod administration;
mod placement;

use std::collections::BTreeMap;

use proto::featurepb::StoreReport;
use proto::metapb::Store;
use proto::pdpb::{RegionHeartbeatRequest, StoreStats};
use scheduler::state::{Cluster, Options};
use storage::MemEngine;

use crate::sim::world::lock;
use crate::sim::world::scheduler::{SchedulerMail, SchedulerState, SimScheduler, store};

/// More ids than the scheduler reserves at a time.
const IDS_OF_MONTHS: u32 = 1_100;

/// The part of the scheduler's state that only extensions use.
pub(crate) struct State {
    disk: MemEngine,
    /// The latest backup of the disk.
    copy: MemEngine,
    /// The last heartbeat of each leader, by store and region.
    reported: BTreeMap<(u64, u64), RegionHeartbeatRequest>,
    /// Whether stores repeat their heartbeats when the scheduler returns. Only a scheduler that has lost state, or must
    /// tell two processes apart, needs that.
    asks_again: bool,
    /// Its disk is gone, and it stays away until it is rebuilt.
    is_lost: bool,
    /// How often it has started on an old or a rebuilt disk.
    resets: u64,
    /// The highest GC safe point that API V1 and each keyspace have had.
    highest_safe_points: BTreeMap<Option<u32>, u64>,
    /// The free bytes of the stores that have few.
    pub(crate) scarce_space: BTreeMap<u64, u64>,
}

impl State {
    pub(crate) fn new(disk: MemEngine) -> Self {
        Self {
            copy: disk.copied(),
            disk,
            reported: BTreeMap::new(),
            asks_again: false,
            is_lost: false,
            resets: 0,
            highest_safe_points: BTreeMap::new(),
            scarce_space: BTreeMap::new(),
        }
    }

    /// Keeps a leader's heartbeat for [`SimScheduler::report_again`].
    pub(crate) fn remember_heartbeat(&mut self, heartbeat: &RegionHeartbeatRequest) {
        if let (true, Some(region), Some(leader)) = (self.asks_again, &heartbeat.region, &heartbeat.leader) {
            self.reported.insert((leader.store_id, region.id), heartbeat.clone());
        }
    }

    /// Drops the heartbeats of a store that has restarted.
    pub(crate) fn forget_heartbeats(&mut self, store_id: u64) {
        self.reported.retain(|(store, _), _| *store != store_id);
    }
}

impl SchedulerState {
    /// Once the cluster's format was raised, a store must report its own before it registers.
    pub(crate) fn report_format_if_raised(&mut self, store_id: u64) -> scheduler::state::Result<()> {
        if self.cluster.cluster_format() > proto::format::FIRST { self.report_format(store_id) } else { Ok(()) }
    }

    fn report_format(&mut self, store_id: u64) -> scheduler::state::Result<()> {
        self.cluster.report_store(StoreReport { store_id, format: proto::format::CURRENT, ..Default::default() })
    }

    fn report_formats(&mut self) {
        let stores: Vec<u64> = self.cluster.stores().iter().map(|store| store.meta.id).collect();
        stores.into_iter().try_for_each(|id| self.report_format(id)).expect("invariant: memory does not fail");
    }

    /// Starts on an old or a rebuilt disk, with the same settings.
    fn start_on(&mut self, disk: MemEngine) {
        let (max_peer_count, schedule) = (self.cluster.config().max_peer_count, *self.cluster.schedule());
        let options = Options { new_cluster_id: None, max_peer_count, schedule };
        self.cluster = Cluster::open(disk.clone(), options).expect("invariant: a copy can be opened");
        (self.ext.disk, self.is_down) = (disk, false);
        self.ext.resets += 1;
    }
}

impl SimScheduler {
    /// The scheduler as seen by a process that has not registered.
    pub fn out_of_reach(self) -> Self {
        Self { admits: false, ..self }
    }

    /// From now on, stores keep their last heartbeats for a scheduler that loses its state.
    pub fn ask_again(&self) {
        lock(&self.state).ext.asks_again = true;
    }

    /// A store reconnects, and repeats its heartbeats. Its own counts no replicas.
    pub fn report_again(&self, store_id: u64, largest_id: u64) {
        self.repeat_heartbeats(StoreStats { store_id, largest_id, ..Default::default() });
    }

    /// A store reconnects, and sends its leaders' last heartbeats and then `stats`.
    pub(crate) fn repeat_heartbeats(&self, stats: StoreStats) {
        let (mut state, store_id) = (lock(&self.state), stats.store_id);
        let reports = state.ext.reported.range((store_id, 0)..=(store_id, u64::MAX));
        let reports = reports.map(|(_, report)| SchedulerMail::Heartbeat(Box::new(report.clone())));
        let reports: Vec<_> = reports.collect();
        state.outgoing.extend(reports);
        state.outgoing.push(SchedulerMail::Store(Box::new(stats)));
    }

    /// Another scheduler takes over, with what is on disk.
    pub fn succeed(&self) {
        let mut state = lock(&self.state);
        let (max_peer_count, schedule) = (state.cluster.config().max_peer_count, *state.cluster.schedule());
        let options = Options { new_cluster_id: None, max_peer_count, schedule };
        let is_current = state.cluster.check_stores_reported().is_ok();
        state.cluster = Cluster::open(state.ext.disk.clone(), options).expect("invariant: memory does not fail");
        if is_current {
            state.cluster.mark_state_current();
        }
    }

    /// Whether the scheduler registers a second process as this store, at another address.
    pub fn admits_elsewhere(&self, store_id: u64, now_ms: u64) -> bool {
        let elsewhere = Store { address: "127.0.0.2:1".to_owned(), incarnation: u64::MAX, ..store(store_id) };
        let mut state = lock(&self.state);
        !state.is_down && state.cluster.start_store(&elsewhere, now_ms).is_ok()
    }

    /// Backs up the scheduler's disk, and then allocates more ids than the backup has reserved.
    pub fn back_up(&self) {
        let mut state = lock(&self.state);
        state.ext.copy = state.ext.disk.copied();
        // If the scheduler cannot allocate ids now, the cluster could not have used any either.
        let _ = state.cluster.alloc_ids(IDS_OF_MONTHS);
    }

    /// The scheduler stops: what is sent to it is lost. Returns false if it has stopped already.
    pub fn stop(&self) -> bool {
        !std::mem::replace(&mut lock(&self.state).is_down, true)
    }

    /// Starts a stopped scheduler from its latest backup, without its operators. Returns false if it is running, or has
    /// lost its disk.
    pub fn start_on_copy(&self) -> bool {
        let mut state = lock(&self.state);
        if !state.is_down || state.ext.is_lost {
            return false;
        }
        let copy = state.ext.copy.copied();
        state.start_on(copy);
        true
    }
}
