//! The latency of served requests, and the totals from which load reports are made.
//!
//! Invariant: a failed request is in no latency here. Rejections are fast, so an outage would look like an improvement.

use std::time::{Duration, Instant};

use prometheus::core::Metric as _;
use prometheus::{Histogram, HistogramOpts, HistogramVec, Registry};

use super::{Command, Metrics, registered, stage_names};

impl Command {
    /// Whether it reads a range of an application's data.
    pub(crate) fn is_scan(self) -> bool {
        matches!(self, Self::RawScan | Self::RawBatchScan | Self::KvScan | Self::Coprocessor)
    }
}

/// One histogram for each kind of request that carries an application's data.
pub(super) struct Served {
    gets: Histogram,
    scans: Histogram,
    writes: Histogram,
}

impl Served {
    pub(super) fn new(registry: &Registry) -> Self {
        // The buckets of `LoadReport`: from 61 µs to 32 s.
        let options = HistogramOpts::new("tinykv_served_duration_seconds", "Latency of the requests that did not fail")
            .buckets((-14..=5).map(|power| 2_f64.powi(power)).collect());
        let all = registered(registry, HistogramVec::new(options, &["kind"]));
        let [gets, scans, writes] = ["get", "scan", "write"].map(|kind| all.with_label_values(&[kind]));
        Self { gets, scans, writes }
    }

    /// `None` for maintenance, such as GC and lock resolution.
    fn of(&self, command: Command) -> Option<&Histogram> {
        use Command::*;
        match command {
            RawGet | RawBatchGet | RawGetKeyTtl | KvGet | KvBatchGet => Some(&self.gets),
            _ if command.is_scan() => Some(&self.scans),
            RawPut | RawBatchPut | RawDelete | RawBatchDelete | RawCompareAndSwap => Some(&self.writes),
            KvPessimisticLock | KvPrewrite | KvCommit => Some(&self.writes),
            _ => None,
        }
    }

    pub(super) fn observe(&self, command: Command, latency: Duration) {
        if let Some(histogram) = self.of(command) {
            histogram.observe(latency.as_secs_f64());
        }
    }
}

/// Counts a request as failed if it is dropped before it finishes, as it is when its client times out.
pub(crate) struct AbandonGuard<'a>(Option<(&'a Metrics, Command, Instant)>);

impl AbandonGuard<'_> {
    pub(crate) fn disarm(&mut self) {
        self.0 = None;
    }
}

impl Drop for AbandonGuard<'_> {
    fn drop(&mut self) {
        if let Some((metrics, command, started)) = self.0 {
            metrics.observe(command, started, true);
        }
    }
}

/// Counts since the start of the process. None of them decreases.
pub(crate) struct LoadTotals {
    /// By latency bucket.
    pub(crate) reads: Vec<u64>,
    pub(crate) writes: Vec<u64>,
    pub(crate) failures: u64,
    pub(crate) stage_micros: Vec<(&'static str, u64)>,
}

impl Metrics {
    /// Whether the command counts as a read or a write on the dashboard.
    pub(crate) fn is_traffic(&self, command: Command) -> bool {
        self.served.of(command).is_some()
    }

    pub(crate) fn abandon_guard(&self, command: Command, started: Instant) -> AbandonGuard<'_> {
        AbandonGuard(self.is_traffic(command).then_some((self, command, started)))
    }

    pub(crate) fn load_totals(&self) -> LoadTotals {
        let Served { gets, scans, writes } = &self.served;
        let traffic = Command::ALL.iter().filter(|command| self.is_traffic(**command));
        let errors: u64 = traffic.map(|command| self.commands[*command as usize].errors.get()).sum();
        let micros = self.stages.iter().map(|stage| (stage.get_sample_sum() * 1e6) as u64);
        LoadTotals {
            reads: buckets(gets).into_iter().zip(buckets(scans)).map(|(gets, scans)| gets + scans).collect(),
            writes: buckets(writes),
            failures: errors + self.requests_refused.get(),
            stage_micros: stage_names().zip(micros).collect(),
        }
    }
}

/// The count of each bucket by itself, and then that of the unbounded one.
fn buckets(histogram: &Histogram) -> Vec<u64> {
    let metric = histogram.metric();
    let snapshot = metric.get_histogram();
    let cumulative = snapshot.get_bucket().iter().map(|bucket| bucket.cumulative_count());
    let mut below = 0;
    cumulative.chain([snapshot.get_sample_count()]).map(|count| count - std::mem::replace(&mut below, count)).collect()
}
