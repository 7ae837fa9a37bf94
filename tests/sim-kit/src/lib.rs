//! The parts of the deterministic simulator that do not depend on the system under test.
//!
//! The cluster simulator drives the project's stores with them, and the lab's design track drives a student's crate.
//!
//! | Module | Contents |
//! |---|---|
//! | [`rng`], [`clock`], [`events`] | the sources of determinism: a seed, a virtual clock and an ordered event queue |
//! | [`network`], [`faults`] | fault injection: message loss, delay and duplication, partitions, crashes, slow disks |
//! | [`mistakes`] | administrator errors |
//! | [`history`], [`linearizability`] | the clients' requests and responses, checked against one register per key |
//! | `snapshot_isolation` | the history of all transactions, checked for snapshot isolation |
//! | [`view`], [`invariants`] | the state of every peer, and the invariants that must hold between any two steps |
//! | [`trace`], [`beliefs`], [`page`] | the events of a run with their causes, and the trace viewer |
//! | [`verdict`], [`panics`] | the report of a failed run |
//! | [`external`], [`shrink`] | the faults and operations of a run by name, and the search for those that a failure needs |
//!
//! While a seed runs, nothing depends on the wall clock, another thread or the order of a hash map, so the
//! same seed always produces a byte-identical trace.

pub mod beliefs;
pub mod clock;
#[cfg(not(without_compat))]
mod compat;
pub mod events;
pub mod external;
pub mod faults;
pub mod heartbeat;
pub mod history;
pub mod invariants;
pub mod linearizability;
pub mod mistakes;
pub mod network;
pub mod page;
pub mod panics;
pub mod rng;
pub mod seeds;
pub mod shrink;
#[cfg(not(core_only))]
pub mod snapshot_isolation;
pub mod trace;
pub mod verdict;
pub mod view;
