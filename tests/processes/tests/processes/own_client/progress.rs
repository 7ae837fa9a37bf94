//! Transactions get past dead, crossing and frozen clients.

use bytes::Bytes;
use client::{CallError, Mode, TxnClient};
use futures_util::{StreamExt, TryStreamExt, stream};
use proto::kvrpcpb::{BatchRollbackRequest, Mutation, Op, PrewriteRequest, RawGetRequest};
use proto::tikvpb::BatchCommandsRequest;
use proto::tikvpb::batch_commands_request::{Request, request::Cmd};
use test_cluster::ctl::run;
use test_cluster::wait::wait_until;
use test_cluster::{Cluster, TIMEOUT, rpc};

use super::{key, one_store, served};

async fn now(client: &TxnClient) -> u64 {
    client.snapshot().await.unwrap().ts()
}

/// Prewrites keys of the first region, as a client that then does nothing more.
async fn prewrite(cluster: &Cluster, keys: &[Bytes], start_version: u64, lock_ttl: u64) {
    let put =
        |key: &Bytes| Mutation { op: Op::Put as i32, key: key.clone(), value: "dead".into(), ..Default::default() };
    wait_until("the prewrite", TIMEOUT, || async {
        let located = cluster.locate(b"").await;
        let (context, mutations, primary_lock) =
            (Some(located.context()), keys.iter().map(put).collect(), keys[0].clone());
        let request =
            PrewriteRequest { context, mutations, primary_lock, start_version, lock_ttl, ..Default::default() };
        let response = rpc::store_client(&located.address).await?.kv_prewrite(request).await.unwrap().into_inner();
        assert_eq!(response.errors, []);
        response.region_error.map_or(Ok(()), |error| Err(error.message))
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_locks_of_a_dead_transaction_share_their_status_check() {
    let cluster = Cluster::start_with(one_store()).await;
    let client = cluster.client().await.transactions();
    for (round, call) in ["commit", "load", "lock", "batch_get", "scan"].into_iter().enumerate() {
        let keys: Vec<Bytes> = (round * 1000..(round + 1) * 1000).map(key).collect();
        prewrite(&cluster, &keys, now(&client).await, 0).await;
        let before = served(&cluster, "KvCheckTxnStatus").await;
        let mut txn = client.begin(if call == "lock" { Mode::PESSIMISTIC } else { Mode::OPTIMISTIC }).await.unwrap();
        match call {
            "commit" => {
                for key in keys {
                    txn.put(key, "alive").await.unwrap();
                }
            }
            "load" => client.load(keys.into_iter().map(|key| (key, None))).await.unwrap(),
            "lock" => assert!(txn.lock(keys).await.unwrap().is_empty()),
            "batch_get" => assert!(txn.batch_get(keys).await.unwrap().is_empty()),
            _ => assert_eq!(txn.scan(keys[0].clone()..).try_collect::<Vec<_>>().await.unwrap(), []),
        }
        txn.commit().await.unwrap();
        let checks = served(&cluster, "KvCheckTxnStatus").await - before;
        // A lock request learns of one lock, and then scans for the others.
        assert_eq!(checks, if call == "lock" { 2 } else { 1 }, "{call}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_commit_that_holds_locks_yields_to_a_younger_or_pessimistic_transaction() {
    let cluster = Cluster::start_with(one_store()).await;
    run(&cluster, &["region", "split", "--txn", "m"]);
    let client = cluster.client().await.transactions();
    let mut pessimistic = client.begin(Mode::PESSIMISTIC).await.unwrap();
    pessimistic.lock(["b"]).await.unwrap();
    for contended in ["a", "b"] {
        let mut txn = client.begin(Mode::OPTIMISTIC).await.unwrap();
        if contended == "a" {
            prewrite(&cluster, &["a".into()], now(&client).await, 3_600_000).await;
        }
        txn.put(contended, "1").await.unwrap();
        txn.put("z", "1").await.unwrap();
        let lost = txn.commit().await;
        assert!(matches!(&lost, Err(CallError::Conflict { key, written: 0, .. }) if key == contended), "{lost:?}");
    }
    pessimistic.put("z", "2").await.unwrap();
    pessimistic.commit().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn one_of_two_crossing_commits_succeeds() {
    let cluster = Cluster::start_with(one_store()).await;
    run(&cluster, &["region", "split", "--txn", "m"]);
    let client = cluster.client().await.transactions();
    let mode = Mode { may_promise: false, ..Mode::OPTIMISTIC };
    let (mut older, mut younger) = (client.begin(mode).await.unwrap(), client.begin(mode).await.unwrap());
    for txn in [&mut older, &mut younger] {
        txn.put("a", "dead").await.unwrap();
        txn.put("z", "1").await.unwrap();
    }
    // The older one has `a` already, so the younger one gets only `z`.
    prewrite(&cluster, &["a".into()], older.start_ts(), 3_600_000).await;
    let younger = tokio::spawn(younger.commit());
    wait_until("the younger transaction to wait", TIMEOUT, || async {
        if served(&cluster, "KvCheckTxnStatus").await > 0 { Ok(()) } else { Err("not yet".to_owned()) }
    })
    .await;
    let lost = older.commit().await;
    assert!(matches!(lost, Err(CallError::Conflict { .. })), "{lost:?}");
    younger.await.unwrap().unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_client_that_stops_reading_keeps_no_latch() {
    let cluster = Cluster::start_with(one_store()).await;
    let client = cluster.client().await;
    client.raw().put("large", vec![7; 1 << 20]).await.unwrap();
    let (located, ts) = (cluster.locate(b"").await, now(&client.transactions()).await);
    let context = || Some(located.context());
    // The rollbacks take the key's latch in turn, while the values fill the stream's window.
    let rollbacks = (0..200).map(|age| {
        Cmd::BatchRollback(BatchRollbackRequest {
            context: context(),
            start_version: ts - age,
            keys: vec!["hot".into()],
            ..Default::default()
        })
    });
    let reads =
        (0..16).map(|_| Cmd::RawGet(RawGetRequest { context: context(), key: "large".into(), ..Default::default() }));
    let (request_ids, requests) = (0..).zip(rollbacks.chain(reads).map(|cmd| Request { cmd: Some(cmd) })).unzip();
    let messages =
        stream::iter([BatchCommandsRequest { requests, request_ids, ..Default::default() }]).chain(stream::pending());
    let _unread = rpc::store_client(&located.address).await.unwrap().batch_commands(messages).await.unwrap();

    wait_until("all rollbacks to finish", TIMEOUT, || async {
        let finished = served(&cluster, "KvBatchRollback").await;
        if finished == 200 { Ok(()) } else { Err(format!("{finished} have")) }
    })
    .await;
    client.transactions().transact(Mode::OPTIMISTIC, |txn| Box::pin(txn.put("hot", "1"))).await.unwrap();
}
