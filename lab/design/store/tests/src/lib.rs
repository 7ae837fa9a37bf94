//! The tests of the multi-Raft store project. `docs/lab/design/store-tests.md` describes them.
//!
//! | Module | Responsibility |
//! |---|---|
//! | [`scenarios`] | One function for each graded test; start here |
//! | `cluster` | The event loop: runs the stores, and plays their writes, syncs and messages in virtual time |
//! | `machine` | One store's engines and outbox |
//! | `clients` | Requests, retries and the history |
//! | `workload` | The keys, values and arguments that clients use |
//! | `scheduler` | Conf changes, transfers and splits |
//! | `reports` | The checks of reports |
//! | `size` | Runs any scenario with many keys, inputs or regions |
//! | `ballast` | The keys of those runs, and their check |
//! | `wire` | The checks of Raft messages, and their description in the trace |
//! | `panel` | The state panel of the trace viewer |
//! | `probes` | The checks of a healthy region: progress, refusals, quorums and timers |
//! | `verify` | The checks of space and data that end a test |
//! | [`relay`] | The stores alone, for the capstone |
//!
//! The crate does not depend on a solution, so editing a solution does not recompile it.

mod ballast;
mod clients;
mod cluster;
mod machine;
mod panel;
mod probes;
pub mod relay;
mod reports;
pub mod scenarios;
mod scheduler;
mod size;
mod verify;
mod wire;
mod workload;

pub use cluster::{Event, Solution};
use design_harness::Specification;
pub use size::at_each_size;

/// The page that defines this project's invariants.
pub const INVARIANTS: &str = include_str!("../../../../../docs/lab/design/store-tests.md");

/// The project's rules, and the one that each invariant enforces unless its check names another.
pub const SPECIFICATION: Specification = Specification::new(
    &[include_str!("../../../../../docs/lab/design/store-spec.md")],
    &[
        ("LINEARIZABLE", "store-21"),
        ("S-ONCE", "store-20"),
        ("R-VOTE", "store-7"),
        ("R-PROMISE", "store-7"),
        ("R-ELECT", "store-43"),
        ("D-ENVELOPE", "store-6"),
        ("D-RESPONSE", "store-18"),
        ("D-RANGE", "store-60"),
        ("D-EPOCH", "store-70"),
        ("D-TERM", "store-25"),
        ("D-REPORTER", "store-26"),
        ("D-QUORUM", "store-43"),
        ("D-RECOVERY", "store-22"),
        ("D-SPACE", "store-30"),
        ("D-TOMBSTONE", "store-48"),
        ("D-PROGRESS", "store-1"),
        ("L-LEADER", "store-1"),
        ("L-APPLY", "store-1"),
        ("L-SNAPSHOT", "store-31"),
        ("L-CONF", "store-38"),
        ("EFFICIENCY", "store-67"),
        ("LOOP", "store-68"),
        ("REPLAY", "store-69"),
    ],
);
