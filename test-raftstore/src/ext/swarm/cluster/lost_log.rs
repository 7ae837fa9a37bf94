//! A store loses committed log records that a lagging store never had, and the intact copies return last.
//!
//! Replication to one store stalls. Then the power fails everywhere, and another store's log is corrupted. These two
//! restart first. If they elected a leader, the invariants of Raft would report the lost entries. The liveness checks
//! require that the region serves again once the others are back.

use std::collections::BTreeSet;

use super::log_repair::corrupt_log;
use super::{Pace, note};
use crate::ext::workload::Workload;
use crate::sim::driver::{Broken, Simulation};
use crate::sim::finish::RunPhase;

pub(super) struct LostLog {
    pace: Pace,
    /// The store that receives no entries.
    lagging: Option<u64>,
}

impl LostLog {
    pub(super) fn new(pace: Pace) -> Self {
        Self { pace, lagging: None }
    }

    fn stall(&mut self, sim: &mut Simulation, lagging: Option<u64>) {
        for store in sim.stores.values_mut().filter(|store| [self.lagging, lagging].contains(&Some(store.id))) {
            store.drops_appends = lagging == Some(store.id);
        }
        self.lagging = lagging;
    }

    /// A store with committed entries that the lagging one lacks.
    fn draw_victim(&mut self, sim: &Simulation, lagging: u64) -> Option<u64> {
        let behind = sim.view.peers.values().filter(|peer| peer.key.store == lagging && peer.applied > 0);
        let ahead = behind.flat_map(|it| sim.view.region(it.key.region).filter(move |peer| peer.commit > it.last));
        let stores = Vec::from_iter(ahead.map(|peer| peer.key.store));
        self.pace.rng.pick(&stores).copied()
    }
}

impl Workload for LostLog {
    fn step(&mut self, sim: &mut Simulation) -> Result<(), Broken> {
        let stores = Vec::from_iter(sim.stores.keys().copied());
        let lagging = match (self.pace.is_due(sim), self.lagging) {
            (true, None) => self.pace.rng.pick(&stores).copied(),
            (true, Some(_)) => None,
            (false, lagging) => lagging.filter(|_| sim.phase == RunPhase::Faults),
        };
        self.stall(sim, lagging);
        let Some(lagging) = lagging.filter(|_| self.pace.rng.chance(100)) else { return Ok(()) };
        let Some(victim) = self.draw_victim(sim, lagging) else { return Ok(()) };
        self.stall(sim, None);
        note(sim, lagging, "lost_log", format!("the power fails while store {lagging} lags behind store {victim}"));
        let rng = &mut self.pace.rng;
        corrupt_log(sim, victim, rng)?;
        sim.crash(BTreeSet::from([lagging]), rng.within(10_000..=100_000))?;
        let intact = stores.into_iter().filter(|store| ![victim, lagging].contains(store));
        sim.crash(intact.collect(), rng.within(800_000..=2_000_000))
    }
}
