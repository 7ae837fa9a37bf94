//! Online backup and restore with the real `tinykv` program.
//!
//! | file | what it shows |
//! |---|---|
//! | `bulk_calls.rs` | the client's calls that backup and restore are built on |
//! | `round_trip.rs` | every kind of data arrives in another cluster |
//! | `faults.rs` | the same under load, splits, GC, a lost store and kills |
//! | `limits.rs` | a restore adapts to the limits of its target |
//! | `range_deletion.rs` | a range deletion tears no snapshot |
//! | `scheduled.rs` | encrypted runs with `--keep` |

mod bulk_calls;
mod faults;
mod limits;
mod range_deletion;
mod round_trip;
mod scheduled;

use std::path::{Path, PathBuf};
use std::time::Duration;

use bytes::Bytes;
use client::{Client, Pair, RawEntry};
use futures_util::TryStreamExt;
use test_cluster::process::{Process, program};
use test_cluster::wait::wait_until;
use test_cluster::{Cluster, Options};

const BOUND: Duration = Duration::from_secs(120);

/// A cluster with a replica of every region on each store.
fn options(stores: usize) -> Options {
    let scheduler_args = vec!["--manual".to_owned(), format!("--max-replicas={stores}")];
    Options::default().stores(stores).scheduler_args(scheduler_args)
}

async fn cluster_of(stores: usize) -> Cluster {
    Cluster::start_with(options(stores)).await
}

/// A running `tinykv backup` or `tinykv restore`.
struct Run {
    process: Process,
    log: tempfile::NamedTempFile,
}

impl Run {
    fn start(cluster: &Cluster, command: &str, dest: &Path, flags: &[&str]) -> Self {
        let log = tempfile::NamedTempFile::new_in(cluster.folder()).expect("create a log file");
        let (schedulers, dest) = (cluster.scheduler_addrs().join(","), dest.display().to_string());
        let args = ["--scheduler", &schedulers, command, &dest].into_iter().chain(flags.iter().copied());
        let args: Vec<String> = args.map(str::to_owned).collect();
        Self { process: Process::spawn(command, &program("tinykv"), &args, log.path()), log }
    }

    fn output(&self) -> String {
        String::from_utf8_lossy(&std::fs::read(self.log.path()).expect("read the log")).into_owned()
    }

    /// Waits for a backup to announce its timestamp.
    async fn timestamp(&self) -> u64 {
        wait_until("the backup's timestamp", BOUND, || async {
            let output = self.output();
            let rest = output.split_once(" at timestamp ").map(|(_, rest)| rest);
            let digits = rest.and_then(|rest| rest.split_once(|letter: char| !letter.is_ascii_digit()));
            digits.and_then(|(digits, _)| digits.parse().ok()).ok_or(output.clone())
        })
        .await
    }

    fn assert_running(&mut self) {
        assert_eq!(self.process.exit_status(), None, "it has ended too early for this test: {}", self.output());
    }

    fn kill(mut self) {
        self.assert_running();
        self.process.kill();
    }

    /// Waits for this exit code, and returns the output.
    async fn ends_with(mut self, code: i32) -> String {
        assert_eq!(self.process.wait_end(BOUND).await.code(), Some(code), "{}", self.output());
        self.output()
    }
}

fn destination(cluster: &Cluster) -> PathBuf {
    cluster.folder().join("backups")
}

fn key(number: usize) -> Bytes {
    format!("{number:06}").into()
}

/// Pairs whose values have `len` bytes and start with `tag`.
fn pairs(numbers: std::ops::Range<usize>, tag: &str, len: usize) -> Vec<Pair> {
    let value = |number| {
        let mut value = format!("{tag} {number}").into_bytes();
        value.resize(len, b'.');
        value.into()
    };
    numbers.map(|number| (key(number), value(number))).collect()
}

async fn load(client: &Client, pairs: Vec<Pair>) {
    client.transactions().load(pairs.into_iter().map(|(key, value)| (key, Some(value)))).await.expect("load");
}

async fn now(client: &Client) -> u64 {
    client.transactions().snapshot().await.expect("a timestamp").ts()
}

/// The transactional data, through the ordinary scan, which a backup does not use.
async fn transactional(client: &Client) -> Vec<Pair> {
    client.transactions().snapshot_at(now(client).await).scan(..).try_collect().await.expect("scan")
}

async fn raw(client: &Client) -> Vec<Pair> {
    client.raw().scan(..).try_collect().await.expect("scan")
}

/// The TTLs of the raw pairs, in whole hours.
async fn hours_left(client: &Client) -> Vec<Option<u64>> {
    let hours = |entry: RawEntry| (entry.ttl > 0).then_some(entry.ttl / 3600);
    client.raw().scan_with_ttl(..).map_ok(hours).try_collect().await.expect("scan")
}

/// Like `assert_eq!`, but prints only the first difference.
#[track_caller]
fn assert_same(found: &[Pair], expected: &[Pair]) {
    assert_eq!(found.iter().zip(expected).find(|(found, expected)| found != expected), None);
    assert_eq!(found.len(), expected.len());
}
