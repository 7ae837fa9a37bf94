//! The hooks: the moments at which several extensions must run in an order, in one file for each kind of moment.
//!
//! A hook is a plain function that runs on its caller's thread. It never wraps a step of the core. Where
//! only one extension is concerned, there is no hook: the core calls it by name, as in `ext::memory::reserve_write`.
//!
//! | Name | Its effect on the core |
//! |---|---|
//! | `before_…`, `on_…`, `after_…` | the core continues, unless the result says otherwise |
//! | `check_…`, `may_…` | it can reject or postpone the operation |
//! | `intercept_…` | if it returns true, the core skips the input |
//! | any other | it is a query, or handles an input that belongs to an extension |
//!
//! Invariant: what the apply worker calls changes replicated state in the same way on every replica (R-APPLY-SAME).

pub(super) mod admin;
mod event;
mod message;
mod snapshot;
mod store;
mod tick;
mod worker;

pub(crate) use admin::{apply_admin, before_propose_admin, check_admin, command_of, epoch_rule, is_complete};
pub(crate) use event::{
    before_applied, before_region_map_update, intercept_removal, on_event, on_region_known, on_stop,
};
pub(crate) use message::{
    before_message, before_send, before_step, before_write, intercept_raft_message, on_raft_message,
};
pub(crate) use snapshot::{before_restore, may_restore, snapshot_extra};
pub(crate) use store::{after_store_tick, on_store_message, on_store_tick, on_tombstone_loaded};
pub(crate) use tick::{
    TickStep, after_effects, after_ready, after_tick, before_heartbeat, before_ready, may_tick_raft, on_tick,
};
pub(crate) use worker::on_apply_error;
