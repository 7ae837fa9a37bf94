//! The Raft log of a store goes bad on its disk. The store has forgotten what it has promised, so all its replicas are rebuilt from the others, and
//! clients notice nothing.

#![expect(clippy::disallowed_methods, reason = "a client with default limits must be served")]

use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime};

use test_cluster::ctl::{run, run_json};
use test_cluster::process::server_binary;
use test_cluster::wait::wait_until;
use test_cluster::{Cluster, Options, TIMEOUT};
use tikv_client::RawClient;

use crate::bad_start::{folder, run_to_end};
use crate::engine;

const BOUND: Duration = Duration::from_secs(60);
/// A round of space reclamation would flush the WAL that the test damages.
const SETTINGS: &str = "[raftstore]\nstore-heartbeat = \"500ms\"\nregion-heartbeat = \"500ms\"\n\
    [gc]\ninterval = \"60m\"\n";
const WRITES: u32 = 1500;

/// What goes bad.
#[derive(Clone, Copy, Debug, PartialEq)]
enum Damage {
    /// Some bytes of the engine's log, written a while ago.
    Log,
    /// The end of a table, without which none of it can be read.
    Table,
    /// A table is gone.
    MissingTable,
}

fn key(number: u32) -> Vec<u8> {
    format!("{number:05}").into_bytes()
}

/// The file with this ending in the folder of the raft engine that was written last, or is the largest.
fn file(folder: &Path, ending: &str, newest: bool) -> PathBuf {
    let files = std::fs::read_dir(folder).expect("the raft engine").flatten().map(|entry| entry.path());
    let files = files.filter(|path| path.extension().is_some_and(|extension| extension == ending));
    let rank = |path: &PathBuf| {
        let metadata = path.metadata().expect("a file");
        let written = if newest { metadata.modified().expect("a time") } else { SystemTime::UNIX_EPOCH };
        (written, metadata.len())
    };
    files.max_by_key(rank).expect("a file of the raft engine")
}

fn damage(data: &Path, what: Damage) {
    let folder = data.join("raft");
    let (file, from_end) = match what {
        Damage::Log => (file(&folder, "log", true), false),
        Damage::Table => (file(&folder, "sst", false), true),
        Damage::MissingTable => return std::fs::remove_file(file(&folder, "sst", false)).expect("remove a table"),
    };
    let mut bytes = std::fs::read(&file).expect("read a file");
    let at = if from_end { bytes.len() - 64 } else { 100_000 };
    bytes[at..at + 64].iter_mut().for_each(|byte| *byte ^= 0x5a);
    std::fs::write(&file, bytes).expect("write a file");
}

async fn write(client: &RawClient, round: u32) {
    for number in 0..WRITES {
        let value = format!("{round}-{number}").repeat(40).into_bytes();
        client.put(key(number), value).await.expect("a client meets no error");
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow: make test-all PARTS=processes"]
async fn a_store_whose_raft_log_is_damaged_is_filled_again_by_itself() {
    let mut cluster = Cluster::start_with(Options::default().store_config(SETTINGS)).await;
    run(&cluster, &["region", "split", "00700"]);
    let client = cluster.raw_client_with_defaults().await;
    for (round, what) in [Damage::Log, Damage::Table, Damage::MissingTable].into_iter().enumerate() {
        write(&client, round as u32).await;
        let sick = cluster.leader_store(&key(0)).await;
        if what == Damage::Log {
            cluster.kill_store(sick);
        } else {
            // An orderly stop writes everything into tables.
            assert!(cluster.stop_store(sick).await.success());
        }
        damage(cluster.data_dir(sick), what);
        cluster.start_store(sick);
        wait_until(&format!("the replicas to be replaced after damage of a {what:?}"), BOUND, || async {
            let log = cluster.store_log(sick);
            let given_up = log.contains("the Raft log is corrupted, starting a new log");
            let regions = cluster.regions().await;
            let is_whole = |region: &proto::metapb::Region| {
                region.peers.len() == 3 && region.peers.iter().all(|peer| peer.role == 0)
            };
            let listed = run_json(&cluster, &["store", "list"]);
            let stores = listed.as_array().expect("a list");
            let healthy = stores.iter().all(|store| store["damaged_regions"] == serde_json::json!([]));
            match given_up && healthy && regions.iter().all(|(region, _)| is_whole(region)) {
                true => Ok(()),
                false => Err(format!("given up: {given_up}\n{listed}{regions:?}")),
            }
        })
        .await;
        write(&client, round as u32 + 10).await;
        assert!(cluster.data_dir(sick).join("raft.damaged-1").is_dir(), "the old log is still there");
    }
    cluster.wait_serving(TIMEOUT).await;
    cluster.wait_equal_applied(BOUND).await;
    for store in 0..cluster.store_count() {
        assert!(cluster.stop_store(store).await.success(), "store {store}");
    }
    assert!(engine::assert_equal_data(&cluster) >= 2 * WRITES as usize);
}

/// Inverts a byte of the WAL record that holds `value`. Returns the file.
fn flip(engine: &Path, value: &[u8]) -> PathBuf {
    let wal = file(engine, "log", true);
    let mut bytes = std::fs::read(&wal).expect("read the WAL");
    let at = bytes.windows(value.len()).position(|found| found == value).expect("the value is in the WAL");
    bytes[at] ^= 0xFF;
    std::fs::write(&wal, bytes).expect("write the WAL");
    wal
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow: make test-all PARTS=processes"]
async fn a_sole_copy_keeps_its_corrupted_wal_until_the_loss_is_accepted() {
    let scheduler_args = vec!["--max-replicas=1".to_owned()];
    let mut cluster =
        Cluster::start_with(Options::default().stores(1).scheduler_args(scheduler_args).store_config(SETTINGS)).await;
    let (data, args) = (cluster.data_dir(0).to_owned(), cluster.store_args(0));
    let args: Vec<&str> = args.iter().map(String::as_str).collect();
    for (engine, consent) in [("raft", data.join("ACCEPT_LOSS")), ("kv", data.join("kv/ACCEPT_LOSS"))] {
        let client = cluster.raw_client_with_defaults().await;
        client.put(key(0), engine).await.expect("put");
        client.put(key(1), "to be flipped").await.expect("put");
        // A split syncs the KV engine.
        run(&cluster, &["region", "split", engine]);
        cluster.kill_store(0);
        let wal = flip(&data.join(engine), b"to be flipped");
        let kept = std::fs::read(&wal).expect("read the WAL");
        for _ in 0..2 {
            let named = [&wal, &consent].map(|path| path.to_str().expect("a path in UTF-8"));
            run_to_end(server_binary(), &args, &folder()).await.assert(1, &named);
        }
        assert!(std::fs::read(&wal).expect("the WAL is kept") == kept);
        std::fs::write(&consent, "").expect("accept the loss");
        cluster.start_store(0);
        cluster.wait_serving(TIMEOUT).await;
        assert_eq!(cluster.raw_client_with_defaults().await.get(key(0)).await.expect("get"), Some(engine.into()));
        assert!(!consent.exists(), "it does not cover the next corruption");
    }
}
