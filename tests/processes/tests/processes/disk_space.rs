//! Expired and deleted data leaves the disks, without further writes.

use std::hash::{BuildHasher, RandomState};
use std::time::Duration;

use test_cluster::ctl::{create_keyspace, run};
use test_cluster::wait::wait_until;
use test_cluster::{Cluster, Options};
use tikv_client::RawClient;

const BOUND: Duration = Duration::from_secs(90);
const MIB: u64 = 1 << 20;
const CONFIG: &str = "[storage]\nwrite-buffer = \"1MiB\"\n[gc]\ninterval = \"1s\"\n\
    [raftstore]\nsplit-check-interval = \"500ms\"\nlog-gc-interval = \"200ms\"\n";

/// Writes 24 MiB that do not compress.
pub async fn fill(client: &RawClient, ttl: u64) {
    let random = RandomState::new();
    let value: Vec<u8> = (0..8192).flat_map(|n| random.hash_one(n).to_le_bytes()).collect();
    for number in 0..384 {
        client.put_with_ttl(format!("k{number:03}"), value.clone(), ttl).await.expect("put");
    }
}

/// The most bytes that a store has in the SST files of both engines and the WAL of its data. The Raft engine recycles
/// a fixed number of WAL files.
pub fn disk_use(cluster: &Cluster) -> u64 {
    let of_store = |number| {
        let files = [("kv", "sst"), ("kv", "log"), ("raft", "sst")].into_iter().flat_map(|(engine, extension)| {
            let entries = std::fs::read_dir(cluster.data_dir(number).join(engine)).expect("list a directory").flatten();
            entries.filter(move |entry| entry.path().extension().is_some_and(|found| found == extension))
        });
        files.filter_map(|file| file.metadata().ok()).map(|file| file.len()).sum::<u64>()
    };
    (0..cluster.store_count()).map(of_store).max().expect("a store")
}

pub async fn wait_until_empty(cluster: &Cluster) {
    wait_until("the space to return", BOUND, || async {
        let used = disk_use(cluster);
        (used < MIB).then_some(()).ok_or_else(|| format!("{used} bytes are in use"))
    })
    .await;
    println!("{} bytes are in use", disk_use(cluster));
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow: make test-all PARTS=processes"]
async fn expired_and_deleted_data_frees_its_space() {
    let mut cluster = Cluster::start_with(Options::default().store_config(CONFIG)).await;
    create_keyspace(&cluster, "cache").await;
    let client = cluster.raw_client().await;
    run(&cluster, &["--keyspace", "cache", "raw", "put", "kept", "value"]);
    run(&cluster, &["--keyspace", "cache", "raw", "put", "expiring", "value", "--ttl", "1"]);

    fill(&client, 3).await;
    wait_until_empty(&cluster).await;
    wait_until("the keys of both APIs to be deleted", BOUND, || async {
        let mut expired = 0;
        for store in 0..cluster.store_count() {
            expired += cluster.counter(store, "raw_expired").await;
        }
        (expired >= 385).then_some(()).ok_or_else(|| format!("{expired} keys"))
    })
    .await;

    fill(&client, 0).await;
    assert!(disk_use(&cluster) > 20 * MIB);
    client.delete_range("k".to_owned().."l".to_owned()).await.expect("delete a range");
    wait_until_empty(&cluster).await;
    assert_eq!(run(&cluster, &["--keyspace", "cache", "raw", "get", "kept"]).trim(), "value");
    cluster.assert_running();
}
