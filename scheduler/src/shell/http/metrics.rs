//! `/metrics`, in the text format of Prometheus. What happens is counted while it does; how the cluster is, is looked up for each answer.

use std::collections::{BTreeMap, BTreeSet};

use axum::extract::State;
use axum::http::header;
use axum::response::{IntoResponse, Response};
use prometheus::core::Collector;
use prometheus::process_collector::ProcessCollector;
use prometheus::{IntCounter, IntGauge, IntGaugeVec, Opts, Registry, TextEncoder};
use proto::backup_record::BackupRecord;
use proto::metapb::{Peer, PeerRole};
use proto::pdpb::{OperatorStatus, StoreStats};
use security::expiry::Expiry;
use storage::Engine;
use storage::mvcc::physical;

use super::Shared;
use crate::ext::gc::GcCaller;
use crate::ext::health::{HealthProblem, Kind, Severity};
use crate::shell::node::Cluster;

/// What this process has done.
pub(crate) struct Counters {
    registry: Registry,
    /// Reports of stores that were taken in.
    pub(crate) store_heartbeats: IntCounter,
    /// Reports of leaders about their regions, refused ones included.
    pub(crate) region_heartbeats: IntCounter,
    /// Timestamps that were handed out.
    pub(crate) timestamps: IntCounter,
    /// New region bounds, each counted once.
    pub(crate) splits: IntCounter,
}

impl Counters {
    pub(crate) fn new() -> Self {
        let registry = Registry::new();
        let counter = |name: &str, help: &str| {
            let counter = IntCounter::new(name, help).expect("invariant: metric names are constants");
            register(&registry, counter.clone());
            counter
        };
        let counters = Self {
            store_heartbeats: counter("tinykv_scheduler_store_heartbeats_total", "Store heartbeats accepted"),
            region_heartbeats: counter("tinykv_scheduler_region_heartbeats_total", "Region heartbeats received"),
            timestamps: counter("tinykv_scheduler_timestamps_total", "Timestamps allocated"),
            splits: counter("tinykv_scheduler_splits_total", "Regions created by splits"),
            registry: registry.clone(),
        };
        register(&registry, ProcessCollector::for_self());
        counters
    }
}

fn register(registry: &Registry, collector: impl Collector + 'static) {
    registry.register(Box::new(collector)).expect("invariant: every metric is registered once");
}

/// Numbers of one moment.
#[derive(Default)]
struct Moment(Registry);

impl Moment {
    fn add_one(&self, name: &str, help: &str, number: u64) {
        let gauge = IntGauge::new(name, help).expect("invariant: metric names are constants");
        gauge.set(i64::try_from(number).unwrap_or(i64::MAX));
        register(&self.0, gauge);
    }

    /// One number for each value of the label.
    fn add<L: ToString>(&self, name: &str, help: &str, label: &str, numbers: impl IntoIterator<Item = (L, u64)>) {
        let gauge = IntGaugeVec::new(Opts::new(name, help), &[label]).expect("invariant: metric names are constants");
        for (value, number) in numbers {
            gauge.with_label_values(&[&value.to_string()]).set(i64::try_from(number).unwrap_or(i64::MAX));
        }
        register(&self.0, gauge);
    }
}

pub(super) async fn show<E: Engine>(State(site): Shared<E>) -> Response {
    let (node, moment) = (&site.node, Moment::default());
    let now_ms = node.now_ms();
    let looked = node.with_health(|cluster, problems| {
        let states = cluster.store_states();
        look(cluster, &states, &moment);
        add_problems(&problems, &moment);
        add_regions(cluster, &states, &problems, &moment);
        add_safe_points(cluster, now_ms, &moment);
        add_feed_lag(cluster, now_ms, &moment);
    });
    let leads = looked.is_ok();
    if !leads && let Some(problems) = node.outage_causes() {
        add_problems(&problems, &moment);
    }
    // Unreadable etcd keys are among the problems already.
    if leads && let Ok(records) = node.backup_records() {
        add_backups(&records, &moment);
    }
    if leads && let Some(usage) = node.etcd_usage() {
        let help = "Size of the etcd API's keys and values that counts towards the quota";
        moment.add_one("tinykv_scheduler_etcd_used_bytes", help, usage.used as u64);
    }
    let help = "Quota of the etcd API while this scheduler leads; followers report theirs too";
    moment.add_one("tinykv_scheduler_etcd_quota_bytes", help, node.etcd.quota.bytes() as u64);
    let build = [(program::version(), 1)];
    moment.add("tinykv_build_info", "Always 1; the label is the program's version", "version", build);
    // Its name need not be unique.
    let member = [(format!("scheduler {}", node.own.address().unwrap_or_default()), 1)];
    moment.add(
        "tinykv_member_info",
        "Always 1; the label is the store's id or the scheduler's address",
        "member",
        member,
    );
    moment.add_one("tinykv_scheduler_leads", "1 if this scheduler is the leader", u64::from(leads));
    if let Some(left) = site.security.expiry().map(Expiry::seconds_left) {
        let left = u64::try_from(left).unwrap_or_default();
        moment.add(
            "tinykv_certificate_seconds_left",
            "Seconds until the certificate or its CA's expires",
            "certificate",
            [("own", left)],
        );
    }
    let mut text = String::new();
    let mut families = [node.counters.registry.gather(), moment.0.gather()].concat();
    for family in &mut families {
        // The library counts whole seconds, which turns a light load into a sawtooth.
        if family.name() == "process_cpu_seconds_total" {
            let mut exact = prometheus::proto::Counter::default();
            exact.set_value(program::cpu_time().as_secs_f64());
            family.mut_metric()[0].set_counter(exact);
        }
    }
    TextEncoder::new().encode_utf8(&families, &mut text).expect("invariant: writing into a string cannot fail");
    ([(header::CONTENT_TYPE, "text/plain; version=0.0.4")], text).into_response()
}

/// The cluster in numbers.
fn look<E: Engine>(cluster: &Cluster<E>, states: &BTreeMap<u64, &str>, moment: &Moment) {
    let stores = || cluster.stores().iter().filter(|store| !store.is_tombstone());
    let of_stores = |name: &str, help: &str, number: &dyn Fn(u64) -> u64| {
        moment.add(name, help, "store", stores().map(|store| (store.meta.id, number(store.meta.id))));
    };
    let load = |id| cluster.regions().load_of(id);
    of_stores("tinykv_scheduler_store_up", "1 if the store's state is Up", &|id| {
        u64::from(states.get(&id) == Some(&"Up"))
    });
    of_stores("tinykv_scheduler_store_regions", "Regions with a replica on the store", &|id| {
        load(id).region_count as u64
    });
    moment.add_one("tinykv_scheduler_regions", "Regions in the cluster", cluster.regions().len() as u64);
    let of_disks = |name: &str, help: &str, number: fn(&StoreStats) -> u64| {
        let reported = stores().filter_map(|store| Some((store.meta.id, store.stats.as_ref()?)));
        let known = reported.filter(|(_, stats)| stats.capacity > 0);
        moment.add(name, help, "store", known.map(|(id, stats)| (id, number(stats))));
    };
    of_disks("tinykv_scheduler_store_capacity_bytes", "Size of the store's file system", |stats| stats.capacity);
    of_disks("tinykv_scheduler_store_available_bytes", "Free space on the store's file system", |stats| {
        stats.available
    });
    let running = cluster.operators().filter(|(_, operator)| operator.status == OperatorStatus::Running);
    let mut by = BTreeMap::new();
    running.for_each(|(_, operator)| *by.entry(operator.author.name()).or_default() += 1);
    moment.add("tinykv_scheduler_operators", "Running operators, by origin", "by", by);
    let merges = cluster.merges().filter(|merge| merge.status == OperatorStatus::Running).count();
    moment.add_one("tinykv_scheduler_merges", "Running region merges", merges as u64);
}

/// Every kind has a series for every severity, so that a problem's end is a sample too.
fn add_problems(problems: &[HealthProblem], moment: &Moment) {
    let options = Opts::new("tinykv_scheduler_health_problems", "The problems that tinykv-ctl health lists");
    let gauge = IntGaugeVec::new(options, &["kind", "severity"]).expect("invariant: metric names are constants");
    for kind in Kind::ALL {
        for severity in [Severity::Notice, Severity::Warning, Severity::Critical] {
            let count = problems.iter().filter(|problem| (problem.kind, problem.severity) == (*kind, severity)).count();
            gauge.with_label_values(&[kind.name(), severity.name()]).set(count as i64);
        }
    }
    register(&moment.0, gauge);
    let heals = |heals: bool| problems.iter().filter(|problem| problem.heals() == heals).count();
    moment.add(
        "tinykv_scheduler_problems",
        "Problems that need an administrator (people) or that the scheduler is repairing (scheduler)",
        "for",
        [("people", heals(false) as u64), ("scheduler", heals(true) as u64)],
    );
}

/// Visits every region, not only the first [`super::REGIONS`]: an alert must not miss the others.
fn add_regions<E: Engine>(
    cluster: &Cluster<E>,
    states: &BTreeMap<u64, &str>,
    problems: &[HealthProblem],
    moment: &Moment,
) {
    let is_live = |peer: &Peer| matches!(states.get(&peer.store_id), Some(&("Up" | "Offline")));
    let outages = problems.iter().filter(|problem| problem.kind.is_leaderless());
    let named: BTreeSet<u64> = outages.flat_map(HealthProblem::regions).copied().collect();
    let wanted = cluster.config().max_peer_count as usize;
    let (mut leaderless, mut under_replicated) = (0, 0);
    let stores = cluster.stores().iter().filter(|store| !store.is_tombstone());
    let mut leaders: BTreeMap<u64, u64> = stores.map(|store| (store.meta.id, 0)).collect();
    let mut bytes = leaders.clone();
    for region in cluster.regions().iter() {
        let voters = || region.meta.peers.iter().filter(|peer| peer.role() != PeerRole::Learner);
        let live = voters().filter(|peer| is_live(peer)).count();
        leaderless += u64::from(region.leader.is_none() || named.contains(&region.id()));
        under_replicated += u64::from(live < wanted);
        // The map keeps a region's last leader until another one reports.
        if let Some(leader) = region.leader.filter(|leader| is_live(leader) && !named.contains(&region.id())) {
            leaders.entry(leader.store_id).and_modify(|count| *count += 1);
        }
        let size = cluster.region_bytes(region);
        for peer in &region.meta.peers {
            bytes.entry(peer.store_id).and_modify(|sum| *sum = sum.saturating_add(size));
        }
    }
    moment.add("tinykv_scheduler_store_leaders", "Regions that the store leads with a quorum", "store", leaders);
    moment.add("tinykv_scheduler_store_bytes", "Approximate size of the store's replicas", "store", bytes);
    let at_risk = cluster.regions_at_risk().len() as u64;
    moment.add_one("tinykv_scheduler_regions_at_risk", "Regions that are one failure from an outage", at_risk);
    moment.add_one("tinykv_scheduler_regions_leaderless", "Regions without a live leader or a quorum", leaderless);
    moment.add_one(
        "tinykv_scheduler_regions_under_replicated",
        "Regions with fewer voters on live stores than max-replicas",
        under_replicated,
    );
}

/// A keyspace has series only if it is backed up separately, and then the alert must be able to name it.
fn add_backups(records: &[BackupRecord], moment: &Moment) {
    let help = "The snapshot time of the last good backup, in seconds since the Unix epoch";
    let gauge = IntGaugeVec::new(Opts::new("tinykv_scheduler_last_backup_seconds", help), &["kind", "scope"])
        .expect("invariant: metric names are constants");
    for record in records {
        let series = gauge.with_label_values(&[record.kind(), record.scope.to_string().as_str()]);
        series.set(i64::try_from(record.seconds).unwrap_or(i64::MAX));
    }
    register(&moment.0, gauge);
}

/// One series stands for all keyspaces, because there can be 65,536 of them.
fn add_safe_points<E: Engine>(cluster: &Cluster<E>, now_ms: u64, moment: &Moment) {
    let states = cluster.all_gc_states(GcCaller::Application, false, now_ms).unwrap_or_default();
    let mut seconds = states.iter().map(|state| physical(state.gc_safe_point) / 1000);
    let own = seconds.next().map(|seconds| ("cluster", seconds));
    let oldest = seconds.filter(|seconds| *seconds > 0).min().map(|seconds| ("keyspaces", seconds));
    moment.add(
        "tinykv_scheduler_gc_safe_point_seconds",
        "The cluster's GC safe point and the oldest of any keyspace, in seconds since the Unix epoch",
        "scope",
        own.into_iter().chain(oldest),
    );
}

/// A feed's service safe point follows its consumer, so it also shows a feed that no store is serving.
fn add_feed_lag<E: Engine>(cluster: &Cluster<E>, now_ms: u64, moment: &Moment) {
    let states = cluster.all_gc_states(GcCaller::Application, true, now_ms).unwrap_or_default();
    let (mut named, mut unnamed) = (0, 0);
    for barrier in states.iter().flat_map(|state| &state.gc_barriers) {
        let Some(name) = barrier.barrier_id.strip_prefix(client::FEED_SERVICE_PREFIX) else { continue };
        let is_generated = name.len() == 16 && name.bytes().all(|byte| byte.is_ascii_hexdigit());
        let lag = if is_generated { &mut unnamed } else { &mut named };
        *lag = (now_ms.saturating_sub(physical(barrier.barrier_ts)) / 1000).max(*lag);
    }
    moment.add(
        "tinykv_scheduler_feed_lag_seconds",
        "Age of the oldest service safe point of the named and the unnamed change feeds; 0 if there is none",
        "kind",
        [("named", named), ("unnamed", unnamed)],
    );
}
