//! Black-box tests of raft-core.
//!
//! raft-core's unit tests inspect a single node. This crate drives nodes as an application does, through
//! [`raft_core::RawNode`], and checks the properties of whole groups.
//!
//! - `tests/scenarios/`: one readable golden test for each behaviour, explained in `docs/contribute/testing.md`.
//!   After an intended change, `UPDATE_GOLDENFILES=1 cargo test -p test-raft --test scenarios` regenerates their
//!   output.
//! - `tests/conformance.rs`: compares quorums and conf changes with the test data of etcd's Raft library, where it is
//!   present.
//!
//! | Module | Purpose |
//! |---|---|
//! | [`group`] | nodes with disks, state machines and a network, driven one action at a time |
//! | [`invariants`] | the invariants that are checked after each action |
//! | [`campaign`] | randomised simulation: draws actions from a seed, then ends all faults (`make sim-raft`) |
//! | [`check`] | model checking: explores every order of events in a small group (`make check-raft`) |
//! | [`contract`] | checks an unfinished node for determinism, panics and persistence (`make check-contract`) |
//! | [`timeline`] | a group with a clock, which a user drives (`make playground`) |
//! | [`panics`] | turns a panic in the code under test into a result |
//!
//! None of this code runs in a cluster.

#![deny(missing_docs)]

pub mod campaign;
#[cfg(not(core_only))]
pub mod check;
pub mod contract;
pub mod group;
#[cfg(test)]
mod hunt;
pub mod invariants;
pub mod timeline;

pub use sim_kit::panics;
