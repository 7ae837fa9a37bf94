//! A store crashes, finds its Raft log corrupted, and begins a new one. Crashes interrupt the repair.
//!
//! Only a store whose replicas can all be replaced is hit: losing any other log is a majority loss.
//! Invariant L-REPAIR: after healing, every replica that was given up is replaced or removed.

use std::collections::BTreeSet;

use proto::raft_serverpb::PeerState;
use raftstore::Engines;
use raftstore::ext::recovery::repair::reset_log;
use scheduler::state::OperatorKind;
use storage::engine::mem::MemFault;

use super::{Pace, is_dispensable, note, replicas_in};
use crate::ext::workload::Workload;
use crate::rng::SeededRng;
use crate::sim::admin::ADMIN;
use crate::sim::disk::SimDisk;
use crate::sim::driver::{Broken, Simulation};
use crate::sim::finish::RunPhase;
use crate::sim::store::SimStore;
use crate::sim::store::stages::is_injected;
use crate::verdict::FailureKind;

pub(super) struct LogRepair(pub(super) Pace);

impl LogRepair {
    fn draw_victim(&mut self, sim: &Simulation) -> Option<u64> {
        let stores = match self.0.is_due(sim) {
            true => sim.stores.keys().copied().collect(),
            // Merges are short, and a random moment would rarely hit one.
            false if sim.phase == RunPhase::Faults && self.0.rng.chance(100) => {
                replicas_in(sim, PeerState::Merging).into_iter().map(|(store, _)| store).collect()
            }
            false => Vec::new(),
        };
        let store = *self.0.rng.pick(&stores)?;
        may_lose_log(sim, store).then_some(store)
    }
}

impl Workload for LogRepair {
    fn step(&mut self, sim: &mut Simulation) -> Result<(), Broken> {
        let Some(id) = self.draw_victim(sim) else { return Ok(()) };
        corrupt_log(sim, id, &mut self.0.rng)
    }

    fn pending(&self, sim: &Simulation) -> Option<(&'static str, String)> {
        pending_repair(sim)
    }
}

/// Whether every region keeps its quorum if the store loses its log now.
pub(super) fn may_lose_log(sim: &Simulation, store: u64) -> bool {
    // A peer that has just responded to a leader's probe may be part of the next quorum.
    let may_probe = sim.outstanding.keys().any(|call| call.client == ADMIN)
        && sim.scheduler.running_operators().iter().any(|(_, kind)| *kind != OperatorKind::Split);
    let is_settled = !may_probe
        && sim.stores.values().all(|store| store.running.is_some())
        && sim.view.peers.values().all(|peer| peer.log.changes(peer.applied + 1, peer.last).next().is_none());
    is_settled && is_dispensable(sim, store)
}

/// Crashes a store, which restarts soon with a new log.
pub(super) fn corrupt_log(sim: &mut Simulation, id: u64, rng: &mut SeededRng) -> Result<(), Broken> {
    note(sim, id, "corrupt_log", format!("store {id} crashes, and its Raft log is corrupted"));
    sim.crash(BTreeSet::from([id]), rng.within(10_000..=500_000))?;
    let store = sim.stores.get_mut(&id).expect("invariant: the victim is a store of the run");
    // An uninitialised peer keeps its vote, but may return to the term of that vote: it has acknowledged nothing.
    let initialised = BTreeSet::from_iter(store.regions().iter().map(|region| region.id));
    let loses_term = |region| store.durable().hard_state(region).is_some_and(|state| state.term > 0 && state.vote == 0);
    for (region, _) in sim.view.stores.keys().filter(|(region, _)| !initialised.contains(region) && loses_term(*region))
    {
        sim.invariants.forget_region(*region);
    }
    repair(store, rng).map_err(|error| {
        let details = format!("store {id} cannot repair its Raft log: {error}");
        Broken { kind: FailureKind::Contract, id: "RESTART", details }
    })
}

pub(super) fn pending_repair(sim: &Simulation) -> Option<(&'static str, String)> {
    let (store, region) = replicas_in(sim, PeerState::Unavailable).pop()?;
    Some(("L-REPAIR", format!("store {store} still has an unavailable replica of region {region}")))
}

fn repair(store: &mut SimStore, rng: &mut SeededRng) -> raftstore::Result<()> {
    store.before_repairs.push(Engines { kv: store.engines.kv.copied(), raft: store.engines.raft.copied() });
    loop {
        store.engines.kv.engine().faults().clear();
        store.engines.raft = SimDisk::new(None);
        match rng.below(6) {
            0 => store.engines.raft.engine().faults().fail_next(MemFault::Io, 1),
            1 => store.engines.kv.engine().faults().set_free_bytes(Some(rng.below(300))),
            _ => {}
        }
        match reset_log(&store.engines.kv, || Ok(store.engines.raft.clone())) {
            Err(error) if !is_injected(&error) => return Err(error),
            // A crash before the repair is marked as done repeats it, too.
            Ok(()) if rng.chance(800) => break,
            _ => store.crash(rng),
        }
    }
    store.engines.kv.engine().faults().clear();
    Ok(())
}
