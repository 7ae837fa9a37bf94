//! The process around the state machine: gRPC and HTTP, configuration, logging and the data directory.
//!
//! Threads: tokio's, one that ticks the group, and one that writes its log. The state machine, the timestamp oracle
//! and the group member have a mutex each. They are locked in this order, and never held across an await. The member's
//! is not held during a write; `access.rs` says when the others are. `lanes.rs` bounds the threads that wait.

// Only the shell may use clocks and randomly ordered maps: the simulator replays the rest of the crate.
#![allow(clippy::disallowed_types)]

mod access;
pub mod clock;
pub mod config;
#[cfg(feature = "rocksdb")]
pub mod data_dir;
mod disk_space;
mod error;
pub(crate) mod ext;
mod first_start;
mod forwarding;
mod health;
mod http;
mod lanes;
pub mod logging;
mod members;
mod node;
mod operators;
mod pd;
mod placement;
#[cfg(feature = "rocksdb")]
pub mod process;
mod query_region;
mod quota;
mod replica;
mod reply;
mod schedule_config;
mod server;
mod streams;
mod transport;
mod tso_window;
mod unsent;

pub use error::{Error, Result};
#[cfg(feature = "rocksdb")]
pub use ext::recovery::restore_from;
pub use node::Identity;
pub use schedule_config::ScheduleConfig;
pub use server::{ServeOptions, bind, serve};

#[cfg(not(without_compat))]
#[cfg(feature = "rocksdb")]
#[allow(deprecated)]
#[doc(no_inline)]
pub use crate::compat::shell::restore;
