//! Interoperability and differential tests of raft-core against the `raft` crate.
//!
//! Both use the same messages, so their nodes can form one group. Both are driven in the same way, so they can run the
//! same schedule and the same benchmark workloads. raft-core itself never depends on the `raft` crate.
//!
//! | Module | Contents |
//! |---|---|
//! | `member`, `ours`, `theirs` | both implementations behind one trait, exchanging encoded messages |
//! | `disk`, `machine` | a node's storage, what of it survives a crash, and its state machine |
//! | `node` | the application around a member: handles each `Ready`, synchronously or asynchronously |
//! | `group`, `chaos`, `calm`, `network`, `plan` | mixed groups under faults that a seed determines |
//! | `rules` | the invariants that are checked at every step |
//! | `differential` | runs one schedule on a group of each implementation |

#![deny(missing_docs)]

mod calm;
mod chaos;
pub mod dice;
pub mod differential;
pub mod disk;
pub mod group;
pub mod machine;
pub mod member;
mod network;
pub mod node;
pub mod ours;
pub mod plan;
pub mod rules;
pub mod seeds;
pub mod theirs;
pub mod trace;

pub use calm::{Outcome, PATIENCE};
