//! The tests of the Raft design project. They know a solution only through `raft_interface`.
//!
//! | Module | Contents |
//! |---|---|
//! | `scenarios` | what each graded test does; start here when one fails |
//! | `script` | tests of one node, whose peers the test plays |
//! | `phases` | scripted checks of each rule in each phase of a node's life |
//! | `search` | the systematic search of event orders |
//! | [`workload`], [`progress`] | random requests under faults, and the progress that must follow |
//! | [`cluster`], `requests`, `host` | the nodes' inputs and outputs |
//! | [`disk`], `machine` | a node's disk and state machine |
//! | [`observer`] | the invariants |

pub mod cluster;
pub mod disk;
mod host;
mod machine;
pub mod observer;
mod phases;
pub mod progress;
mod requests;
mod scenarios;
mod script;
mod search;
mod words;
pub mod workload;

use std::process::ExitCode;

use design_harness::sim_kit::panics::capture;
use design_harness::{Broken, Checked, Test, World};
use raft_interface::Start;

use crate::cluster::Event;
use crate::scenarios::{Scenario, TESTS};

/// The page that defines the project's own invariants.
pub const INVARIANTS: &str = include_str!("../../../../../docs/lab/design/raft-tests.md");

/// The trace viewer calls a Raft group a region. This project has one.
const GROUP: u64 = 1;

/// The names of the graded tests.
pub fn names() -> impl Iterator<Item = &'static str> {
    TESTS.iter().map(|(name, _)| *name)
}

/// Runs the graded test `name` on the nodes that `start` creates.
pub fn run(name: &'static str, start: Start) -> ExitCode {
    let test = Test { name, invariants: INVARIANTS };
    match TESTS.iter().find(|(known, _)| *known == name) {
        Some((_, Scenario::Seeded(scenario))) => test.each_seed(|world| scenario(world, start)),
        Some((_, Scenario::Measured(scenario))) => test.efficiency(|world| scenario(world, start)),
        Some((_, Scenario::Cases(scenario, milestone))) => {
            test.each_case(|world, case| scenario(world, start, *milestone, case as usize))
        }
        Some((_, Scenario::Searched(origins))) => search::run(&test, start, origins),
        None => panic!("there is no test {name}; add it to `scenarios::TESTS`"),
    }
}

/// Gives a new world another seed. It keeps its trace, which the runner has set up.
fn reseed(world: &mut World<Event>, seed: u64) {
    world.trace = std::mem::replace(world, World::new(seed, 0, None)).trace;
}

/// Turns a panic into a report, to which the caller can add.
fn catching<T>(work: impl FnOnce() -> Checked<T>) -> Checked<T> {
    capture(work).unwrap_or_else(|message| Err(Broken::contract("PANIC", message)))
}
