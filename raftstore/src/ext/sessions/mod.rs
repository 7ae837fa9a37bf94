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

use prost::Message;
use proto::{
    Extended,
    extpb::{EntryWrite, EntryWrites, WriteId},
    format,
};
use storage::{Engine, Features};

use crate::{
    command::{Write, WriteCallback},
    entry,
    message::{Proposal, Waiting},
    peer::Peer,
    refusal::Refusal,
};

/// Checks a write's id before the write is queued.
pub(crate) fn check(features: &Features, id: &WriteId, write: &Write) -> storage::Result<()> {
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

/// The ids of the writes that share an entry.
#[derive(Default)]
pub(crate) struct WriteIds(EntryWrites);

impl WriteIds {
    /// Adds the next write, which has this many changes.
    pub(crate) fn push(&mut self, id: Option<WriteId>, changes: usize) {
        let mut write = EntryWrite::default();
        (write.id, write.requests) = (id, changes as u32);
        self.0.writes.push(write);
    }
}

impl<E: Engine> Peer<E> {
    /// Like [`propose`](Self::propose), and stores the ids in the entry if there are any.
    pub(super) fn propose_with_ids(&mut self, write: Write, ids: WriteIds, callbacks: Vec<WriteCallback>) {
        if ids.0.writes.iter().all(|write| write.id.is_none()) {
            return self.propose(write, callbacks);
        }
        let data = Extended { base: entry::write_command(&self.region, write), extra: ids.0 }.encode_to_vec();
        let (count, waiting) = (callbacks.len() as u64, Waiting::Writes(callbacks));
        match self.node.propose(Default::default(), data.into()) {
            Ok((index, term)) => {
                self.context.metrics.writes_proposed.add(count);
                self.context.metrics.entries_proposed.inc();
                self.proposals.proposed.push_back(Proposal { index, term, waiting });
            }
            Err(error) => {
                self.context.metrics.commands_refused.add(count);
                waiting.refuse(self.proposal_error(&error));
            }
        }
    }
}

/// The error for a write whose stamp the region does not accept.
fn expired(horizon: u64) -> Refusal {
    Refusal::ServerIsBusy { reason: proto::session::expired(horizon) }
}
