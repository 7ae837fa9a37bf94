//! `Database`: when a closure commits, is rolled back or runs again, and which keys its calls accept.

use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;

use client::{CallError, Database, KeyRange, Mode, Pair};
use test_cluster::Cluster;
use test_cluster::wait::retry;
use tokio::sync::Barrier;

use super::{one_store, served};

type AnyError = Box<dyn std::error::Error + Send + Sync>;

fn keys(pairs: Result<Vec<Pair>, CallError>) -> String {
    Vec::from_iter(pairs.unwrap().iter().map(|(key, _)| key.escape_ascii().to_string())).join(" ")
}

#[tokio::test(flavor = "multi_thread")]
async fn an_application_error_or_an_ignored_failure_commits_nothing() {
    let cluster = Cluster::start_with(one_store()).await;
    let db = Database::from(cluster.client().await);
    for db in [db.with_mode(Mode::PESSIMISTIC), db] {
        let rejected = db.transact(async |txn| -> Result<(), AnyError> {
            txn.put("charged", "100").await?;
            Err("out of stock")?
        });
        assert_eq!(rejected.await.unwrap_err().to_string(), "out of stock");
        assert!(served(&cluster, "KvPessimisticRollback").await > 0);
        let ignored = db.transact(async |txn| {
            let _ignored = txn.get([0; 9000]).await;
            txn.put("charged", "100").await
        });
        assert!(matches!(ignored.await, Err(CallError::Refused(_))));
        assert_eq!(keys(db.snapshot().await.unwrap().scan(..).collect().await), "");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_deadlock_is_retried_even_if_the_application_replaces_the_error() {
    let cluster = Cluster::start_with(one_store()).await;
    let db = Database::from(cluster.client().await).with_mode(Mode::PESSIMISTIC);
    let (both_hold_one, runs) = (Barrier::new(2), AtomicU32::new(0));
    let lock = async |first: &str, second: &str| {
        db.transact(async |txn| -> Result<(), AnyError> {
            txn.put(first, first).await?;
            if runs.fetch_add(1, Ordering::Relaxed) < 2 {
                both_hold_one.wait().await;
            }
            Ok(txn.put(second, first).await.map_err(|_| "the database failed")?)
        })
        .await
    };
    tokio::try_join!(lock("a", "b"), lock("b", "a")).unwrap();
    let found = db.snapshot().await.unwrap().batch_get(["a", "b"]).await.unwrap();
    assert_eq!(found[&b"a"[..]], found[&b"b"[..]]);
    assert!(runs.into_inner() > 2);
}

async fn fill(db: &Database, names: &[&str]) -> Result<usize, CallError> {
    db.transact(async |txn| {
        for name in names {
            txn.put(name, name.as_bytes()).await?;
        }
        assert_eq!(keys(txn.scan_prefix("a/").collect().await), "a/1 a/2");
        assert_eq!(keys(txn.scan_backwards(.."a0").take(1).await), "a/2");
        Ok(txn.batch_get(names.iter().map(|name| format!("{name}/1"))).await?.len())
    })
    .await
}

#[tokio::test(flavor = "multi_thread")]
async fn keys_are_borrowed_and_prefixes_are_scanned() {
    let cluster = Cluster::start_with(one_store()).await;
    let db = Database::connect(format!(" {0}, {0}", cluster.scheduler_addr())).await.unwrap();
    let (names, clone) = (["a", "a/1", "a/2", "a0"], db.clone());
    assert_eq!(tokio::spawn(async move { fill(&clone, &names).await }).await.unwrap().unwrap(), 1);
    let view = db.snapshot().await.unwrap();
    assert_eq!(keys(view.scan(KeyRange::prefix("a/").after("a/1")).collect().await), "a/2");
    assert_eq!(keys(view.scan(KeyRange::prefix("a/").after("b")).collect().await), "");
    assert_eq!(keys(view.scan_backwards("a"..="a/1").collect().await), "a/1 a");

    let raw = db.raw();
    for name in names.map(String::from) {
        raw.put(&name, &name).await.unwrap();
    }
    raw.delete(b"a/2").await.unwrap();
    assert!(!raw.compare_and_swap("a", None, "new").await.unwrap().is_done);
    assert!(raw.compare_and_swap("a", Some(b"a"), "new").await.unwrap().is_done);
    assert_eq!(raw.get("a").await.unwrap().unwrap(), "new");
    assert_eq!(keys(raw.scan_prefix("a/").collect().await), "a/1");
    raw.put_with_ttl("brief", "", Duration::ZERO).await.unwrap();
    retry("the expiry", || async { raw.get("brief").await.unwrap().map_or(Ok(()), |_| Err("it exists")) }).await;

    assert!(matches!(db.in_keyspace("missing").await, Err(CallError::Refused(_))));
    assert!(matches!(Database::connect("").await, Err(CallError::Refused(_))));
}
