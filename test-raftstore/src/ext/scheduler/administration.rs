//! What administrative tools do to the simulated scheduler: they call its state machine, and replace its lost disk.

use client_core::maintenance::ScopeSafePoint;
use proto::metapb::Store;
use scheduler::state::{Cluster, GcCaller};
use storage::MemEngine;

use super::{SimScheduler, lock};

impl SimScheduler {
    /// A store's registration.
    pub(in crate::sim) fn store(id: u64) -> Store {
        super::store(id)
    }

    /// Runs a request on the state machine; `None` while the scheduler is down.
    pub(in crate::sim) fn call<T>(&self, request: impl FnOnce(&mut Cluster<MemEngine>) -> T) -> Option<T> {
        let mut state = lock(&self.state);
        let response = (!state.is_away).then(|| request(&mut state.cluster))?;
        for scope in state.cluster.all_gc_states(GcCaller::Maintenance, false, 0).iter().flatten() {
            let ScopeSafePoint { keyspace, safe_point, target, .. } = ScopeSafePoint::of(scope);
            let highest = state.highest_safe_points.entry(keyspace).or_default();
            *highest = safe_point.max(target).max(*highest);
        }
        Some(response)
    }

    /// The highest GC safe point that a keyspace, or API V1, has ever had.
    pub(in crate::sim) fn highest_safe_point(&self, keyspace: Option<u32>) -> u64 {
        lock(&self.state).highest_safe_points.get(&keyspace).copied().unwrap_or(0)
    }

    /// All stores report the current data format, which enables keyspaces and merges.
    pub(in crate::sim) fn report_formats(&self) {
        let mut state = lock(&self.state);
        if !state.is_away && state.cluster.cluster_format() < proto::format::CURRENT {
            state.report_formats();
        }
    }

    /// The scheduler stops and loses its disk. Returns false if it is down already.
    pub(in crate::sim) fn lose(&self) -> bool {
        let was_running = self.stop();
        lock(&self.state).is_lost |= was_running;
        was_running
    }

    pub(in crate::sim) fn is_lost(&self) -> bool {
        lock(&self.state).is_lost
    }

    /// A scheduler that was lost starts on a rebuilt disk.
    pub(in crate::sim) fn start_on(&self, disk: MemEngine) {
        let mut state = lock(&self.state);
        state.is_lost = false;
        state.start_on(disk);
    }

    /// How often the scheduler has lost state.
    pub(in crate::sim) fn resets(&self) -> u64 {
        lock(&self.state).resets
    }
}
