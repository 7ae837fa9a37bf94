//! A closed-loop load of single-key reads and writes in turn, and its latency with and without a backup.

use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use client::Client;
use test_cluster::Cluster;

use crate::common::data::DataSet;
use crate::common::settings;
use crate::tool::Tool;

/// A prime, which spreads consecutive turns over the keys.
const STRIDE: u64 = 2_654_435_761;

/// Prints the load's figures alone, beside a backup, and beside a rate-limited one. The backups go into `parent`.
pub async fn compare(cluster: &Cluster, client: &Client, set: DataSet, parent: &Path) {
    let time = Duration::from_secs_f64(settings::variable("SECONDS", 5.0));
    let (tool, rate) = (Tool::new(cluster, set.jobs), settings::variable("RATE_LIMIT", "50MB".to_owned()));
    beside("alone", client, set, tokio::time::sleep(time)).await;
    let limited = format!("with a backup at {rate}/s");
    for (name, flags) in [("with a backup", &[][..]), (&limited, &["--rate-limit", &rate])] {
        let dest = parent.join("disturbing");
        beside(name, client, set, tool.run("backup", &dest, flags)).await;
        std::fs::remove_dir_all(dest).expect("remove the backup");
    }
}

/// Runs the load for as long as `other` takes.
async fn beside(name: &str, client: &Client, set: DataSet, other: impl Future) {
    let (clients, is_over) = (settings::variable("CLIENTS", 8_u64).max(1), Arc::new(AtomicBool::new(false)));
    let tasks = (0..clients).map(|first| tokio::spawn(work(client.clone(), set, first, clients, is_over.clone())));
    let tasks: Vec<_> = tasks.collect();
    let (_, time) = crate::timed(other).await;
    is_over.store(true, Ordering::Relaxed);
    let mut latencies = futures_util::future::try_join_all(tasks).await.expect("no request fails").concat();
    latencies.sort_unstable();
    let [p50, p99] = [50, 99].map(|percent| latencies[latencies.len() * percent / 100].as_secs_f64() * 1000.0);
    let rate = latencies.len() as f64 / time.as_secs_f64();
    println!("  foreground {name}: {rate:.0} requests/s, p50 {p50:.2} ms, p99 {p99:.2} ms");
}

/// Returns the latency of each request. A write stores the value that its key has.
async fn work(client: Client, set: DataSet, first: u64, clients: u64, is_over: Arc<AtomicBool>) -> Vec<Duration> {
    let mut latencies = Vec::new();
    loop {
        let turn = latencies.len() as u64;
        let (pair, began) = (set.pair((first + turn * clients).wrapping_mul(STRIDE) % set.pairs), Instant::now());
        match turn % 2 {
            0 => assert_eq!(set.get(&client, pair.0).await.expect("get"), Some(pair.1)),
            _ => set.put(&client, vec![pair]).await.expect("put"),
        }
        latencies.push(began.elapsed());
        if is_over.load(Ordering::Relaxed) {
            return latencies;
        }
    }
}
