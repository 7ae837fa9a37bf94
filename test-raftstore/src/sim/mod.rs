//! Runs several stores on one thread, in virtual time, under the faults of a seed.
//!
//! A [`Simulation`] is one seed. Everything in it is an event: a tick, a poll of one peer, a round of the log writer or
//! the apply worker, the arrival of a message, a client's step, a fault. Events run one at a time, ordered by virtual
//! time and by the seed. After each, the driver checks the invariants, passes messages to the network and responses to
//! the clients, and schedules the stages that have work.
//!
//! A graded test scripts its own faults and clients ([`lab`]). A run of a [`campaign`] has four parts:
//!
//! 1. Clients work on shared keys under the faults of the plan ([`crate::faults`]).
//! 2. All faults end. A probe must write and read in every region within [`Settings::heal_limit`].
//! 3. The clients finish, and the probe reads every key.
//! 4. All replicas must converge, every request must have a response, and the history must be linearizable.
//!
//! | Files | Contents |
//! |---|---|
//! | `settings.rs`, `setup.rs`, `variations.rs` | what a run consists of, and what its seed draws |
//! | `driver.rs`, `event.rs` | the event loop |
//! | `store/`, `disk.rs` | one store: its stages, threads, clock and disks |
//! | `world/`, `snapshot/` | what a store talks to: the network, the scheduler, callbacks, snapshot transfers |
//! | `client/` | the clients and their requests |
//! | `faults.rs`, `admin.rs`, `members.rs` | crashes and partitions; splits; conf changes and leader transfers |
//! | `checks/` | the invariants of stores and regions |
//! | `finish.rs`, `stuck.rs` | parts 2 to 4, and the report of a run that makes no progress |
//! | `lab.rs`, `campaign.rs`, `hunt.rs`, `shrink.rs`, `playground/` | the ways to drive a simulation |
//!
//! A call of `hooks::…` enters the extensions, which no graded test uses.

pub(crate) mod admin;
pub mod campaign;
pub(crate) mod checks;
pub(crate) mod client;
pub mod disk;
pub(crate) mod driver;
pub(crate) mod event;
mod faults;
pub(crate) mod finish;
pub mod hunt;
pub mod lab;
pub mod members;
mod playground;
pub(crate) mod settings;
mod setup;
pub mod shrink;
mod snapshot;
pub(crate) mod store;
mod stuck;
pub(crate) mod variations;
pub(crate) mod world;

use storage::Engine;

#[cfg(not(core_only))]
use crate::ext::hooks;
#[cfg(core_only)]
use crate::no_ext as hooks;

pub use sim_kit::external;

#[cfg(not(target_family = "wasm"))]
pub(crate) use checks::applied_state::summarize;
pub use checks::regions::check_cover;
pub use client::reads::LeaseCounters;
pub use driver::{Report, Simulation};
pub use settings::{InjectedBug, Settings};
pub use store::DiskBugs;
pub use world::SimScheduler;

#[cfg(not(without_compat))]
#[doc(no_inline)]
#[allow(deprecated)]
pub use crate::compat::{HarnessLie, Lies, MergeCounters, Options, crash_points, mistakes, transactions};

/// A snapshot of a simulated store's data.
pub type StoreSnapshot = <disk::SimDisk as Engine>::Snapshot;
