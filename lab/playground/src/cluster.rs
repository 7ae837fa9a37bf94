//! The scene of a whole cluster, from project 2B on.

use serde_json::Value;
use test_raftstore::sim::Simulation;

use crate::action::Action;
use crate::scene::{MOST_STORES, NotUnderstood, Scene, Violated};

/// The scene `compacting` also runs the exercises of project 2C, and `balancing` those of 3C.
pub(crate) fn start(scene: &str, seed: u64, stores: u64) -> Simulation {
    let mut simulation = Simulation::by_hand(seed, stores);
    match scene {
        "compacting" => simulation.start_compacting(),
        "balancing" => simulation.start_balancing(),
        _ => {}
    }
    simulation
}

impl Scene for Simulation {
    /// [`Action`] is a released enum, so it lacks the later commands.
    fn run(&mut self, line: &str) -> Result<Option<Violated>, NotUnderstood> {
        let step = match Vec::from_iter(line.split_whitespace())[..] {
            ["merge", key] => self.merge(key),
            ["stages"] => {
                self.show_stages();
                Ok(())
            }
            ["writes"] => {
                self.start_writing();
                Ok(())
            }
            ["grow"] if (self.store_ids().len() as u64) < MOST_STORES => {
                self.add_empty_store();
                self.wait(0)
            }
            _ => Action::parse(line)?.take_place(self),
        };
        Ok(step.err().map(|failure| Violated { id: failure.id, details: failure.details.into() }))
    }

    fn picture(&self) -> Value {
        Simulation::picture(self)
    }

    fn event_count(&self) -> u64 {
        self.trace().len()
    }

    fn events_after(&self, count: u64) -> String {
        self.events_shown_after(count)
    }
}
