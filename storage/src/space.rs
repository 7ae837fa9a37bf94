//! Which writes a store accepts on a nearly full disk.
//!
//! A write is rejected only if it stores new user values. Everything else finishes a transaction or frees space, and
//! without it committed data would stay locked and nothing could be deleted.
//!
//! The changes of a transaction do not show which kind they are: a prewrite and a heartbeat both put a lock. So
//! [`TxnStore`](crate::txn::TxnStore) records it in the context's `disk_full_opt`, replacing what the client sent.

use proto::kvrpcpb::{Context, DiskFullOpt, Mutation, Op};

use crate::{Cf, Modify};

/// Whether a write stores new user values, and must be rejected on a nearly full disk.
pub fn adds_data(ctx: &Context, changes: &[Modify]) -> bool {
    let is_exempt = ctx.disk_full_opt == DiskFullOpt::AllowedOnAlmostFull as i32;
    changes.iter().any(|change| matches!(change, Modify::Put { cf, .. } if *cf == Cf::Raw || !is_exempt))
}

/// The context for the write of a command that does, or does not, store new user values.
pub fn classified(ctx: &Context, adds_data: bool) -> Context {
    let option = if adds_data { DiskFullOpt::NotAllowedOnFull } else { DiskFullOpt::AllowedOnAlmostFull };
    Context { disk_full_opt: option as i32, ..ctx.clone() }
}

/// Whether any of a transaction's mutations stores a value.
pub(crate) fn has_values(mutations: &[Mutation]) -> bool {
    mutations.iter().any(|mutation| matches!(mutation.op(), Op::Put | Op::Insert))
}
