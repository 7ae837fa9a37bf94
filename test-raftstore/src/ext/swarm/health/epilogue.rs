//! Invariant H-HEALED: a healed cluster has no problems.
//!
//! The fault phase is too short for H-NAMED, and for a false problem to outlast the scheduler's grace period. So one
//! seed in ten continues after all other checks: its regions hibernate, suffer a long outage or none, and heal again.

use std::collections::BTreeSet;

use proto::metapb::{Peer, PeerRole};
use scheduler::ext::health::{HealthProblem, Kind, Subject};

use super::now_ms;
use super::outage_check::BOUND_MS;
use crate::ext::workload::Workload;
use crate::sim::driver::{Broken, Simulation};
use crate::view::PeerRole::Leader;

/// Long enough for idle regions to hibernate.
const REST_MS: u64 = 3_000;
const OUTAGE_MS: u64 = BOUND_MS + 2_000;
/// The time in which the cluster must heal again, and its problems must disappear.
const HEAL_MS: u64 = 30_000;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Scenario {
    /// One store that leads keeps running.
    OtherStoresCrash,
    /// Every store still reaches the scheduler.
    StoresAreIsolated,
    AllStoresCrash,
    NoFault,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Phase {
    Waiting,
    Resting { until_ms: u64 },
    Outage { until_ms: u64 },
    Healing,
}

pub(super) struct Epilogue {
    scenario: Option<Scenario>,
    phase: Phase,
}

impl Epilogue {
    /// The scenario is not drawn at random, so that even the first dozen seeds have each.
    pub(super) fn new(seed: u64) -> Self {
        let scenario = match seed % 40 {
            2 => Some(Scenario::OtherStoresCrash),
            5 => Some(Scenario::StoresAreIsolated),
            8 => Some(Scenario::AllStoresCrash),
            11 => Some(Scenario::NoFault),
            _ => None,
        };
        Self { scenario, phase: Phase::Waiting }
    }
}

fn inject(sim: &mut Simulation, scenario: Scenario) -> Result<(), Broken> {
    sim.note("fault", 0, 0, vec![("what", "long_outage".into()), ("how", format!("{scenario:?}").into())]);
    let mut stores: BTreeSet<u64> = sim.stores.keys().copied().collect();
    match scenario {
        Scenario::OtherStoresCrash => {
            let survivor = sim.view.peers.values().find(|peer| peer.role == Leader).map(|peer| peer.key.store);
            stores.retain(|store| Some(*store) != survivor);
            sim.crash(stores, 1_000 * OUTAGE_MS)?;
        }
        Scenario::AllStoresCrash => sim.crash(stores, 1_000 * OUTAGE_MS)?,
        Scenario::StoresAreIsolated => {
            for from in &stores {
                stores.iter().filter(|to| *to != from).for_each(|to| sim.network.cut(*from, *to));
            }
        }
        Scenario::NoFault => {}
    }
    Ok(())
}

/// A problem without a fault. Healing neither brings back lost stores, nor undoes the administrator's conf changes.
fn false_problem(sim: &Simulation) -> Option<String> {
    let regions = sim.scheduler.regions();
    let is_unfit = |peer: &Peer| peer.role() != PeerRole::Voter || sim.lost.contains_key(&peer.store_id);
    let needs_repair = |id: &u64| {
        let peers = regions.iter().find(|region| region.id == *id).map(|region| &region.peers);
        peers.is_some_and(|peers| peers.len() != sim.scheduler.wanted_replicas() || peers.iter().any(is_unfit))
    };
    let is_true = |problem: &HealthProblem| match (problem.kind, &problem.subject) {
        (Kind::RegionRepairing | Kind::RegionUnderReplicated | Kind::RegionAtRisk, Subject::Regions(ids)) => {
            ids.iter().all(needs_repair)
        }
        (_, Subject::Store(id)) => sim.lost.contains_key(id),
        _ => false,
    };
    let problem = sim.scheduler.call(|cluster| cluster.problems())?.into_iter().find(|problem| !is_true(problem))?;
    Some(format!("the healed cluster has the problem {}: {}", problem.kind.name(), problem.cause))
}

impl Workload for Epilogue {
    fn begin_epilogue(&mut self, sim: &Simulation) -> Option<u64> {
        if self.phase != Phase::Waiting {
            return None;
        }
        // A majority loss is a long outage already.
        if self.scenario.is_some() && sim.lost.is_empty() {
            self.phase = Phase::Resting { until_ms: now_ms(sim) + REST_MS };
            return Some(1_000 * (REST_MS + OUTAGE_MS + HEAL_MS));
        }
        self.phase = Phase::Healing;
        false_problem(sim).map(|_| 1_000 * HEAL_MS)
    }

    fn step(&mut self, sim: &mut Simulation) -> Result<(), Broken> {
        match (self.phase, self.scenario) {
            (Phase::Resting { until_ms }, Some(scenario)) if now_ms(sim) >= until_ms => {
                self.phase = Phase::Outage { until_ms: until_ms + OUTAGE_MS };
                inject(sim, scenario)
            }
            (Phase::Outage { until_ms }, Some(scenario)) if now_ms(sim) >= until_ms => {
                self.phase = Phase::Healing;
                sim.network.heal();
                match false_problem(sim).filter(|_| scenario == Scenario::NoFault) {
                    Some(details) => Err(Broken::safety("H-HEALED", details)),
                    None => Ok(()),
                }
            }
            _ => Ok(()),
        }
    }

    fn pending(&self, sim: &Simulation) -> Option<(&'static str, String)> {
        match self.phase {
            Phase::Waiting => None,
            Phase::Resting { .. } | Phase::Outage { .. } => {
                Some(("H-NAMED", "the long outage has not ended".to_owned()))
            }
            Phase::Healing => false_problem(sim).map(|details| ("H-HEALED", details)),
        }
    }
}
