//! A peer's ReadIndex requests to Raft, each of which starts a *round*.
//!
//! Owner: the peer. It keeps a round for the lease, which the round extends, and for a follower, which must repeat a
//! lost request. Invariant: while a read waits, the barrier gets one response to each of its requests, or is replaced.

use bytes::Bytes;
use raft_core::ReadState;
use storage::Engine;

use super::barrier::ReadIndex;
use crate::{ext, peer::Peer};

/// The limit on a region's rounds in progress. Further reads share the next one.
const MAX_ROUNDS: usize = 4;

/// The context of a ReadIndex request, which its response returns.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct ReadContext {
    /// The round.
    pub(crate) round: u64,
    /// The highest `ts` of the reads that waited when the round started.
    pub(crate) ts: u64,
}

impl ReadContext {
    pub(crate) fn encode(self) -> Bytes {
        [self.round.to_be_bytes(), self.ts.to_be_bytes()].concat().into()
    }

    pub(crate) fn decode(context: &[u8]) -> Option<Self> {
        let (round, ts) = context.split_first_chunk()?;
        Some(ReadContext { round: u64::from_be_bytes(*round), ts: u64::from_be_bytes(ts.try_into().ok()?) })
    }
}

pub(crate) struct ReadRound {
    pub(crate) context: ReadContext,
    /// The read index; unknown until a quorum has confirmed the leader.
    pub(crate) index: Option<u64>,
    /// When the round started, by the store's clock. `None` if this peer was not the leader.
    started: Option<u64>,
    /// The tick at which the request was last sent.
    pub(crate) sent: u64,
    /// How many reads were queued when it started.
    readers: usize,
}

impl ReadRound {
    fn is_over(&self, applied: u64) -> bool {
        self.index.is_some_and(|index| index <= applied)
    }
}

impl<E: Engine> Peer<E> {
    /// For each ReadIndex round in progress: how many reads share it, and its read index once that is known.
    pub fn read_rounds(&self) -> impl Iterator<Item = (usize, Option<u64>)> {
        self.reads.rounds.iter().map(|round| (round.readers, round.index))
    }

    /// Sends a request, and returns its id. `None` if too many are in progress, or if no leader is ready.
    pub(super) fn start_read_round(&mut self) -> Option<u64> {
        self.reads.force_round = false;
        let applied = self.applied_index();
        if self.reads.rounds.iter().filter(|round| !round.is_over(applied)).count() >= MAX_ROUNDS {
            return None;
        }
        // The time is read first, so that every confirmation is later.
        let now = self.context.leases.now();
        let id = now.max(self.reads.last_id + 1);
        // The response may release any waiting read, so an async commit that delays one of them delays this round.
        let ts = self.reads.waiting.iter().map(|waiting| waiting.ts).max().unwrap_or_default();
        let context = ReadContext { round: id, ts };
        self.node.forward_read(context.encode()).ok()?;
        self.context.metrics.read_rounds.inc();
        let (started, sent) = (self.is_leader().then_some(now), self.ticks.now());
        let readers = self.queued_reads();
        self.reads.rounds.push(ReadRound { context, index: None, started, sent, readers });
        (self.reads.last_id, self.reads.requested) = (id, self.reads.arrived);
        Some(id)
    }

    /// Passes on the first response to each request.
    pub(crate) fn on_read_states(&mut self, states: Vec<ReadState>) {
        let mut responses = Vec::new();
        for state in states {
            let Some(ReadContext { round: id, .. }) = ReadContext::decode(&state.request_ctx) else { continue };
            let is_awaited = |round: &&mut ReadRound| round.context.round == id && round.index.is_none();
            if let Some(round) = self.reads.rounds.iter_mut().find(is_awaited) {
                round.index = Some(state.index);
                responses.push(ReadIndex { request: id, index: state.index });
            }
        }
        if !responses.is_empty() {
            self.advance_reads(&responses);
        }
    }

    /// Forgets the rounds that are over, and extends the lease by them.
    pub(super) fn end_read_rounds(&mut self) {
        let applied = self.applied_index();
        let ended = self.reads.rounds.extract_if(.., |round| round.is_over(applied));
        if let Some(started) = ended.filter_map(|round| round.started).max() {
            ext::lease::extend(self, started);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_read_context_is_decoded_as_it_was_encoded() {
        let context = ReadContext { round: 7, ts: u64::MAX - 1 };
        assert_eq!(ReadContext::decode(&context.encode()), Some(context));
        for malformed in [&[][..], &[0; 8], &[0; 17]] {
            assert_eq!(ReadContext::decode(malformed), None);
        }
    }
}
