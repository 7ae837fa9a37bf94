//! The deadline of a call, and the backoff between its attempts.
//!
//! Each [`Reason`] for a retry has its own delay, which doubles up to a limit. The deadline is checked between
//! attempts, and the error lists the time spent on each reason.

use std::fmt::Write as _;
use std::time::Duration;

use crate::Cluster;
use crate::error::{Error, Result};

/// The reason for a retry, which determines its backoff.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Reason {
    /// The cached region is stale, or the region is changing.
    Moved,
    /// The region has no leader.
    Election,
    /// A store does not respond.
    Connection,
    /// The scheduler does not respond, or does not know the region yet.
    Scheduler,
    /// A store is overloaded or its disk is full, or a flashback has closed the region.
    Busy,
    /// Another transaction has locked or written a key.
    Lock,
}

const REASONS: [Reason; 6] =
    [Reason::Moved, Reason::Election, Reason::Connection, Reason::Scheduler, Reason::Busy, Reason::Lock];

impl Reason {
    /// The first and the longest delay, in milliseconds. An election takes about a second, so its delays stay short.
    fn delays(self) -> (u64, u64) {
        match self {
            Self::Moved => (2, 500),
            Self::Election => (10, 100),
            Self::Connection => (20, 200),
            Self::Scheduler => (50, 1_000),
            Self::Busy => (50, 3_000),
            Self::Lock => (5, 1_000),
        }
    }

    fn words(self) -> &'static str {
        match self {
            Self::Moved => "stale region cache",
            Self::Election => "no region leader",
            Self::Connection => "store unreachable",
            Self::Scheduler => "scheduler unavailable",
            Self::Busy => "store busy",
            Self::Lock => "key locked",
        }
    }
}

/// The number and total duration of the delays for one reason.
#[derive(Clone, Copy, Debug, Default)]
struct Spent {
    times: u32,
    time: Duration,
}

/// The deadline and backoff state of one call.
///
/// Concurrent requests of a call each use a clone. The call then continues with the one that has waited longest.
#[derive(Clone, Debug)]
pub struct Budget {
    ends: Duration,
    spent: [Spent; REASONS.len()],
    /// This is not the first attempt.
    pub(crate) is_retry: bool,
    /// An earlier attempt may have been applied.
    pub(crate) is_in_doubt: bool,
    /// A replica read has failed, so further attempts go to the leader.
    pub(crate) needs_leader: bool,
    /// The number of retries without a delay.
    hurried: u32,
}

/// The most redirects that a call follows without a delay. Two stores may each name the other as the leader.
const HURRIES: u32 = 3;

impl Budget {
    /// Creates a budget whose deadline is `time` from now.
    pub fn new(cluster: &impl Cluster, time: Duration) -> Self {
        let (spent, is_retry, is_in_doubt, needs_leader, hurried) = Default::default();
        Self { ends: cluster.now() + time, spent, is_retry, is_in_doubt, needs_leader, hurried }
    }

    /// Backs off before the next attempt. `last` describes the failure of the previous one.
    ///
    /// # Errors
    /// [`Error::TimedOut`] at once, if the delay would end after the deadline.
    pub async fn wait(&mut self, cluster: &impl Cluster, reason: Reason, last: &str) -> Result<()> {
        self.is_retry = true;
        let (first, longest) = reason.delays();
        let whole = (first << self.spent[reason as usize].times.min(16)).min(longest) * 1_000;
        let delay = Duration::from_micros(whole / 2 + cluster.random() % (whole / 2 + 1));
        self.check_at(cluster.now() + delay, last)?;
        let spent = &mut self.spent[reason as usize];
        *spent = Spent { times: spent.times + 1, time: spent.time + delay };
        cluster.sleep(delay).await;
        Ok(())
    }

    /// Checks the deadline before a retry that needs no delay.
    ///
    /// # Errors
    /// [`Error::TimedOut`] if it has passed.
    pub(crate) fn check(&self, cluster: &impl Cluster, last: &str) -> Result<()> {
        self.check_at(cluster.now(), last)
    }

    fn check_at(&self, time: Duration, last: &str) -> Result<()> {
        match time > self.ends {
            true => Err(Error::TimedOut { spent: self.account(), last: last.to_owned() }),
            false => Ok(()),
        }
    }

    /// Counts a redirect, and returns whether it may be followed without a delay.
    pub(crate) fn may_hurry(&mut self) -> bool {
        self.hurried += 1;
        self.hurried <= HURRIES
    }

    /// Merges the budgets of the call's concurrent requests.
    pub(crate) fn join(&mut self, parts: Vec<Budget>) {
        let waited = |budget: &Budget| budget.spent.iter().map(|spent| spent.time).sum::<Duration>();
        let needs_leader = parts.iter().any(|part| part.needs_leader);
        if let Some(longest) = parts.into_iter().max_by_key(|part| (waited(part), part.hurried)) {
            *self = Self { needs_leader, ..longest };
        }
    }

    fn account(&self) -> String {
        let mut words = String::new();
        for (reason, spent) in REASONS.iter().zip(&self.spent).filter(|(_, spent)| spent.times > 0) {
            let comma = if words.is_empty() { "" } else { ", " };
            let (times, seconds) = (spent.times, spent.time.as_secs_f64());
            let retries = if times == 1 { "retry" } else { "retries" };
            let _ = write!(words, "{comma}{} ({times} {retries}, {seconds:.1} s)", reason.words());
        }
        if words.is_empty() { "none".to_owned() } else { words }
    }
}
