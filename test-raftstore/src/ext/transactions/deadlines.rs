//! Checks that a running store responds to every request in time, during faults too.
//!
//! Time is counted in the store's ticks, except while the simulator itself delays a request that could continue.
//!
//! Owner: the driver. Invariant L-RESPONSE: no request waits for more than two election timeouts on a store that does
//! not lead its region, for more than [`STALL_TICKS`] in which neither it nor its replica advances, or for
//! [`TOTAL_TICKS`]. The second limit does not hold just after a stall, which has shown that the region is that slow.

use std::collections::BTreeMap;

use storage::ext::stages::Stage;

use super::env::Letter;
use super::tasks::{Owner, TaskId};
use crate::sim::driver::{Broken, Simulation};
use crate::verdict::FailureKind;
use crate::view::{PeerKey, PeerRole};

/// The 15 s of the fault model.
const STALL_TICKS: u64 = 300;
const TOTAL_TICKS: u64 = 1_500;

#[derive(Default)]
struct Request {
    call: u64,
    name: &'static str,
    region: u64,
    /// False from its wake-up until its turn.
    is_waiting: bool,
    stage: Option<Stage>,
    follows_stall: bool,
    applied: u64,
    ticks: u64,
    ticks_without_progress: u64,
    ticks_without_leadership: u64,
}

/// The requests that stores have received and not yet answered.
#[derive(Default)]
pub(super) struct Deadlines(BTreeMap<TaskId, Request>);

impl Deadlines {
    pub(super) fn on_arrival(&mut self, task: TaskId, call: u64, letter: &Letter) {
        // A letter without a region stands for the stream of a change feed.
        if letter.region != 0 {
            self.0.insert(task, Request { call, name: letter.name, region: letter.region, ..Request::default() });
        }
    }

    pub(super) fn on_wake_up(&mut self, task: TaskId) {
        self.0.entry(task).and_modify(|request| request.is_waiting = false);
    }
}

impl Simulation {
    /// A task of `store` has had its turn, and now waits in `stage`.
    pub(super) fn note_wait(&mut self, store: u64, task: TaskId, stage: Option<Stage>) {
        let Some(request) = self.ext.transactions.deadlines.0.get_mut(&task) else { return };
        let running = self.stores[&store].running.as_ref();
        request.follows_stall |= running.is_some_and(|it| it.parts.router.has_stalled_recently(request.region));
        (request.is_waiting, request.stage, request.ticks_without_progress) = (true, stage, 0);
    }

    /// Counts a tick of `store` for its requests.
    pub(crate) fn check_deadlines(&mut self, store: u64) -> Result<(), Broken> {
        let (sim_store, transactions) = (&self.stores[&store], &mut self.ext.transactions);
        let owner = Owner::Store { store, incarnation: sim_store.incarnation };
        let election = sim_store.timing.map_or(self.config.election_ticks, |timing| timing.election_ticks) as u64;
        transactions.deadlines.0.retain(|task, _| transactions.tasks.owner(*task).is_some());
        for (task, request) in &mut transactions.deadlines.0 {
            if !request.is_waiting || transactions.tasks.owner(*task) != Some(owner) {
                continue;
            }
            let peer = self.view.peers.get(&PeerKey { store, region: request.region });
            let applied = peer.map_or(0, |peer| peer.applied);
            let has_advanced = std::mem::replace(&mut request.applied, applied) != applied;
            let leads = peer.is_some_and(|peer| peer.role == PeerRole::Leader);
            request.ticks += 1;
            request.ticks_without_progress =
                if has_advanced || request.follows_stall { 0 } else { request.ticks_without_progress + 1 };
            request.ticks_without_leadership = if leads { 0 } else { request.ticks_without_leadership + 1 };
            // A follower read may wait for a timestamp, and then for its leader.
            let extra =
                if request.stage == Some(Stage::ReadIndex) { election + self.config.read_wait_ticks } else { 0 };
            let limits = [
                (request.ticks_without_leadership, 2 * election + extra, "in which the store did not lead"),
                (request.ticks_without_progress, STALL_TICKS, "in which the replica applied nothing"),
                (request.ticks, TOTAL_TICKS, "in all"),
            ];
            if let Some((ticks, _, how)) = limits.into_iter().find(|(ticks, limit, _)| ticks > limit) {
                let Request { call, name, region, stage, .. } = request;
                let stage = stage.map_or("write or timestamp", Stage::name);
                let details = format!(
                    "store {store} region {region}: {name} (call {call}) has no response after {ticks} ticks {how}; \
                     it waits for: {stage}"
                );
                return Err(Broken { kind: FailureKind::Stuck, id: "L-RESPONSE", details });
            }
        }
        Ok(())
    }
}
