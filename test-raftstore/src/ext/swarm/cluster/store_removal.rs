//! An administrator removes a store, and sometimes cancels that. The scheduler moves the replicas away, and once it
//! calls the store a tombstone, the administrator discards its disks.
//!
//! | Id | Invariant |
//! |---|---|
//! | P-REMOVED | a store becomes a tombstone only when no region has a voter on it |
//! | L-REMOVAL | after healing, a removal ends, unless too few stores would remain |

use std::rc::Rc;

use proto::metapb::{NodeState, Peer, PeerRole};
use proto::operatorpb::Schedule;

use super::super::run::Run;
use super::{Pace, note, now_ms};
use crate::ext::workload::Workload;
use crate::sim::client::Client;
use crate::sim::driver::{Broken, Simulation};
use crate::sim::store::SimStore;

const INTERVAL_MS: u64 = 50;

pub(super) struct StoreRemoval {
    run: Rc<Run>,
    pace: Pace,
    /// Until then, placement is left to the administrator, as in the other seeds.
    has_begun: bool,
    /// The stores whose disks are gone.
    discarded: Vec<u64>,
    next_ms: u64,
}

impl StoreRemoval {
    pub(super) fn new(run: &Rc<Run>, pace: Pace) -> Self {
        Self { run: run.clone(), pace, has_begun: false, discarded: Vec::new(), next_ms: 0 }
    }

    /// Removes a random store, or cancels its removal.
    fn command(&mut self, sim: &mut Simulation) {
        let Some(&store) = self.pace.rng.pick(&Vec::from_iter(sim.stores.keys().copied())) else { return };
        if state_of(sim, store) == Some(NodeState::Removing) {
            return cancel(sim, store);
        }
        let result = sim.scheduler.call(|cluster| cluster.remove_store(store, false, now_ms(sim)));
        note(sim, store, "remove_store", format!("store {store} is to be removed: {result:?}"));
        self.has_begun |= matches!(result, Some(Ok(_)));
    }

    fn discard(&mut self, sim: &mut Simulation, store: u64) -> Result<(), Broken> {
        let votes = |peer: &Peer| peer.store_id == store && peer.role() != PeerRole::Learner;
        if let Some(region) = sim.newest_regions().iter().find(|region| region.peers.iter().any(votes)) {
            let details = format!("store {store} is a tombstone, but region {} has a voter on it", region.id);
            return Err(Broken::safety("P-REMOVED", details));
        }
        note(sim, store, "discard_store", format!("store {store} is a tombstone, and its disks are discarded"));
        sim.power_fails(store, 0, SimStore::crash);
        sim.stores.remove(&store);
        sim.clients.values_mut().for_each(Client::forget_regions);
        self.discarded.push(store);
        Ok(())
    }

    /// Runs a round of the scheduler's repairs. One that has lost its state needs the commands again.
    fn schedule(&self, sim: &mut Simulation) {
        sim.scheduler.call(|cluster| {
            self.discarded.iter().for_each(|store| _ = cluster.remove_store(*store, true, now_ms(sim)));
            if !cluster.schedule().repair {
                let schedule = Schedule { repair: true, ..*cluster.schedule() };
                cluster.put_schedule(schedule).expect("invariant: memory does not fail");
            }
        });
        for (leader, step) in sim.scheduler.look_around(0, now_ms(sim)).1 {
            sim.send_operator_step(leader, step);
        }
    }
}

fn cancel(sim: &mut Simulation, store: u64) {
    let result = sim.scheduler.call(|cluster| cluster.cancel_store_removal(store));
    note(sim, store, "cancel_removal", format!("store {store} is to stay: {result:?}"));
}

/// A store's state; `None` if the scheduler is down or does not know it.
fn state_of(sim: &Simulation, store: u64) -> Option<NodeState> {
    sim.scheduler.call(|cluster| cluster.stores().get(store).ok().map(|store| store.meta.node_state()))?
}

fn stores_in(sim: &Simulation, state: NodeState) -> Vec<u64> {
    sim.stores.keys().copied().filter(|store| state_of(sim, *store) == Some(state)).collect()
}

impl Workload for StoreRemoval {
    fn step(&mut self, sim: &mut Simulation) -> Result<(), Broken> {
        if self.pace.is_due(sim) {
            self.command(sim);
        }
        if !self.has_begun {
            return Ok(());
        }
        let leaving = stores_in(sim, NodeState::Removing);
        if !sim.scheduler.is_lost() {
            self.run.leaving.replace(leaving.clone());
        }
        // Stores were lost, or an old backup has brought back a removal that was cancelled.
        if sim.ext.surviving.is_some() || sim.stores.len() - leaving.len() < sim.scheduler.wanted_replicas() {
            leaving.into_iter().for_each(|store| cancel(sim, store));
        }
        if now_ms(sim) >= self.next_ms {
            self.next_ms = now_ms(sim) + INTERVAL_MS;
            self.schedule(sim);
        }
        stores_in(sim, NodeState::Removed).into_iter().try_for_each(|store| self.discard(sim, store))
    }

    fn pending(&self, sim: &Simulation) -> Option<(&'static str, String)> {
        let store = stores_in(sim, NodeState::Removing).pop()?;
        let regions = sim.scheduler.regions();
        let left = regions.iter().find(|region| region.peers.iter().any(|peer| peer.store_id == store));
        let why = left.map(|region| sim.scheduler.why(region.id, now_ms(sim))).unwrap_or_default();
        Some(("L-REMOVAL", format!("store {store} is still being removed: {why}")))
    }
}
