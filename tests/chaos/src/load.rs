//! Runs the workers, and collects what they observe.
//!
//! Invariant: a worker records a request before it sends it, so cancelling the worker leaves an undetermined outcome.

use std::collections::BTreeMap;
use std::fmt;
use std::panic::{RefUnwindSafe, UnwindSafe};
use std::pin::Pin;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use sim_kit::rng::SeededRng;
use sim_kit::{history, snapshot_isolation};
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep};

use crate::feed::Delivered;
use crate::report::Report;
use crate::timeline::{Fault, Sample, Series, Span};
use crate::{bank, register};

/// The longest permitted outage: the fault model's 15 s, and a margin for a busy machine.
pub(crate) const MAX_GAP: Duration = Duration::from_secs(20);
/// The same for readers that may then have to wait until an abandoned lock expires.
pub(crate) const MAX_GAP_BEHIND_LOCKS: Duration = Duration::from_secs(40);
/// How long the workloads may take to succeed again after the last fault.
pub(crate) const FINAL_WAIT: Duration = Duration::from_secs(120);

/// Why a request did not succeed.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub enum Error {
    /// It has had no effect, and never will.
    Failed(String),
    /// It may have taken effect, or may do so later.
    Undetermined(String),
}

impl fmt::Display for Error {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (Self::Failed(reason) | Self::Undetermined(reason)) = self;
        formatter.write_str(reason)
    }
}

/// What the workers have observed.
#[derive(Default)]
pub(crate) struct Observations {
    pub(crate) registers: history::History,
    pub(crate) transactions: snapshot_isolation::History,
    pub(crate) feed: Option<Delivered>,
    series: Vec<Series>,
    /// The first violation of each rule.
    violations: BTreeMap<&'static str, String>,
}

impl Observations {
    /// A line for each series with fewer than `count` successes that began at `since` or later.
    fn stuck(&self, since: Duration, count: usize) -> Vec<String> {
        let has_progress = |series: &Series| {
            let recent = series.successes().rev().take_while(|span| span.end >= since);
            recent.filter(|span| span.start >= since).take(count).count() == count
        };
        let describe = |series: &Series| {
            let error = series.last_error.as_deref().unwrap_or("none");
            format!("{}: no progress after the last fault; last error: {error}", series.name)
        };
        self.series.iter().filter(|series| !has_progress(series)).map(describe).collect()
    }
}

#[derive(Clone)]
pub(crate) struct Shared {
    started: Instant,
    observations: Arc<Mutex<Observations>>,
}

impl Shared {
    pub(crate) fn now(&self) -> Duration {
        self.started.elapsed()
    }

    pub(crate) fn lock(&self) -> MutexGuard<'_, Observations> {
        // A worker's panic is reported when it is joined.
        self.observations.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// A worker's handle, through which it times requests and reports violations. Clones add to the same series.
#[derive(Clone)]
pub struct Worker {
    pub(crate) shared: Shared,
    series: usize,
}

impl Worker {
    /// Runs a request, and records its latency and whether it succeeded.
    pub async fn measure<T, E: fmt::Display>(&self, request: impl Future<Output = Result<T, E>>) -> Option<T> {
        self.record(request).await.ok()
    }

    pub(crate) async fn record<T, E: fmt::Display>(&self, request: impl Future<Output = Result<T, E>>) -> Result<T, E> {
        let start = self.shared.now();
        let result = request.await;
        let series = &mut self.shared.lock().series[self.series];
        series.samples.push(Sample { span: start..self.shared.now(), is_ok: result.is_ok() });
        result.inspect_err(|error| series.last_error = Some(error.to_string()))
    }

    /// Fails the run. The report shows the first violation of each rule.
    pub fn violation(&self, rule: &'static str, message: impl fmt::Display) {
        let at = self.shared.now().as_secs_f64();
        self.shared.lock().violations.entry(rule).or_insert_with(|| format!("at {at:.1} s: {message}"));
    }
}

pub(crate) type FinalRead = Box<dyn FnOnce() -> Pin<Box<dyn Future<Output = ()> + Send>> + Send + Sync>;

/// The running workloads. Dropping it cancels them.
pub struct Load {
    pub(crate) shared: Shared,
    /// It outlives the other workers, until it has delivered their last commits.
    pub(crate) feed: JoinSet<()>,
    workers: JoinSet<()>,
    /// They run when the workers have stopped.
    pub(crate) final_reads: Vec<FinalRead>,
    faults: Vec<Fault>,
    seed: u64,
    longest_pause: Duration,
    longest_outage: Option<Duration>,
}

// Released with these traits. Only `finish` calls the final reads, and it consumes the load.
impl UnwindSafe for Load {}
impl RefUnwindSafe for Load {}

impl Load {
    /// A load without workloads. The seed decides the workers' choices, but not their timing.
    pub fn new(seed: u64) -> Self {
        let shared = Shared { started: Instant::now(), observations: Arc::default() };
        let (feed, workers, final_reads, faults) = Default::default();
        Self { shared, feed, workers, final_reads, faults, seed, longest_pause: Duration::MAX, longest_outage: None }
    }

    /// Shortens the workers' pauses, and replaces the limit of every gap in service. Call it before they start.
    #[must_use]
    pub fn with_limits(self, longest_pause: Duration, longest_outage: Duration) -> Self {
        Self { longest_pause, longest_outage: Some(longest_outage), ..self }
    }

    /// The longest pause of a worker, in milliseconds.
    pub(crate) fn longest_pause(&self, usual: u64) -> u64 {
        self.longest_pause.as_millis().clamp(1, usual.into()) as u64
    }

    /// The time since the start.
    pub fn now(&self) -> Duration {
        self.shared.now()
    }

    /// The random numbers of the worker with this name.
    pub fn rng(&self, name: &str) -> SeededRng {
        SeededRng::stream(self.seed, name)
    }

    /// Adds a background job. It may fail during faults, but must succeed after the last one.
    pub fn job(&self, name: &'static str) -> Worker {
        self.series(name, name.to_owned(), None)
    }

    /// Adds a workload that the caller runs and checks. Its gaps in service have the usual limit.
    pub fn workload(&self, name: &'static str) -> Worker {
        self.series(name, name.to_owned(), Some(MAX_GAP))
    }

    pub(crate) fn series(&self, workload: &'static str, name: String, max_gap: Option<Duration>) -> Worker {
        let (series, max_gap) = (&mut self.shared.lock().series, max_gap.map(|it| self.longest_outage.unwrap_or(it)));
        series.push(Series { workload, name, max_gap, samples: Vec::new(), last_error: None });
        Worker { shared: self.shared.clone(), series: series.len() - 1 }
    }

    /// Runs a worker's loop until the load finishes.
    pub fn spawn(&mut self, worker: impl Future<Output = ()> + Send + 'static) {
        self.workers.spawn(worker);
    }

    /// Records a fault for the report.
    pub fn record_fault(&mut self, kind: &str, detail: String, span: Span) {
        self.faults.push(Fault { kind: kind.to_owned(), detail, span });
    }

    /// Waits until every workload has had `count` successes that began after this call.
    ///
    /// # Errors
    /// A violation that a worker has reported; or a workload without progress, after two minutes.
    pub async fn wait_for_progress(&self, count: usize) -> Result<(), String> {
        let since = self.now();
        self.wait_for(|observed| !observed.violations.is_empty() || observed.stuck(since, count).is_empty()).await;
        let observed = self.shared.lock();
        let violation = observed.violations.iter().next().map(|(rule, message)| format!("{rule}: {message}"));
        violation.or_else(|| observed.stuck(since, count).into_iter().next()).map_or(Ok(()), Err)
    }

    /// Waits until every workload has succeeded again, stops them, and checks what they have observed.
    pub async fn finish(mut self) -> Report {
        let healed = self.now();
        self.wait_for(|observed| observed.stuck(healed, 1).is_empty()).await;
        let stuck = self.shared.lock().stuck(healed, 1);
        let end = self.now();
        let mut panics = cancel(&mut self.workers).await;
        for read in std::mem::take(&mut self.final_reads) {
            read().await;
        }
        let last_ts = bank::last_timestamp(&self.shared.lock().transactions);
        self.wait_for(|observed| observed.feed.as_ref().is_none_or(|feed| feed.has_reached(last_ts))).await;
        panics.extend(cancel(&mut self.feed).await);

        let mut observed = std::mem::take(&mut *self.shared.lock());
        let problems: Vec<String> = panics.into_iter().chain(stuck).collect();
        let mut report = Report::new(self.seed, end, observed.series, self.faults);
        report.check_none("recovery", &problems, "every workload succeeded after the last fault");
        if !observed.registers.records().is_empty() {
            report.check("linearizability", register::check(&observed.registers));
        }
        if let Some(feed) = &observed.feed {
            report.check("change feed", feed.check(&mut observed.transactions, last_ts));
        }
        if last_ts > 0 {
            report.check("snapshot isolation", bank::check(&observed.transactions));
        }
        for (rule, message) in observed.violations {
            report.check(rule, Err(message));
        }
        report
    }

    async fn wait_for(&self, condition: impl Fn(&Observations) -> bool) {
        let deadline = self.now() + FINAL_WAIT;
        while !condition(&self.shared.lock()) && self.now() < deadline {
            sleep(Duration::from_millis(20)).await;
        }
    }
}

/// Cancels the tasks, and returns the messages of those that have panicked.
async fn cancel(tasks: &mut JoinSet<()>) -> Vec<String> {
    tasks.abort_all();
    let mut panics = Vec::new();
    while let Some(result) = tasks.join_next().await {
        panics.extend(result.err().filter(|error| error.is_panic()).map(|error| error.to_string()));
    }
    panics
}
