//! Multi-Raft for one store: runs a Raft group for each region that has a peer on the store.
//!
//! The crate is *step-driven*: each stage below is a plain struct whose `round` method processes its queued input and
//! returns. No stage owns a thread, reads a clock or opens a socket; the outside world comes in through the traits of
//! [`mod@env`]. Two drivers run the same stages. [`threads`] gives each stage its own thread. The simulator in
//! `test-raftstore` runs all stages of all stores on one thread, in an order drawn from a seed.
//!
//! ```text
//!               Router ── one mailbox per region ───┐
//! clients ─→ WriteCommand / ReadCommand             │
//! network ─→ RaftMessage                            ▼
//!                                              RaftPoller ──────→ Transport (the leader's appends, at once)
//!                                               │      │
//!                                   PersistTask │      │ ApplyTask
//!                                               ▼      ▼
//!                                        LogWriter    ApplyWorker ──→ callbacks of clients
//!                                               │      │
//!                                     Persisted │      │ Applied
//!                                               └──────┴──→ back to the region's mailbox
//! ```
//!
//! | Module | Responsibility |
//! |---|---|
//! | [`batch`] | Bounded mailboxes; only the poller that took a peer out of its mailbox may access it |
//! | [`peer`] | One replica of one region: proposals, reads and `Ready` handling |
//! | [`peer_storage`] | A peer's Raft log and Raft state, as raft-core reads them |
//! | [`message`] | The messages between stages |
//! | [`records`] | The on-disk records, stored under the keys that [`keys`] lists |
//! | [`meta`] | The key ranges of all regions on the store |
//! | [`log_writer`] | One write batch and one fsync for the `Ready`s of all regions in a round |
//! | [`apply`] | Applies committed entries, and writes the apply state in the same batch |
//! | [`worker`] | Background work: deleting compacted log entries, generating and restoring snapshots |
//! | [`snapshot`] | Snapshot files, and the order of the writes that restore a snapshot |
//! | [`membership`] | The effect of a conf change on a region, and its encoding in the log |
//! | [`entry`] | The encoding of commands as log entries, and the check that an entry can be applied |
//! | [`event`] | The ordered stream of a region's events, through which all components learn of changes |
//! | [`epoch`] | Which part of the region epoch each command is checked against |
//! | [`split`] | When and where a region is split |
//! | [`raft_storage`] | The replicated storage that client commands run on; each command becomes a future |
//! | [`store`] | The store's identity, bootstrap, and the loading of peers at startup |
//! | [`build()`] | Constructs the stages and the queues between them |
//!
//! These modules are the core, which the course teaches. Every other feature is in [`ext`].

// WebAssembly has no `threads`, the only user of some items.
#![cfg_attr(target_family = "wasm", allow(dead_code, unused_imports))]

pub mod apply;
pub mod batch;
pub mod build;
pub mod command;
#[cfg(not(without_compat))]
pub mod compat;
pub mod config;
pub mod display;
pub mod entry;
pub mod env;
pub mod epoch;
pub mod error;
pub mod event;
pub mod ext;
#[cfg(test)]
mod fixture;
pub mod keys;
pub mod log_writer;
pub mod membership;
pub mod message;
pub mod meta;
pub mod metrics;
pub mod orders;
pub mod peer;
pub mod peer_storage;
pub mod poller;
#[cfg(not(core_only))]
pub mod raft_storage;
pub mod records;
pub mod refusal;
pub mod region;
pub mod snapshot;
pub mod split;
pub mod store;
#[cfg(not(target_family = "wasm"))]
pub mod threads;
pub mod worker;

pub use batch::Router;
pub use build::{StoreParts, build};
pub use command::{
    AdminCallback, AdminCommand, ReadCallback, ReadCommand, RegionSnapshot, RequestHeader, Write, WriteCallback,
    WriteCommand,
};
pub use config::Config;
pub use env::{
    Clock, Engines, KnownRegion, ProbeCallback, RegionCallback, SchedulerLink, SplitIds, SplitIdsCallback, Transport,
};
pub use error::{Error, Result};
#[cfg(not(core_only))]
pub use raft_storage::RaftStorage;
pub use refusal::Refusal;

#[cfg(not(without_compat))]
#[doc(no_inline)]
pub use crate::compat::{assignment, expiry, flashback, lease, merge};
