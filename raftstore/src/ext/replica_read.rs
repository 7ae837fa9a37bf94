//! Linearizable reads on followers.
//!
//! A follower requests a read index from the leader, which confirms its leadership by its lease or a quorum. The
//! follower serves the read once it has applied that index, so it sees every write acknowledged before the request.
//!
//! It may see more, and later reads must see that too, including lease reads from the leader's engine. Invariant: **no
//! follower is ahead of the leader's engine.** A leader announces a commit only after applying it
//! (`raft_core::Config::tell_only_applied`), which delays no client. A new leader reads only after applying an entry of
//! its own term, which follows all that its predecessors announced. A later read on another follower gets a read index
//! that is at least as high as any announced commit.
//!
//! - The request carries the transaction's read timestamp, so that the leader allows no later commit below it.
//! - Lost requests are repeated. Their ids come from the clock, so a response from before a restart matches none.
//! - The epoch is checked only in the engine snapshot, because the follower may lag until then.
//! - A follower serves no reads while it restores a Raft snapshot.

use proto::{eraftpb::Message, keyspace};
use storage::{Engine, ext::async_commit::Concurrency};

use crate::{
    batch::Router,
    command::{ReadCommand, RequestHeader},
    error::Result,
    message::PeerMessage,
    peer::{Peer, read::ReadContext},
    refusal::Refusal,
};

/// The limit on ReadIndex requests that wait for async commits. Followers repeat the others.
const MAX_DEFERRED: usize = 64;

impl<E: Engine> Peer<E> {
    fn check_replica(&self, header: &RequestHeader, ts: u64) -> Result<(), Refusal> {
        self.check_address(header)?;
        // The timestamp would raise the `max_ts` of the region's keyspace before the epoch is checked.
        let is_foreign = ts > 0 && keyspace::of_epoch(Some(header.epoch)) != keyspace::of_region(&self.region);
        if self.ext.is_corrupted || is_foreign { Err(self.not_leader()) } else { Ok(()) }
    }

    /// Handles a follower's ReadIndex request.
    pub(in crate::ext) fn on_forwarded_read(&mut self, message: Message) {
        if !self.is_leader() {
            return;
        }
        let context = message.entries.first().and_then(|entry| ReadContext::decode(&entry.data));
        let ts = context.map_or(0, |context| context.ts);
        if ts > 0 && !self.context.concurrency.read_on_replica(&self.region, ts) {
            if self.ext.deferred_reads.len() < MAX_DEFERRED {
                self.ext.deferred_reads.push(message);
            }
            return;
        }
        self.step(message);
        match self.ext.lease.allows(&self.context.leases) {
            true => self.node.confirm_forwarded_reads(),
            // A round of the leader's own opens one.
            false => self.reads.force_round(),
        }
    }

    /// Retries the requests that waited for async commits.
    pub(in crate::ext) fn retry_forwarded_reads(&mut self) {
        for message in std::mem::take(&mut self.ext.deferred_reads) {
            self.on_forwarded_read(message);
        }
    }

    /// Repeats a follower's ReadIndex requests, which may have been lost. Called at every tick.
    pub(in crate::ext) fn resend_read_index(&mut self) {
        let (now, timeout) = (self.ticks.now(), self.context.config.heartbeat_ticks as u64);
        if self.is_leader() {
            return;
        }
        let unconfirmed = self.reads.rounds.iter_mut().filter(|round| round.index.is_none());
        for round in unconfirmed.filter(|round| round.sent + timeout <= now) {
            round.sent = now;
            // Without a leader it is lost once more.
            let _ = self.node.forward_read(round.context.encode());
        }
    }
}

impl<E: Engine> Router<E> {
    /// What transactions on this store have to know of readers elsewhere.
    pub fn concurrency(&self) -> &Concurrency {
        &self.ext().concurrency
    }

    /// Reads from this store's replica, whether or not it leads. `ts` is a transaction's read timestamp, or 0.
    pub fn read_replica(&self, command: ReadCommand<E::Snapshot>, ts: u64) {
        self.send_command(command.header.region_id, PeerMessage::ReplicaRead { command, ts });
    }
}

/// Handles a read that any replica may serve.
pub(crate) fn on_read<E: Engine>(peer: &mut Peer<E>, command: ReadCommand<E::Snapshot>, ts: u64) {
    match peer.is_leader() {
        true => peer.on_read(command),
        false => peer.admit_read(peer.check_replica(&command.header, ts), command, ts),
    }
}
