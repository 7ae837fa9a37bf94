//! A transactional range deletion removes the versions that a backup or an export is reading.

use std::collections::BTreeMap;
use std::io::Read;
use std::process::{Command, Stdio};

use client::{KeyRange, RangeDeletionAnnouncer};
use futures_util::future::join_all;
use proto::etcdserverpb::PutRequest;
use proto::etcdserverpb::kv_client::KvClient;

use super::*;

fn only(number: usize) -> KeyRange {
    KeyRange { start: key(number), end: key(number + 1) }
}

async fn destroy(client: &Client, number: usize) {
    client.maintenance().destroy_range(only(number)).await.expect("delete the range");
}

async fn is_torn(client: &Client, number: usize, ts: u64) -> bool {
    client.has_range_deletion_in(only(number), ts).await.expect("ask")
}

#[tokio::test(flavor = "multi_thread")]
async fn only_a_deletion_of_its_versions_tears_a_snapshot() {
    let cluster = cluster_of(1).await;
    let v1 = cluster.client().await;
    v1.scheduler().create_keyspace("shop", BTreeMap::new(), None).await.expect("create a keyspace");
    for client in [&v1.in_keyspace("shop").await.expect("open it"), &v1] {
        load(client, pairs(0..3, "old", 10)).await;
        let ts = now(client).await;
        destroy(client, 5).await;
        load(client, pairs(5..6, "new", 10)).await;
        destroy(client, 5).await;
        assert!(!client.has_range_deletion_since(ts).await.expect("ask"));
        destroy(client, 1).await;
        assert_eq!(join_all((0..3).map(|number| is_torn(client, number, ts))).await, [false, true, false]);
        assert!(!is_torn(client, 1, now(client).await).await, "the announcement ends with the deletion");
        assert_eq!(transactional(client).await.len(), 2);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn concurrent_stores_lose_no_announcement() {
    let cluster = cluster_of(1).await;
    let client = &cluster.client().await;
    let (stores, ts) = (&[(); 3].map(|()| RangeDeletionAnnouncer::new(client.clone())), now(client).await);
    let delete =
        |number: usize| stores[number % 3].run_in(None, only(number), 0, is_torn(client, number, ts), |_| true);
    for was_announced in join_all((0..30).map(delete)).await {
        assert!(was_announced.expect("announce"));
    }
    assert_eq!(join_all((0..30).map(|number| is_torn(client, number, ts))).await, [true; 30]);

    // The next leader may still apply a deletion whose outcome is unknown.
    let ended = stores[0].run_in(None, only(40), 0, now(client), |_| false).await.expect("announce");
    assert!(is_torn(client, 40, ended + storage::mvcc::timestamp(3000, 0)).await);
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow: make test-all PARTS=ci"]
async fn without_space_for_its_range_a_deletion_counts_for_the_whole_keyspace() {
    let cluster = cluster_of(1).await;
    let client = cluster.client().await;
    let endpoint = tonic::transport::Endpoint::from_shared(format!("http://{}", cluster.scheduler_addr()));
    let mut etcd = KvClient::new(endpoint.expect("an address").connect().await.expect("connect"));
    let (mut id, mut len) = (0, 1 << 20);
    while len > 0 {
        let key = format!("{}ranges/{id}", proto::RANGE_DELETION_PREFIX);
        match etcd.put(PutRequest { key: key.into(), value: vec![0; len].into(), ..Default::default() }).await {
            Ok(_) => id += 1,
            Err(status) if status.code() == tonic::Code::ResourceExhausted => len /= 2,
            Err(error) => panic!("{error}"),
        }
        assert!(id < 50, "the ranges have no quota of their own");
    }
    load(&client, pairs(0..2, "old", 10)).await;
    let ts = now(&client).await;
    destroy(&client, 0).await;
    assert!(is_torn(&client, 0, ts).await && is_torn(&client, 1, ts).await);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_backup_starts_afresh_after_a_range_deletion() {
    let cluster = cluster_of(1).await;
    let (client, dest) = (cluster.client().await, destination(&cluster));
    client.scheduler().create_keyspace("shop", BTreeMap::new(), None).await.expect("create a keyspace");
    let (shop, all) = (client.in_keyspace("shop").await.expect("open it"), pairs(0..100, "shop", 50_000));
    load(&shop, all.clone()).await;
    let mut run = Run::start(&cluster, "backup", &dest, &["--rate-limit", "500KB"]);
    let timestamp = run.timestamp().await;
    shop.maintenance().destroy_range(key(3)..).await.expect("delete the range");
    run.assert_running();
    assert!(!client.has_range_deletion_since(timestamp).await.expect("ask"), "only the keyspace is affected");
    let output = run.ends_with(0).await;
    assert!(output.contains("A range deletion"), "{output}");

    Run::start(&cluster, "restore", &dest, &["--keyspace", "shop", "--as", "copy"]).ends_with(0).await;
    assert_same(&transactional(&client.in_keyspace("copy").await.expect("open the copy")).await, &all[..3]);
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow: make test-all PARTS=ci"]
async fn an_export_fails_only_after_a_deletion_in_its_range_that_is_not_allowed() {
    let cluster = cluster_of(1).await;
    let client = cluster.client().await;
    load(&client, pairs(0..300, "value", 10_000)).await;
    let export_beside = async |deleted: Vec<usize>, flags: &[&str]| {
        let mut command = Command::new(program("tinykv"));
        command.args(["--scheduler", cluster.scheduler_addr(), "export", "--format", "csv", "-"]);
        command.args(["--from", "000100", "--to", "000200"]).args(flags);
        let mut export = command.stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().expect("start the export");
        // It has its snapshot now, and then waits for the full pipe.
        export.stdout.as_mut().expect("a pipe").read_exact(&mut [0; 1000]).expect("read");
        for number in deleted {
            destroy(&client, number).await;
        }
        let output = export.wait_with_output().expect("wait for the export");
        (output.status.success(), String::from_utf8_lossy(&output.stderr).into_owned())
    };
    let (is_saved, text) = export_beside((0..40).flat_map(|step| [99 - step, 200 + step]).collect(), &[]).await;
    assert!(is_saved && text.contains("exported 100 "), "{text}");
    let (is_saved, text) = export_beside(vec![199], &[]).await;
    assert!(!is_saved && text.contains("--allow-range-deletions"), "{text}");
    let (is_saved, text) = export_beside(vec![198], &["--allow-range-deletions"]).await;
    assert!(is_saved, "{text}");
}
