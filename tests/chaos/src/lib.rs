//! Workloads, checkers and a report for testing a running cluster under faults.
//!
//! This crate knows no protocol, and injects no fault. Its caller implements [`Registers`], [`Transactions`] and
//! [`Feed`], or some of them, over a client, starts those workloads on a [`Load`], and records the faults that it injects.
//! [`Load::finish`] checks the histories with the simulator's checkers, and returns a [`Report`].
//!
//! Invariant: a run passes only on evidence. Each workload must succeed again after the last fault.

pub mod bank;
pub mod diagnosis;
mod feed;
mod load;
mod own_keys;
mod page;
pub mod register;
mod report;
#[cfg(test)]
mod tests;
mod timeline;

pub use bank::{Transaction, Transactions};
pub use feed::{Batch, Feed};
pub use load::{Error, Load, Worker};
pub use register::Registers;
pub use report::Report;
pub use sim_kit::history::{Answer, Operation};
pub use sim_kit::rng::SeededRng;
