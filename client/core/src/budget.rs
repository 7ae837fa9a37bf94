//! The time of one call: how long to wait before the next try, and when to give up.
//!
//! Each [`Reason`] to try again has delays of its own, which double up to a bound. When the time is over, the error says what it was spent on.

use std::fmt::Write as _;
use std::time::Duration;

use crate::Cluster;
use crate::error::{Error, Result};

/// Why a call has to be sent again.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Reason {
    /// The region is not where it was thought to be, or is about to be elsewhere.
    Moved,
    /// Nobody leads the region at the moment.
    Election,
    /// A store does not answer.
    Connection,
    /// The scheduler does not answer, or does not know.
    Scheduler,
    /// A store has too much to do, or no room on its disk.
    Busy,
    /// Another transaction holds a key.
    Lock,
}

const REASONS: [Reason; 6] =
    [Reason::Moved, Reason::Election, Reason::Connection, Reason::Scheduler, Reason::Busy, Reason::Lock];

impl Reason {
    /// Milliseconds of the first wait and of the longest one. An election takes about a second, and nobody should sleep long past its end.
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

/// How often something was waited for, and how long.
#[derive(Clone, Copy, Debug, Default)]
struct Spent {
    times: u32,
    time: Duration,
}

/// See the module. Parts of a call that go on beside each other have clones, of which the one that has waited longest counts afterwards.
#[derive(Clone, Debug)]
pub struct Budget {
    ends: Duration,
    spent: [Spent; REASONS.len()],
    /// This is not the first try.
    pub(crate) is_retry: bool,
    /// An earlier try may have been carried out.
    pub(crate) is_in_doubt: bool,
    /// Another replica was tried in vain.
    pub(crate) needs_leader: bool,
    /// How often the next try came without a pause.
    hurried: u32,
}

/// Who is told where to go does so at once, up to so many times: two stores may each name the other one.
const HURRIES: u32 = 3;

impl Budget {
    /// Begins now.
    pub fn new(cluster: &impl Cluster, time: Duration) -> Self {
        let (spent, is_retry, is_in_doubt, needs_leader, hurried) = Default::default();
        Self { ends: cluster.now() + time, spent, is_retry, is_in_doubt, needs_leader, hurried }
    }

    /// Waits before the next try; `last` is what the last one came to.
    ///
    /// # Errors
    /// [`Error::TimedOut`] instead of a wait that would go on for longer than there is time.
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

    /// For tries that need no pause.
    ///
    /// # Errors
    /// [`Error::TimedOut`] if the time is over.
    pub(crate) fn check(&self, cluster: &impl Cluster, last: &str) -> Result<()> {
        self.check_at(cluster.now(), last)
    }

    fn check_at(&self, time: Duration, last: &str) -> Result<()> {
        match time > self.ends {
            true => Err(Error::TimedOut { spent: self.account(), last: last.to_owned() }),
            false => Ok(()),
        }
    }

    /// May the next try come without a pause?
    pub(crate) fn may_hurry(&mut self) -> bool {
        self.hurried += 1;
        self.hurried <= HURRIES
    }

    /// Goes on with what parts of the call have left.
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
