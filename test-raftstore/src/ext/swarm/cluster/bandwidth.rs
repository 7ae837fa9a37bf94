//! Limits the incoming bandwidth of any subset of the stores during the fault phase.

use super::{Pace, note};
use crate::ext::workload::Workload;
use crate::sim::driver::{Broken, Simulation};
use crate::sim::finish::RunPhase;

/// A limit ends when its queue is this many microseconds long, because healing does not speed up queued messages.
const MAX_QUEUE: u64 = 1_500_000;

pub(super) struct Bandwidth(pub(super) Pace);

impl Workload for Bandwidth {
    fn step(&mut self, sim: &mut Simulation) -> Result<(), Broken> {
        if self.0.is_due(sim) {
            let stores = Vec::from_iter(sim.stores.values().filter(|it| it.ext.is_paced).map(|it| it.id));
            if let Some(&store) = self.0.rng.pick(&stores) {
                let kib = 8 << self.0.rng.below(8);
                sim.limit_bandwidth(store, kib << 10);
                note(sim, store, "limit_bandwidth", format!("store {store} receives {kib} KiB/s"));
            }
        }
        let (is_healed, now) = (sim.phase != RunPhase::Faults, sim.clock.now().as_micros());
        for store in sim.stores.values_mut() {
            store.ext.link.take_if(|link| is_healed || link.idle_at > now + MAX_QUEUE);
        }
        Ok(())
    }
}
