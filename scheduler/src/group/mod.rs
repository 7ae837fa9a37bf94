//! The scheduler's state, kept by a group: one, three or five schedulers on [`raft_core`].
//!
//! ```text
//! state::Cluster ─► Replicated (an engine) ─► Member::propose ─► the log of a majority ─► every member's engine
//! ```
//!
//! - Every change is a log entry with a write batch (`change.rs`). The state machine does not know of the group: it
//!   writes to the engine [`Replicated`], and a write returns once it is committed.
//! - Only the leader has the state machine in memory. It loads it after applying its whole log, and drops it when it
//!   loses the leadership or the outcome of a write is unknown. That period is a numbered *session*.
//! - Ids and timestamps are reserved through the log, in windows. A session starts after the previous window, so none
//!   is issued twice, even by a deposed leader.
//! - Timestamps must also increase, so a leader issues them only under a *lease*. It renews the lease with a quorum on
//!   every tick, for a time in which that quorum elects no other leader. Without a lease, a request waits until a
//!   quorum has confirmed the leader, as in ReadIndex.
//! - Ticks and messages never wait for the disk (`writes.rs`), or for a large snapshot (`snapshots.rs`).
//!
//! A leader that fewer stores reach than another member transfers its leadership (`reach.rs`), and so does one whose
//! disk is slow, hung or full (`disk.rs`). An operator can request a transfer too (`transfer.rs`).
//!
//! Owner: whoever holds the [`Member`]. In the process that is a mutex (`shell::replica`), in the tests a simulation with a clock of its own.
//!
//! A new scheduler joins with an empty log, and gets the state as a snapshot. It votes once it has caught up
//! (`catch_up.rs`). A copy of a member's directory gets no vote, whether it is old (`outdated.rs`) or runs beside the
//! original (`senders.rs`).

pub(crate) mod catch_up;
pub(crate) mod change;
mod corruption;
mod disk;
pub(crate) mod engine;
mod joining;
pub(crate) mod lazy_batch;
mod log;
mod member;
pub(crate) mod outdated;
pub(crate) mod reach;
#[cfg(any(feature = "shell", test))]
mod redundancy;
#[cfg(any(feature = "shell", test))]
mod senders;
mod sessions;
pub(crate) mod settings;
pub(crate) mod snapshots;
pub(crate) mod status;
mod terms;
#[cfg(any(feature = "shell", test))]
pub(crate) mod transfer;
mod writes;

pub use engine::{Proposer, Replicated, not_leading};
pub use joining::{Progress, Refused};
#[cfg(all(feature = "shell", feature = "rocksdb"))]
pub(crate) use log::APPLIED;
pub use log::{Identity, found, has_state, identity, join};
pub use member::{Member, Position, View};
pub use settings::{ELECTION_TICKS, LEASE_MS, TICK_MS};

#[cfg(test)]
mod tests;
