//! Rejects requests that ask for something that stores do not implement, and names the field.
//!
//! prost maps an unknown enum value to the default, which for `Op` is `Put`. So every enum that decides what a command
//! writes is checked here before the command runs.

use proto::kvrpcpb::{
    Assertion, AssertionLevel, Context, Mutation, Op, PessimisticLockRequest, PessimisticLockWakeUpMode,
    PrewriteRequest, prewrite_request::PessimisticAction,
};

use super::refusals;
use crate::{Error, Result};

fn unsupported(what: &str, remedy: &str) -> Error {
    refusals::abort(format!("{what} is not supported by this server; {remedy}"))
}

/// The error for a field of file-based transactions.
pub(super) fn txn_file(field: &str) -> Error {
    unsupported(field, "turn file-based transactions off in the client")
}

fn known_value<E: TryFrom<i32>>(field: &str, value: i32) -> Result<E> {
    E::try_from(value).map_err(|_| unsupported(&format!("{field} {value}"), "turn off the feature that sends it"))
}

fn check_mutations(mutations: &[Mutation]) -> Result<()> {
    mutations.iter().try_for_each(|mutation| {
        known_value::<Assertion>("Mutation.assertion", mutation.assertion)?;
        match known_value("Mutation.op", mutation.op)? {
            op @ (Op::SharedLock | Op::SharedPessimisticLock) => {
                Err(unsupported(&format!("Mutation.op {}", op.as_str_name()), "take an exclusive lock"))
            }
            _ => Ok(()),
        }
    })
}

pub(super) fn check_prewrite(ctx: &Context, request: &PrewriteRequest) -> Result<()> {
    // Locks and versions have no place for the source. Without it, change feeds could not honour `filter_loop`.
    if ctx.txn_source != 0 {
        return Err(unsupported(&format!("Context.txn_source {}", ctx.txn_source), "write with txn_source 0"));
    }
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
        return Err(refusals::abort(format!(
            "pessimistic_actions has length {actions} for {mutations} mutations; send one for each mutation"
        )));
    }
    check_mutations(&request.mutations)
}

pub(super) fn check_pessimistic_lock(request: &PessimisticLockRequest) -> Result<()> {
    let mode: PessimisticLockWakeUpMode = known_value("PessimisticLockRequest.wake_up_mode", request.wake_up_mode)?;
    if mode == PessimisticLockWakeUpMode::WakeUpModeForceLock && request.mutations.len() > 1 {
        return Err(unsupported("WakeUpModeForceLock for several keys", "lock one key with each request"));
    }
    check_mutations(&request.mutations)
}
