//! Turns a panic in a command into that command's error, so that the other commands on its stream go on.
//!
//! Unwinding drops the command's latches, promise and place in a lock queue. A write that it has already proposed keeps
//! them until the write is decided. The panic hook has printed the location to the store's standard error.

use std::future::Future;
use std::panic::AssertUnwindSafe;

use futures_util::{FutureExt, TryFutureExt};
use proto::kvrpcpb::KeyError;
use storage::txn::TxnResponse;

use crate::metrics::Command;

/// Runs a command. If it panics, returns the message for the client.
pub(super) fn catch<F: Future>(name: Command, command: F) -> impl Future<Output = Result<F::Output, String>> {
    AssertUnwindSafe(command).catch_unwind().map_err(move |panic| {
        let text = panic.downcast_ref::<String>().map(String::as_str).or_else(|| panic.downcast_ref::<&str>().copied());
        let cause = text.unwrap_or("no message");
        format!("{name:?} panicked: {cause}. This is a bug in the store: please report it with the store's log")
    })
}

/// The response of a transactional command that has panicked.
pub(super) fn response<A: TxnResponse>(message: String) -> A {
    match A::CAN_COMMIT {
        // A key error would tell the client that the transaction is not committed.
        true => A::failed(storage::Error::Undetermined { reason: message }),
        false => A::refused(KeyError { abort: message, ..Default::default() }),
    }
}
