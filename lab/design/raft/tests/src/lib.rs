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
//! | [`observer`], `rules` | the invariants, and the rules that they enforce |
//! | `basic` | the runs that show whether a milestone works at all |
//! | `size` | the runs with large inputs |

mod basic;
#[cfg(feature = "checker")]
pub mod checker;
pub mod cluster;
pub mod disk;
mod host;
mod machine;
pub mod observer;
mod phases;
pub mod progress;
mod requests;
mod rules;
mod scenarios;
mod script;
mod search;
mod size;
#[cfg(test)]
mod tests;
mod words;
pub mod workload;

use std::process::ExitCode;

use design_harness::sim_kit::panics::capture;
use design_harness::{Broken, Checked, Test};
use raft_interface::Start;

pub use crate::basic::basic_run;
pub use crate::rules::SPECIFICATION;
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
    let Some((_, scenario)) = TESTS.iter().find(|(known, _)| *known == name) else {
        panic!("there is no test {name}; add it to `scenarios::TESTS`")
    };
    let milestone = name[1..2].parse().expect("a test's name starts with its milestone");
    let test = Test { name, invariants: INVARIANTS };
    let graded = test.graded(&SPECIFICATION, |world| basic_run(world, start, &[milestone], None));
    basic::without_skipped(&test, start, milestone, || match scenario {
        Scenario::Seeded(scenario) => graded.each_seed(|world| scenario(world, start)),
        Scenario::Measured(scenario) => graded.efficiency(|world| scenario(world, start)),
        Scenario::Cases(scenario) => graded.each_case(|world, case| scenario(world, start, milestone, case as usize)),
        Scenario::Searched(origins) => search::run(&graded, start, origins),
    })
}

/// Turns a panic into a report, to which the caller can add.
fn catching<T>(work: impl FnOnce() -> Checked<T>) -> Checked<T> {
    capture(work).unwrap_or_else(|message| Err(Broken::contract("PANIC", message)))
}
