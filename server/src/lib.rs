//! The store process: all code that uses sockets, clocks, files and signals.
//!
//! | Module | Purpose |
//! |---|---|
//! | [`config`] | The TOML configuration and its validation |
//! | [`logging`] | The process logger |
//! | [`data_dir`] | Locking the data directory, and checking that it is complete |
//! | [`disk_space`] | Rejecting writes when the disk is almost full |
//! | [`service`] | gRPC: `tikvpb.Tikv`, `deadlock.Deadlock` |
//! | [`change_feed`] | gRPC: `cdcpb.ChangeData` |
//! | [`transport`] | Sending Raft messages to other stores |
//! | [`identity`] | The cluster id and store id on streams between stores |
//! | [`status`], [`metrics`] | The status port |
//! | `stopwatch`, `slow_log` | Timing the stages of requests, and logging slow ones |
//! | [`blocking`] | The thread pool for work that would block connections |
//! | [`ctl`] | The commands of `tinykv-ctl`; the store never calls them |
//! | [`node`] | Assembling a store, start-up and shutdown |
//! | `process` | The async runtime and signal handling around a node |
//!
//! This crate is the I/O layer: it provides the layers below it with clocks, networking and threads.

pub mod blocking;
pub mod change_feed;
pub mod clock;
mod command_name;
#[cfg(not(without_compat))]
mod compat;
pub mod config;
pub mod ctl;
pub mod data_dir;
pub mod disk_space;
pub mod error;
pub mod identity;
mod key_sampler;
pub mod logging;
mod maintenance;
pub mod metrics;
pub mod node;
#[cfg(feature = "rocksdb")]
pub mod process;
mod remedies;
pub mod service;
mod slow_log;
pub mod snapshot_folder;
pub mod snapshots;
pub mod status;
pub mod stop;
mod stopwatch;
#[cfg(test)]
mod test_storage;
pub mod transport;

#[cfg(not(without_compat))]
#[doc(no_inline)]
pub use compat::raft_storage;
pub use error::{Error, Result};
