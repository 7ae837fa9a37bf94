//! Applies each raw write of a client at most once, however often and however late its request arrives.
//!
//! A client numbers its calls, and the items of each: keys, or a range ([`WriteId`]). The log entry carries these
//! numbers. A region records which items it has applied, and skips them if they come again. Items are numbered, not
//! requests, because a retry after a split divides a batch differently.
//!
//! Each concurrent call has a slot, as in NFS 4.1, and a slot's next call makes the previous one obsolete. So a session
//! stays small even while one of its calls stalls.
//!
//! Owner: the apply worker. Invariants:
//!
//! - The sessions are replicated state, and are written in the same batch as their entry. A split copies them, a merge
//!   unites them, and a snapshot carries them. So a region knows every item that was applied to one of its keys.
//! - The exception is an evicted session. Its stamps are at most the region's *horizon*, and the region rejects all
//!   writes with such stamps. A wrong clock can therefore fail a call, but cannot repeat a write.

mod apply;
mod session;
pub(super) mod table;

pub(super) use apply::absorb;
pub(crate) use apply::{copy_to_new_regions, record_applied, skip_applied, trim};

use proto::{extpb::WriteId, format};
use storage::Features;

use crate::{command::Write, refusal::Refusal};

/// Checks a write's id before the write is queued.
pub(crate) fn check_id(features: &Features, id: &WriteId, write: &Write) -> storage::Result<()> {
    // A store that has not reached the scheduler yet relies on the client, which has.
    if features.lacks_format(format::WRITE_SESSIONS) {
        return Err(storage::Error::server_is_busy(proto::session::DISABLED));
    }
    if !session::is_valid(id, requests_of(write)) {
        let message = "invalid write id: use a slot below 32, a call above 0, and item numbers below 2^64 - 1".into();
        return Err(storage::Error::Engine { message });
    }
    Ok(())
}

fn requests_of(write: &Write) -> usize {
    match write {
        Write::Changes(changes) => changes.len(),
        Write::CompareAndSwap(_) => 1,
    }
}

/// The error for a write whose stamp the region does not accept.
fn expired(horizon: u64) -> Refusal {
    Refusal::ServerIsBusy { reason: proto::session::expired(horizon) }
}
