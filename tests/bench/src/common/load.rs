//! The load loop of every benchmark with Rust clients: each client has one operation in flight.
//!
//! Invariant: a failed operation is counted as an error, and never as throughput.

use std::ops::Range;
use std::sync::{Arc, OnceLock};
use std::time::{Duration, Instant};

use tokio::task::JoinSet;

use super::report::quantile;

/// The message of any client's error.
#[derive(Debug)]
pub struct Failure(String);

impl<E: std::fmt::Display> From<E> for Failure {
    fn from(error: E) -> Self {
        Self(error.to_string())
    }
}

pub type Outcome<T = ()> = Result<T, Failure>;

/// Fails a read that returned the wrong number of pairs.
pub fn expect_pairs(expected: u64, found: usize) -> Outcome {
    if found as u64 == expected { Ok(()) } else { Err(format!("read {found} pairs instead of {expected}").into()) }
}

/// The figures of a period of load. The Go load generator prints the same.
#[derive(Clone, Debug, serde::Deserialize)]
pub struct Phase {
    pub operations_per_second: f64,
    pub p50_millis: f64,
    pub p99_millis: f64,
    /// The longest time in which no operation succeeded.
    pub gap_millis: f64,
    /// The operations of the slowest client, as a share of the fastest client's.
    pub fairness: f64,
    pub errors: u64,
    /// The successful operations of the whole load, with its warm-up.
    pub all_operations: u64,
}

/// Running clients.
pub struct Load {
    end: Arc<OnceLock<Instant>>,
    clients: JoinSet<(Vec<Range<Instant>>, Vec<Failure>)>,
}

impl Load {
    /// Repeats `work` for each client. With an `interval`, operations follow a schedule, and latency counts from the
    /// scheduled time.
    pub fn start<C: Clone + Send + 'static, F: Future<Output = Outcome> + Send + 'static>(
        clients: Vec<C>,
        interval: Option<Duration>,
        work: impl FnMut(C) -> F + Clone + Send + 'static,
    ) -> Self {
        let end = Arc::new(OnceLock::new());
        let run = |client: C| {
            let (end, mut work, mut schedule) = (end.clone(), work.clone(), interval.map(tokio::time::interval));
            async move {
                let (mut operations, mut failures) = (Vec::new(), Vec::new());
                loop {
                    let due = match &mut schedule {
                        Some(schedule) => schedule.tick().await.into_std(),
                        None => Instant::now(),
                    };
                    if end.get().is_some_and(|end| due >= *end) {
                        return (operations, failures);
                    }
                    match work(client.clone()).await {
                        Ok(()) => operations.push(due..Instant::now()),
                        Err(failure) => failures.push(failure),
                    }
                    // An operation that fails without waiting must not starve the runtime's timers.
                    tokio::task::consume_budget().await;
                }
            }
        };
        Self { clients: clients.into_iter().map(run).collect(), end }
    }

    /// Waits for the operations that are due, and prints an error if there was one.
    pub async fn stop(self) -> History {
        self.end.get_or_init(Instant::now);
        let (clients, failures): (_, Vec<_>) = self.clients.join_all().await.into_iter().unzip();
        let errors = failures.iter().flatten().count() as u64;
        if let Some(Failure(message)) = failures.iter().flatten().next() {
            eprintln!("{errors} errors, such as: {message}");
        }
        History { clients, errors }
    }

    /// Measures one phase, and stops.
    pub async fn measure(self, warm_up: Duration, measured: Duration) -> Phase {
        tokio::time::sleep(warm_up).await;
        let period = pass(measured).await;
        self.stop().await.phase(&period)
    }
}

/// Sleeps, and returns the period that has passed.
pub async fn pass(time: Duration) -> Range<Instant> {
    let start = Instant::now();
    tokio::time::sleep(time).await;
    start..Instant::now()
}

/// When each successful operation of a load was due, and when it ended.
pub struct History {
    clients: Vec<Vec<Range<Instant>>>,
    pub errors: u64,
}

impl History {
    /// The latencies, in milliseconds, of the operations that were in flight during `period`.
    pub fn latencies(&self, period: &Range<Instant>) -> impl Iterator<Item = f64> {
        let operations = self.clients.iter().flatten();
        operations.filter(|it| it.start < period.end && it.end > period.start).map(|it| millis(it.end - it.start))
    }

    /// The figures of the operations that ended in `period`, with the errors of the whole load.
    pub fn phase(&self, period: &Range<Instant>) -> Phase {
        let (mut latencies, mut ends, mut counts) = (Vec::new(), vec![period.start, period.end], Vec::new());
        for operations in &self.clients {
            let [first, last] = [period.start, period.end].map(|at| operations.partition_point(|it| it.end < at));
            latencies.extend(operations[first..last].iter().map(|it| millis(it.end - it.start)));
            ends.extend(operations[first..last].iter().map(|it| it.end));
            counts.push((last - first) as f64);
        }
        ends.sort();
        Phase {
            operations_per_second: latencies.len() as f64 / (period.end - period.start).as_secs_f64(),
            p50_millis: quantile(latencies.clone(), 0.5),
            p99_millis: quantile(latencies, 0.99),
            gap_millis: quantile(ends.windows(2).map(|pair| millis(pair[1] - pair[0])), 1.0),
            fairness: quantile(counts.clone(), 0.0) / quantile(counts, 1.0),
            errors: self.errors,
            all_operations: self.clients.iter().map(|operations| operations.len() as u64).sum(),
        }
    }
}

fn millis(time: Duration) -> f64 {
    time.as_secs_f64() * 1000.0
}

/// The sides in the order of a repeat. Every other repeat is reversed, so that no side always follows the same one.
pub fn in_turn<T>(repeat: usize, sides: impl IntoIterator<Item = T>) -> Vec<T> {
    let mut sides = Vec::from_iter(sides);
    if repeat % 2 == 1 {
        sides.reverse();
    }
    sides
}
