//! Prometheus metrics of the process.
//!
//! Handles are made once at start and held by those who count, so the hot path is an atomic addition: no lookup by label
//! and no lock. Names begin with `tinykv_`; the `process_` family (memory, CPU, open files) comes from the library.

mod served;

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Mutex, PoisonError};
use std::time::Instant;

use prometheus::{
    Histogram, HistogramOpts, HistogramVec, IntCounter, IntCounterVec, IntGauge, Opts, Registry, TextEncoder,
};
use slog::Logger;
use storage::ext::stages::Stage;

pub(crate) use self::served::LoadTotals;
use self::served::Served;
use crate::config::SlowLogConfig;
use crate::key_sampler::KeySampler;
use crate::slow_log::{Finished, SlowLog};
use crate::stopwatch::Stopwatch;

/// Every command of the gRPC service that is counted. The name is the RPC's.
macro_rules! commands {
    ($($name:ident),+ $(,)?) => {
        /// A command of the gRPC service.
        #[allow(missing_docs)]
        #[derive(Clone, Copy, Debug, PartialEq, Eq)]
        pub enum Command { $($name),+ }

        impl Command {
            /// All of them, in the order of their discriminants.
            pub const ALL: &'static [Command] = &[$(Command::$name),+];

            /// The name of the RPC, which is the metric's label.
            pub fn name(self) -> &'static str {
                match self { $(Command::$name => stringify!($name)),+ }
            }
        }
    };
}

commands!(
    RawGet,
    RawBatchGet,
    RawPut,
    RawBatchPut,
    RawDelete,
    RawBatchDelete,
    RawDeleteRange,
    RawScan,
    RawBatchScan,
    RawCompareAndSwap,
    RawGetKeyTtl,
    RawChecksum,
    KvGet,
    KvBatchGet,
    KvScan,
    KvPrewrite,
    KvCommit,
    KvCleanup,
    KvBatchRollback,
    KvPessimisticLock,
    KvPessimisticRollback,
    KvTxnHeartBeat,
    KvCheckTxnStatus,
    KvCheckSecondaryLocks,
    KvScanLock,
    KvResolveLock,
    KvDeleteRange,
    KvGC,
    KvPrepareFlashbackToVersion,
    KvFlashbackToVersion,
    MvccGetByKey,
    MvccGetByStartTs,
    Coprocessor,
);

impl Command {
    /// Whether the command changes something.
    pub fn is_write(self) -> bool {
        match self {
            Self::RawPut
            | Self::RawBatchPut
            | Self::RawDelete
            | Self::RawBatchDelete
            | Self::RawDeleteRange
            | Self::RawCompareAndSwap
            | Self::KvPrewrite
            | Self::KvCommit
            | Self::KvCleanup
            | Self::KvBatchRollback
            | Self::KvPessimisticLock
            | Self::KvPessimisticRollback
            | Self::KvTxnHeartBeat
            | Self::KvCheckTxnStatus
            | Self::KvCheckSecondaryLocks
            | Self::KvResolveLock
            | Self::KvDeleteRange
            | Self::KvGC
            | Self::KvPrepareFlashbackToVersion
            | Self::KvFlashbackToVersion => true,
            Self::RawGet
            | Self::RawBatchGet
            | Self::RawScan
            | Self::RawBatchScan
            | Self::RawGetKeyTtl
            | Self::RawChecksum
            | Self::KvGet
            | Self::KvBatchGet
            | Self::KvScan
            | Self::KvScanLock
            | Self::MvccGetByKey
            | Self::MvccGetByStartTs
            | Self::Coprocessor => false,
        }
    }
}

/// Seconds; from a cached read to an election.
const LATENCY_BUCKETS: [f64; 16] =
    [0.00005, 0.0001, 0.0002, 0.0004, 0.0008, 0.0016, 0.0032, 0.0064, 0.0128, 0.0256, 0.05, 0.1, 0.25, 0.5, 1.0, 2.5];

/// Seconds; from an empty region to a large one over a slow network.
const TRANSFER_BUCKETS: [f64; 12] = [0.01, 0.03, 0.1, 0.3, 1.0, 3.0, 10.0, 30.0, 60.0, 120.0, 300.0, 900.0];

/// Metrics that are exported under two names: the one that they are registered and were released with, and the standard
/// one, which the manual documents.
const ALIASES: &[(&str, &str)] = &[
    ("tinykv_answer_bytes", "tinykv_response_bytes"),
    ("tinykv_answers_refused_total", "tinykv_responses_rejected_total"),
    ("tinykv_damaged_regions", "tinykv_corrupted_regions"),
    ("tinykv_requests_refused_total", "tinykv_requests_rejected_total"),
    ("tinykv_store_streams_refused_total", "tinykv_store_streams_rejected_total"),
    ("tinykv_raftstore_commands_refused_total", "tinykv_raftstore_commands_rejected_total"),
    ("tinykv_raftstore_locks_handed_over_total", "tinykv_raftstore_locks_persisted_total"),
    ("tinykv_raftstore_members_changed_total", "tinykv_raftstore_conf_changes_applied_total"),
    ("tinykv_raftstore_pairs_set_aside_total", "tinykv_raftstore_quarantined_pairs_total"),
    ("tinykv_raftstore_peers_adopted_total", "tinykv_raftstore_peers_initialised_by_split_total"),
    ("tinykv_raftstore_peers_fallen_asleep_total", "tinykv_raftstore_peers_hibernated_total"),
    ("tinykv_raftstore_reads_after_the_lease_total", "tinykv_raftstore_reads_lease_expired_total"),
    ("tinykv_raftstore_reads_not_for_the_lease_total", "tinykv_raftstore_reads_lease_mismatch_total"),
    ("tinykv_raftstore_replicas_damaged_total", "tinykv_raftstore_replicas_corrupted_total"),
    ("tinykv_raftstore_sets_aside_total", "tinykv_raftstore_quarantined_sets_total"),
    ("tinykv_raftstore_snapshots_damaged_total", "tinykv_raftstore_snapshots_corrupted_total"),
    ("tinykv_raftstore_snapshots_refused_total", "tinykv_raftstore_snapshots_rejected_total"),
    ("tinykv_raftstore_transfers_begun_total", "tinykv_raftstore_leader_transfers_started_total"),
];

/// Counters of one command.
#[derive(Clone)]
struct CommandMetrics {
    latency: Histogram,
    errors: IntCounter,
}

/// All metrics of the process.
pub struct Metrics {
    registry: Registry,
    commands: Vec<CommandMetrics>,
    /// Commands that took longer than a second, by discriminant.
    slow: [AtomicU64; Command::ALL.len()],
    /// The time in each stage, by discriminant, and then the time in none.
    stages: Vec<Histogram>,
    slow_log: Option<SlowLog>,
    slow_requests: IntCounter,
    served: Served,
    pub(crate) keys: KeySampler,
    member: prometheus::IntGaugeVec,
    /// Streams of `BatchCommands` that are open.
    pub batch_streams: IntGauge,
    /// Commands that came in through `BatchCommands`.
    pub batch_commands: IntCounter,
    /// Bytes of answers to clients that were read and are not written to the socket yet.
    pub answer_bytes: IntGauge,
    /// Answers that found no room.
    pub answers_refused: IntCounter,
    /// Bytes of requests of clients that are not done yet.
    pub request_bytes: IntGauge,
    /// Requests that found no room.
    pub requests_refused: IntCounter,
    pub(crate) connections_closed: IntCounter,
    /// Bytes that other stores have sent and that are not handled yet.
    pub store_stream_bytes: IntGauge,
    /// Streams of other stores, and messages on them, that found no room.
    pub store_streams_refused: IntCounter,
    /// Subscriptions to the changes of regions.
    pub feed_subscriptions: IntGauge,
    /// Bytes of changes that are under way to subscribers.
    pub feed_bytes: IntGauge,
    /// Rows that were told, without those of scans.
    pub feed_rows: IntCounter,
    /// Subscriptions that were ended because their clients did not read.
    pub feeds_congested: IntCounter,
    /// How far resolved timestamps lie back when they are sent.
    pub feed_delay: Histogram,
    /// Raft messages handed to the transport.
    pub raft_sent: IntCounter,
    /// Frames (`BatchRaftMessage`) written to other stores.
    pub raft_frames: IntCounter,
    /// Raft messages taken from other stores.
    pub raft_received: IntCounter,
    /// Raft messages that were dropped, by reason.
    pub raft_dropped: IntCounterVec,
    /// Connections to other stores that broke.
    pub raft_disconnects: IntCounter,
    /// Snapshots that were sent or received, by how that went.
    pub snapshots: IntCounterVec,
    /// Bytes of snapshots.
    pub snapshot_bytes: IntCounterVec,
    /// How long the transfer of a snapshot takes that arrives.
    pub snapshot_seconds: HistogramVec,
    /// Regions with a peer on this store.
    pub regions: IntGauge,
    /// Regions whose replica on this store is damaged.
    pub damaged_regions: IntGauge,
    /// Old versions, and other records of old transactions, that were removed from the regions led here.
    pub gc_removed: IntCounter,
    /// Expired raw keys whose deletion was requested in the regions led here.
    pub raw_expired: IntCounter,
    /// Free space of the disk with the data folder, in bytes.
    pub disk_free: IntGauge,
    /// The free space below which the store rejects new data, in bytes; 0 if the disk is not watched.
    pub disk_reserve: IntGauge,
    /// How long the certificates of this process are good for; there is no such metric without certificates.
    pub certificate_seconds_left: prometheus::IntGaugeVec,
    /// Regions that this store leads.
    pub leaders: IntGauge,
    /// Bytes of memory by part of the engine.
    pub engine_memory: prometheus::IntGaugeVec,
    /// Seconds of write stalls by engine. The lock keeps concurrent scrapes from adding the same time twice.
    write_stalls: Mutex<prometheus::CounterVec>,
    /// Counters of the raftstore, which counts by itself; copied before they are printed.
    raftstore: Mutex<BTreeMap<&'static str, IntCounter>>,
    /// The raftstore's `sets_aside` as a gauge: it counts what is on disk, so it does not restart from zero.
    quarantined_sets: IntGauge,
}

impl Metrics {
    /// Makes and registers everything.
    pub fn new() -> Self {
        let registry = Registry::new();
        let latency = HistogramVec::new(
            HistogramOpts::new("tinykv_command_duration_seconds", "Time from a request's start to its response")
                .buckets(LATENCY_BUCKETS.to_vec()),
            &["command"],
        );
        let latency = registered(&registry, latency);
        let errors = registered(
            &registry,
            IntCounterVec::new(
                Opts::new("tinykv_command_errors_total", "Requests that failed or were cancelled"),
                &["command"],
            ),
        );
        let commands = Command::ALL
            .iter()
            .map(|command| CommandMetrics {
                latency: latency.with_label_values(&[command.name()]),
                errors: errors.with_label_values(&[command.name()]),
            })
            .collect();
        let stages = HistogramOpts::new("tinykv_stage_duration_seconds", "Time that a request spends in a stage");
        let stages = stages.buckets([&LATENCY_BUCKETS[..], &[5.0, 10.0, 30.0]].concat());
        let stages = registered(&registry, HistogramVec::new(stages, &["stage"]));
        let member =
            Opts::new("tinykv_member_info", "Always 1; the label is the store's id or the scheduler's address");
        let counter = |name: &str, help: &str| registered(&registry, IntCounter::new(name, help));
        let gauge = |name: &str, help: &str| registered(&registry, IntGauge::new(name, help));
        let metrics = Self {
            commands,
            slow: std::array::from_fn(|_| AtomicU64::new(0)),
            stages: stage_names().map(|name| stages.with_label_values(&[name])).collect(),
            served: Served::new(&registry),
            keys: KeySampler::new(),
            member: registered(&registry, prometheus::IntGaugeVec::new(member, &["member"])),
            slow_log: None,
            slow_requests: counter("tinykv_slow_requests_total", "Requests that took at least slow-log.threshold"),
            batch_streams: gauge("tinykv_batch_streams", "Open BatchCommands streams"),
            batch_commands: counter("tinykv_batch_commands_total", "Requests received through BatchCommands"),
            answer_bytes: gauge("tinykv_answer_bytes", "Memory held by responses not yet written to a socket"),
            answers_refused: counter(
                "tinykv_answers_refused_total",
                "Responses rejected because server.response-memory was exhausted",
            ),
            request_bytes: gauge("tinykv_request_bytes", "Memory held by client requests in flight"),
            requests_refused: counter(
                "tinykv_requests_refused_total",
                "Requests rejected because server.request-memory was exhausted",
            ),
            connections_closed: counter(
                "tinykv_connections_closed_total",
                "Connections closed because they were unresponsive, stalled or beyond the limit",
            ),
            store_stream_bytes: gauge(
                "tinykv_store_stream_bytes",
                "Memory held by unprocessed messages from other stores",
            ),
            store_streams_refused: counter(
                "tinykv_store_streams_refused_total",
                "Streams and messages from other stores rejected by their memory quota",
            ),
            feed_subscriptions: gauge(
                "tinykv_feed_subscriptions",
                "Change feed subscriptions, one per subscriber and region",
            ),
            feed_bytes: gauge("tinykv_feed_bytes", "Memory held by change feed events not yet sent"),
            feed_rows: counter("tinykv_feed_rows_total", "Live changes sent, excluding initial scans"),
            feeds_congested: counter(
                "tinykv_feeds_congested_total",
                "Subscriptions ended because server.feed-memory was exhausted",
            ),
            feed_delay: registered(
                &registry,
                Histogram::with_opts(
                    HistogramOpts::new("tinykv_feed_delay_seconds", "Age of resolved timestamps when they are sent")
                        .buckets(LATENCY_BUCKETS.to_vec()),
                ),
            ),
            raft_sent: counter("tinykv_raft_messages_sent_total", "Raft messages accepted by the transport"),
            raft_frames: counter("tinykv_raft_frames_sent_total", "Batches of Raft messages written to other stores"),
            raft_received: counter("tinykv_raft_messages_received_total", "Raft messages received from other stores"),
            raft_dropped: registered(
                &registry,
                IntCounterVec::new(
                    Opts::new("tinykv_raft_messages_dropped_total", "Raft messages dropped by the transport"),
                    &["reason"],
                ),
            ),
            raft_disconnects: counter("tinykv_raft_disconnects_total", "Broken connections to other stores"),
            snapshots: registered(
                &registry,
                IntCounterVec::new(
                    Opts::new("tinykv_snapshots_total", "Snapshots sent to other stores or received from them"),
                    &["direction", "outcome"],
                ),
            ),
            snapshot_bytes: registered(
                &registry,
                IntCounterVec::new(
                    Opts::new("tinykv_snapshot_bytes_total", "Snapshot bytes transferred"),
                    &["direction"],
                ),
            ),
            snapshot_seconds: registered(
                &registry,
                HistogramVec::new(
                    HistogramOpts::new("tinykv_snapshot_duration_seconds", "Duration of successful snapshot transfers")
                        .buckets(TRANSFER_BUCKETS.to_vec()),
                    &["direction"],
                ),
            ),
            gc_removed: counter("tinykv_gc_removed_total", "Old versions and other transaction records deleted by GC"),
            raw_expired: counter("tinykv_raw_expired_total", "Expired raw keys submitted for deletion"),
            disk_free: gauge("tinykv_disk_free_bytes", "Free space on the data directory's file system"),
            disk_reserve: gauge("tinykv_disk_reserve_bytes", "Free space below which the store rejects new data"),
            quarantined_sets: gauge("tinykv_quarantined_sets", "Sets of quarantined data on this store"),
            regions: gauge("tinykv_regions", "Regions with a replica on this store"),
            damaged_regions: gauge("tinykv_damaged_regions", "Regions whose replica on this store is corrupted"),
            certificate_seconds_left: registered(
                &registry,
                prometheus::IntGaugeVec::new(
                    Opts::new("tinykv_certificate_seconds_left", "Time until the certificate or its CA's expires"),
                    &["certificate"],
                ),
            ),
            leaders: gauge("tinykv_leaders", "Regions that this store leads"),
            engine_memory: registered(
                &registry,
                prometheus::IntGaugeVec::new(
                    Opts::new("tinykv_engine_memory_bytes", "Memory used by RocksDB"),
                    &["engine", "part"],
                ),
            ),
            write_stalls: Mutex::new(registered(
                &registry,
                prometheus::CounterVec::new(
                    Opts::new("tinykv_engine_write_stall_seconds_total", "Time for which RocksDB has stalled writes"),
                    &["engine"],
                ),
            )),
            raftstore: Mutex::default(),
            registry,
        };
        let build = Opts::new("tinykv_build_info", "Always 1; the label is the program's version")
            .const_label("version", program::version());
        registered(&metrics.registry, IntGauge::with_opts(build)).set(1);
        let process = prometheus::process_collector::ProcessCollector::for_self();
        metrics.registry.register(Box::new(process)).expect("invariant: the process collector is registered once");
        metrics
    }

    /// The same, logging slow requests to `log`.
    pub(crate) fn with_slow_log(self, config: &SlowLogConfig, log: &Logger) -> Self {
        Self { slow_log: Some(SlowLog::new(config, log.clone())), ..self }
    }

    /// Records one command that began at `start`.
    pub fn observe(&self, command: Command, start: Instant, failed: bool) {
        self.observe_seconds(command, start.elapsed().as_secs_f64(), failed);
    }

    /// Records a command with its stages, and logs it if it was slow.
    pub(crate) fn finish(&self, command: Command, region_id: u64, stopwatch: &Stopwatch, failed: bool) {
        let (ended, Stopwatch { arrived, started, times }) = (Instant::now(), stopwatch);
        self.observe_seconds(command, (ended - *started).as_secs_f64(), failed);
        let total = ended - *arrived;
        if !failed {
            self.served.observe(command, total);
        }
        let mut other = total;
        for (stage, time) in times.passed() {
            self.stages[stage as usize].observe(time.as_secs_f64());
            other = other.saturating_sub(time);
        }
        self.stages[Stage::ALL.len()].observe(other.as_secs_f64());
        let request = Finished { command, region_id, failed, ended, total, times, other };
        if self.slow_log.as_ref().is_some_and(|log| log.record(&request)) {
            self.slow_requests.inc();
        }
    }

    fn observe_seconds(&self, command: Command, seconds: f64, failed: bool) {
        let metrics = &self.commands[command as usize];
        metrics.latency.observe(seconds);
        if seconds > 1.0 {
            self.slow[command as usize].fetch_add(1, Ordering::Relaxed);
        }
        if failed {
            metrics.errors.inc();
        }
    }

    /// How many of them there were since the start.
    pub fn count(&self, command: Command) -> u64 {
        self.commands[command as usize].latency.get_sample_count()
    }

    /// How many puts, prewrites and commits there were, and how many of them were slow. Other writes may wait for a
    /// lock, or process a whole region.
    pub(crate) fn short_writes(&self) -> (u64, u64) {
        let writes = [Command::RawPut, Command::RawBatchPut, Command::KvPrewrite, Command::KvCommit];
        let slow = writes.map(|command| self.slow[command as usize].load(Ordering::Relaxed));
        (writes.map(|command| self.count(command)).iter().sum(), slow.iter().sum())
    }

    /// Names this process in the legends of dashboards.
    pub(crate) fn set_member(&self, name: &str) {
        self.member.with_label_values(&[name]).set(1);
    }

    /// Copies an engine's total stall time.
    pub(crate) fn copy_write_stalls(&self, engine: &str, total: std::time::Duration) {
        let counters = self.write_stalls.lock().unwrap_or_else(PoisonError::into_inner);
        let counter = counters.with_label_values(&[engine]);
        counter.inc_by((total.as_secs_f64() - counter.get()).max(0.0));
    }

    /// Copies counters of the raftstore: name, help, count.
    pub fn copy_raftstore(&self, counts: &[(&'static str, &'static str, u64)]) {
        let mut counters = self.raftstore.lock().unwrap_or_else(PoisonError::into_inner);
        for &(name, help, count) in counts {
            let counter = counters.entry(name).or_insert_with(|| {
                registered(&self.registry, IntCounter::new(format!("tinykv_raftstore_{name}_total"), help.trim()))
            });
            counter.inc_by(count.saturating_sub(counter.get()));
            if name == "sets_aside" {
                self.quarantined_sets.set(i64::try_from(count).unwrap_or(i64::MAX));
            }
        }
    }

    /// Everything in the Prometheus text format.
    pub fn encode(&self) -> String {
        let mut text = String::new();
        let mut families = self.registry.gather();
        let mut renamed = Vec::new();
        for family in &mut families {
            // The library counts whole seconds, which turns a light load into a sawtooth.
            if family.name() == "process_cpu_seconds_total" {
                let mut exact = prometheus::proto::Counter::default();
                exact.set_value(program::cpu_time().as_secs_f64());
                family.mut_metric()[0].set_counter(exact);
            }
            if let Some(&(_, standard)) = ALIASES.iter().find(|(earlier, _)| *earlier == family.name()) {
                let mut copy = family.clone();
                copy.set_name(standard.to_owned());
                renamed.push(copy);
                family.set_help(format!("Earlier name of {standard}"));
            }
        }
        families.extend(renamed);
        families.sort_by(|a, b| a.name().cmp(b.name()));
        TextEncoder::new().encode_utf8(&families, &mut text).expect("invariant: writing into a string cannot fail");
        text
    }
}

impl Default for Metrics {
    fn default() -> Self {
        Self::new()
    }
}

fn stage_names() -> impl Iterator<Item = &'static str> {
    Stage::ALL.iter().map(|stage| stage.name()).chain(["other"])
}

fn registered<C>(registry: &Registry, collector: prometheus::Result<C>) -> C
where
    C: prometheus::core::Collector + Clone + 'static,
{
    let collector = collector.expect("invariant: metric names and labels are constants");
    registry.register(Box::new(collector.clone())).expect("invariant: every metric is registered once");
    collector
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_renamed_metric_has_the_same_value_under_both_names() {
        let metrics = Metrics::new();
        let counters = raftstore::metrics::Metrics::default();
        counters.members_changed.add(3);
        metrics.copy_raftstore(&counters.all());
        metrics.answer_bytes.set(7);
        let text = metrics.encode();
        let value = |name: &str| text.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(' '));
        for &(earlier, standard) in ALIASES {
            assert!(value(earlier).is_some(), "{earlier} is not exported");
            assert_eq!(value(earlier), value(standard), "{standard}");
            assert!(text.contains(&format!("# HELP {earlier} Earlier name of {standard}\n")), "{text}");
        }
        assert_eq!(value("tinykv_response_bytes"), Some("7"));
        assert_eq!(value("tinykv_raftstore_conf_changes_applied_total"), Some("3"));
    }

    #[test]
    fn quarantined_sets_and_the_version_are_gauges() {
        let metrics = Metrics::new();
        let counters = raftstore::metrics::Metrics::default();
        counters.sets_aside.add(2);
        metrics.copy_raftstore(&counters.all());
        let text = metrics.encode();
        assert!(text.contains("# TYPE tinykv_quarantined_sets gauge\ntinykv_quarantined_sets 2\n"), "{text}");
        assert!(
            text.contains(&format!("gauge\ntinykv_build_info{{version=\"{}\"}} 1\n", program::version())),
            "{text}"
        );
    }
}
