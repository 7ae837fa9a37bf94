//! Speed and resource use with data that exceeds the block cache: `make bench-large`.
//!
//! Each part loads one cluster for each size, with default settings. The clusters then take turns at YCSB C, E and A,
//! so that the machine's noise affects all sizes alike, and the median of the repeats counts.
//!
//! Environment: `MEGABYTES` (500,5000), `PARTS` (raw,txn,etcd), `CLIENTS` (64), `SECONDS` of one phase (3), `REPEATS`
//! (3), and `ETCD_MEGABYTES`, the largest size for etcd (2000, about its default quota).

mod workload;
// `tinykv` has no library. Only the choice of steps is used here.
#[allow(unused)]
#[path = "../../../../cmd/tinykv/src/bench/workload.rs"]
mod ycsb;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use test_cluster::process;
use ycsb::{Records, Workload};

use crate::common::data::{DataSet, Kind};
use crate::common::load::{Load, Phase};
use crate::common::report::{median, print_table, quantile};
use crate::common::servers::{self, CLIENTS_PER_CONNECTION, Servers, System, each, wait_idle};
use crate::common::settings;

const WARM_UP: Duration = Duration::from_millis(700);
/// The size of YCSB's records.
const VALUE_BYTES: usize = 1000;
const LOAD_JOBS: usize = 4;

/// Servers with their data, and what loading it took.
struct Loaded {
    name: String,
    servers: Servers,
    data: DataSet,
    records: Arc<Records>,
    megabytes_per_second: f64,
    regions: Option<usize>,
    write_amplification: f64,
}

impl Loaded {
    async fn new(part: &str, servers: Servers, megabytes: usize) -> Self {
        let kind = if part == "txn" { Kind::Transactional } else { Kind::Raw };
        let data = DataSet::new(kind, megabytes as u64 * 1_000_000, VALUE_BYTES, LOAD_JOBS);
        let (name, started) = (format!("{part}, {megabytes} MB"), Instant::now());
        eprintln!("{name}: loading");
        servers.load(data).await;
        let megabytes_per_second = megabytes as f64 / started.elapsed().as_secs_f64();
        let regions = match servers.cluster() {
            Some(cluster) => Some(cluster.regions().await.len()),
            None => None,
        };
        eprintln!("{name}: waiting for compactions");
        wait_idle(&servers.pids()).await;
        let write_amplification = quantile(each(&servers.pids(), process::written_bytes), 1.0) / data.bytes() as f64;
        let records = Arc::new(Records::new(data.pairs));
        Self { name, servers, data, records, megabytes_per_second, regions, write_amplification }
    }

    async fn run(&self, name: char, clients: usize, duration: Duration) -> Phase {
        eprintln!("{}: workload {name}", self.name);
        let mut connections = Vec::new();
        for _ in 0..clients.div_ceil(CLIENTS_PER_CONNECTION) {
            connections.push(Arc::new(self.servers.connect().await));
        }
        let (workload, records, data) = (Workload::named(name).expect("a workload"), self.records.clone(), self.data);
        let load =
            Load::start(Vec::from_iter(connections.into_iter().cycle().take(clients)), None, move |connection| {
                let step = workload.draw(&records);
                async move { workload::perform(&connection, data, step).await }
            });
        let phase = load.measure(WARM_UP, duration).await;
        if name == 'A' {
            // Its compactions would slow the other clusters down too.
            wait_idle(&self.servers.pids()).await;
        }
        phase
    }

    /// The longest time for which any engine has stalled writes.
    async fn stall_seconds(&self) -> Option<f64> {
        let (cluster, mut longest) = (self.servers.cluster()?, 0.0_f64);
        for store in 0..cluster.store_count() {
            for engine in ["kv", "raft"] {
                let name = format!("tinykv_engine_write_stall_seconds_total{{engine=\"{engine}\"}}");
                longest = longest.max(cluster.metric(store, &name).await?);
            }
        }
        Some(longest)
    }

    async fn into_resources(mut self) -> Vec<String> {
        let peak_kib = quantile(each(&self.servers.pids(), process::peak_resident_kib), 1.0);
        let (stalls, killed) = (self.stall_seconds().await, Instant::now());
        self.servers.take(0).kill();
        self.servers.restart(0).await;
        vec![
            self.name,
            format!("{:.0}", self.megabytes_per_second),
            self.regions.map(|count| count.to_string()).unwrap_or_default(),
            format!("{:.1}", self.write_amplification),
            stalls.map(|seconds| format!("{seconds:.1}")).unwrap_or_default(),
            format!("{:.0}", peak_kib / 1024.0),
            format!("{:.1}", killed.elapsed().as_secs_f64()),
        ]
    }
}

pub async fn run() {
    let duration = settings::seconds("SECONDS", 3.0);
    let (repeats, clients) = (settings::variable("REPEATS", 3).max(1), settings::variable("CLIENTS", 64).max(1));
    let (sizes, etcd_limit) = (settings::list("MEGABYTES", &[500, 5000]), settings::variable("ETCD_MEGABYTES", 2000));
    let (mut speeds, mut resources) = (Vec::new(), Vec::new());
    let rate = |phases: &[Phase]| median(phases.iter().map(|phase| phase.operations_per_second));
    // The throughput of the raw part, by size and workload.
    let mut raw = BTreeMap::new();
    for part in settings::parts(&["raw", "txn", "etcd"]) {
        let (system, mut clusters) = (if part == "etcd" { System::Etcd } else { System::TinyKv }, Vec::new());
        for &megabytes in sizes.iter().filter(|size| system != System::Etcd || **size <= etcd_limit) {
            let Some(servers) = system.start(servers::default_options()).await else { continue };
            clusters.push(Loaded::new(part, servers, megabytes).await);
        }
        for workload in ['C', 'E', 'A'] {
            let mut results = vec![Vec::new(); clusters.len()];
            for _ in 0..repeats {
                for (loaded, phases) in clusters.iter().zip(&mut results) {
                    phases.push(loaded.run(workload, clients, duration).await);
                }
            }
            for (loaded, phases) in clusters.iter().zip(&results) {
                let case = (loaded.data.pairs, workload);
                if part == "raw" {
                    raw.insert(case, rate(phases));
                }
                speeds.push(vec![
                    loaded.name.clone(),
                    workload.to_string(),
                    format!("{:.0}", rate(phases)),
                    format!("{:.2}", rate(phases) / rate(&results[0])),
                    raw.get(&case).map(|raw| format!("{:.2}", rate(phases) / raw)).unwrap_or_default(),
                    format!("{:.1}", median(phases.iter().map(|phase| phase.p99_millis))),
                    phases.iter().map(|phase| phase.errors).sum::<u64>().to_string(),
                ]);
            }
        }
        for loaded in clusters {
            resources.push(loaded.into_resources().await);
        }
    }
    print_table(&["data", "workload", "ops/s", "to first size", "to raw", "p99 ms", "errors"], speeds);
    let header = ["data", "load MB/s", "regions", "write amplification", "stalls s", "peak MiB", "restart s"];
    print_table(&header, resources);
}
