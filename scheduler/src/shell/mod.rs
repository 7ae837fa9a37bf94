//! The process around the state machine: the gRPC service, configuration, logging, the data folder.
//!
//! Threads: tokio's, and one that rings the group's clock. The state machine stands behind one mutex, the timestamp oracle behind another, and the
//! member of the group behind a third, always taken in this order and never held across an await. The first two are held until a change is in the log
//! of a majority.

// Only the shell may use clocks, sleeps and randomly ordered maps: the simulator replays the rest of the crate.
#![allow(clippy::disallowed_methods, clippy::disallowed_types)]

pub mod clock;
mod cluster_health;
mod cluster_time;
pub mod config;
#[cfg(feature = "rocksdb")]
pub mod data_dir;
mod error;
mod etcd;
mod features;
mod forwarding;
mod gc;
mod guard;
mod health;
mod http;
mod keyspaces;
pub mod logging;
mod members;
mod node;
mod operators;
mod pd;
mod placement;
#[cfg(feature = "rocksdb")]
pub mod process;
mod query_region;
mod redaction;
mod replica;
mod reply;
mod requests;
mod resource_groups;
#[cfg(feature = "rocksdb")]
mod restore;
mod schedule_config;
mod server;
mod split_and_scatter;
mod split_regions;
mod streams;
mod tinysql;
mod transport;

pub use error::{Error, Result};
pub use node::Identity;
#[cfg(feature = "rocksdb")]
pub use restore::{restore, restore_from};
pub use schedule_config::ScheduleConfig;
pub use server::{ServeOptions, bind, serve};
