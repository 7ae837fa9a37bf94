//! Data directories written by a release open with today's programs, hold exactly what was written, and accept writes.
//! Its backups can be restored.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::process::Command;

use bytes::Bytes;
use client::{Client, Mode, Pair};
use futures_util::TryStreamExt;
use proto::etcdserverpb::{RangeRequest, kv_client::KvClient};
use serde::Deserialize;
use storage::hex::hex;
use test_cluster::ctl::run_json;
use test_cluster::process::command;
use test_cluster::wait::wait_until;
use test_cluster::{Cluster, Options, TIMEOUT, status};

use super::{read, record};

type Pairs = BTreeMap<String, String>;

/// `expected.json`. A release leaves out what it did not have.
#[derive(Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
struct Expected {
    raw: Pairs,
    txn: Pairs,
    /// Raw keys with a TTL.
    expiring: Option<Vec<String>>,
    gc: Option<Gc>,
    /// Keys that are still locked.
    locks: Vec<String>,
    history: Option<History>,
    /// The data of each keyspace, by its name.
    keyspaces: BTreeMap<String, Keyspace>,
    etcd: Pairs,
    etcd_revision: Option<i64>,
    /// Start keys of the regions, in hexadecimal.
    region_starts: Option<Vec<String>>,
    /// The newest timestamp that the release allocated.
    newest: u64,
    /// The data was restored from a backup, which adds receipts to the etcd keys.
    #[serde(skip)]
    is_restored: bool,
}

#[derive(Deserialize)]
struct Keyspace {
    raw: Pairs,
    txn: Pairs,
}

/// The GC state of the data outside all keyspaces.
#[derive(Debug, Deserialize, PartialEq)]
struct Gc {
    safe_point: u64,
    barriers: BTreeSet<String>,
}

/// The transactional data at an earlier timestamp.
#[derive(Deserialize)]
struct History {
    timestamp: u64,
    txn: Pairs,
}

#[tokio::test(flavor = "multi_thread")]
async fn data_of_97be2a8_opens() {
    opens("97be2a8").await;
}

/// Idles for 30 s: the stores were killed and come back on other ports, so the scheduler first rules out that they are copies.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow: make test-all PARTS=ci"]
async fn data_of_a417eff_opens() {
    opens("a417eff").await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow: make test-all PARTS=processes"]
async fn data_of_format_2_opens() {
    opens("format-2").await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow: make test-all PARTS=processes"]
async fn data_of_format_3_opens() {
    opens("format-3").await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow: make test-all PARTS=processes"]
async fn data_of_format_4_opens() {
    opens("format-4").await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow: make test-all PARTS=processes"]
async fn data_of_format_5_opens() {
    opens("format-5").await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow: make test-all PARTS=processes"]
async fn data_of_format_6_opens() {
    opens("format-6").await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow: make test-all PARTS=processes"]
async fn data_of_format_7_opens() {
    opens("format-7").await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow: make test-all PARTS=processes"]
async fn data_of_format_8_opens() {
    opens("format-8").await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow: make test-all PARTS=processes"]
async fn data_of_aacd2bc2_opens() {
    opens("aacd2bc2").await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow: make test-all PARTS=processes"]
async fn data_of_a00e504a_opens() {
    opens("a00e504a").await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow: make test-all PARTS=processes"]
async fn data_of_e74a79e8_opens() {
    opens("e74a79e8").await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow: make test-all PARTS=ci"]
async fn data_of_0ee7bfd4_opens() {
    opens("0ee7bfd4").await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow: make test-all PARTS=processes"]
async fn each_backup_of_aacd2bc2_restores() {
    restores("aacd2bc2", &["chain"]).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow: make test-all PARTS=processes"]
async fn each_backup_of_a00e504a_restores() {
    restores("a00e504a", &["chain"]).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow: make test-all PARTS=processes"]
async fn each_backup_of_a00e504a_restores_with_its_key() {
    restores("a00e504a", &["encrypted", "--key-file", "backup.key"]).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow: make test-all PARTS=processes"]
async fn each_backup_of_e74a79e8_restores() {
    restores("e74a79e8", &["chain"]).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow: make test-all PARTS=processes"]
async fn each_backup_of_e74a79e8_restores_with_its_key() {
    restores("e74a79e8", &["encrypted", "--key-file", "backup.key"]).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow: make test-all PARTS=processes"]
async fn each_backup_of_0ee7bfd4_restores() {
    restores("0ee7bfd4", &["chain"]).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow: make test-all PARTS=processes"]
async fn each_backup_of_0ee7bfd4_restores_with_its_key() {
    restores("0ee7bfd4", &["encrypted", "--key-file", "backup.key"]).await;
}

/// Restores each backup of the chain that the arguments in `source` select from the release's archive.
async fn restores(release: &str, source: &[&str]) {
    let directory = tempfile::tempdir().expect("a directory");
    extract(&record(release).join("backup.tar.xz"), directory.path());
    let chain: [Expected; 3] = serde_json::from_str(&read(&directory.path().join("expected.json"))).expect("JSON");
    let tinykv = |arguments: &[&str]| {
        let output = command("tinykv").args(arguments).args(source).current_dir(directory.path()).output();
        let output = output.expect("run tinykv");
        assert!(output.status.success(), "{arguments:?}: {}", String::from_utf8_lossy(&output.stderr));
    };
    tinykv(&["backup", "--verify"]);
    for (number, expected) in ["1", "2", "3"].into_iter().zip(chain) {
        let cluster = Cluster::start().await;
        tinykv(&["--scheduler", cluster.scheduler_addr(), "restore", "--backup", number]);
        compare(&cluster, &cluster.client().await, &Expected { is_restored: true, ..expected }).await;
        for (keyspace, property) in [("shop", "keyspace_level"), ("old", "disabled")] {
            let shown = run_json(&cluster, &["keyspace", "show", keyspace]).to_string();
            assert!(shown.to_lowercase().contains(property), "{shown}");
        }
    }
}

async fn opens(release: &str) {
    // Garbage collection would resolve the old locks and remove the old versions before the test sees them.
    let store_config = "[gc]\nkeep = \"0s\"\n";
    let mut cluster = Cluster::prepare(Options::default().store_config(store_config));
    let mut expected = unpack(release, &cluster);
    start(&mut cluster).await;

    let locks = run_json(&cluster, &["txn", "lock", "list"]);
    let locked: Vec<_> = locks.as_array().expect("a list").iter().map(|lock| lock["key"].clone()).collect();
    assert_eq!(locked, expected.locks, "locked keys");
    let client = cluster.client().await;
    compare(&cluster, &client, &expected).await;

    client.raw().put("r-new", "raw").await.expect("raw put");
    client.transactions().transact(Mode::OPTIMISTIC, |txn| Box::pin(txn.put("t-new", "txn"))).await.expect("commit");
    expected.raw.insert("r-new".to_owned(), "raw".to_owned());
    expected.txn.insert("t-new".to_owned(), "txn".to_owned());

    // A migration must survive a crash, and must not run twice.
    cluster.kill_scheduler();
    (0..cluster.store_count()).for_each(|store| cluster.kill_store(store));
    start(&mut cluster).await;
    compare(&cluster, &cluster.client().await, &expected).await;
}

fn extract(archive: &Path, directory: &Path) {
    let mut tar = Command::new("tar");
    tar.args(["--strip-components=1", "--no-same-owner", "-xJf"]).arg(archive).arg("-C").arg(directory);
    assert!(tar.status().expect("run tar").success(), "cannot unpack {}", archive.display());
}

fn unpack(release: &str, cluster: &Cluster) -> Expected {
    let directory = cluster.folder();
    extract(&record(release).join("data.tar.xz"), directory);
    std::fs::rename(directory.join("scheduler-0"), directory.join("scheduler")).expect("the scheduler's directory");
    let expected: Expected = serde_json::from_str(&read(&directory.join("expected.json"))).expect("expected.json");
    assert!(!expected.raw.is_empty() && expected.newest > 0, "expected.json lists no data");
    expected
}

async fn start(cluster: &mut Cluster) {
    cluster.start_scheduler().await;
    (0..cluster.store_count()).for_each(|store| cluster.start_store(store));
    cluster.wait_serving(TIMEOUT).await;
}

async fn compare(cluster: &Cluster, client: &Client, expected: &Expected) {
    assert_eq!(as_text(client.raw().scan(..).try_collect().await.expect("raw scan")), expected.raw, "raw data");
    if let Some(expiring) = &expected.expiring {
        let entries: Vec<_> = client.raw().scan_with_ttl(..).try_collect().await.expect("raw scan");
        let keys: Vec<_> = entries.into_iter().filter(|entry| entry.ttl > 0).map(|entry| entry.key).collect();
        assert_eq!(&keys, expiring, "keys with a TTL");
    }
    if let Some(gc) = &expected.gc {
        let state = client.maintenance().gc_state().await.expect("the GC state");
        let barriers = state.gc_barriers.into_iter().map(|barrier| barrier.barrier_id).collect();
        assert_eq!(&Gc { safe_point: state.gc_safe_point, barriers }, gc);
    }

    let snapshot = client.transactions().snapshot().await.expect("a timestamp");
    assert!(snapshot.ts() > expected.newest, "timestamps must not go back");
    assert_eq!(as_text(snapshot.scan(..).try_collect().await.expect("scan")), expected.txn, "transactional data");
    if let Some(History { timestamp, txn }) = &expected.history {
        let old = client.transactions().snapshot_at(*timestamp).scan(..).try_collect().await.expect("scan");
        assert_eq!(&as_text(old), txn, "old versions");
    }

    for (name, Keyspace { raw, txn }) in &expected.keyspaces {
        let client = client.in_keyspace(name).await.expect("load the keyspace");
        assert_eq!(&as_text(client.raw().scan(..).try_collect().await.expect("raw scan")), raw, "raw data of {name}");
        let snapshot = client.transactions().snapshot().await.expect("a timestamp");
        assert_eq!(&as_text(snapshot.scan(..).try_collect().await.expect("scan")), txn, "transactions of {name}");
    }

    let mut etcd = KvClient::connect(format!("http://{}", cluster.scheduler_addr())).await.expect("connect");
    let all =
        RangeRequest { key: Bytes::from_static(b"\0"), range_end: Bytes::from_static(b"\0"), ..Default::default() };
    let mut response = etcd.range(all).await.expect("etcd range").into_inner();
    if expected.is_restored {
        response.kvs.retain(|kv| !kv.key.starts_with(proto::RESTORE_RECEIPT_PREFIX.as_bytes()));
    }
    assert_eq!(as_text(response.kvs.into_iter().map(|kv| (kv.key, kv.value)).collect()), expected.etcd, "etcd keys");
    if let Some(revision) = expected.etcd_revision {
        assert_eq!(response.header.expect("a header").revision, revision, "etcd revision");
    }

    let regions = cluster.regions().await;
    if let Some(starts) = &expected.region_starts {
        assert_eq!(&regions.iter().map(|(region, _)| hex(&region.start_key)).collect::<Vec<_>>(), starts, "regions");
    }
    // The reads above went to leaders; the followers must have opened their replicas too.
    wait_until("every store to apply the same entries in every region", TIMEOUT, || async {
        let mut stores = Vec::new();
        for store in 0..cluster.store_count() {
            stores.push(status::positions(cluster.status_addr(store)).await?);
        }
        let agree = stores.iter().all(|positions| positions.len() == regions.len() && *positions == stores[0]);
        if agree { Ok(()) } else { Err(format!("{stores:?}")) }
    })
    .await;
}

fn as_text(pairs: Vec<Pair>) -> Pairs {
    let text = |bytes: Bytes| String::from_utf8(bytes.to_vec()).expect("the fixtures hold text");
    pairs.into_iter().map(|(key, value)| (text(key), text(value))).collect()
}
