//! Tests of whole operations, against an in-memory cluster and an in-memory destination that injects faults.

mod concurrency;
mod destinations;
mod encryption;
mod fixture;
mod job;
mod memory_bucket;
mod memory_cluster;
mod memory_files;
mod refusals;
mod restorable;
mod resume;
mod retention;
mod round_trip;
mod s3;
mod s3_failures;
mod s3_listings;
mod s3_quirks;
mod s3_retries;
mod series;
mod targets;
mod year;

use std::sync::{Arc, Mutex};

use bytes::Bytes;

use self::memory_cluster::MemoryCluster;
use self::memory_files::MemoryFiles;
use crate::work::Sizes;
use crate::*;

const TXN: Dataset = Dataset { kind: Kind::Transactional, keyspace: None };
const RAW: Dataset = Dataset { kind: Kind::Raw, keyspace: None };
const ETCD: Dataset = Dataset { kind: Kind::Etcd, keyspace: None };
const SHOP: u32 = 7;
const SHOP_TXN: Dataset = Dataset { kind: Kind::Transactional, keyspace: Some(SHOP) };

/// Sizes at which a few dozen keys make several files, checkpoints and regions.
fn small() -> Work {
    Work { sizes: Sizes { file: 200, checkpoint: 150, region: 1000 }, ..Work::default() }
}

fn full() -> BackupOptions {
    BackupOptions { work: small(), ..Default::default() }
}

fn incremental() -> BackupOptions {
    BackupOptions { incremental: true, ..full() }
}

fn everything() -> RestoreOptions {
    RestoreOptions { work: small(), ..Default::default() }
}

fn range(start: &'static str, end: &'static str) -> KeyRange {
    KeyRange { start: start.into(), end: end.into() }
}

/// A cluster with data of every kind. The fixture was taken from it, so it must not change.
fn sample() -> MemoryCluster {
    let cluster = MemoryCluster::new(1);
    cluster.add_keyspace(SHOP, "shop", State::Enabled);
    cluster.add_keyspace(9, "old", State::Archived);
    for index in 0..30 {
        cluster.put(TXN, format!("key{index:02}"), format!("value {index}"), 0);
    }
    cluster.put(RAW, "", "", 0);
    cluster.put(RAW, &b"\xff\0"[..], vec![0; 1000], 0);
    cluster.put(RAW, "session", "open", memory_cluster::START + 60);
    cluster.put(ETCD, "/app/config", "on", 0);
    cluster.put(SHOP_TXN, "cart", "3 apples", 0);
    cluster.state().boundaries = vec!["key10".into(), "key2".into()];
    cluster
}

/// The changes of the fixture's incremental backup.
fn change(cluster: &MemoryCluster) {
    cluster.put(TXN, "key05", "changed", 0);
    cluster.put(TXN, "key99", "new", 0);
    cluster.delete(TXN, "key17");
    cluster.delete(RAW, &b"\xff\0"[..]);
    cluster.put(RAW, "session", "open", memory_cluster::START + 90);
}

/// Restores the newest backup into a new cluster.
async fn restored(destination: &Destination) -> MemoryCluster {
    let target = MemoryCluster::new(2);
    restore(&target, destination, &everything()).await.unwrap();
    target
}

#[track_caller]
fn assert_fails<T: std::fmt::Debug>(result: Result<T>, words: &str) {
    let text = result.expect_err(words).to_string();
    assert!(text.contains(words), "expected {words:?} in: {text}");
}

/// Collects notes.
#[derive(Default)]
struct Notes(Mutex<String>);

impl Notes {
    fn of(work: &mut Work) -> Arc<Self> {
        let notes = Arc::new(Self::default());
        work.observer = notes.clone();
        notes
    }

    #[track_caller]
    fn assert_has(&self, words: &str) {
        let notes = self.0.lock().unwrap();
        assert!(notes.contains(words), "expected {words:?} in: {notes}");
    }
}

impl Observer for Notes {
    fn note(&self, text: &str) {
        self.0.lock().unwrap().extend([text, "\n"]);
    }
}
