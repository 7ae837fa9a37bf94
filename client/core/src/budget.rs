//! The deadline of a call, and the backoff between its attempts.
//!
//! Each [`Reason`] for a retry has its own delay, which doubles up to a limit. Every wait of a call ends at
//! its deadline, and the error lists the time spent on each reason.

use std::fmt::Write as _;
use std::future::poll_fn;
use std::pin::{Pin, pin};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::task::Poll;
use std::time::Duration;

use crate::error::{Error, Result};
use crate::{Cluster, Event};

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
    began: Duration,
    timeout: Duration,
    ends: Duration,
    /// When a request of a bulk call last completed, in microseconds. The timeout restarts then, for all clones.
    progress: Option<Arc<AtomicU64>>,
    /// The time before the deadline that is kept for a later step.
    pub(crate) reserve: Duration,
    /// The time after the timeout in which the call still waits, but does not retry.
    pub(crate) grace: Duration,
    /// The cause of the last retry.
    last: String,
    /// The attempts that were abandoned for another leader.
    pub(crate) abandoned: u32,
    /// The request works through a whole region, and may take up to [`LONGEST_CALL`].
    pub(crate) is_long_running: bool,
    spent: [Spent; REASONS.len()],
    /// The request must not be repeated, so no attempt is abandoned.
    pub(crate) is_sent_once: bool,
    /// The call commits a transaction. Stores then use `StaleCommand` for some unknown outcomes too.
    pub(crate) is_committing: bool,
    /// The stamp of a raw write's id; `None` if it has no id.
    pub(crate) stamp: Option<u64>,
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
/// No deadline is extended beyond this.
const LONGEST_CALL: Duration = Duration::from_secs(600);
/// No retry begins this close to the deadline: a write that is cut off would turn a known outcome into an unknown one.
const LAST_ATTEMPT: Duration = Duration::from_millis(250);

/// The result of `work`, or `None` once `time` has passed.
pub(crate) async fn before<F: Future>(
    cluster: &impl Cluster,
    time: Duration,
    mut work: Pin<&mut F>,
) -> Option<F::Output> {
    let mut timer = pin!(cluster.timer(time));
    // `select` would copy each response several times.
    poll_fn(|context| match work.as_mut().poll(context) {
        Poll::Ready(result) => Poll::Ready(Some(result)),
        Poll::Pending => timer.as_mut().poll(context).map(|()| None),
    })
    .await
}

impl Budget {
    /// Creates a budget whose deadline is `time` from now.
    pub fn new(cluster: &impl Cluster, time: Duration) -> Self {
        let began = cluster.now();
        Self {
            began,
            timeout: time,
            ends: began.saturating_add(time),
            progress: None,
            reserve: Duration::ZERO,
            grace: Duration::ZERO,
            last: String::new(),
            abandoned: 0,
            is_long_running: false,
            spent: Default::default(),
            is_sent_once: false,
            is_committing: false,
            stamp: None,
            is_retry: false,
            is_in_doubt: false,
            needs_leader: false,
            hurried: 0,
        }
    }

    /// A budget with the same deadline, whose backoff starts over.
    pub(crate) fn rest(&self, cluster: &impl Cluster) -> Self {
        let left = self.left(cluster.now());
        let grace = self.grace.min(left.saturating_sub(self.timeout / 2));
        Self { grace, ..Self::new(cluster, left - grace) }
    }

    fn deadline(&self) -> Duration {
        self.timeout_at().saturating_add(self.grace).saturating_sub(self.reserve)
    }

    fn timeout_at(&self) -> Duration {
        let progress = self.progress.as_ref().map_or(0, |micros| micros.load(Ordering::Relaxed));
        self.ends.max(Duration::from_micros(progress).saturating_add(self.timeout))
    }

    pub(crate) fn left(&self, now: Duration) -> Duration {
        self.deadline().saturating_sub(now)
    }

    /// Whether a wait was long enough to blame the member that did not respond.
    pub(crate) fn is_most_of_it(&self, waited: Duration) -> bool {
        waited >= self.timeout / 2
    }

    /// Restarts the timeout, unless the call is too old for that.
    pub(crate) fn extend(&mut self, now: Duration) -> bool {
        self.ends = self.ends.max(now.saturating_add(self.timeout).min(self.began + LONGEST_CALL));
        !self.left(now).is_zero()
    }

    /// Makes this a bulk call. False if it is one already: repeating a bulk step is not progress.
    pub(crate) fn begin_bulk(&mut self) -> bool {
        self.progress.is_none() && self.progress.replace(Arc::default()).is_none()
    }

    /// Restarts the timeout after real progress, and lets another bulk step follow.
    pub(crate) fn begin_step(&mut self, now: Duration) {
        if now < self.began + LONGEST_CALL {
            (self.ends, self.progress) = (self.timeout_at(), None);
            self.extend(now);
        }
    }

    /// Restarts the timeout of a bulk call.
    pub(crate) fn on_progress(&self, cluster: &impl Cluster) {
        if let Some(progress) = &self.progress {
            progress.fetch_max(cluster.now().as_micros() as u64, Ordering::Relaxed);
        }
    }

    /// The result of `work`, or `None` at the deadline.
    pub(crate) async fn limit<F: Future>(&self, cluster: &impl Cluster, mut work: Pin<&mut F>) -> Option<F::Output> {
        loop {
            let (deadline, now) = (self.deadline(), cluster.now());
            if now >= deadline {
                return None;
            }
            let result = before(cluster, deadline - now, work.as_mut()).await;
            if result.is_some() || self.deadline() == deadline {
                return result;
            }
        }
    }

    /// Waits for a `request` to the scheduler.
    ///
    /// # Errors
    /// [`Error::TimedOut`] at the deadline.
    pub async fn at_scheduler<F: Future>(&self, cluster: &impl Cluster, request: F) -> Result<F::Output> {
        self.limit(cluster, pin!(request)).await.ok_or_else(|| self.cut_off("the scheduler did not respond in time"))
    }

    /// Waits for `work` until the deadline, and then lets it finish in the background.
    pub(crate) async fn clean_up(&self, cluster: &impl Cluster, mut work: Pin<Box<dyn Future<Output = ()> + Send>>) {
        if self.limit(cluster, Pin::new(&mut work)).await.is_none() {
            cluster.spawn(work);
        }
    }

    /// The error for a wait that the deadline has ended.
    pub(crate) fn cut_off(&self, wait: &str) -> Error {
        self.timed_out(if self.last.is_empty() { wait.to_owned() } else { format!("{}; then {wait}", self.last) })
    }

    /// The timeout that blames only the cause of the last retry, if there was one.
    pub(crate) fn last_cause(&self) -> Option<Error> {
        (!self.last.is_empty()).then(|| self.timed_out(self.last.clone()))
    }

    fn timed_out(&self, last: String) -> Error {
        Error::TimedOut { spent: self.account(), last }
    }

    /// The error to report for a write: [`Error::Undetermined`] if one of its attempts may have been applied.
    pub fn write_error(&self, error: Error) -> Error {
        if self.is_in_doubt { error.into_undetermined() } else { error }
    }

    /// Backs off before the next attempt. `last` describes the failure of the previous one.
    ///
    /// # Errors
    /// [`Error::TimedOut`] at once, if the delay would leave no time for that attempt.
    pub async fn wait(&mut self, cluster: &impl Cluster, reason: Reason, last: &str) -> Result<()> {
        self.wait_at_most(cluster, reason, Duration::MAX, last).await
    }

    /// Like [`wait`](Self::wait), for an obstacle that is gone after `limit`.
    pub(crate) async fn wait_at_most(
        &mut self,
        cluster: &impl Cluster,
        reason: Reason,
        limit: Duration,
        last: &str,
    ) -> Result<()> {
        let delay = self.next_delay(cluster, reason, limit, last)?;
        cluster.observe(Event::Retry(reason));
        cluster.sleep(delay).await;
        Ok(())
    }

    /// Charges the next backoff to the call, and returns its length.
    pub(crate) fn next_delay(
        &mut self,
        cluster: &impl Cluster,
        reason: Reason,
        limit: Duration,
        last: &str,
    ) -> Result<Duration> {
        self.is_retry = true;
        let (first, longest) = reason.delays();
        let whole = (first << self.spent[reason as usize].times.min(16)).min(longest) * 1_000;
        let delay = Duration::from_micros(whole / 2 + cluster.random() % (whole / 2 + 1)).min(limit);
        self.check_at(cluster.now() + delay + LAST_ATTEMPT.min(self.timeout / 20), last)?;
        let spent = &mut self.spent[reason as usize];
        *spent = Spent { times: spent.times + 1, time: spent.time + delay };
        Ok(delay)
    }

    /// Checks the deadline before a retry that needs no delay.
    ///
    /// # Errors
    /// [`Error::TimedOut`] if it has passed.
    pub(crate) fn check(&mut self, cluster: &impl Cluster, last: &str) -> Result<()> {
        self.check_at(cluster.now(), last)
    }

    fn check_at(&mut self, time: Duration, last: &str) -> Result<()> {
        last.clone_into(&mut self.last);
        match time > self.deadline().min(self.timeout_at()) {
            true => Err(self.timed_out(last.to_owned())),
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
        let is_in_doubt = parts.iter().any(|part| part.is_in_doubt);
        let stamps = parts.iter().filter(|_| !is_in_doubt).map(|part| part.stamp);
        let stamp = stamps.fold(self.stamp, |all, part| Some(all?.max(part?)));
        let ends = parts.iter().map(|part| part.ends).fold(self.ends, Duration::max);
        if let Some(longest) = parts.into_iter().max_by_key(|part| (waited(part), part.hurried)) {
            *self = Self { needs_leader, is_in_doubt, stamp, ends, ..longest };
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
