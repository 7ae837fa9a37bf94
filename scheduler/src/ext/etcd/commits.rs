//! The writes that the state has made in memory, on their way through the group's log.
//!
//! Requests run one after another, and only queue their writes here. [`Etcd::advance`] proposes what has queued as one
//! entry, without waiting for earlier entries, so concurrent requests share syncs and round trips. A write's [`Effect`]
//! makes it visible to reads and watches once it is committed, and its response leaves once this member has applied it.
//!
//! Owner: [`Etcd`]. Invariants: writes are proposed and committed in their order, and none is proposed after one has
//! failed, because it may depend on that one. The session ends then, and the state with it.
#![cfg_attr(not(any(feature = "shell", test)), allow(dead_code))]

use std::collections::VecDeque;

use storage::{Engine, WriteBatch};

use super::Etcd;
use super::history::VERSION_BYTES;
use super::leases::Grant;
use crate::group::Position;
use crate::group::engine::undetermined;

/// While this much is queued, further writes should wait.
const MAX_QUEUED_BYTES: usize = 8 << 20;

/// The number of a write. The first is 1.
pub(super) type Ticket = u64;

/// The group's log, as the leader's session sees it.
pub(crate) trait Log {
    /// Appends an entry. An error must end the session.
    fn propose(&mut self, changes: WriteBatch) -> storage::Result<Position>;

    /// Whether a quorum has the entry. Another member may then have applied it.
    fn is_committed(&mut self, entry: Position) -> bool;

    /// `None` while the entry is not applied, and may still be. An error must end the session.
    fn outcome(&mut self, entry: Position) -> Option<storage::Result<()>>;
}

/// What readers see of a committed write.
pub(super) enum Effect {
    Revision(i64),
    Compaction(i64),
    /// With the time of the request.
    Grant(Grant, u64),
    Revocation(i64),
}

/// What a response must wait for: the request's own writes, and all earlier ones, which it may have read.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Receipt {
    before: Ticket,
    last: Ticket,
}

struct Entry {
    position: Position,
    last: Ticket,
    bytes: usize,
}

/// See the module's documentation.
#[derive(Default)]
pub(super) struct Commits {
    queued: VecDeque<WriteBatch>,
    queued_bytes: usize,
    in_flight: VecDeque<Entry>,
    in_flight_bytes: usize,
    effects: VecDeque<(Ticket, Effect)>,
    proposed: Ticket,
    applied: Ticket,
    failure: Option<storage::Error>,
}

/// Counted as for the quota, because each record also takes time.
fn weight(batch: &WriteBatch) -> usize {
    batch.size_bytes() + batch.len() * VERSION_BYTES
}

impl Commits {
    pub(super) fn push(&mut self, batch: WriteBatch) {
        self.queued_bytes += weight(&batch);
        self.queued.push_back(batch);
    }

    /// Gives the last write an effect.
    pub(super) fn add_effect(&mut self, effect: Effect) {
        self.effects.push_back((self.last(), effect));
    }

    pub(super) fn last(&self) -> Ticket {
        self.proposed + self.queued.len() as u64
    }

    pub(super) fn is_applied(&self, ticket: Ticket) -> bool {
        ticket <= self.applied
    }

    fn collect_outcomes(&mut self, log: &mut impl Log) {
        while let Some(entry) = self.in_flight.front()
            && let Some(outcome) = log.outcome(entry.position)
        {
            if let Err(cause) = outcome {
                return self.abandon(cause);
            }
            (self.applied, self.in_flight_bytes) = (entry.last, self.in_flight_bytes - entry.bytes);
            self.in_flight.pop_front();
        }
    }

    /// Keeps about `window` bytes in flight. The timestamp window and heartbeats wait behind them.
    fn propose(&mut self, log: &mut impl Log, window: usize) {
        while self.failure.is_none() && !self.queued.is_empty() && self.in_flight_bytes < window {
            let (mut changes, mut bytes, mut count) = (WriteBatch::new(), 0, 0);
            while self.in_flight_bytes + bytes < window
                && let Some(batch) = self.queued.get_mut(count)
            {
                (bytes, count) = (bytes + weight(batch), count + 1);
                changes.append(std::mem::take(batch));
            }
            match log.propose(changes) {
                Ok(position) => {
                    self.queued.drain(..count);
                    self.proposed += count as u64;
                    self.queued_bytes -= bytes;
                    self.in_flight_bytes += bytes;
                    self.in_flight.push_back(Entry { position, last: self.proposed, bytes });
                }
                // The entries in flight may still be committed, as during a leader transfer.
                Err(cause) => self.failure = Some(cause),
            }
        }
    }

    fn abandon(&mut self, cause: storage::Error) {
        self.in_flight.clear();
        self.failure = Some(cause);
    }
}

impl<E: Engine> Etcd<E> {
    /// Makes writes return before they are durable. Run them with [`Etcd::submit`].
    pub(crate) fn with_group_commit(mut self) -> Self {
        self.writer.commits = Some(Commits::default());
        self
    }

    fn commits(&self) -> &Commits {
        self.writer.commits.as_ref().expect("invariant: only a state with group commit is asked for its commits")
    }

    fn commits_mut(&mut self) -> &mut Commits {
        self.writer.commits.as_mut().expect("invariant: only a state with group commit is asked for its commits")
    }

    /// Runs a call that may write. Its result, even an error, must not leave before [`Etcd::outcome`] is a success.
    pub(crate) fn submit<R>(&mut self, call: impl FnOnce(&mut Self) -> R) -> (R, Receipt) {
        let before = self.commits().last();
        let result = call(self);
        (result, Receipt { before, last: self.commits().last() })
    }

    /// Collects the outcomes of the writes in flight, and proposes the queued ones.
    pub(crate) fn advance(&mut self, log: &mut impl Log, now_ms: u64) {
        let window = self.writer.piece_bytes;
        let commits = self.commits_mut();
        commits.collect_outcomes(log);
        commits.propose(log, window);
        self.catch_up(log, now_ms);
    }

    /// Makes the committed writes visible. A read needs that first: its client may have seen them on another member.
    pub(crate) fn catch_up(&mut self, log: &mut impl Log, now_ms: u64) {
        let Commits { in_flight, applied, .. } = self.commits();
        let committed = in_flight.iter().take_while(|entry| log.is_committed(entry.position)).last();
        let committed = committed.map_or(*applied, |entry| entry.last);
        while let Some((_, effect)) = self.commits_mut().effects.pop_front_if(|(ticket, _)| *ticket <= committed) {
            self.reveal(effect, now_ms);
        }
    }

    /// Fails all writes that are not known to be committed. The session must not be used any more.
    #[cfg(feature = "shell")]
    pub(crate) fn abandon(&mut self, cause: storage::Error) {
        self.commits_mut().abandon(cause);
    }

    /// `None` while it is open. An error says whether the request may have been applied.
    pub(crate) fn outcome(&self, Receipt { before, last }: Receipt) -> Option<storage::Result<()>> {
        let commits = self.commits();
        if commits.is_applied(last) {
            return Some(Ok(()));
        }
        let may_commit = commits.in_flight.back().is_some_and(|entry| last <= entry.last);
        let cause = commits.failure.as_ref().filter(|_| !may_commit)?;
        let is_in_log = before < last.min(commits.proposed);
        Some(Err(if is_in_log { undetermined(cause) } else { cause.clone() }))
    }

    /// Whether [`Etcd::advance`] waits for the log.
    #[cfg(feature = "shell")]
    pub(crate) fn is_committing(&self) -> bool {
        !self.commits().in_flight.is_empty()
    }

    /// Whether further writes should wait. After a failure they get an error instead.
    pub(crate) fn is_congested(&self) -> bool {
        self.commits().queued_bytes >= MAX_QUEUED_BYTES && self.commits().failure.is_none()
    }
}
