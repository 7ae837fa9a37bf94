//! One store fails and stays down after healing, so the cluster has to pass all liveness checks without it.
//!
//! It fails at a random time, or while it leads a region in the middle of a merge. Before that, replication to other
//! stores stalls now and then, so that the survivors' logs differ. The store returns when the checks have passed, or
//! as soon as some region has no quorum without it, or the scheduler must wait for it.

use std::collections::BTreeSet;
use std::rc::Rc;

use proto::raft_serverpb::PeerState;
use scheduler::state::{Error, OperatorKind};

use super::super::run::Run;
use super::{Pace, is_dispensable, note, replicas_in};
use crate::ext::workload::Workload;
use crate::sim::driver::{Broken, Simulation};
use crate::sim::finish::RunPhase;
use crate::view::{PeerKey, PeerRole};

pub(super) struct Outage {
    run: Rc<Run>,
    failures: Pace,
    stalls: Pace,
    /// The operators that ran at the last turn.
    changing: Vec<(u64, OperatorKind)>,
}

impl Outage {
    pub(super) fn new(run: &Rc<Run>, mut failures: Pace) -> Self {
        Self {
            run: run.clone(),
            stalls: Pace::new(failures.rng.fork("stalls"), 100..=1_000),
            failures,
            changing: Vec::new(),
        }
    }

    /// Moves the stall to another store: at random times, and to a follower of a region that begins a conf change.
    fn stall(&mut self, sim: &mut Simulation) {
        let changing = sim.scheduler.running_operators();
        let begun = changing.iter().find(|operator| !self.changing.contains(operator)).map(|(region, _)| *region);
        self.changing = changing;
        let stalled = if sim.phase != RunPhase::Faults || self.run.outage.get().is_some() {
            None
        } else if let Some(region) = begun {
            let followers = sim.view.region(region).filter(|peer| peer.role == PeerRole::Follower);
            let followers = Vec::from_iter(followers.map(|peer| peer.key.store));
            self.stalls.rng.pick(&followers).copied().filter(|_| self.stalls.rng.chance(600))
        } else if self.stalls.is_due(sim) {
            Some(self.stalls.rng.within(1..=2 * sim.stores.len() as u64))
        } else {
            return;
        };
        sim.stores.values_mut().for_each(|store| store.drops_appends = Some(store.id) == stalled);
    }

    fn draw_victim(&mut self, sim: &Simulation) -> Option<u64> {
        if self.failures.is_due(sim) {
            return self.failures.rng.pick(&Vec::from_iter(sim.stores.keys().copied())).copied();
        }
        let leads = |&(store, region): &(u64, u64)| {
            sim.view.peers.get(&PeerKey { store, region }).is_some_and(|peer| peer.role == PeerRole::Leader)
        };
        let (store, region) = replicas_in(sim, PeerState::Merging).into_iter().find(leads)?;
        // A seed has few outages. They are best spent where one survivor's log ends before another's begins.
        let survivors = || sim.view.region(region).filter(|peer| peer.key.store != store && peer.applied > 0);
        let has_gap = survivors().any(|behind| survivors().any(|ahead| behind.last < ahead.truncated));
        (self.failures.rng.chance(50) || has_gap).then_some(store)
    }
}

/// Whether some region, or the scheduler, cannot do without a store.
pub(super) fn is_needed(sim: &Simulation, store: u64) -> bool {
    // With fewer than three replicas, a restarted scheduler allocates no ids until every store has reported.
    let blocks_ids = sim.scheduler.wanted_replicas() < 3
        && matches!(
            sim.scheduler.call(|cluster| cluster.check_stores_reported()),
            Some(Err(Error::StoresNotHeard { stores })) if stores == [store]
        );
    blocks_ids || !is_dispensable(sim, store)
}

impl Workload for Outage {
    fn step(&mut self, sim: &mut Simulation) -> Result<(), Broken> {
        self.stall(sim);
        match (self.run.outage.get(), sim.phase) {
            (None, RunPhase::Faults) => {
                let Some(store) = self.draw_victim(sim).filter(|store| is_dispensable(sim, *store)) else {
                    return Ok(());
                };
                note(sim, store, "outage", format!("store {store} fails, and stays down after healing"));
                self.run.outage.set(Some(store));
                sim.stores.entry(store).and_modify(|store| store.is_kept_down = true);
                sim.crash(BTreeSet::from([store]), 0)
            }
            (Some(_), RunPhase::Faults) | (None, _) => Ok(()),
            (Some(store), phase)
                if phase == RunPhase::Settling || sim.ext.surviving.is_some() || is_needed(sim, store) =>
            {
                self.run.outage.set(None);
                let Some(down) = sim.stores.get_mut(&store) else { return Ok(()) };
                down.is_kept_down = false;
                let incarnation = down.incarnation;
                sim.on_restart(store, incarnation)
            }
            (Some(_), _) => Ok(()),
        }
    }

    fn pending(&self, _: &Simulation) -> Option<(&'static str, String)> {
        let store = self.run.outage.get()?;
        Some(("L-SERVICE", format!("store {store} is still down, but every region has a quorum without it")))
    }
}
