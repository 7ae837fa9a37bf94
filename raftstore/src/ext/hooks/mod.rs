//! The hooks: the moments at which the core calls the extensions, in one file for each kind of moment.
//!
//! A hook is a plain function that runs on its caller's thread and calls the extensions in a fixed order.
//!
//! | Name | Its effect on the core |
//! |---|---|
//! | `before_…`, `on_…`, `after_…` | the core continues, unless the result says otherwise |
//! | `check_…`, `may_…` | it can reject or postpone the operation |
//! | `intercept_…` | if it returns true, the core skips the input |
//! | `override_…` | if it returns `Some`, the core uses that instead of its own result |
//! | `around_…` | it calls the core's function, unless the input belongs to an extension |
//! | any other | it is a query, or handles an input that belongs to an extension |
//!
//! Invariant: a hook of the apply worker changes replicated state in the same way on every replica (R-APPLY-SAME).

pub(super) mod admin;
mod event;
mod message;
mod request;
mod snapshot;
mod split;
mod store;
mod tick;
mod worker;

pub(crate) use admin::{
    apply_admin, before_propose_admin, before_transfer, check_admin, check_transfer, command_of, epoch_rule,
    exempts_conf_change, is_complete, successor_in,
};
pub(crate) use event::{
    after_applied, before_applied, before_event, before_region_map_update, intercept_removal, on_applied, on_event,
    on_new_leader, on_region_known, on_stop,
};
pub(crate) use message::{
    before_message, before_send, before_step, intercept_raft_message, on_message, on_raft_message,
};
pub(crate) use request::{
    after_batch, after_writes, around_propose, before_batch, check_access, check_request, check_write,
    check_write_size, mail_of, on_read_confirmed, on_write, propose_write,
};
pub(crate) use snapshot::{
    before_restore, before_snapshot, keep_ranges, may_generate_snapshot, may_restore, on_snapshot_generated,
    on_snapshot_rejected, ranges_to_keep, snapshot_extra,
};
pub(crate) use split::{
    before_split_check, on_no_split_key, on_split_keys_rejected, override_split_check, override_split_check_due,
    override_split_parts,
};
pub(crate) use store::{
    after_load, after_store_tick, before_create_peer, before_load, before_store_tick, on_lookup, on_peer_loaded,
    on_router_tick, on_store_message, on_store_tick, on_tombstone_loaded, on_watchdog_tick,
};
pub(crate) use tick::{
    TickStep, after_effects, after_ready, after_tick, before_effects, before_heartbeat, before_proposals, before_ready,
    can_apply_wait, intercept_tick, log_needed_after, may_apply, may_request_snapshot, may_tick_raft, on_ready,
    on_tick,
};
pub(crate) use worker::{
    after_apply_round, after_apply_split, after_apply_write, around_apply_write, before_apply_round,
    before_apply_write, before_report, intercept_destroy, on_apply_error, on_apply_work, on_persist, on_scan_error,
    task_bytes,
};
