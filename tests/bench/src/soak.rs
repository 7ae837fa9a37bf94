//! The memory of the stores and the scheduler, idle and under a long load of puts: `make soak`.
//!
//! Environment: `SECONDS` of load (600), `SAMPLE` seconds between lines (15), `CLIENTS` (64).

use std::sync::Arc;
use std::time::{Duration, Instant};

use serde_json::json;
use test_cluster::{Cluster, process};

use crate::common::connection::{Connection, Operation};
use crate::common::load::Load;
use crate::common::{report, servers, settings};

/// How long the cluster is left alone before its idle memory is read.
const IDLE: Duration = Duration::from_secs(5);

pub async fn run() {
    let (seconds, interval) = (settings::variable("SECONDS", 600_u64), settings::variable("SAMPLE", 15).max(1));
    let clients = settings::list("CLIENTS", &[64])[0];
    let mut cluster = Cluster::start_with(servers::manual_options()).await;
    let pids = Vec::from_iter(servers::store_pids(&cluster).into_iter().chain(cluster.scheduler_pid()));
    let (mut rows, mut entries) = (Vec::new(), Vec::new());
    let mut sample = |second: u64, rate: f64, errors: u64| {
        let kib = Vec::from_iter(servers::each(&pids, process::resident_kib).map(|kib| kib as u64));
        eprintln!("{second:>5} s: {rate} puts/s, {errors} errors, resident {kib:?} KiB");
        let cells = [second, rate as u64, errors].into_iter().chain(kib.iter().map(|kib| kib >> 10));
        rows.push(cells.map(|cell| cell.to_string()).collect());
        entries.push(json!({ "second": second, "puts_per_second": rate, "errors": errors, "resident_kib": kib }));
    };
    tokio::time::sleep(IDLE).await;
    sample(0, 0.0, 0);
    let mut connections = Vec::new();
    for _ in 0..clients.div_ceil(servers::CLIENTS_PER_CONNECTION) {
        connections.push(Arc::new(Connection::OfficialRaw(cluster.raw_client_with_defaults().await)));
    }
    let (clients, started) = (Vec::from_iter(connections.into_iter().cycle().take(clients)), Instant::now());
    while let left @ 1.. = seconds.saturating_sub(started.elapsed().as_secs()) {
        let load = Load::start(clients.clone(), None, |it| async move { it.perform(Operation::Put).await });
        let phase = load.measure(Duration::ZERO, Duration::from_secs(left.min(interval))).await;
        cluster.assert_running();
        sample(started.elapsed().as_secs(), phase.operations_per_second.round(), phase.errors);
    }
    let header = ["second", "puts/s", "errors", "store 0 MiB", "store 1 MiB", "store 2 MiB", "scheduler MiB"];
    report::print_table(&header, rows);
    report::write_json("soak", &entries);
}
