//! The vote on the cluster time: the leader compares the wall clocks of all stores and schedulers.
//!
//! The result is the median, with the number of clocks that agree with it. Each member, the leader included, decides
//! from those numbers whether to adopt it (`client_core::clock`).
//!
//! Owner: the leader's [`Cluster`], in memory only. Invariant: ages are measured with the leader's monotonic clock, so
//! its wall clock is one vote like any other.

use std::collections::BTreeMap;

use proto::healthpb::{CompareClocksRequest, CompareClocksResponse};
use proto::pdpb::Member;
use storage::Engine;

use super::health::{HealthProblem, Kind, Severity, Subject};
use crate::state::Cluster;

/// Clocks that differ by no more than this agree.
const TOLERANCE_MS: u64 = 2_000;
/// A report that may have taken longer is discarded: it would look like a clock that is behind.
const MAX_DELAY_MS: u64 = 1_000;
/// How long a report counts.
const MAX_AGE_MS: u64 = 10_000;
/// Every running member reports within this time.
const ROUND_MS: u64 = 2_000;

/// The leader's clocks at one moment, in milliseconds.
#[derive(Clone, Copy, Debug, Default)]
#[non_exhaustive]
pub struct LeaderClocks {
    /// The leader's id in the scheduler group.
    pub member_id: u64,
    /// Its monotonic clock, from which the tokens of reports are taken.
    pub monotonic_ms: u64,
    /// Its wall clock.
    pub wall_ms: u64,
    /// Its copy of the cluster time.
    pub cluster_ms: u64,
}

impl LeaderClocks {
    /// The clocks of this leader, read at the same moment.
    pub fn new(member_id: u64, monotonic_ms: u64, wall_ms: u64, cluster_ms: u64) -> Self {
        Self { member_id, monotonic_ms, wall_ms, cluster_ms }
    }
}

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Voter {
    Store(u64),
    Scheduler { id: u64, name: String },
}

#[derive(Debug)]
struct Report {
    wall_ms: u64,
    received_ms: u64,
}

impl Report {
    /// What the clock shows at a later monotonic time, unless it has jumped.
    fn wall_at(&self, monotonic_ms: u64) -> u64 {
        self.wall_ms.saturating_add(monotonic_ms.saturating_sub(self.received_ms))
    }
}

/// The members' recent reports, as of the last count.
#[derive(Debug, Default)]
pub struct ClockVote {
    reports: BTreeMap<Voter, Report>,
    /// The member whose clock jumped last, and when.
    last_jump: Option<(Voter, u64)>,
    /// The earliest of the other members' reports that the jump discarded.
    discarded: Option<Report>,
    members: usize,
    leader: LeaderClocks,
    /// The monotonic time of the first report.
    opened_ms: Option<u64>,
    /// The same for the first report since the last jump.
    reopened_ms: u64,
}

impl ClockVote {
    /// The time of the clock that is furthest behind.
    pub fn earliest_ms(&self) -> Option<u64> {
        self.reports.values().chain(&self.discarded).map(|report| report.wall_at(self.leader.monotonic_ms)).min()
    }

    /// Whether most members have yet to report, and may still be about to.
    pub fn awaits_reports(&self) -> bool {
        self.opened_ms.is_none_or(|opened_ms| self.is_within_round(opened_ms)) && self.reports.len() <= self.members / 2
    }

    fn is_within_round(&self, since_ms: u64) -> bool {
        self.leader.monotonic_ms.saturating_sub(since_ms) < ROUND_MS
    }

    fn clocks(&self) -> impl Iterator<Item = (&Voter, u64)> {
        self.reports.iter().map(|(voter, report)| (voter, report.wall_at(self.leader.monotonic_ms)))
    }

    fn record(&mut self, voter: Voter, wall_ms: u64) {
        let now_ms = self.leader.monotonic_ms;
        // The other clocks may have jumped too, or the leader's machine was suspended. Their reports would then outvote
        // the right time.
        if self.reports.get(&voter).is_some_and(|last| !agree(last.wall_at(now_ms), wall_ms)) {
            // A clock that keeps jumping must not keep the vote from ending.
            if self.last_jump.as_ref().is_none_or(|(last, at_ms)| *last != voter || now_ms > at_ms + MAX_AGE_MS) {
                self.reports.remove(&voter);
                let others = std::mem::take(&mut self.reports).into_values().chain(self.discarded.take());
                self.discarded = others.min_by_key(|report| report.wall_at(now_ms));
            }
            self.last_jump = Some((voter.clone(), now_ms));
        }
        if self.reports.is_empty() {
            (self.opened_ms, self.reopened_ms) = (self.opened_ms.or(Some(now_ms)), now_ms);
        }
        self.reports.insert(voter, Report { wall_ms, received_ms: now_ms });
    }

    fn count(&self) -> CompareClocksResponse {
        let mut times = Vec::from_iter(self.clocks().map(|(_, wall_ms)| wall_ms));
        times.sort_unstable();
        let time_ms = times.get(times.len() / 2).copied().unwrap_or_default();
        CompareClocksResponse {
            time_ms,
            agreeing: times.iter().filter(|wall_ms| agree(**wall_ms, time_ms)).count() as u32,
            reporting: times.len() as u32,
            members: self.members as u32,
            ..Default::default()
        }
    }
}

fn agree(one_ms: u64, other_ms: u64) -> bool {
    one_ms.abs_diff(other_ms) <= TOLERANCE_MS
}

impl<E: Engine> Cluster<E> {
    /// Records the leader's wall clock and that of the report's sender, if it is a member, and counts the vote.
    pub fn compare_clocks(
        &mut self,
        report: &CompareClocksRequest,
        leader: LeaderClocks,
        schedulers: &BTreeMap<u64, Member>,
    ) -> CompareClocksResponse {
        let (vote, stores) = (&mut self.ext.clocks, &self.stores);
        let scheduler = |id| schedulers.get(&id).map(|member| Voter::Scheduler { id, name: member.name.clone() });
        let store = |id| stores.get_live(id).ok().map(|_| Voter::Store(id));
        let is_within = |then_ms, limit_ms| leader.monotonic_ms.checked_sub(then_ms).is_some_and(|age| age <= limit_ms);
        vote.leader = leader;
        vote.members = schedulers.len() + stores.iter().filter(|store| !store.is_tombstone()).count();
        vote.reports.retain(|voter, report| {
            let member = match voter {
                Voter::Store(id) => store(*id),
                Voter::Scheduler { id, .. } => scheduler(*id),
            };
            member.as_ref() == Some(voter) && is_within(report.received_ms, MAX_AGE_MS)
        });
        vote.discarded.take_if(|report| !is_within(report.received_ms, MAX_AGE_MS));
        let sender = store(report.store_id).or_else(|| scheduler(report.member_id));
        if let Some(sender) = sender.filter(|_| is_within(report.token, MAX_DELAY_MS)) {
            vote.record(sender, report.wall_ms);
        }
        if let Some(own) = scheduler(leader.member_id) {
            vote.record(own, leader.wall_ms);
        }
        vote.count()
    }

    /// Must follow each step of the leader's cluster time, so that the step makes no store look disconnected.
    pub fn on_time_step(&mut self, step_ms: i64) {
        self.stores.step_time(step_ms);
    }

    /// The state of the vote.
    pub fn clock_vote(&self) -> &ClockVote {
        &self.ext.clocks
    }

    /// The members whose wall clocks are wrong.
    pub fn clock_problems(&self) -> Vec<HealthProblem> {
        let (vote, result) = (&self.ext.clocks, self.ext.clocks.count());
        let (time_ms, reference) = if result.agreeing > result.members / 2 {
            (result.time_ms, "most members' clocks, and is outvoted")
        } else if vote.is_within_round(vote.reopened_ms) {
            return Vec::new();
        } else {
            (vote.leader.cluster_ms, "the scheduler leader's cluster time, and no majority of the members agrees")
        };
        let problem = |(voter, wall_ms): (&Voter, u64)| {
            let (subject, scheduler_id, member) = match voter {
                Voter::Store(id) => (Subject::Store(*id), 0, format!("store {id}")),
                Voter::Scheduler { id, name } => (Subject::Scheduler(name.clone()), *id, format!("scheduler {name}")),
            };
            let seconds = wall_ms.abs_diff(time_ms).saturating_add(500) / 1000;
            let direction = if wall_ms > time_ms { "ahead of" } else { "behind" };
            let cause = format!("The clock of {member} is {seconds} s {direction} {reference}.");
            let remedy = "Synchronise the machines' clocks, for example with NTP. No restart is needed.";
            HealthProblem::new(Kind::ClockOffset, Severity::Warning, subject, cause, remedy)
                .with_scheduler_id(scheduler_id)
        };
        vote.clocks().filter(|(_, wall_ms)| !agree(*wall_ms, time_ms)).map(problem).collect()
    }
}
