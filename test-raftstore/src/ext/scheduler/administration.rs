//! What administrative tools do to the simulated scheduler: they call its state machine, and replace its lost disk.

use client_core::maintenance::ScopeSafePoint;
use proto::metapb::Store;
use proto::pdpb::RegionHeartbeatResponse;
use scheduler::ext::gc::GcCaller;
use scheduler::ext::keyspaces::NewKeyspace;
use scheduler::state::Cluster;
use storage::MemEngine;

use super::{SimScheduler, lock};

impl SimScheduler {
    /// A store's registration.
    pub(crate) fn store(id: u64) -> Store {
        crate::sim::world::scheduler::store(id)
    }

    /// Runs a request on the state machine; `None` while the scheduler is down.
    pub(crate) fn call<T>(&self, request: impl FnOnce(&mut Cluster<MemEngine>) -> T) -> Option<T> {
        let mut state = lock(&self.state);
        let response = (!state.is_down).then(|| request(&mut state.cluster))?;
        for scope in state.cluster.all_gc_states(GcCaller::Maintenance, false, 0).iter().flatten() {
            let ScopeSafePoint { keyspace, safe_point, target, .. } = ScopeSafePoint::of(scope);
            let highest = state.ext.highest_safe_points.entry(keyspace).or_default();
            *highest = safe_point.max(target).max(*highest);
        }
        Some(response)
    }

    /// Allows or forbids exact splits. A store learns it when it starts, and with its next heartbeat.
    pub fn allow_exact_splits(&self, allow: bool) {
        lock(&self.state).exact_splits = allow;
    }

    /// Starts to create a keyspace, unless it exists or is being created. The orders travel with the heartbeats. Repeat
    /// the call until [`SimScheduler::keyspace_id`] knows the keyspace, because the scheduler may be down or lose its
    /// state.
    pub fn create_keyspace(&self, name: &str, now_ms: u64) {
        let mut state = lock(&self.state);
        if state.is_down {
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
    pub(crate) fn keyspace_orders(&self, now_ms: u64) -> Vec<(u64, RegionHeartbeatResponse)> {
        let mut state = lock(&self.state);
        if state.is_down { Vec::new() } else { state.cluster.dispatch_keyspaces(now_ms) }
    }

    /// The highest GC safe point that a keyspace, or API V1, has ever had.
    pub(crate) fn highest_safe_point(&self, keyspace: Option<u32>) -> u64 {
        lock(&self.state).ext.highest_safe_points.get(&keyspace).copied().unwrap_or(0)
    }

    /// All stores report the current data format, which enables keyspaces and merges.
    pub(crate) fn report_formats(&self) {
        let mut state = lock(&self.state);
        if !state.is_down && state.cluster.cluster_format() < proto::format::CURRENT {
            state.report_formats();
        }
    }

    /// The scheduler stops and loses its disk. Returns false if it is down already.
    pub(crate) fn lose(&self) -> bool {
        let was_running = self.stop();
        lock(&self.state).ext.is_lost |= was_running;
        was_running
    }

    pub(crate) fn is_lost(&self) -> bool {
        lock(&self.state).ext.is_lost
    }

    /// A scheduler that was lost starts on a rebuilt disk.
    pub(crate) fn start_on(&self, disk: MemEngine) {
        let mut state = lock(&self.state);
        state.ext.is_lost = false;
        state.start_on(disk);
    }

    /// How often the scheduler has lost state.
    pub(crate) fn resets(&self) -> u64 {
        lock(&self.state).ext.resets
    }
}
