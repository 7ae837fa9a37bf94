//! The scheduler's state, kept by a group: one, three or five schedulers on [`raft_core`].
//!
//! ```text
//! state::Cluster ─► Replicated (an engine) ─► Member::propose ─► the log of a majority ─► every member's engine
//! ```
//!
//! - All changes of the state are entries of one kind, a batch of writes (`change.rs`). The state machine itself knows nothing of the group: it
//!   writes to an engine, [`Replicated`], and a write returns when a majority has it.
//! - Only the member that leads has the state machine in memory. It loads it when it has applied everything that is in its log, and drops it
//!   with its leadership, or when it cannot tell what has become of a write. The time in between is a *session*, and has a number.
//! - Ids and timestamps are reserved through the log, in windows; a session continues behind the window of the one before. So none is given out
//!   twice, whoever believes to lead.
//! - Timestamps must also grow. So a leader hands them out as long as it has a *lease*: it asks a majority with every tick whether it still
//!   leads, and the answer is good for a time in which none of them votes for anybody else.
//!
//! A leader that fewer stores reach than another member transfers its leadership (`reach.rs`).
//!
//! Owner: whoever holds the [`Member`]. In the process that is a mutex (`shell::replica`), in the tests a simulation with a clock of its own.
//!
//! A new scheduler joins with an empty log, and gets the state as a snapshot. It votes once it has caught up.

mod change;
mod corruption;
mod engine;
mod joining;
mod log;
mod member;
mod reach;
mod settings;

pub use engine::{Proposer, Replicated, not_leading};
pub use joining::{Progress, Refused};
pub use log::{Identity, found, has_state, identity, join};
pub use member::{Member, Position, View};
pub use settings::{ELECTION_TICKS, LEASE_MS, TICK_MS};

#[cfg(test)]
mod tests;
