//! Linearizable reads through ReadIndex, without a log entry (Raft thesis, 6.4).
//!
//! Queued reads share one round. The leader records its commit index, and a quorum confirms that it still leads. Once
//! that index is applied, one engine snapshot serves all reads of the round.
//!
//! A new leader must first commit an entry of its own term, so reads wait for a bounded number of ticks. A read has no
//! effect, so it is rejected whenever leadership is in doubt, and the client retries elsewhere.

use std::{collections::VecDeque, sync::Arc};

use bytes::Bytes;
use proto::metapb::Region;
use raft_core::ReadState;
use storage::Engine;

use super::Peer;
use crate::{
    command::{ReadCommand, RegionSnapshot, RequestHeader},
    epoch::EpochRule,
    error::Result,
    event::{EventKind, RegionEvent},
    ext,
    records::region_in,
    refusal::Refusal,
};

/// The limit on a region's rounds in flight. Further reads share the next one.
const MAX_ROUNDS: usize = 4;
/// The limit on a region's reads that wait for a round.
const MAX_WAITING: usize = 8192;

/// The context of a ReadIndex request, which its response returns.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct ReadContext {
    /// The round.
    pub(crate) round: u64,
    /// The highest `ts` of the round's reads.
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

struct Waiting<S> {
    command: ReadCommand<S>,
    /// A transaction's read timestamp, if a leader on another store must learn it; otherwise 0.
    ts: u64,
    /// The tick at which the read fails if no leader is ready.
    deadline: u64,
}

pub(crate) struct ReadRound<S> {
    pub(crate) context: ReadContext,
    /// Commit index that has to be applied first; unknown until a quorum has confirmed the leader.
    pub(crate) index: Option<u64>,
    /// When the round started, by the store's clock. `None` if this peer was not the leader.
    pub(crate) started: Option<u64>,
    /// The tick at which the request was last sent.
    pub(crate) sent: u64,
    reads: Vec<Waiting<S>>,
}

/// The reads of a peer.
pub(crate) struct ReadQueue<S> {
    waiting: Vec<Waiting<S>>,
    pub(crate) rounds: VecDeque<ReadRound<S>>,
    last_id: u64,
    /// Whether the next round starts even without reads.
    force_round: bool,
}

impl<S> Default for ReadQueue<S> {
    fn default() -> Self {
        ReadQueue { waiting: Vec::new(), rounds: VecDeque::new(), last_id: 0, force_round: false }
    }
}

impl<S> ReadQueue<S> {
    fn take_all(&mut self) -> Vec<ReadCommand<S>> {
        let rounds = std::mem::take(&mut self.rounds).into_iter().flat_map(|round| round.reads);
        rounds.chain(std::mem::take(&mut self.waiting)).map(|waiting| waiting.command).collect()
    }

    /// Handles an event; see [`Peer::on_event`]. A deposed leader's reads fail with `not_leader`.
    pub(crate) fn on_event(&mut self, event: &RegionEvent, not_leader: &Refusal) {
        match event.kind {
            EventKind::SteppedDown => self.refuse(not_leader),
            // The previous leader will not respond to the rounds that this peer forwarded.
            EventKind::BecameLeader => {
                let rounds = std::mem::take(&mut self.rounds).into_iter();
                let (confirmed, lost) = rounds.partition::<VecDeque<_>, _>(|round| round.index.is_some());
                self.rounds = confirmed;
                self.waiting.extend(lost.into_iter().flat_map(|round| round.reads));
            }
            _ => {}
        }
    }

    /// Starts the next round even without reads.
    pub(crate) fn force_round(&mut self) {
        self.force_round = true;
    }

    /// Fails all pending reads.
    pub(crate) fn refuse(&mut self, refusal: &Refusal) {
        for command in self.take_all() {
            (command.callback)(Err(refusal.clone()));
        }
    }

    /// Whether no read and no round is pending.
    pub(crate) fn is_idle(&self) -> bool {
        self.waiting.is_empty() && self.rounds.is_empty() && !self.force_round
    }

    /// How many reads are pending.
    pub(crate) fn waiting_readers(&self) -> usize {
        self.waiting.len() + self.rounds.iter().map(|r| r.reads.len()).sum::<usize>()
    }
}

impl<E: Engine> Peer<E> {
    /// How many reads wait for a ReadIndex round to start.
    pub fn queued_reads(&self) -> usize {
        self.reads.waiting.len()
    }

    /// For each ReadIndex round in progress: how many reads share it, and its read index once that is known.
    pub fn read_rounds(&self) -> impl Iterator<Item = (usize, Option<u64>)> {
        self.reads.rounds.iter().map(|round| (round.reads.len(), round.index))
    }

    pub(crate) fn on_read(&mut self, command: ReadCommand<E::Snapshot>) {
        let checked =
            self.check_header(&command.header, EpochRule::DATA).and_then(|()| ext::merge::check_not_frozen(self));
        self.admit_read(checked, command, 0);
    }

    /// Queues a read for the next round. Rejects it if it failed its checks or the queue is full.
    pub(crate) fn admit_read(&mut self, checked: Result<(), Refusal>, command: ReadCommand<E::Snapshot>, ts: u64) {
        let admitted = checked.and_then(|()| match self.reads.waiting.len() {
            0..MAX_WAITING => Ok(()),
            _ => Err(Refusal::ServerIsBusy { reason: format!("too many pending reads in region {}", self.region.id) }),
        });
        match admitted {
            Ok(()) => {
                let deadline = self.ticks.now() + self.context.config.read_wait_ticks;
                self.reads.waiting.push(Waiting { command, ts, deadline });
            }
            Err(error) => {
                self.context.metrics.commands_refused.inc();
                (command.callback)(Err(error));
            }
        }
    }

    /// Starts one ReadIndex round for the queued reads, unless too many rounds are in flight.
    pub(crate) fn start_read_round(&mut self) {
        let is_forced = std::mem::take(&mut self.reads.force_round);
        if (self.reads.waiting.is_empty() && !is_forced) || self.reads.rounds.len() >= MAX_ROUNDS {
            return;
        }
        // The time is read first, so that every confirmation is later.
        let now = self.context.leases.now();
        let id = now.max(self.reads.last_id + 1);
        let ts = self.reads.waiting.iter().map(|waiting| waiting.ts).max().unwrap_or_default();
        let context = ReadContext { round: id, ts };
        if self.node.forward_read(context.encode()).is_err() {
            return; // no leader, or one that is not ready yet: the next role change or tick decides about them
        }
        self.reads.last_id = id;
        self.context.metrics.read_rounds.inc();
        let (started, sent) = (self.is_leader().then_some(now), self.ticks.now());
        let reads = std::mem::take(&mut self.reads.waiting);
        self.reads.rounds.push_back(ReadRound { context, index: None, started, sent, reads });
    }

    /// Records the read index of each round for which leadership is confirmed.
    pub(crate) fn on_read_states(&mut self, states: Vec<ReadState>) {
        for state in states {
            let Some(ReadContext { round: id, .. }) = ReadContext::decode(&state.request_ctx) else { continue };
            // Responses may be reordered, so earlier rounds keep waiting for their own.
            if let Some(round) = self.reads.rounds.iter_mut().find(|r| r.context.round == id) {
                round.index = Some(state.index);
            }
        }
    }

    /// Serves all rounds whose read index is applied, from one engine snapshot.
    pub(crate) fn serve_reads(&mut self) -> Result<()> {
        let applied = self.applied_index();
        let can_serve = |round: &ReadRound<E::Snapshot>| round.index.is_some_and(|index| index <= applied);
        if !self.reads.rounds.iter().any(can_serve) {
            return Ok(());
        }
        let (confirmed, rest): (VecDeque<_>, _) =
            std::mem::take(&mut self.reads.rounds).into_iter().partition(can_serve);
        self.reads.rounds = rest;
        if let Some(started) = confirmed.iter().filter_map(|round| round.started).max() {
            ext::lease::extend(self, started);
        }
        if confirmed.iter().all(|round| round.reads.is_empty()) {
            return Ok(());
        }
        let snapshot = self.context.engines.kv.snapshot();
        let region = region_in(&snapshot, self.region.id)?.map(Arc::new);
        self.traffic.read(confirmed.iter().map(|round| round.reads.len() as u64).sum());
        for Waiting { command, .. } in confirmed.into_iter().flat_map(|r| r.reads) {
            let Some(region) = region.clone() else {
                (command.callback)(Err(Refusal::RegionNotFound { region_id: self.region.id }));
                continue;
            };
            let checked = self.check_snapshot(&region, &command.header);
            self.context.metrics.reads_served.inc();
            (command.callback)(checked.map(|()| RegionSnapshot {
                snapshot: snapshot.clone(),
                region,
                term: self.leadership.term,
            }));
        }
        self.start_read_round();
        Ok(())
    }

    /// Checks a read against the region in the snapshot. The peer's may lag behind a command that has already responded.
    fn check_snapshot(&self, region: &Region, header: &RequestHeader) -> Result<(), Refusal> {
        EpochRule::DATA.check(region, &header.epoch).map_err(|error| match *self.region == *region {
            true => Refusal::EpochNotMatch { current: self.current_regions() },
            false => error,
        })?;
        ext::flashback::check(region, header.flashback)
    }

    /// Fails the queued reads that have timed out and, on a follower, also those in flight.
    pub(crate) fn expire_waiting_reads(&mut self) {
        if self.reads.is_idle() {
            return;
        }
        let now = self.ticks.now();
        let is_over = |read: &mut Waiting<E::Snapshot>| read.deadline <= now;
        let mut expired: Vec<_> = self.reads.waiting.extract_if(.., is_over).collect();
        let reason = "the leader has not yet committed an entry in its term".to_owned();
        let mut refusal = Refusal::ReadIndexNotReady { region_id: self.region.id, reason };
        if !self.is_leader() {
            refusal = self.not_leader();
            let rounds = &mut self.reads.rounds;
            expired.extend(rounds.iter_mut().flat_map(|round| round.reads.extract_if(.., is_over)));
            rounds.retain(|round| !round.reads.is_empty());
        }
        for read in expired {
            (read.command.callback)(Err(refusal.clone()));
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
