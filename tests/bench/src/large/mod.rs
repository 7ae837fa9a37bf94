//! Speed and resource use with data that exceeds the block cache: `make bench-large`.
//!
//! Each part loads one cluster for each size, with default settings. The clusters then take turns at YCSB C, E and A,
//! so that the machine's noise affects all sizes alike, and the median of the repeats counts.
//!
//! Environment: `MEGABYTES` (500,5000), `PARTS` (raw,txn,etcd), `CLIENTS` (64), `SECONDS` of one phase (3), `REPEATS`
//! (3), `OUT` (directory for the data while it runs), `ETCD` (the program), and `ETCD_MEGABYTES`, the largest size for
//! etcd (2000, about its default quota).

mod servers;
mod workload;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::AtomicU64;
use std::time::{Duration, Instant};

use crate::common::data::{DataSet, Kind};
use crate::common::load::{self, CLIENTS_PER_CONNECTION, Phase, median};
use crate::common::{members, settings};
use comfy_table::{Table, presets};
use servers::Servers;
use test_cluster::process;
use workload::{Worker, Workload};

const WARM_UP: Duration = Duration::from_millis(700);
/// The size of YCSB's records.
const VALUE_BYTES: usize = 1000;
const LOAD_JOBS: usize = 4;

/// Servers with their data, and what loading it took.
struct Loaded {
    name: String,
    servers: Servers,
    data: DataSet,
    inserted: Arc<AtomicU64>,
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
        let regions = servers.regions().await;
        eprintln!("{name}: waiting for compactions");
        servers.wait_idle().await;
        let write_amplification = servers.each(process::written_bytes).max().unwrap_or(0) as f64 / data.bytes() as f64;
        Self { name, servers, data, inserted: Arc::default(), megabytes_per_second, regions, write_amplification }
    }

    async fn run(&self, workload: Workload, clients: usize, duration: Duration) -> Phase {
        eprintln!("{}: workload {workload:?}", self.name);
        let mut connections = Vec::new();
        for _ in 0..clients.div_ceil(CLIENTS_PER_CONNECTION) {
            connections.push(self.servers.connect().await);
        }
        let worker = |connection| Worker { connection, data: self.data, workload, inserted: self.inserted.clone() };
        let workers = connections.into_iter().cycle().take(clients).map(worker).collect();
        let phase = load::run_clients(workers, WARM_UP, duration).await;
        if let Some(error) = &phase.first_error {
            eprintln!("  errors: {}, first error: {error}", phase.errors);
        }
        if matches!(workload, Workload::A) {
            self.servers.wait_idle().await;
        }
        phase
    }

    async fn into_resources(mut self) -> [String; 7] {
        [
            self.name,
            format!("{:.0}", self.megabytes_per_second),
            self.regions.map(|count| count.to_string()).unwrap_or_default(),
            format!("{:.1}", self.write_amplification),
            self.servers.stall_seconds().await.map(|seconds| format!("{seconds:.1}")).unwrap_or_default(),
            (self.servers.each(process::peak_resident_kib).max().unwrap_or(0) >> 10).to_string(),
            format!("{:.1}", self.servers.restart().await.as_secs_f64()),
        ]
    }
}

fn table(header: &[&str]) -> Table {
    let mut table = Table::new();
    table.load_style(presets::UTF8_FULL_CONDENSED).set_header(header);
    table
}

pub async fn run() {
    let duration = Duration::from_secs_f64(settings::variable("SECONDS", 3.0));
    let (repeats, clients) = (settings::variable("REPEATS", 3).max(1), settings::variable("CLIENTS", 64).max(1));
    let (sizes, etcd_limit) = (settings::list("MEGABYTES", &[500, 5000]), settings::variable("ETCD_MEGABYTES", 2000));
    let parent = settings::data_folder(settings::out_folder().as_deref());
    println!("load average {}", settings::load_average());
    let mut speeds = table(&["data", "workload", "ops/s", "vs first size", "vs raw", "p99 ms", "errors"]);
    let mut resources =
        table(&["data", "load MB/s", "regions after load", "write amplification", "stalls s", "peak MiB", "restart s"]);
    // The throughput of the raw part, by size and workload.
    let mut raw = BTreeMap::new();
    for part in settings::parts(&["raw", "txn", "etcd"]) {
        let etcd = members::find_binary().filter(|_| part == "etcd");
        if let Some(program) = &etcd {
            println!("{}, with up to {etcd_limit} MB", members::version(program));
        } else if part == "etcd" {
            println!("etcd was not found, so its rows are missing; install it, or set ETCD to its path");
            continue;
        }
        let mut clusters = Vec::new();
        for &megabytes in sizes.iter().filter(|size| etcd.is_none() || **size <= etcd_limit) {
            clusters.push(Loaded::new(part, Servers::start(etcd.as_deref(), &parent).await, megabytes).await);
        }
        for workload in [Workload::C, Workload::E, Workload::A] {
            let mut results = vec![Vec::new(); clusters.len()];
            for _ in 0..repeats {
                for (loaded, phases) in clusters.iter().zip(&mut results) {
                    phases.push(loaded.run(workload, clients, duration).await);
                }
            }
            for (loaded, phases) in clusters.iter().zip(&results) {
                let (phase, case) = (median(phases), (loaded.data.pairs, workload as usize));
                if part == "raw" {
                    raw.insert(case, phase.operations_per_second);
                }
                speeds.add_row([
                    loaded.name.clone(),
                    format!("{workload:?}"),
                    format!("{:.0}", phase.operations_per_second),
                    format!("{:.2}", phase.operations_per_second / median(&results[0]).operations_per_second),
                    raw.get(&case).map(|raw| format!("{:.2}", phase.operations_per_second / raw)).unwrap_or_default(),
                    format!("{:.1}", phase.p99_micros as f64 / 1000.0),
                    phases.iter().map(|phase| phase.errors).sum::<u64>().to_string(),
                ]);
            }
        }
        for loaded in clusters {
            resources.add_row(loaded.into_resources().await);
        }
    }
    println!("{speeds}\n{resources}");
}
