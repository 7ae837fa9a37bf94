//! A deterministic cluster simulator. It runs several stores on one thread, in virtual time, under faults that a seed
//! determines, and checks the invariants after every step.
//!
//! | Module | Contents |
//! |---|---|
//! | [`sim`] | the event loop that drives the `raftstore` stores, the clients and the faults of a run |
//! | [`cluster`] | the cluster of the graded tests, which runs in the simulator or on threads |
//! | `ext` | what no graded test uses: transactions, merges, crash points and the other campaigns |
//! | [`show`] | regions, peers and keys as text |
//! | the others | re-exported from [`sim_kit`]: virtual time, the network, faults, checkers, traces and verdicts |
//!
//! While a seed runs, no code reads the wall clock, spawns a thread or iterates over a randomly ordered map, so the
//! same seed always produces a byte-identical trace.

pub mod cluster;
#[cfg(not(without_compat))]
mod compat;
#[cfg(not(core_only))]
pub mod ext;
#[cfg(core_only)]
mod no_ext;
pub mod show;
pub mod sim;
#[cfg(not(core_only))]
pub mod snapshot_isolation;

pub use sim_kit::{
    beliefs, clock, events, faults, history, invariants, linearizability, mistakes, network, page, rng, trace, verdict,
    view,
};
