//! Moves the group's leadership to the member that most stores can reach.
//!
//! Stores take timestamps only from the leader, so a leader that they cannot reach stops all transactions. Each store pings every member. A
//! follower reports how many stores reach it in the `priority` field of its heartbeat responses, which Raft reads only in votes. Members and
//! stores of earlier releases count as zero.
//!
//! Owner: the [`Member`](super::Member). Invariant: a transfer goes only to a member that strictly more stores reach, so leadership does not
//! move in circles, and stays where it is when all stores are down.

use std::collections::BTreeMap;

/// How long a store's ping counts. Stores ping twice a second.
const PING_MS: u64 = 2_000;
/// How long a follower's report counts. It arrives with every heartbeat.
pub(crate) const REPORT_MS: u64 = 500;
/// How long a follower must stay ahead. When a store starts or stops, the counts of the members differ for a moment.
const AHEAD_MS: u64 = 2_000;
/// How long a member is passed over after a transfer to it failed. Each attempt interrupts the service.
const RETRY_MS: u64 = 30_000;
/// Bounds the memory that pings with invented ids can take.
const MAX_STORES: usize = 4096;

struct Report {
    stores: usize,
    at_ms: u64,
    /// Since when the follower has been reached by more stores than this member.
    ahead_since_ms: Option<u64>,
}

/// See the module.
#[derive(Default)]
pub(super) struct Reach {
    /// The time of each store's last ping.
    pings: BTreeMap<u64, u64>,
    reports: BTreeMap<u64, Report>,
    /// When a transfer to each member began, unless that member has led since.
    attempts: BTreeMap<u64, u64>,
    /// The time of the last tick.
    now_ms: u64,
}

impl Reach {
    /// The number of stores that reach this member.
    pub(super) fn stores(&self) -> usize {
        self.pings.len()
    }

    pub(super) fn record_ping(&mut self, store_id: u64) {
        if self.pings.len() < MAX_STORES || self.pings.contains_key(&store_id) {
            self.pings.insert(store_id, self.now_ms);
        }
    }

    pub(super) fn record_report(&mut self, member_id: u64, stores: usize) {
        let since_ms = self.reports.get(&member_id).and_then(|report| report.ahead_since_ms).unwrap_or(self.now_ms);
        let ahead_since_ms = (stores > self.stores()).then_some(since_ms);
        self.reports.insert(member_id, Report { stores, at_ms: self.now_ms, ahead_since_ms });
    }

    /// Whether a follower has responded to a recent heartbeat.
    pub(super) fn has_report(&self, member_id: u64) -> bool {
        self.reports.contains_key(&member_id)
    }

    /// Whether a follower responds, and at least as many stores reach it as this member.
    pub(super) fn is_as_reachable(&self, member_id: u64) -> bool {
        self.reports.get(&member_id).is_some_and(|report| report.stores >= self.stores())
    }

    /// Drops what has expired. `leader_id` is the current leader, or 0.
    pub(super) fn tick(&mut self, now_ms: u64, leader_id: u64) {
        self.now_ms = now_ms;
        self.pings.retain(|_, at_ms| now_ms < *at_ms + PING_MS);
        self.reports.retain(|_, report| now_ms < report.at_ms + REPORT_MS);
        self.attempts.retain(|member_id, at_ms| now_ms < *at_ms + RETRY_MS && *member_id != leader_id);
    }

    /// The voter that should lead instead of this member, if there is one. The call counts as an attempt.
    pub(super) fn take_successor(&mut self, is_voter: impl Fn(u64) -> bool) -> Option<u64> {
        let is_ahead = |report: &Report| report.ahead_since_ms.is_some_and(|since| since + AHEAD_MS <= self.now_ms);
        let eligible = self.reports.iter().filter(|(id, _)| is_voter(**id) && !self.attempts.contains_key(id));
        let (to, _) = eligible.filter(|(_, report)| is_ahead(report)).max_by_key(|(_, report)| report.stores)?;
        let to = *to;
        self.attempts.insert(to, self.now_ms);
        self.reports.clear();
        Some(to)
    }
}
