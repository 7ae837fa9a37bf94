//! The tests of the capstone. `docs/lab/design/stack-tests.md` describes them.
//!
//! | Module | Responsibility |
//! |---|---|
//! | [`scenarios`] | What the graded tests do; start here |
//! | `cluster` | Connects a gateway to the simulated stores of the store project's tests |
//! | `clients` | Transactions, raw requests and an administrator, and the record of what they saw |
//! | `size` | Gives some seeds large inputs |
//! | `basic` | Tells layers with a mistake from layers that are missing |
//! | `audit` | The checks that end every run |
//! | `diagnosis` | Finds the stand-in that cures a failure |

mod audit;
mod basic;
mod clients;
mod cluster;
mod diagnosis;
pub mod scenarios;
mod size;
#[cfg(test)]
mod tests;

use std::cell::OnceCell;
use std::process::ExitCode;

use design_harness::{Broken, Checked, Specification, Test, World};
use design_stack::{Layer, Layers};
use test_design_store::Event;

/// The pages that define the invariants. The stack also has those of its layers.
const INVARIANTS: &str = concat!(
    include_str!("../../../../../docs/lab/design/stack-tests.md"),
    include_str!("../../../../../docs/lab/design/store-tests.md"),
    include_str!("../../../../../docs/lab/design/txn-tests.md"),
);

/// The simulated stores check the messages between them against the store's rules.
const SPECIFICATION: Specification = Specification::new(
    &[
        include_str!("../../../../../docs/lab/design/stack-spec.md"),
        include_str!("../../../../../docs/lab/design/store-spec.md"),
    ],
    &[
        ("LINEARIZABLE", "stack-2"),
        ("R-PROMISE", "stack-3"),
        ("K-PROGRESS", "stack-4"),
        ("K-STABLE", "stack-8"),
        ("D-ENVELOPE", "store-6"),
        ("R-VOTE", "store-7"),
        ("D-TERM", "store-25"),
        ("D-REPORTER", "store-26"),
        ("R-ELECT", "store-43"),
        ("LOOP", "store-68"),
        ("REPLAY", "store-69"),
    ],
);

/// One run of a test.
pub type Scenario = fn(&mut World<Event>, Layers) -> Checked;

/// Runs a graded test. Stand-ins replace the layers in `given`, and those in the variable `GIVEN`.
pub fn run(name: &'static str, given: &[Layer], scenario: Scenario) -> ExitCode {
    let layers = match Layers::from_given(&std::env::var("GIVEN").unwrap_or_default()) {
        Ok(layers) => given.iter().copied().fold(layers, Layers::with_given),
        Err(error) => {
            println!("{error}");
            return ExitCode::FAILURE;
        }
    };
    // The runner repeats a failed run to trace and shrink it.
    let advice = OnceCell::new();
    let test = Test { name, invariants: INVARIANTS }.graded(&SPECIFICATION, |world| basic::run(world, layers));
    test.each_seed(|world| {
        diagnosis::perform(scenario, world, layers).map_err(|broken| {
            // Its repetition also stops at a breach that the run had continued past, which a diagnosis would not see.
            if advice.get().is_none() && !diagnosis::fails(scenario, layers, world.seed()) {
                return broken;
            }
            let advice = advice.get_or_init(|| diagnosis::diagnose(scenario, layers, world.seed()));
            Broken { details: format!("{advice}\n{}", broken.details), ..broken }
        })
    })
}
