//! What the tests of all design projects share. It assembles the parts of [`sim_kit`], so a design project has the faults,
//! verdicts and trace viewer of the cluster simulator.
//!
//! A project's test crate defines its own events, and writes each test as a function that drives a student's nodes
//! through a [`World`]. [`Test`] runs that function once for each seed, and reports each broken rule once.
//!
//! Invariant: the seed determines a run completely, provided that the student's code is deterministic.

#![deny(missing_docs)]

mod broken;
mod causes;
pub mod efficiency;
mod exchange;
#[cfg(feature = "checker")]
pub mod finder;
mod inputs;
mod run;
mod runner;
mod settings;
mod specification;
mod supervisor;
#[cfg(test)]
mod tests;
mod world;

pub use broken::{Broken, Checked, check_linearizable};
pub use runner::{Graded, Test};
pub use sim_kit;
pub use specification::Specification;
pub use supervisor::{SUPERVISOR, Supervisor};
pub use world::{FIRST_CLIENT, Fields, MILLISECOND, SECOND, Step, World};
