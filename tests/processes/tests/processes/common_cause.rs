//! All stores have the same damage. Restoring the files loses nothing, and without them the applied state continues.

use std::fs;
use std::path::{Path, PathBuf};
use std::time::Duration;

use test_cluster::ctl::{ctl, run};
use test_cluster::wait::wait_until;
use test_cluster::{Cluster, Options};

use crate::bad_start::folder;
use crate::scheduler_state::copy_folder;

const BOUND: Duration = Duration::from_secs(90);
const SETTINGS: &str = "[raftstore]\nstore-heartbeat = \"500ms\"\nregion-heartbeat = \"500ms\"\n";
const WAITING: &str = "waiting for a quorum before repairing the store";
const VALUE: &str = "Zq7-kept-Xw3";

/// A stopped cluster whose data is in SST files.
async fn cluster() -> Cluster {
    let mut cluster = Cluster::start_with(Options::default().store_config(SETTINGS)).await;
    run(&cluster, &["raw", "put", "a", VALUE]);
    cluster.wait_equal_applied(BOUND).await;
    stop_all(&mut cluster).await;
    cluster
}

async fn stop_all(cluster: &mut Cluster) {
    for store in 0..3 {
        assert!(cluster.stop_store(store).await.success(), "{}", cluster.store_log(store));
    }
}

fn files(engine: &Path, pattern: &str) -> impl Iterator<Item = PathBuf> {
    let files = fs::read_dir(engine).expect("an engine").flatten();
    files.filter(move |file| file.file_name().to_string_lossy().contains(pattern)).map(|file| file.path())
}

/// Removes the newest such file of each Raft engine. Returns the files and their contents.
fn remove_from_logs(cluster: &Cluster, pattern: &str) -> [(PathBuf, Vec<u8>); 3] {
    [0, 1, 2].map(|store| {
        let file = files(&cluster.data_dir(store).join("raft"), pattern).max().expect("a file");
        let contents = fs::read(&file).expect("read a file");
        fs::remove_file(&file).expect("remove a file");
        (file, contents)
    })
}

/// Starts the stores, which must wait and say so.
async fn start_damaged(cluster: &mut Cluster) {
    (0..3).for_each(|store| cluster.start_store(store));
    wait_until("health to name the waiting stores", BOUND, || async {
        let health = String::from_utf8_lossy(&ctl(cluster, &["--json", "health"]).stdout).into_owned();
        let is_named = health.matches("It changes and serves nothing").count() == 3
            && health.contains("region-corrupted")
            && !health.contains("store remove")
            && (0..3).all(|store| cluster.store_log(store).contains(WAITING));
        if is_named { Ok(()) } else { Err(health + &cluster.store_log(0)) }
    })
    .await;
}

async fn wait_value(cluster: &Cluster, key: &str) {
    wait_until("the value to be served", BOUND, || async {
        let got = ctl(cluster, &["raw", "get", key]);
        if got.stdout.starts_with(VALUE.as_bytes()) { Ok(()) } else { Err(format!("{got:?}{}", cluster.store_log(0))) }
    })
    .await;
}

async fn restore(cluster: &mut Cluster, files: [(PathBuf, Vec<u8>); 3]) {
    stop_all(cluster).await;
    files.into_iter().for_each(|(file, contents)| fs::write(file, contents).expect("restore a file"));
    (0..3).for_each(|store| cluster.start_store(store));
    wait_value(cluster, "a").await;
}

async fn accept_loss(cluster: &mut Cluster, key: &str) {
    for store in 0..3 {
        fs::write(cluster.data_dir(store).join("ACCEPT_LOSS"), "").expect("accept the loss");
        cluster.start_store(store);
    }
    wait_value(cluster, key).await;
    run(cluster, &["scheduler", "set", "repair", "on"]);
    wait_until("three voters in each region", BOUND, || async {
        let regions = cluster.regions().await;
        let is_whole = regions.iter().all(|(it, _)| it.peers.iter().filter(|peer| peer.role == 0).count() == 3);
        if is_whole { Ok(()) } else { Err(format!("{regions:?}")) }
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow: make test-all PARTS=processes"]
async fn restoring_a_missing_raft_file_is_enough() {
    for pattern in [".sst", "MANIFEST"] {
        let mut cluster = cluster().await;
        let removed = remove_from_logs(&cluster, pattern);
        start_damaged(&mut cluster).await;
        restore(&mut cluster, removed).await;
        assert!((0..3).all(|store| !cluster.data_dir(store).join("raft.damaged-1").exists()));
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow: make test-all PARTS=processes"]
async fn restoring_a_corrupted_sst_file_is_enough() {
    let mut cluster = cluster().await;
    let intact = [0, 1, 2].map(|store| {
        let engine = cluster.data_dir(store).join("kv");
        let mut tables = files(&engine, ".sst").map(|file| (file.clone(), fs::read(file).expect("read a table")));
        let has_value = |contents: &[u8]| contents.windows(VALUE.len()).any(|it| it == VALUE.as_bytes());
        let (file, contents) = tables.find(|(_, contents)| has_value(contents)).expect("the value's table");
        fs::write(&file, vec![0x5a; contents.len()]).expect("corrupt a table");
        (file, contents)
    });
    (0..3).for_each(|store| cluster.start_store(store));
    wait_until("the stores to run without the region", BOUND, || async {
        let health = String::from_utf8_lossy(&ctl(&cluster, &["--json", "health"]).stdout).into_owned();
        if health.matches("replica-corrupted").count() == 3 { Ok(()) } else { Err(health) }
    })
    .await;
    assert!(intact.iter().all(|(file, _)| !file.exists()), "the column family is rebuilt");
    restore(&mut cluster, intact).await;
    cluster.wait_serving(BOUND).await;
    assert!((0..3).all(|store| !cluster.data_dir(store).join("kv.damaged-1").exists()));
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow: make test-all PARTS=processes"]
async fn the_last_store_continues_without_its_log_once_the_others_are_removed() {
    let mut cluster = cluster().await;
    remove_from_logs(&cluster, ".sst");
    start_damaged(&mut cluster).await;
    for peer in &cluster.regions().await[0].0.peers[1..] {
        wait_until("the store to be removed", BOUND, || async {
            let done = ctl(&cluster, &["store", "remove", &peer.store_id.to_string(), "--force", "--accept-loss"]);
            if done.status.success() { Ok(()) } else { Err(format!("{done:?}")) }
        })
        .await;
    }
    wait_value(&cluster, "a").await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow: make test-all PARTS=processes"]
async fn with_consent_the_highest_applied_state_continues() {
    let mut cluster = cluster().await;
    (1..3).for_each(|store| cluster.start_store(store));
    wait_value(&cluster, "a").await;
    run(&cluster, &["raw", "put", "b", VALUE]);
    (1..3).for_each(|store| cluster.kill_store(store));
    remove_from_logs(&cluster, "CURRENT");
    accept_loss(&mut cluster, "b").await;
}

/// As in an archive of a running cluster, the parts have different ages: the log, both engines, or all is older.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow: make test-all PARTS=processes"]
async fn with_consent_a_copy_of_a_running_cluster_continues() {
    let (mut cluster, copies) = (cluster().await, folder());
    let parts = [(0, "raft"), (1, "raft"), (1, "kv"), (2, "")]
        .map(|(store, part)| (cluster.data_dir(store).join(part), copies.path().join(format!("{store}{part}"))));
    parts.iter().for_each(|(part, copy)| copy_folder(part, copy));
    (0..3).for_each(|store| cluster.start_store(store));
    wait_value(&cluster, "a").await;
    run(&cluster, &["region", "split", "b"]);
    run(&cluster, &["raw", "put", "b", VALUE]);
    cluster.wait_equal_applied(BOUND).await;
    stop_all(&mut cluster).await;
    for (part, copy) in &parts {
        fs::remove_dir_all(part).expect("remove the newer files");
        copy_folder(copy, part);
    }
    accept_loss(&mut cluster, "b").await;
    wait_value(&cluster, "a").await;
}
