//! A pessimistic transaction that overwrites what it has read, after another transaction has changed it.

use std::sync::atomic::{AtomicU32, Ordering};

use client::{CallError, Database, KeyRange, Mode};
use futures_util::TryStreamExt;
use test_cluster::Cluster;

use super::one_store;

#[tokio::test(flavor = "multi_thread")]
async fn only_a_write_after_an_outdated_read_conflicts() {
    let cluster = Cluster::start_with(one_store()).await;
    let client = cluster.client().await.transactions();
    for (steps, outcome) in [
        ("get change put", "conflict"),
        ("change get put", "conflict"),
        ("get change delete", "conflict"),
        ("get change remove put", "conflict"),
        ("get change delete insert", "conflict"),
        ("get change put lock", "conflict"),
        ("batch_get change put", "conflict"),
        ("scan change put", "conflict"),
        ("scan_backwards change put", "conflict"),
        ("change lock get put", "conflict"),
        ("change lock scan put", "conflict"),
        ("get change insert", "exists"),
        ("get put", "ok"),
        ("change begin get visit put", "ok"),
        ("change begin get change visit put", "conflict"),
        ("change put", "ok"),
        ("change put scan get put", "ok"),
        ("change lock put", "ok"),
        ("scan get change lock put", "ok"),
    ] {
        let (key, mut expected) = (steps, None);
        let mut txn = client.begin(Mode::PESSIMISTIC).await.unwrap();
        for step in steps.split(' ') {
            match step {
                "get" => _ = txn.get(key).await.unwrap(),
                "batch_get" => _ = txn.batch_get([key]).await.unwrap(),
                "scan" => _ = txn.scan(KeyRange::prefix(key)).try_collect::<Vec<_>>().await.unwrap(),
                "scan_backwards" => _ = txn.scan_backwards(..).try_collect::<Vec<_>>().await.unwrap(),
                "lock" => _ = txn.lock([key]).await.unwrap(),
                "put" => txn.put(key, "own").await.unwrap(),
                "insert" => txn.insert(key, "own").await.unwrap(),
                "delete" => txn.delete(key).await.unwrap(),
                "begin" => txn = client.begin(Mode::PESSIMISTIC).await.unwrap(),
                "visit" => _ = client.transact(Mode::PESSIMISTIC, |other| Box::pin(other.lock([key]))).await.unwrap(),
                "change" | "remove" => {
                    expected = (step == "change").then(|| "other".into());
                    client.load([(key.into(), expected.clone())]).await.unwrap();
                }
                _ => panic!("unknown step {step}"),
            }
        }
        match (txn.commit().await, outcome) {
            (Ok(_), "ok") => expected = Some("own".into()),
            (Err(CallError::Conflict { key: named, txn, written }), "conflict") => {
                assert!(named == key && written > txn)
            }
            (Err(CallError::Exists { .. }), "exists") => {}
            (result, _) => panic!("{steps}: expected {outcome}, got {result:?}"),
        }
        assert_eq!(client.snapshot().await.unwrap().get(key).await.unwrap(), expected, "{steps}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn transact_retries_also_if_the_key_is_locked_or_inserted_after_the_read() {
    let cluster = Cluster::start_with(one_store()).await;
    let db = Database::from(cluster.client().await);
    for (key, mode) in
        [("optimistic", Mode::OPTIMISTIC), ("pessimistic", Mode::PESSIMISTIC), ("insert", Mode::PESSIMISTIC)]
    {
        let (db, runs) = (db.with_mode(mode), AtomicU32::new(0));
        let append = db.transact(async |txn| {
            let old = txn.get(key).await?.unwrap_or_default();
            if runs.fetch_add(1, Ordering::Relaxed) == 0 {
                db.transact(async |other| other.put(key, "a").await).await?;
            }
            if key == "insert" && old.is_empty() {
                return txn.insert(key, "b").await;
            }
            txn.get_for_update(key).await?;
            txn.put(key, [&old[..], b"b"].concat()).await
        });
        append.await.unwrap();
        assert_eq!(db.snapshot().await.unwrap().get(key).await.unwrap().unwrap(), "ab");
    }
    assert!(db.client().counters().transaction_retries >= 3);
}

#[tokio::test(flavor = "multi_thread")]
async fn the_old_values_may_exceed_the_size_of_a_response() {
    let config =
        "[raftstore]\nmax-entry-size = '1MiB'\n[server]\ngrpc-max-message-size = '2MiB'\nresponse-memory = '6MiB'";
    let cluster = Cluster::start_with(one_store().store_config(config)).await;
    let (client, keys) = (cluster.client().await.transactions(), ["a", "b", "c", "d"]);
    client.load(keys.map(|key| (key.into(), Some(vec![0; 900_000].into())))).await.unwrap();
    for is_changed in [true, false] {
        let mut txn = client.begin(Mode::PESSIMISTIC).await.unwrap();
        assert!(txn.batch_get(keys).await.is_err());
        if is_changed {
            client.load([("d".into(), Some(vec![1; 900_000].into()))]).await.unwrap();
        }
        for key in keys {
            txn.get(key).await.unwrap();
            txn.delete(key).await.unwrap();
        }
        let result = txn.commit().await;
        assert!(
            matches!((&result, is_changed), (Err(CallError::Conflict { .. }), true) | (Ok(_), false)),
            "{result:?}"
        );
    }
}
