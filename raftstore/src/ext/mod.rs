//! The extensions: the features of a store that the course does not teach. Students can skip this directory.
//!
//! An extension may use all of the core, and adds its methods to the core's types from its own files. The core calls an
//! extension by name, or several through a function in `hooks/`, and holds their state in fields named `ext`
//! (`state.rs`). The core calls its own steps itself, and no extension has a copy of one.
//!
//! | Extension | Purpose |
//! |---|---|
//! | `catch_up` | Paces entries and snapshots for lagging followers |
//! | [`consistency`] | Compares the data of a region's replicas at one applied index |
//! | `current_voters` | Tracks which voters keep up with their leader |
//! | `data_events` | Emits events for a region's writes, on which change feeds build |
//! | [`disk`] | Limits writes to full disks, and moves leadership away from slow ones |
//! | `drain` | Transfers leadership before a shutdown, or away from a corrupted replica |
//! | `early_compaction` | Compacts a busy log before the Raft engine flushes its entries |
//! | [`exact_split`] | Splits between raw keys that no encoding separates |
//! | [`expiry`] | Deletes expired raw keys through the log |
//! | `findings` | Collects rejected conf changes, outdated or diverged replicas and a shutdown for the health report |
//! | [`flashback`] | Rejects other requests during a flashback |
//! | [`health`] | Reports which regions serve |
//! | `hibernate` | Stops the ticks and heartbeats of idle regions |
//! | [`keyspace`] | Assigns a region to a keyspace |
//! | `lazy_apply` | Lets followers apply in batches |
//! | `leadership` | Chooses a leader's successor, whatever the reason for the transfer |
//! | [`lease`] | Serves reads without a quorum, under a leader lease |
//! | [`liveness`] | Tracks which other stores are alive |
//! | `memory` | Bounds the memory of writes and log entries for the whole store |
//! | `memory_locks` | Logs in-memory pessimistic locks before their keys get another leader |
//! | [`merge`] | Merges two adjacent regions |
//! | `partition` | Moves leadership away from a store that the scheduler or clients cannot reach |
//! | `read_load` | Counts scanned keys for hot region scheduling |
//! | [`recovery`] | Handles corrupted replicas, lost logs and lost majorities |
//! | `replica_read` | Serves reads on followers |
//! | `safe_points` | Persists the GC safe points |
//! | `sessions` | Applies a raw write at most once, although its client resends it |
//! | `watchdog` | Ends the requests that a deposed or stalled leader holds |
//! | `write_stages` | Measures where a write spends its time |

pub mod catch_up;
pub mod consistency;
mod current_voters;
pub(crate) mod data_events;
pub mod disk;
pub(crate) mod drain;
mod early_compaction;
pub mod exact_split;
pub mod expiry;
pub(crate) mod findings;
pub mod flashback;
#[cfg(not(core_only))]
pub mod health;
pub(crate) mod hibernate;
pub(crate) mod hooks;
pub mod keyspace;
pub(crate) mod lazy_apply;
pub(crate) mod leadership;
pub mod lease;
pub mod liveness;
pub(crate) mod memory;
pub(crate) mod memory_locks;
pub mod merge;
mod partition;
mod read_load;
pub mod recovery;
pub(crate) mod replica_read;
pub(crate) mod safe_points;
pub(crate) mod sessions;
pub(crate) mod state;
pub(crate) mod watchdog;
pub(crate) mod write_stages;

pub use hooks::admin::ExtensionCause;
