//! The speed, memory and side effects of online backup and restore: `make bench-backup`.
//!
//! For raw and for transactional data, each on new clusters of three stores: batch puts write the data, and are the
//! baseline of the restore. A checksum scan reads it, and is the baseline of the backup. All four have the same
//! parallelism. Then a foreground load runs with and without a backup.
//!
//! Environment: `MEGABYTES` (1024), `VALUE_BYTES` (1024), `JOBS` (4), `RATE_LIMIT` (20MB), `CLIENTS` of the foreground
//! load (8), `PARTS` (raw,txn).

mod checksum;
mod foreground;
mod tool;

use std::path::Path;
use std::time::{Duration, Instant};

use client::Client;
use test_cluster::Cluster;
use test_cluster::wait::wait_until;
use tool::Tool;

use crate::common::data::{DataSet, Kind};
use crate::common::report::{Goal, Report};
use crate::common::servers::{self, BOUND, own_client};
use crate::common::settings;

/// The default of `raftstore.region-max-size`.
const REGION_MAX_BYTES: u64 = 144 << 20;

async fn start() -> (Cluster, Client) {
    let cluster = Cluster::start_with(servers::default_options()).await;
    let client = own_client(&cluster).await;
    (cluster, client)
}

async fn timed<T>(work: impl Future<Output = T>) -> (T, Duration) {
    let began = Instant::now();
    (work.await, began.elapsed())
}

/// Waits until the data has about the regions of a cluster that has run for a while.
async fn wait_for_splits(cluster: &Cluster, set: DataSet) -> usize {
    wait_until("the regions to split", BOUND, || async {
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

async fn measure(report: &mut Report, part: &str, set: DataSet) {
    let speed = |time: Duration| mebibytes(set.bytes()) / time.as_secs_f64();
    let push =
        |report: &mut Report, name, value, unit| report.push(&format!("{part}: {name}"), value, unit, Goal::None);
    let backups = tempfile::tempdir_in(servers::parent()).expect("create a directory");
    let dest = backups.path().join("measured");
    let (source, client) = start().await;
    let ((), puts) = timed(set.batch_put(&client)).await;
    push(report, "batch puts", speed(puts), "MiB/s");
    push(report, "regions", wait_for_splits(&source, set).await as f64, "");
    // The first scan fills the caches, for the baseline and for the backup.
    let client = own_client(&source).await;
    let checksum = set.checksum(&client).await;
    let (_, scan) = timed(set.checksum(&client)).await;
    push(report, "checksum scan", speed(scan), "MiB/s");
    if set.kind == Kind::Raw {
        let ((), time) = timed(set.checksum_in_stores(&source)).await;
        push(report, "RawChecksum, which sends no data", speed(time), "MiB/s");
    }
    let (rss, time) = timed(Tool::new(&source, set.jobs).run("backup", &dest, &[])).await;
    push(report, "backup", speed(time), "MiB/s");
    push(report, "backup, to the scan", speed(time) / speed(scan), "");
    push(report, "backup, peak memory", rss as f64, "MiB");
    push(report, "backup, size", mebibytes(directory_bytes(&dest)), "MiB");
    foreground::compare(report, part, &source, &client, set, backups.path()).await;
    drop(source);

    let (target, client) = start().await;
    let (rss, time) = timed(Tool::new(&target, set.jobs).run("restore", &dest, &[])).await;
    push(report, "restore", speed(time), "MiB/s");
    push(report, "restore, to the batch puts", speed(time) / speed(puts), "");
    push(report, "restore, peak memory", rss as f64, "MiB");
    assert_eq!(set.checksum(&client).await, checksum, "the restored data differs");
}

pub async fn run() {
    let mut report = Report::default();
    let (megabytes, jobs) = (settings::variable("MEGABYTES", 1024_u64), settings::variable("JOBS", 4).max(1));
    let value_bytes = settings::variable("VALUE_BYTES", 1024);
    for part in settings::parts(&["raw", "txn"]) {
        let kind = if part == "raw" { Kind::Raw } else { Kind::Transactional };
        let set = DataSet::new(kind, megabytes << 20, value_bytes, jobs);
        println!("{part}: {megabytes} MiB in {} pairs, {jobs} jobs", set.pairs);
        measure(&mut report, part, set).await;
    }
    report.finish("backup");
}
