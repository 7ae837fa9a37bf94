//! What the own client's `commit` promises, after failed calls, for inserts, and for large transactions.

use std::time::Duration;

use bytes::Bytes;
use client::{CallError, Client, Mode, TxnClient};
use futures_util::TryStreamExt;
use slog::{Discard, Logger, o};
use test_cluster::Cluster;
use test_cluster::ctl::run;
use test_cluster::limits::retry_if_relaxed;

async fn get(client: &TxnClient, key: &'static str) -> Option<Bytes> {
    client.snapshot().await.expect("snapshot").get(key).await.expect("get")
}

#[tokio::test(flavor = "multi_thread")]
async fn a_commit_after_a_failed_lock_survives_its_client() {
    let cluster = Cluster::start().await;
    run(&cluster, &["region", "split", "--txn", "c"]);
    let others = cluster.client().await.transactions();
    let mut holder = others.begin(Mode::PESSIMISTIC).await.expect("begin");
    holder.lock(["a"]).await.expect("lock");

    // The program ends with its runtime, before the background commit of the secondary keys.
    let program = async |addresses: Vec<String>| {
        let connect = || Client::connect_with(addresses.clone(), Duration::from_secs(2), Logger::root(Discard, o!()));
        let mut txn =
            retry_if_relaxed("the client to connect", connect).await.transactions().begin(Mode::PESSIMISTIC).await?;
        let failed = txn.lock(["a"]).await;
        assert!(matches!(failed, Err(CallError::TimedOut { .. })), "{failed:?}");
        txn.put("b", "1").await?;
        txn.put("c", "1").await?;
        txn.commit().await
    };
    // The short timeout that ends the lock wait can also end another call on a busy machine.
    retry_if_relaxed("the program to commit", || async {
        let addresses = cluster.scheduler_addrs();
        let runtime = || tokio::runtime::Builder::new_current_thread().enable_all().build().expect("a runtime");
        let ended =
            tokio::task::spawn_blocking(move || runtime().block_on(program(addresses))).await.expect("no panic");
        assert!(matches!(ended, Ok(_) | Err(CallError::TimedOut { .. } | CallError::Undetermined(_))), "{ended:?}");
        ended
    })
    .await;

    holder.rollback().await;
    assert_eq!((get(&others, "b").await, get(&others, "c").await), (Some("1".into()), Some("1".into())));
}

#[tokio::test(flavor = "multi_thread")]
async fn an_insert_keeps_its_condition_through_later_writes() {
    let cluster = Cluster::start().await;
    let client = cluster.client().await.transactions();
    for mode in [Mode::OPTIMISTIC, Mode::PESSIMISTIC] {
        run(&cluster, &["txn", "put", "taken", "precious"]);
        for deletes in [false, true] {
            let mut txn = client.begin(mode).await.expect("begin");
            txn.insert("taken", "mine").await.expect("insert");
            let written = if deletes { txn.delete("taken").await } else { txn.put("taken", "changed").await };
            written.expect("write");
            let refused = txn.commit().await;
            assert!(matches!(&refused, Err(CallError::Exists { key }) if key == "taken"), "{mode:?}: {refused:?}");
            assert_eq!(get(&client, "taken").await, Some("precious".into()));
        }

        let mut txn = client.begin(mode).await.expect("begin");
        txn.delete("taken").await.expect("delete");
        txn.insert("taken", "new").await.expect("insert");
        let again = txn.insert("taken", "newer").await;
        assert!(matches!(again, Err(CallError::Exists { .. })), "{again:?}");
        txn.commit().await.expect("the transaction deleted the key first");
        assert_eq!(get(&client, "taken").await, Some("new".into()));
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow: make test-all PARTS=ci"]
async fn a_transaction_may_exceed_a_raft_entry_in_one_region() {
    let cluster = Cluster::start().await;
    let client = cluster.client().await.transactions();
    for (prefix, count, size) in [("few", 9, 1 << 20), ("many", 2_500, 4 << 10)] {
        let (value, key) = (Bytes::from(vec![7; size]), |number| Bytes::from(format!("{prefix}/{number:04}")));
        let mut txn = client.begin(Mode::OPTIMISTIC).await.expect("begin");
        for number in 0..count {
            txn.put(key(number), value.clone()).await.expect("put");
        }
        txn.commit().await.expect("commit");
        let snapshot = client.snapshot().await.expect("snapshot");
        let keys: Vec<Bytes> = snapshot.scan_keys(key(0)..key(count)).try_collect().await.expect("scan");
        assert_eq!(keys, (0..count).map(key).collect::<Vec<_>>());
        assert!(snapshot.get(key(count - 1)).await.expect("get") == Some(value), "the last value differs");
    }
}
