//! A closed-loop load of single-key reads and writes in turn, and its latency with and without a backup.

use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use client::Client;
use rustix::process::Signal;
use test_cluster::Cluster;

use super::tool::Tool;
use crate::common::data::DataSet;
use crate::common::settings;

/// A prime, which spreads consecutive turns over the keys.
const STRIDE: u64 = 2_654_435_761;
const SLICE: Duration = Duration::from_secs(1);

/// Prints the load's figures with and without a backup, which is first rate-limited and then not. The backups go into
/// `parent`.
///
/// The machine's speed and the load's own compactions change the p99 more than a backup does. So the backup is
/// suspended every other second, and both sides see the same conditions.
pub async fn compare(cluster: &Cluster, client: &Client, set: DataSet, parent: &Path) {
    let limit = format!("--rate-limit={}", settings::variable("RATE_LIMIT", "20MB".to_owned()));
    let (tool, dest) = (Tool::new(cluster, set.jobs), parent.join("disturbing"));
    for (name, flags) in [(limit.as_str(), &[limit.as_str()][..]), ("no limit", &[])] {
        let (mut backup, mut beside, mut alone, mut slices) = (tool.start("backup", &dest, flags), vec![], vec![], 0);
        loop {
            let latencies = slice(client, set, 2 * slices).await;
            if backup.has_succeeded() {
                break;
            }
            beside.extend(latencies);
            backup.process.signal(Signal::STOP);
            alone.extend(slice(client, set, 2 * slices + 1).await);
            backup.process.signal(Signal::CONT);
            slices += 1;
        }
        std::fs::remove_dir_all(&dest).expect("remove the backup");
        assert!(slices > 0, "the backup took less than a second; raise MEGABYTES");
        let [alone, beside] = [("alone", alone), ("beside it", beside)].map(|(side, mut latencies)| {
            latencies.sort_unstable();
            let [p50, p99] = [50, 99].map(|percent| latencies[latencies.len() * percent / 100].as_secs_f64() * 1000.0);
            let rate = latencies.len() as u64 / slices;
            println!("  backup with {name}, foreground {side}: {rate} requests/s, p50 {p50:.2} ms, p99 {p99:.2} ms");
            p99
        });
        println!("  backup with {name}: {:.2} x the p99 alone, over {slices} pairs of seconds", beside / alone);
    }
}

/// Runs the load for one slice, and returns its latencies. Each slice starts at other keys.
async fn slice(client: &Client, set: DataSet, number: u64) -> Vec<Duration> {
    let (clients, is_over) = (settings::variable("CLIENTS", 8_u64).max(1), Arc::new(AtomicBool::new(false)));
    let start = |first| tokio::spawn(work(client.clone(), set, (number << 16) + first, clients, is_over.clone()));
    let tasks: Vec<_> = (0..clients).map(start).collect();
    tokio::time::sleep(SLICE).await;
    is_over.store(true, Ordering::Relaxed);
    futures_util::future::try_join_all(tasks).await.expect("no request fails").concat()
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
