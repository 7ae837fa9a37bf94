//! The periods in which a leader serves requests, and their leases.
//!
//! Owner: the member. Invariants: there is a session only while this member leads, and it began with the whole log
//! applied. A lease ends before another member can be elected. For that, a restarted member does not vote during one
//! election timeout, because it has forgotten which leases it granted.

use raft_core::Ready;
use slog::info;
use storage::Engine;

use super::{LEASE_MS, Member};

#[derive(Clone, Copy, Debug)]
struct Session {
    number: u64,
    term: u64,
    lease_until_ms: u64,
    /// The last round in which a quorum has confirmed this leader.
    confirmed_round: u64,
}

/// A member's current session, and what outlasts it.
pub(super) struct Sessions {
    current: Option<Session>,
    last_number: u64,
    /// The number of the last request for a lease.
    round: u64,
    lease_ms: u64,
}

impl Default for Sessions {
    fn default() -> Self {
        Self { current: None, last_number: 0, round: 0, lease_ms: LEASE_MS }
    }
}

impl<E: Engine> Member<E> {
    /// Shortens the lease for clocks whose rates may be off by `percent`. At 100 there is none.
    #[cfg(any(feature = "shell", test))]
    pub(crate) fn set_max_clock_drift(&mut self, percent: u64) {
        self.sessions.lease_ms = super::settings::lease_ms(percent);
    }

    /// Sees whether this member leads. Returns true if a session begins.
    pub(super) fn follow_leadership(&mut self) -> bool {
        let raft = &self.node.raft;
        let (leads, term) = (raft.is_leader(), raft.term());
        if self.sessions.current.is_some_and(|session| !leads || session.term != term) {
            info!(self.logger, "no longer the leader"; "term" => term);
            self.sessions.current = None;
        }
        if self.writes.failure.is_some() {
            return false;
        }
        let knows_all = raft.committed_in_term() && raft.applied() == raft.last_index();
        if self.sessions.current.is_some() || !leads || !knows_all || self.handed_over_in == term {
            return false;
        }
        self.sessions.last_number += 1;
        self.sessions.current =
            Some(Session { number: self.sessions.last_number, term, lease_until_ms: 0, confirmed_round: 0 });
        info!(self.logger, "became the leader"; "term" => term, "members" => self.members.len());
        true
    }

    /// Asks the others whether this member still leads. Their answer counts from now. Returns the round's number.
    pub(crate) fn ask_for_lease(&mut self, now_ms: u64) -> u64 {
        self.sessions.round += 1;
        if !self.is_alone() {
            // Before its first commit a leader has nothing to extend.
            drop(self.node.read_index([now_ms, self.sessions.round].map(u64::to_be_bytes).concat().into()));
        }
        self.sessions.round
    }

    /// The session, if a quorum has confirmed it in `round` or later. A request that arrived before that round may be
    /// served in it, whatever the clocks do.
    #[cfg(any(feature = "shell", test))]
    pub(crate) fn confirmed_session(&self, round: u64) -> Option<u64> {
        self.sessions.current.filter(|session| session.confirmed_round >= round).map(|session| session.number)
    }

    /// How long a request waits for a confirmation, or for a new leader's session. Slow quorums get longer.
    #[cfg(any(feature = "shell", test))]
    pub(crate) fn confirmation_timeout_ms(&self) -> u64 {
        2 * (super::ELECTION_TICKS + self.node.quorum_latency()) as u64 * super::TICK_MS
    }

    pub(super) fn extend_lease(&mut self, ready: &Ready) {
        let Some(session) = &mut self.sessions.current else { return };
        for read in &ready.read_states {
            let ([asked_ms, round], _) = read.request_ctx.as_chunks() else { continue };
            session.lease_until_ms = session.lease_until_ms.max(u64::from_be_bytes(*asked_ms) + self.sessions.lease_ms);
            session.confirmed_round = session.confirmed_round.max(u64::from_be_bytes(*round));
        }
    }

    pub(super) fn end_lease(&mut self) {
        if let Some(session) = &mut self.sessions.current {
            session.lease_until_ms = 0;
        }
    }

    /// Makes the leader load its state again once its log is applied, as after a write with an unknown outcome.
    pub fn end_session(&mut self) {
        self.sessions.current = None;
    }

    pub(super) fn current_session(&self) -> Option<u64> {
        self.sessions.current.map(|session| session.number)
    }

    /// The session, and the end of its lease.
    pub(super) fn leased_session(&self) -> Option<(u64, u64)> {
        let lease = |session: Session| if self.is_alone() { u64::MAX } else { session.lease_until_ms };
        self.sessions.current.map(|session| (session.number, lease(session)))
    }
}
