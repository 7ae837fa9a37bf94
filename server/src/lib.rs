//! A store process: everything that touches sockets, clocks, files and signals.
//!
//! | module | what it is for |
//! |---|---|
//! | [`config`] | TOML and its checks |
//! | [`logging`] | the process logger |
//! | [`data_dir`] | who may use a data folder, and whether it is whole |
//! | [`disk_space`] | what a full disk means |
//! | [`service`] | gRPC: `tikvpb.Tikv`, `deadlock.Deadlock` |
//! | [`change_feed`] | gRPC: `cdcpb.ChangeData` |
//! | [`transport`] | raft messages to other stores |
//! | [`identity`] | which store of which cluster speaks |
//! | [`status`], [`metrics`] | the status port |
//! | [`blocking`] | work that would hold up connections |
//! | [`ctl`] | what `tinykv-ctl` does |
//! | [`node`] | putting it all together, start and stop |
//! | `process` | the async runtime and signals around a node |
//!
//! The crate is the outer shell: the layers below it get their time, their network and their threads from here.

pub mod blocking;
pub mod change_feed;
pub mod clock;
mod compat;
pub mod config;
pub mod ctl;
pub mod data_dir;
pub mod disk_space;
pub mod error;
pub mod identity;
pub mod logging;
pub mod metrics;
pub mod node;
#[cfg(feature = "rocksdb")]
pub mod process;
pub mod service;
pub mod snapshot_folder;
pub mod snapshots;
pub mod status;
pub mod stop;
pub mod transport;

pub use compat::raft_storage;
pub use error::{Error, Result};
