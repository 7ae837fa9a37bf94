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
//!   (`storage::txn::concurrency`).
//! - A question or its answer may be lost, so it is asked again. Its number comes from the clock: the answer to a question from before a restart
//!   is not taken for one to a later question.
//! - The epoch is checked in the snapshot alone: a follower may be behind the client, and is not when it has caught up.
//! - While a snapshot of raft replaces the data there is nothing to be read.

use bytes::Bytes;
use proto::{eraftpb::Message, keyspace};
use storage::Engine;

use super::Peer;
use crate::{command::ReadCommand, command::RequestHeader, error::Result, refusal::Refusal};

/// Questions of followers that may wait for promised commits. They ask again.
const MAX_QUESTIONS: usize = 64;

/// What a read round sends along, and gets back with the answer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Question {
    /// The round.
    pub(super) round: u64,
    /// The newest timestamp at which somebody reads; 0 if nobody does.
    pub(super) ts: u64,
}

impl Question {
    pub(super) fn encode(self) -> Bytes {
        [self.round.to_be_bytes(), self.ts.to_be_bytes()].concat().into()
    }

    pub(super) fn decode(context: &[u8]) -> Option<Self> {
        let (round, ts) = context.split_first_chunk()?;
        Some(Question { round: u64::from_be_bytes(*round), ts: u64::from_be_bytes(ts.try_into().ok()?) })
    }
}

impl<E: Engine> Peer<E> {
    /// A client would like to read here, whoever leads.
    pub(super) fn on_replica_read(&mut self, command: ReadCommand<E::Snapshot>, ts: u64) {
        match self.is_leader() {
            true => self.on_read(command),
            false => self.admit_read(self.check_replica(&command.header, ts), command, ts),
        }
    }

    fn check_replica(&self, header: &RequestHeader, ts: u64) -> Result<(), Refusal> {
        self.check_address(header)?;
        // The timestamp would raise the `max_ts` of the region's keyspace before the epoch is checked.
        let is_foreign = ts > 0 && keyspace::of_epoch(Some(header.epoch)) != keyspace::of_region(&self.region);
        if self.damaged || is_foreign { Err(self.not_leader()) } else { Ok(()) }
    }

    /// A follower asks its leader what its readers have to see.
    pub(super) fn on_question(&mut self, message: Message) {
        if !self.is_leader() {
            return;
        }
        let question = message.entries.first().and_then(|entry| Question::decode(&entry.data));
        let ts = question.map_or(0, |question| question.ts);
        if ts > 0 && !self.context.concurrency.read_on_replica(&self.region, ts) {
            if self.reads.questions.len() < MAX_QUESTIONS {
                self.reads.questions.push(message);
            }
            return;
        }
        self.step(message);
        match self.lease.allows(&self.context.leases) {
            true => self.node.confirm_forwarded_reads(),
            // A round of the leader's own opens one.
            false => self.reads.ask_anyway(),
        }
    }

    /// Looks at the questions again that had to wait.
    pub(super) fn answer_questions(&mut self) {
        for question in std::mem::take(&mut self.reads.questions) {
            self.on_question(question);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_question_comes_back_as_it_was_sent() {
        let question = Question { round: 7, ts: u64::MAX - 1 };
        assert_eq!(Question::decode(&question.encode()), Some(question));
        for strange in [&[][..], &[0; 8], &[0; 17]] {
            assert_eq!(Question::decode(strange), None);
        }
    }
}
