//! Reads of followers: any replica answers, and nobody can tell which one it was.
//!
//! ```text
//! client ─► follower ──► leader: still leads, by its lease or a quorum
//!              │◄─ index ──┘ everything that is committed, as soon as it is applied there
//!              └─ applied up to the index: engine snapshot ─► client
//! ```
//!
//! # Why time never goes back
//!
//! What was acknowledged before the leader is asked is committed there by then. So the follower's snapshot has it.
//!
//! The snapshot may have more, and what one reader has seen, all later ones have to see. Those of the leader ask nobody, if there is a lease: they look
//! into its engine. So **no follower may be ahead of the leader's engine.** A leader does not tell what is committed before it has applied it
//! (`raft_core::Config::tell_only_applied`). That costs nothing, as no client waits for a follower to apply. It holds across a change of leaders, too: who is new
//! reads only when an entry of its own term is applied, and that lies behind all that an earlier leader can have told. And a later reader of another follower asks
//! after this one was answered, when the leader has committed at least as much as it has told.
//!
//! # Details
//!
//! - A transaction that reads at a timestamp may not find out later that somebody was committed before it. The leader is told the timestamp, and sees to that
//!   (`storage::ext::async_commit`).
//! - A question or its answer may be lost, so it is asked again. Its number comes from the clock: the answer to a question from before a restart
//!   is not taken for one to a later question.
//! - The epoch is checked in the snapshot alone: a follower may be behind the client, and is not when it has caught up.
//! - While a snapshot of raft replaces the data there is nothing to be read.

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

/// Questions of followers that may wait for promised commits. They ask again.
const MAX_DEFERRED: usize = 64;

impl<E: Engine> Peer<E> {
    /// A client would like to read here, whoever leads.
    pub(crate) fn on_replica_read(&mut self, command: ReadCommand<E::Snapshot>, ts: u64) {
        match self.is_leader() {
            true => self.on_read(command),
            false => self.admit_read(self.check_replica(&command.header, ts), command, ts),
        }
    }

    fn check_replica(&self, header: &RequestHeader, ts: u64) -> Result<(), Refusal> {
        self.check_address(header)?;
        // The timestamp would raise the `max_ts` of the region's keyspace before the epoch is checked.
        let is_foreign = ts > 0 && keyspace::of_epoch(Some(header.epoch)) != keyspace::of_region(&self.region);
        if self.ext.is_corrupted || is_foreign { Err(self.not_leader()) } else { Ok(()) }
    }

    /// A follower asks its leader what its readers have to see.
    pub(crate) fn on_forwarded_read(&mut self, message: Message) {
        if !self.is_leader() {
            return;
        }
        let question = message.entries.first().and_then(|entry| ReadContext::decode(&entry.data));
        let ts = question.map_or(0, |question| question.ts);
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

    /// Looks at the questions again that had to wait.
    pub(crate) fn retry_forwarded_reads(&mut self) {
        for question in std::mem::take(&mut self.ext.deferred_reads) {
            self.on_forwarded_read(question);
        }
    }

    /// What a follower has asked its leader may be lost. Called with every tick.
    pub(crate) fn resend_read_index(&mut self) {
        let (now, patience) = (self.ticks.now(), self.context.config.heartbeat_ticks as u64);
        if self.is_leader() {
            return;
        }
        let unanswered = self.reads.rounds.iter_mut().filter(|round| round.index.is_none());
        for round in unanswered.filter(|round| round.sent + patience <= now) {
            round.sent = now;
            // Without a leader it is lost once more.
            let _ = self.node.forward_read(round.question.encode());
        }
    }
}

impl<E: Engine> Router<E> {
    /// What transactions on this store have to know of readers elsewhere.
    pub fn concurrency(&self) -> &Concurrency {
        &self.ext().concurrency
    }

    /// The same for a client who takes any replica. If it is one of a transaction, `ts` is the timestamp at which that reads.
    pub fn read_replica(&self, command: ReadCommand<E::Snapshot>, ts: u64) {
        self.send_command(command.header.region_id, PeerMessage::ReplicaRead { command, ts });
    }
}
