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

/// Prints the load's figures alone, beside a rate-limited backup, and beside an unlimited one. The backups go into
/// `parent`.
///
/// The load's own writes cause flushes and compactions, which a short run would miss. So it runs alone for as long as
/// the limited backup takes, half before it and half after it.
pub async fn compare(cluster: &Cluster, client: &Client, set: DataSet, parent: &Path) {
    let (tool, rate) = (Tool::new(cluster, set.jobs), settings::variable("RATE_LIMIT", "20MB".to_owned()));
    let bytes_per_second = program::parse_size(&rate, program::Kilo::Decimal).expect("RATE_LIMIT is a size");
    let half = Duration::from_secs_f64(set.bytes() as f64 / bytes_per_second as f64 / 2.0);
    let (flag, dest) = (format!("--rate-limit={rate}"), parent.join("disturbing"));
    let backup = async |flags: &[&str]| {
        let measured = beside(client, set, tool.run("backup", &dest, flags)).await;
        std::fs::remove_dir_all(&dest).expect("remove the backup");
        measured
    };
    let (before, time_before) = beside(client, set, tokio::time::sleep(half)).await;
    let limited = backup(&[&flag]).await;
    let (after, time_after) = beside(client, set, tokio::time::sleep(half)).await;
    let alone = ([before, after].concat(), time_before + time_after);
    let mut baseline = None;
    for (name, (mut latencies, time)) in [("alone", alone), (&flag, limited), ("unlimited backup", backup(&[]).await)] {
        latencies.sort_unstable();
        let [p50, p99] = [50, 99].map(|percent| latencies[latencies.len() * percent / 100].as_secs_f64() * 1000.0);
        let (seconds, ratio) = (time.as_secs_f64(), p99 / *baseline.get_or_insert(p99));
        let rate = latencies.len() as f64 / seconds;
        println!(
            "  foreground, {name:<18} {seconds:>5.1} s, {rate:.0} requests/s, p50 {p50:.2} ms, p99 {p99:.2} ms ({ratio:.2} x)"
        );
    }
}

/// Runs the load for as long as `other` takes. Returns its latencies, and that time.
async fn beside(client: &Client, set: DataSet, other: impl Future) -> (Vec<Duration>, Duration) {
    let (clients, is_over) = (settings::variable("CLIENTS", 8_u64).max(1), Arc::new(AtomicBool::new(false)));
    let tasks = (0..clients).map(|first| tokio::spawn(work(client.clone(), set, first, clients, is_over.clone())));
    let tasks: Vec<_> = tasks.collect();
    let (_, time) = crate::timed(other).await;
    is_over.store(true, Ordering::Relaxed);
    (futures_util::future::try_join_all(tasks).await.expect("no request fails").concat(), time)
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
