//! The official `tikv-client` crate's transactions against a cluster of real processes: what one of them does, what several do to each other, and
//! what is left of one whose client is gone.

use std::time::Duration;

use proto::kvrpcpb::{Mutation, Op, PrewriteRequest};
use serde_json::Value;
use test_cluster::clients::{begin, begin_pessimistic, optimistic, pessimistic};
use test_cluster::ctl::{run, run_json};
use test_cluster::limits::strict_bound;
use test_cluster::{Cluster, rpc};
use tikv_client::{Key, Timestamp, TimestampExt, TransactionClient};

use crate::workload::{Traffic, official_account};

pub(crate) fn key(text: impl AsRef<str>) -> Key {
    Key::from(text.as_ref().as_bytes().to_vec())
}

async fn read(client: &TransactionClient, name: &str) -> Option<Vec<u8>> {
    begin(client).await.get(key(name)).await.expect("get")
}

#[tokio::test(flavor = "multi_thread")]
async fn every_kind_of_transaction() {
    let mut cluster = Cluster::start_with_stable_leaders().await;
    let client = cluster.txn_client().await;
    one_after_the_other(&client).await;
    optimistic_ones_meet(&client).await;
    pessimistic_ones_meet(&client).await;
    assert_eq!(run(&cluster, &["txn", "get", "c"]), "first\n");
    let history = run_json(&cluster, &["txn", "mvcc", "c"]);
    let ends = history.as_array().expect("a list").iter().map(|end| &end["what_it_did"]);
    let ends: Vec<&Value> = ends.collect();
    assert_eq!(ends, ["only locked the key", "wrote first", "wrote new", "wrote c"], "{history}");
    // From here on transactions span regions.
    run(&cluster, &["region", "split", "--txn", &official_account(8)]);
    run(&cluster, &["region", "split", "--txn", "many/2"]);
    many_keys(&client).await;
    a_client_that_is_gone(&cluster, &client).await;
    money_is_neither_made_nor_lost(&cluster).await;
    beside_raw_data(&cluster, &client).await;
    cluster.assert_running();
}

async fn one_after_the_other(client: &TransactionClient) {
    let mut txn = begin(client).await;
    for name in ["a", "b", "c", "d"] {
        txn.put(key(name), name.as_bytes().to_vec()).await.expect("put");
    }
    txn.put(key("long"), vec![7; 5000]).await.expect("put");
    assert_eq!(txn.get(key("a")).await.expect("get"), Some(b"a".to_vec()), "it sees what it writes");
    assert_eq!(read(client, "a").await, None, "nobody else does yet");
    txn.commit().await.expect("commit");
    assert_eq!(read(client, "long").await, Some(vec![7; 5000]));

    let before = client.current_timestamp().await.expect("timestamp");
    let mut txn = begin(client).await;
    txn.delete(key("b")).await.expect("delete");
    txn.put(key("c"), b"new".to_vec()).await.expect("put");
    txn.commit().await.expect("commit");
    let scan = |at: Timestamp| async move {
        let mut snapshot = client.snapshot(at, optimistic());
        let pairs = snapshot.scan(key("a")..key("e"), 100).await.expect("scan");
        pairs.map(|pair| String::from_utf8(pair.1).expect("text")).collect::<Vec<_>>().join(" ")
    };
    assert_eq!(scan(before).await, "a b c d", "a snapshot stays as it was");
    assert_eq!(scan(client.current_timestamp().await.expect("timestamp")).await, "a new d");
    let mut txn = begin(client).await;
    let backward = txn.scan_keys_reverse(key("a")..key("e"), 2).await.expect("scan").collect::<Vec<_>>();
    assert_eq!(backward, [key("d"), key("c")]);
}

async fn optimistic_ones_meet(client: &TransactionClient) {
    let (mut first, mut second) = (begin(client).await, begin(client).await);
    for txn in [&mut first, &mut second] {
        let seen = txn.get(key("a")).await.expect("get").unwrap_or_default();
        txn.put(key("a"), [&seen[..], b"+"].concat()).await.expect("put");
    }
    second.commit().await.expect("the first to commit wins");
    first.commit().await.expect_err("it has not seen the other's write");
    assert_eq!(read(client, "a").await, Some(b"a+".to_vec()));
    let mut txn = begin(client).await;
    txn.insert(key("a"), b"again".to_vec()).await.expect("this is only found out at the commit");
    txn.commit().await.expect_err("the key is there");
    assert_eq!(read(client, "a").await, Some(b"a+".to_vec()));
}

async fn pessimistic_ones_meet(client: &TransactionClient) {
    let mut first = begin_pessimistic(client).await;
    // It hears of the lock when it has waited at the store, and does not come again.
    let impatient = pessimistic().no_resolve_locks();
    let mut second = client.begin_with_options(impatient).await.expect("begin");
    assert_eq!(first.get_for_update(key("c")).await.expect("lock"), Some(b"new".to_vec()));
    second.get_for_update(key("c")).await.expect_err("the key is locked");
    assert_eq!(read(client, "c").await, Some(b"new".to_vec()), "readers pass");
    first.put(key("c"), b"first".to_vec()).await.expect("put");
    first.commit().await.expect("commit");
    // It began earlier, and locks what is there now.
    assert_eq!(second.get_for_update(key("c")).await.expect("lock"), Some(b"first".to_vec()));
    second.rollback().await.expect("rollback");
    let mut third = begin_pessimistic(client).await;
    third.lock_keys(vec![key("c"), key("d")]).await.expect("nothing is left of the second one's locks");
    third.commit().await.expect("a transaction that has only locked keys");
    assert_eq!(read(client, "c").await, Some(b"first".to_vec()));
}

async fn many_keys(client: &TransactionClient) {
    let name = |number: usize| key(format!("many/{number:05}"));
    let mut txn = begin(client).await;
    for number in 0..20_000 {
        txn.put(name(number), number.to_string().into_bytes()).await.expect("put");
    }
    txn.commit().await.expect("commit");
    let mut txn = begin(client).await;
    let keys = txn.scan_keys(key("many/")..key("many0"), 30_000).await.expect("scan").collect::<Vec<_>>();
    assert_eq!(keys.len(), 20_000);
    assert!(keys.is_sorted());
    let found = txn.batch_get((0..20_000).step_by(1000).map(name)).await.expect("batch get");
    assert_eq!(found.count(), 20);
}

/// Its locks expire, and the next reader settles them, even where nothing was ever heard of the primary key.
async fn a_client_that_is_gone(cluster: &Cluster, client: &TransactionClient) {
    let now = client.current_timestamp().await.expect("timestamp");
    let start = Timestamp { physical: now.physical - 40_000, ..now };
    for (name, primary) in [("gone/1", "gone/1"), ("gone/2", "gone/1"), ("gone/3", "gone/4")] {
        let encoded = storage::codec::encode_bytes(name.as_bytes());
        let located = cluster.locate(&encoded).await;
        let mutation = Mutation { op: Op::Put as i32, key: name.into(), value: "lost".into(), ..Default::default() };
        let request = PrewriteRequest {
            context: Some(located.context()),
            mutations: vec![mutation],
            primary_lock: primary.into(),
            start_version: start.version(),
            lock_ttl: 1,
            ..Default::default()
        };
        let mut store = rpc::store_client(&located.address).await.expect("the leader answers");
        let answer = store.kv_prewrite(request).await.expect("prewrite").into_inner();
        assert_eq!((answer.errors, answer.region_error), (Vec::new(), None));
    }
    tokio::time::timeout(strict_bound(20), async {
        assert_eq!(read(client, "gone/2").await, None);
        assert_eq!(read(client, "gone/1").await, None);
        assert_eq!(read(client, "gone/3").await, None);
    })
    .await
    .expect("locks that nobody holds are settled");
}

/// Without kills, which `bank.rs` adds.
async fn money_is_neither_made_nor_lost(cluster: &Cluster) {
    let mut traffic = Traffic::new(Duration::from_millis(1), strict_bound(30));
    traffic.start_official_bank(cluster);
    traffic.wait_for_progress(20).await;
    traffic.finish().await;
}

async fn beside_raw_data(cluster: &Cluster, client: &TransactionClient) {
    let raw = cluster.raw_client().await;
    raw.put(key("a"), b"raw".to_vec()).await.expect("put");
    assert_eq!(read(client, "a").await, Some(b"a+".to_vec()), "the two have their own data");
    assert_eq!(raw.get(key("a")).await.expect("get"), Some(b"raw".to_vec()));
}
