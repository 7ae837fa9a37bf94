//! The playground of project 3C: the student's scheduler checks the heartbeats, and moves replicas to new stores.

use std::sync::Arc;

use proto::operatorpb::Schedule;
use scheduler::state::{Decision, MANUAL, RegionTree};

use crate::rng::SeededRng;
use crate::sim::driver::Simulation;
use crate::sim::store::clock::StoreClock;
use crate::sim::world::lock;

impl Simulation {
    /// Lets the scheduler of a simulation [by hand](Self::by_hand) balance replicas, one at a time for each store.
    /// Call this before the first step.
    pub fn start_balancing(&mut self) {
        self.settings.shows_balancing = true;
        // The scheduler balances only after split checks have measured the regions.
        self.config.split_check_ticks = 2;
        let cluster = &mut lock(&self.scheduler.state).cluster;
        cluster.set_admission_rule(RegionTree::admit);
        let schedule = Schedule { balance_regions: true, replicas_at_a_time: 1, ..MANUAL };
        cluster.put_schedule(schedule).expect("invariant: memory does not fail");
    }

    /// Adds an empty store to a simulation [by hand](Self::by_hand). It starts with the next event.
    pub fn add_empty_store(&mut self) {
        let id = self.stores.len() as u64 + 1;
        self.note_from_outside(format!("the administrator adds store {id}"));
        self.create_stores(&[id], &[], &mut SeededRng::stream(self.seed, &format!("store {id}")));
        if let Some(store) = self.stores.get_mut(&id) {
            store.clock = Some(Arc::new(StoreClock::exact(self.true_time.clone())));
        }
    }

    pub(crate) fn balance(&mut self, store: u64, now_ms: u64) {
        let (decisions, steps) = self.scheduler.look_around(store, now_ms);
        for Decision { region_id, kind, why, .. } in decisions {
            self.note("decision", 0, 0, vec![("what", format!("region {region_id}: {kind} ({why})").into())]);
        }
        steps.into_iter().for_each(|(store, step)| self.send_operator_step(store, step));
    }
}
