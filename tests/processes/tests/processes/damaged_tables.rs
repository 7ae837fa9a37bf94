//! A table file goes bad on the disk of the store that leads. Clients notice nothing, the replica is rebuilt from the others, and in the end the
//! file is gone.

#![expect(clippy::disallowed_methods, reason = "a client with default limits must be served")]

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use serde_json::Value;
use test_cluster::ctl::ctl;
use test_cluster::status::http_get;
use test_cluster::wait::wait_until;
use test_cluster::{Cluster, Options, TIMEOUT};
use tikv_client::{CheckLevel, RawClient, Transaction, TransactionClient, TransactionOptions};
use tokio::task::JoinHandle;

use crate::engine;

const BOUND: Duration = Duration::from_secs(60);
const SETTINGS: &str = "[raftstore]\nstore-heartbeat = \"500ms\"\nregion-heartbeat = \"500ms\"\n";
const KEYS: u32 = 2000;

fn key(number: u32) -> Vec<u8> {
    format!("{number:05}").into_bytes()
}

/// A kilobyte that cannot be compressed to much less, different for each key.
fn value(number: u32) -> Vec<u8> {
    let mut state = number.wrapping_mul(0x9E37_79B9) | 1;
    let mut next = || {
        state ^= state << 13;
        state ^= state >> 17;
        state ^= state << 5;
        state as u8
    };
    (0..1000).map(|_| next()).collect()
}

/// An official client of one of the two APIs, whose values lie in different column families.
enum Client {
    Raw(RawClient),
    Transactional(TransactionClient),
}

/// See [`Client`].
#[derive(Clone, Copy)]
enum Api {
    Raw,
    Transactional,
}

impl Client {
    async fn of(cluster: &Cluster, api: Api) -> Self {
        match api {
            Api::Raw => Self::Raw(cluster.raw_client_with_defaults().await),
            Api::Transactional => {
                Self::Transactional(TransactionClient::new(cluster.scheduler_addrs()).await.expect("connect"))
            }
        }
    }

    async fn put(&self, pairs: impl Iterator<Item = (Vec<u8>, Vec<u8>)> + Clone) {
        match self {
            Self::Raw(client) => client.batch_put(pairs).await.expect("put"),
            // This client gives a transaction up whose leader has changed.
            Self::Transactional(client) => while !commit(client, pairs.clone()).await {},
        }
    }

    async fn get(&self, key: Vec<u8>) -> Option<Vec<u8>> {
        match self {
            Self::Raw(client) => client.get(key).await.expect("get"),
            Self::Transactional(client) => begin(client).await.get(key).await.expect("get"),
        }
    }
}

async fn begin(client: &TransactionClient) -> Transaction {
    client.begin_with_options(TransactionOptions::new_optimistic().drop_check(CheckLevel::None)).await.expect("begin")
}

/// Whether the client has seen to it that these pairs are written.
async fn commit(client: &TransactionClient, pairs: impl Iterator<Item = (Vec<u8>, Vec<u8>)>) -> bool {
    let mut txn = begin(client).await;
    for (key, value) in pairs {
        txn.put(key, value).await.expect("put");
    }
    txn.commit().await.is_ok()
}

/// Damages the largest table in a folder, at this part of its length, and returns its path.
fn damage_table(folder: &Path, part: f64) -> PathBuf {
    let files = std::fs::read_dir(folder).expect("the engine's folder").flatten().map(|entry| entry.path());
    let tables = files.filter(|path| path.extension().is_some_and(|extension| extension == "sst"));
    let table = tables.max_by_key(|path| path.metadata().map_or(0, |metadata| metadata.len())).expect("a table");
    let mut bytes = std::fs::read(&table).expect("read a table");
    assert!(bytes.len() > KEYS as usize * 900, "the data is in it: {} bytes", bytes.len());
    let at = (bytes.len() as f64 * part) as usize;
    bytes[at..at + 64].iter_mut().for_each(|byte| *byte ^= 0x5a);
    std::fs::write(&table, bytes).expect("write a table");
    table
}

async fn status(cluster: &Cluster, store: usize) -> Result<Value, String> {
    serde_json::from_str(&http_get(cluster.status_addr(store), "/status").await?).map_err(|error| error.to_string())
}

/// The peer of a region on a store, by its status page.
async fn peer(cluster: &Cluster, store: usize, region: u64) -> Result<(u64, Value), String> {
    let status = status(cluster, store).await?;
    let regions = status["regions"].as_array().ok_or("no regions")?;
    let found = regions.iter().find(|known| known["id"] == region).ok_or("no peer of the region")?;
    Ok((found["peer_id"].as_u64().unwrap_or_default(), status))
}

/// Writes, or reads what was there before, until it is told to stop. The first error ends it.
async fn start_load(cluster: &Cluster, api: Api, stop: &Arc<AtomicBool>, writes: bool) -> JoinHandle<u32> {
    let (client, stop) = (Client::of(cluster, api).await, stop.clone());
    tokio::spawn(async move {
        let mut turn = 0;
        while !stop.load(Ordering::Relaxed) {
            let number = turn * 7 % KEYS;
            if writes {
                client.put([(key(KEYS + number), turn.to_string().into_bytes())].into_iter()).await;
            } else {
                let found = client.get(key(number)).await;
                assert!(found == Some(value(number)), "key {number}");
            }
            turn += 1;
        }
        turn
    })
}

/// Lets a table of the leader go bad under load, and waits until its replica is a new one.
async fn heal(cluster: &mut Cluster, api: Api, part: f64) -> (usize, PathBuf) {
    let client = Client::of(cluster, api).await;
    for first in (0..KEYS).step_by(100) {
        client.put((first..first + 100).map(|number| (key(number), value(number)))).await;
    }
    let sick = cluster.leader_store(&key(0)).await;
    let region = cluster.locate(&key(0)).await.region.id;
    let (old, report) = wait_until("the store's status", BOUND, || peer(cluster, sick, region)).await;
    // An orderly stop writes everything into tables.
    assert!(cluster.stop_store(sick).await.success());
    let table = damage_table(&cluster.data_dir(sick).join("kv"), part);
    cluster.start_store(sick);
    cluster.wait_serving(TIMEOUT).await;

    let stop = Arc::new(AtomicBool::new(false));
    let writer = start_load(cluster, api, &stop, true).await;
    let moved = ctl(cluster, &["region", "transfer-leader", &region.to_string(), &report["store_id"].to_string()]);
    // A compaction may meet the damage first, and a corrupted replica does not lead.
    assert!(moved.status.success() || has_noticed(cluster, sick), "{moved:?}");
    let load = [writer, start_load(cluster, api, &stop, false).await];
    wait_until("a new replica in place of the damaged one", BOUND, || async {
        assert!(load.iter().all(|task| !task.is_finished()), "a client has met an error");
        let (new, report) = peer(cluster, sick, region).await?;
        let regions = cluster.regions().await;
        let members = &regions.iter().find(|(known, _)| known.id == region).ok_or("no region")?.0.peers;
        let is_whole = members.len() == 3 && members.iter().all(|member| member.role == 0);
        match new != old && is_whole && report["damaged_regions"] == Value::Array(Vec::new()) {
            true => Ok(()),
            false => Err(format!("peer {new} after {old}, {members:?}, damaged: {}", report["damaged_regions"])),
        }
    })
    .await;
    stop.store(true, Ordering::Relaxed);
    for task in load {
        eprintln!("{} calls meanwhile", task.await.expect("a client meets no error"));
    }
    // Either a reader has met the damage first, or the engine itself, which stops the store and has it begin anew.
    assert!(has_noticed(cluster, sick), "{}", cluster.store_log(sick));
    (sick, table)
}

fn has_noticed(cluster: &Cluster, store: usize) -> bool {
    let log = cluster.store_log(store);
    ["replica is corrupted", "is lost on this store"].iter().any(|words| log.contains(words))
}

async fn stop_all_and_compare(cluster: &mut Cluster) {
    cluster.wait_equal_applied(BOUND).await;
    for store in 0..cluster.store_count() {
        assert!(cluster.stop_store(store).await.success(), "store {store}");
    }
    assert!(engine::assert_equal_data(cluster) >= 2 * KEYS as usize);
}

async fn cluster() -> Cluster {
    Cluster::start_with(Options::default().store_config(SETTINGS)).await
}

/// The engine comes upon the damaged file when it merges it with others, and each stop of the store leaves one more.
async fn wait_renewal(cluster: &mut Cluster, api: Api, sick: usize, table: &Path) {
    for round in 0..10 {
        if !table.exists() {
            break;
        }
        Client::of(cluster, api).await.put([(key(round), value(round))].into_iter()).await;
        cluster.wait_equal_applied(BOUND).await;
        // It may come upon the file just then.
        cluster.stop_store(sick).await;
        cluster.start_store(sick);
        cluster.wait_serving(TIMEOUT).await;
    }
    wait_until("the damaged table to be gone", BOUND, || async {
        if table.exists() { Err("it is there".to_owned()) } else { Ok(()) }
    })
    .await;
    cluster.wait_serving(TIMEOUT).await;
    assert!(cluster.store_log(sick).contains("rebuilt a column family"));
}

async fn is_healed(api: Api, part: f64) {
    let mut cluster = cluster().await;
    let (sick, table) = heal(&mut cluster, api, part).await;
    wait_renewal(&mut cluster, api, sick, &table).await;
    stop_all_and_compare(&mut cluster).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow: make test-all PARTS=processes"]
async fn a_leader_whose_table_is_damaged_is_rebuilt_while_clients_go_on() {
    is_healed(Api::Raw, 0.5).await;
}

/// They are in the column family that RocksDB itself cannot do without.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow: make test-all PARTS=processes"]
async fn long_values_of_transactions_are_rebuilt_like_others() {
    is_healed(Api::Transactional, 0.5).await;
}

/// RocksDB looks there to find the place of new tables: the new replica has to wait until the file is gone.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow: make test-all PARTS=processes"]
async fn a_table_that_is_damaged_where_it_begins_is_no_obstacle() {
    is_healed(Api::Raw, 0.001).await;
}
