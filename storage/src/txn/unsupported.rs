//! Rejects requests that ask for something that stores do not implement, and names the field.
//!
//! prost maps an unknown enum value to the default, which for `Op` is `Put`. So every enum that decides what a command
//! writes is checked here before the command runs.

use proto::kvrpcpb::prewrite_request::PessimisticAction;
use proto::kvrpcpb::{
    Assertion, AssertionLevel, Context, Mutation, Op, PessimisticLockRequest, PessimisticLockWakeUpMode,
    PrewriteRequest,
};

use super::key_error;
use crate::ext::shared_locks::is_shared;
use crate::{Error, Result};

pub(crate) fn unsupported(what: &str, remedy: &str) -> Error {
    key_error::abort(format!("{what} is not supported by this server; {remedy}"))
}

/// The error for a field of file-based transactions.
pub(crate) fn txn_file(field: &str) -> Error {
    unsupported(field, "turn file-based transactions off in the client")
}

pub(crate) fn known_value<E: TryFrom<i32>>(field: &str, value: i32) -> Result<E> {
    E::try_from(value).map_err(|_| unsupported(&format!("{field} {value}"), "turn off the feature that sends it"))
}

pub(crate) fn check_mutations(mutations: &[Mutation], primary: &[u8]) -> Result<()> {
    mutations.iter().try_for_each(|mutation| {
        known_value::<Assertion>("Mutation.assertion", mutation.assertion)?;
        let op = known_value::<Op>("Mutation.op", mutation.op)?.as_str_name();
        match is_shared(mutation) && mutation.key == primary {
            true => Err(unsupported(&format!("Mutation.op {op} on the primary key"), "lock the primary exclusively")),
            false => Ok(()),
        }
    })
}

/// Locks and versions have no place for the source. Without it, change feeds could not honour `filter_loop`.
pub(crate) fn check_source(ctx: &Context) -> Result<()> {
    match ctx.txn_source {
        0 => Ok(()),
        source => Err(unsupported(&format!("Context.txn_source {source}"), "write with txn_source 0")),
    }
}

pub(crate) fn check_prewrite(ctx: &Context, request: &PrewriteRequest) -> Result<()> {
    check_source(ctx)?;
    if !request.txn_file_chunks.is_empty() {
        return Err(txn_file("PrewriteRequest.txn_file_chunks"));
    }
    known_value::<AssertionLevel>("PrewriteRequest.assertion_level", request.assertion_level)?;
    for action in &request.pessimistic_actions {
        known_value::<PessimisticAction>("PrewriteRequest.pessimistic_actions", *action)?;
    }
    // The official Rust client sends the actions of the whole transaction to every region, so there may be more.
    let (actions, mutations) = (request.pessimistic_actions.len(), request.mutations.len());
    if (1..mutations).contains(&actions) {
        return Err(key_error::abort(format!(
            "pessimistic_actions has length {actions} for {mutations} mutations; send one for each mutation"
        )));
    }
    check_mutations(&request.mutations, &request.primary_lock)
}

pub(crate) fn check_pessimistic_lock(request: &PessimisticLockRequest) -> Result<()> {
    let mode: PessimisticLockWakeUpMode = known_value("PessimisticLockRequest.wake_up_mode", request.wake_up_mode)?;
    if mode == PessimisticLockWakeUpMode::WakeUpModeForceLock && request.mutations.len() > 1 {
        return Err(unsupported("WakeUpModeForceLock for several keys", "lock one key with each request"));
    }
    if request.mutations.iter().any(is_shared) && !request.mutations.iter().all(is_shared) {
        return Err(unsupported("a request for both shared and exclusive locks", "send one request for each kind"));
    }
    check_mutations(&request.mutations, &request.primary_lock)
}
