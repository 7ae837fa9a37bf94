//! Linearizable reads through ReadIndex, without a log entry (Raft thesis, 6.4).
//!
//! Owner: the peer. A read waits here until the [`ReadBarrier`] releases it, and one engine snapshot serves all reads
//! that are released together. `rounds.rs` sends the barrier's requests.
//!
//! A new leader must first commit an entry of its own term, so reads wait for a bounded number of ticks. A read has no
//! effect, so it is rejected whenever leadership is in doubt, and the client retries elsewhere.

pub(super) mod barrier;
mod rounds;

use std::sync::Arc;

use proto::metapb::Region;
use storage::Engine;

use self::{
    barrier::{ReadBarrier, ReadIndex},
    rounds::ReadRound,
};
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

pub(crate) use rounds::ReadContext;

/// The limit on a region's reads that wait for a round.
const MAX_QUEUED: usize = 8192;

struct WaitingRead<S> {
    /// Its place in the order of arrival, from 1.
    number: u64,
    command: ReadCommand<S>,
    /// A transaction's read timestamp, if a leader on another store must learn it; otherwise 0.
    ts: u64,
    /// The tick at which the read fails if no leader is ready.
    deadline: u64,
}

/// The reads of a peer.
pub(crate) struct ReadQueue<S> {
    waiting: Vec<WaitingRead<S>>,
    barrier: ReadBarrier,
    /// The number of the last read that has arrived.
    arrived: u64,
    /// The number of the last read that arrived before the newest round.
    requested: u64,
    /// The number of the last read that may be served.
    released: u64,
    pub(crate) rounds: Vec<ReadRound>,
    last_id: u64,
    /// Whether the next round starts even without reads.
    force_round: bool,
}

impl<S> Default for ReadQueue<S> {
    fn default() -> Self {
        ReadQueue {
            waiting: Vec::new(),
            barrier: ReadBarrier::default(),
            arrived: 0,
            requested: 0,
            released: 0,
            rounds: Vec::new(),
            last_id: 0,
            force_round: false,
        }
    }
}

impl<S> ReadQueue<S> {
    /// Replaces the barrier by a new one, for which the waiting reads have just arrived.
    fn restart(&mut self) {
        self.barrier = ReadBarrier::default();
        (1..).zip(&mut self.waiting).for_each(|(number, read)| read.number = number);
        (self.arrived, self.requested, self.released) = (self.waiting.len() as u64, 0, 0);
    }

    /// How many of the waiting reads have at most this number.
    fn count_through(&self, number: u64) -> usize {
        self.waiting.partition_point(|read| read.number <= number)
    }

    /// Handles an event; see [`Peer::on_event`]. A deposed leader's reads fail with `not_leader`.
    pub(crate) fn on_event(&mut self, event: &RegionEvent, not_leader: &Refusal) {
        match event.kind {
            EventKind::SteppedDown => self.refuse(not_leader),
            // The previous leader will not respond to the rounds that this peer forwarded.
            EventKind::BecameLeader if self.rounds.iter().any(|round| round.index.is_none()) => {
                self.rounds.clear();
                self.restart();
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
        self.rounds.clear();
        for read in std::mem::take(&mut self.waiting) {
            (read.command.callback)(Err(refusal.clone()));
        }
    }

    /// Whether no read and no round is pending.
    pub(crate) fn is_idle(&self) -> bool {
        self.waiting.is_empty() && self.rounds.is_empty() && !self.force_round
    }
}

impl<E: Engine> Peer<E> {
    /// How many reads are pending.
    pub fn waiting_reads(&self) -> usize {
        self.reads.waiting.len()
    }

    /// How many reads wait for a ReadIndex round to start.
    pub fn queued_reads(&self) -> usize {
        self.reads.waiting.len() - self.reads.count_through(self.reads.requested)
    }

    pub(crate) fn on_read(&mut self, command: ReadCommand<E::Snapshot>) {
        let checked =
            self.check_header(&command.header, EpochRule::DATA).and_then(|()| ext::merge::check_not_frozen(self));
        self.admit_read(checked, command, 0);
    }

    /// Queues a read. Rejects it if it failed its checks or the queue is full.
    pub(crate) fn admit_read(&mut self, checked: Result<(), Refusal>, command: ReadCommand<E::Snapshot>, ts: u64) {
        let admitted = checked.and_then(|()| match self.queued_reads() {
            0..MAX_QUEUED => Ok(()),
            _ => Err(Refusal::ServerIsBusy { reason: format!("too many pending reads in region {}", self.region.id) }),
        });
        if let Err(error) = admitted {
            self.context.metrics.commands_refused.inc();
            return (command.callback)(Err(error));
        }
        // Without reads, the barrier has missed the responses to its requests.
        if self.reads.waiting.is_empty() {
            self.reads.restart();
        }
        self.reads.arrived += 1;
        let deadline = self.ticks.now() + self.context.config.read_wait_ticks;
        self.reads.waiting.push(WaitingRead { number: self.reads.arrived, command, ts, deadline });
    }

    /// Lets the barrier send requests and release reads.
    pub(super) fn advance_reads(&mut self, responses: &[ReadIndex]) {
        if !self.reads.waiting.is_empty() {
            let (arrived, applied) = (self.reads.arrived, self.applied_index());
            let mut barrier = std::mem::take(&mut self.reads.barrier);
            let released = barrier.release(arrived, responses, applied, &mut || self.start_read_round());
            self.reads.barrier = barrier;
            self.reads.released = self.reads.released.max(released);
        }
        if self.reads.force_round {
            self.start_read_round();
        }
    }

    /// Serves the released reads from one engine snapshot.
    pub(crate) fn serve_reads(&mut self) -> Result<()> {
        self.end_read_rounds();
        let count = self.reads.count_through(self.reads.released);
        if count == 0 {
            return Ok(());
        }
        let rest = self.reads.waiting.split_off(count);
        let released = std::mem::replace(&mut self.reads.waiting, rest);
        let snapshot = self.context.engines.kv.snapshot();
        let region = region_in(&snapshot, self.region.id)?.map(Arc::new);
        self.traffic.read(count as u64);
        for WaitingRead { command, .. } in released {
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

    /// Fails the reads that have timed out. A leader keeps those that have a round, because it hears from a quorum or
    /// steps down.
    pub(crate) fn expire_waiting_reads(&mut self) {
        if self.reads.is_idle() {
            return;
        }
        let reason = "the leader has not yet committed an entry in its term".to_owned();
        let (kept, refusal) = match self.is_leader() {
            true => (self.reads.requested, Refusal::ReadIndexNotReady { region_id: self.region.id, reason }),
            false => (0, self.not_leader()),
        };
        let now = self.ticks.now();
        for read in self.reads.waiting.extract_if(.., |read| read.number > kept && read.deadline <= now) {
            (read.command.callback)(Err(refusal.clone()));
        }
        if !self.is_leader() && self.reads.waiting.is_empty() {
            self.reads.rounds.clear();
        }
    }
}
