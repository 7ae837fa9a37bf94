//! The same file is corrupted on all or most stores, at once or one after another, and restored later.
//!
//! No store is spared. If one gives up a replica that its region needs, the liveness checks fail after healing.

use storage::Cf;

use super::{Pace, note};
use crate::ext::damage::File;
use crate::ext::workload::Workload;
use crate::sim::driver::{Broken, Simulation};
use crate::sim::finish::RunPhase;

pub(super) struct CommonCause {
    pace: Pace,
    file: File,
    /// The stores that the fault has yet to reach, and the chance per turn that it reaches the next.
    victims: Vec<u64>,
    permille: u32,
}

impl CommonCause {
    pub(super) fn new(pace: Pace) -> Self {
        Self { pace, file: File::Log, victims: Vec::new(), permille: 0 }
    }
}

impl Workload for CommonCause {
    fn step(&mut self, sim: &mut Simulation) -> Result<(), Broken> {
        let (is_due, rng) = (self.pace.is_due(sim), &mut self.pace.rng);
        if is_due {
            let table = rng.pick(&Cf::DATA).copied().zip(rng.pick(&sim.newest_regions()).cloned());
            self.file = table.filter(|_| rng.chance(500)).map_or(File::Log, |(cf, it)| File::Table(cf, Box::new(it)));
            self.victims = sim.stores.keys().copied().filter(|_| rng.chance(800)).collect();
            self.permille = if rng.chance(600) { 1_000 } else { rng.within(10..=200) as u32 };
        }
        while sim.phase == RunPhase::Faults && !self.victims.is_empty() && rng.chance(self.permille) {
            let store = self.victims.swap_remove(rng.below(self.victims.len() as u64) as usize);
            let file = match &self.file {
                File::Log => "its Raft log".to_owned(),
                File::Table(cf, region) => format!("column family {cf} of region {}", region.id),
            };
            note(sim, store, "common_cause", format!("store {store} crashes, and {file} is corrupted for a while"));
            sim.damage(store, &self.file, Some(sim.clock.now() + rng.within(100_000..=1_500_000)))?;
        }
        Ok(())
    }
}
