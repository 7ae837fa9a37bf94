//! The speed, memory and side effects of online backup and restore: `make bench-backup`.
//!
//! For raw and for transactional data, each on new clusters of three stores: batch puts write the data, and are the
//! baseline of the restore. A checksum scan reads it, and is the baseline of the backup. All four have the same
//! parallelism. Then a foreground load runs with and without a backup.
//!
//! Environment: `MEGABYTES` (1024), `VALUE_BYTES` (1024), `JOBS` (4), `RATE_LIMIT` (20MB), `CLIENTS` of the foreground
//! load (8), `PARTS` (raw,txn), `OUT` (directory for the data while it runs).

mod checksum;
mod foreground;
mod tool;

use std::path::Path;
use std::time::{Duration, Instant};

use crate::common::data::{DataSet, Kind};
use crate::common::settings;
use crate::common::target::own_client;
use client::Client;
use test_cluster::wait::wait_until;
use test_cluster::{Cluster, Options};
use tool::Tool;

/// The default of `raftstore.region-max-size`.
const REGION_MAX_BYTES: u64 = 144 << 20;
const SPLIT_BOUND: Duration = Duration::from_secs(600);

async fn start(parent: &Path) -> (Cluster, Client) {
    let options = Options::default().parent(parent).scheduler_args(Vec::new());
    let cluster = Cluster::start_with(options).await;
    let client = own_client(cluster.scheduler_addrs()).await;
    (cluster, client)
}

async fn timed<T>(work: impl Future<Output = T>) -> (T, Duration) {
    let began = Instant::now();
    (work.await, began.elapsed())
}

/// Waits until the data has about the regions of a cluster that has run for a while.
async fn wait_for_splits(cluster: &Cluster, set: DataSet) -> usize {
    wait_until("the regions to split", SPLIT_BOUND, || async {
        let regions = cluster.regions().await.len();
        if regions as u64 > set.bytes() / REGION_MAX_BYTES { Ok(regions) } else { Err(format!("{regions} regions")) }
    })
    .await
}

fn directory_bytes(path: &Path) -> u64 {
    match std::fs::read_dir(path) {
        Ok(entries) => entries.map(|entry| directory_bytes(&entry.expect("list the backup").path())).sum(),
        Err(_) => path.metadata().expect("a file of the backup").len(),
    }
}

fn mebibytes(bytes: u64) -> f64 {
    bytes as f64 / f64::from(1 << 20)
}

async fn measure(set: DataSet, parent: &Path) {
    let report = |name: &str, time: Duration, notes: String| {
        let seconds = time.as_secs_f64();
        println!("  {name:<22} {seconds:>7.2} s {:>8.1} MiB/s  {notes}", mebibytes(set.bytes()) / seconds);
    };
    let backups = tempfile::Builder::new().prefix("backups-").tempdir_in(parent).expect("create a directory");
    let dest = backups.path().join("measured");
    let (source, client) = start(parent).await;
    let ((), puts) = timed(set.batch_put(&client)).await;
    report("batch puts", puts, String::new());
    let regions = wait_for_splits(&source, set).await;
    // The first scan fills the caches, for the baseline and for the backup.
    let client = own_client(source.scheduler_addrs()).await;
    let checksum = set.checksum(&client).await;
    let (_, scan) = timed(set.checksum(&client)).await;
    report("checksum scan", scan, format!("{regions} regions"));
    if set.kind == Kind::Raw {
        let ((), time) = timed(set.checksum_in_stores(&source)).await;
        report("RawChecksum", time, "in the stores; no data is sent".to_owned());
    }
    let (rss, time) = timed(Tool::new(&source, set.jobs).run("backup", &dest, &[])).await;
    let (ratio, size) = (scan.div_duration_f64(time), mebibytes(directory_bytes(&dest)));
    report("backup", time, format!("{ratio:.2} x the scan's speed, peak RSS {rss} MiB, {size:.0} MiB written"));
    foreground::compare(&source, &client, set, backups.path()).await;
    drop(source);

    let (target, client) = start(parent).await;
    let (rss, time) = timed(Tool::new(&target, set.jobs).run("restore", &dest, &[])).await;
    report("restore", time, format!("{:.2} x the puts' speed, peak RSS {rss} MiB", puts.div_duration_f64(time)));
    assert_eq!(set.checksum(&client).await, checksum, "the restored data differs");
}

pub async fn run() {
    let parent = settings::data_folder(settings::out_folder().as_deref());
    let (megabytes, jobs) = (settings::variable("MEGABYTES", 1024_u64), settings::variable("JOBS", 4).max(1));
    let value_bytes = settings::variable("VALUE_BYTES", 1024);
    for part in settings::parts(&["raw", "txn"]) {
        let kind = if part == "raw" { Kind::Raw } else { Kind::Transactional };
        let set = DataSet::new(kind, megabytes << 20, value_bytes, jobs);
        println!("{part}: {megabytes} MiB in {} pairs, {jobs} jobs", set.pairs);
        measure(set, &parent).await;
    }
    println!("load average {}", settings::load_average());
}
