//! Paces what a store sends to lagging followers, with one budget for each destination store.
//!
//! A leader requests a batch for a lagging follower. The [`LogReader`] grants it when the destination's budget has
//! room, reads it, and wakes the leader. `docs/internals/snapshots.md#catch-up` has the reasons.
//!
//! | File | Job |
//! |---|---|
//! | `budget.rs` | what is in flight to a destination, and the requests that wait |
//! | `window.rs` | how many bytes of old entries may be in flight |
//! | `leader.rs` | a leader's requests and charges |
//! | `snapshots.rs` | when a snapshot replaces entries, and when it is generated |
//! | `reader.rs` | the stage that grants and reads |
//! | `status.rs` | which stores are catching up, and so should not lead |
//! | `terms.rs` | the terms of old entries, without reading them |
//!
//! Invariant: only committed, durable entries are read outside the peer, so a late result is still the leader's log.

mod budget;
mod leader;
mod reader;
mod snapshots;
mod status;
mod terms;
mod window;

pub(crate) use budget::Budgets;
pub(crate) use leader::Followers;
pub use reader::LogReader;
pub(crate) use snapshots::{admit_snapshot, log_needed_after};
pub(crate) use status::CatchingUp;
pub(crate) use terms::Terms;
