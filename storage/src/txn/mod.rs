//! The transactional commands, over any [storage](crate::kv).
//!
//! A [`command`] is a pure function from a snapshot and a request to a response and changes. Each has a file in
//! [`commands`]. [`TxnStore::run`] executes every command in these steps:
//!
//! 1. Acquire the [`latches`] of the keys, if the command writes.
//! 2. Take a snapshot, and check that the keys are in the region.
//! 3. Execute the command.
//! 4. Write the changes in the snapshot's Raft term. If the leader has changed since, the snapshot may be stale, and
//!    the write is rejected.
//!
//! Requests may be duplicated, delayed or reordered, so every command is idempotent. A rejection that the data causes
//! is a key error (`kvrpcpb.KeyError`) in the response. Any other failure is a region error, after which the client
//! sends the same request again.
//!
//! Calls to `hooks` enter the [extensions](crate::ext). Skip them on a first reading.

pub mod command;
pub mod commands;
pub(crate) mod decide;
pub(crate) mod key_error;
pub mod latches;
mod response;
pub(crate) mod steps;
mod store;
pub(crate) mod unsupported;

use std::{future::poll_fn, task::Poll};

use prost::Message as _;
use proto::kvrpcpb::KeyError;

pub use self::command::Executed;
pub use self::response::TxnResponse;
pub use self::store::{Prepared, TxnStore};
#[cfg(not(without_compat))]
#[doc(no_inline)]
#[allow(deprecated)]
pub use crate::compat::txn::{
    Answer, Chore, Command, Input, Timestamps, concurrency, gc, in_memory_locks, lock_waits, orphans, stale, wait_graph,
};

/// The highest key size limit that a store can be configured with.
const LONGEST_KEY: usize = 64 << 10;

/// The bytes to charge for a per-key error in a response.
fn size_of_error(error: &KeyError) -> usize {
    size_of::<KeyError>() + error.encoded_len()
}

/// Lets the other tasks of this thread run.
pub(crate) async fn yield_now() {
    let mut has_waited = false;
    poll_fn(|context| {
        if std::mem::replace(&mut has_waited, true) {
            return Poll::Ready(());
        }
        context.waker().wake_by_ref();
        Poll::Pending
    })
    .await;
}
