//! The tests of the multi-Raft store project. `docs/lab/design/store-tests.md` describes them.
//!
//! | Module | Responsibility |
//! |---|---|
//! | [`scenarios`] | One function for each graded test; start here |
//! | `cluster` | The event loop: runs the stores, and plays their writes, syncs and messages in virtual time |
//! | `machine` | One store's engines and outbox |
//! | `clients` | Requests, retries and the history |
//! | `workload` | The keys, values and arguments that clients use |
//! | `scheduler` | Conf changes, transfers and splits, and the check of reports |
//! | `wire` | The checks of Raft messages, and their description in the trace |
//! | `panel` | The state panel of the trace viewer |
//! | `probes` | The checks of a healthy region: progress, refusals, quorums and timers |
//! | `verify` | The checks of space and data that end a test |
//! | [`relay`] | The stores alone, for the capstone |
//!
//! The crate does not depend on a solution, so editing a solution does not recompile it.

mod clients;
mod cluster;
mod machine;
mod panel;
mod probes;
pub mod relay;
pub mod scenarios;
mod scheduler;
mod verify;
mod wire;
mod workload;

pub use cluster::{Event, Solution};

/// The page that defines this project's invariants.
pub const INVARIANTS: &str = include_str!("../../../../../docs/lab/design/store-tests.md");
