//! A deterministic cluster simulator. It runs several stores on one thread, in virtual time, under faults that a seed
//! determines, and checks the invariants after every step.
//!
//! | Module | Contents |
//! |---|---|
//! | [`rng`], [`clock`], [`events`] | the sources of determinism: a seed, a virtual clock and an ordered event queue |
//! | [`network`], [`faults`] | fault injection: message loss, delay and duplication, partitions, crashes, slow disks |
//! | [`mistakes`] | administrator errors |
//! | [`history`], [`linearizability`] | the clients' requests and responses, checked against one register per key |
//! | [`snapshot_isolation`] | the history of all transactions, checked for snapshot isolation |
//! | [`view`], [`invariants`] | the state of every peer, and the invariants that must hold between any two steps |
//! | [`sim`] | the event loop that drives the `raftstore` stores, the clients and the faults of a run |
//! | [`cluster`] | the cluster of the graded tests, which runs in the simulator or on threads |
//! | [`trace`], [`verdict`], [`show`] | the events of a run with their causes, and the report of a failed run |
//!
//! While a seed runs, no code reads the wall clock, spawns a thread or iterates over a randomly ordered map, so the
//! same seed always produces a byte-identical trace.

pub mod beliefs;
pub mod clock;
pub mod cluster;
pub mod events;
pub mod faults;
pub mod history;
pub mod invariants;
pub mod linearizability;
pub mod mistakes;
pub mod network;
pub mod page;
pub mod rng;
pub mod show;
pub mod sim;
pub mod snapshot_isolation;
pub mod trace;
pub mod verdict;
pub mod view;
