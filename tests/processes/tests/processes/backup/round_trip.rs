//! A full and an incremental backup of every kind of data, restored into another cluster.

use std::collections::BTreeMap;

use super::*;

/// 90 minutes, which [`hours_left`] shows as 1.
const TTL: u64 = 5400;

#[tokio::test(flavor = "multi_thread")]
async fn a_full_and_an_incremental_backup_fill_another_cluster() {
    let (source, target) = tokio::join!(cluster_of(1), cluster_of(1));
    let (client, dest) = (source.client().await, destination(&source));
    client.scheduler().create_keyspace("shop", BTreeMap::new(), None).await.expect("create a keyspace");
    let shop = client.in_keyspace("shop").await.expect("open it");
    for (client, tag) in [(&client, "v1"), (&shop, "shop")] {
        load(client, pairs(0..50, tag, 300)).await;
        let entries = [("", "empty key", 0), ("deleted", tag, 0), ("expiring", tag, TTL), ("persisted", "", TTL)];
        let entries = entries.map(|(key, value, ttl)| (key.into(), value.into(), ttl));
        client.raw().batch_put_with_ttl(entries).await.expect("put");
    }
    client.scheduler().etcd_put("/app/config".into(), "old".into()).await.expect("put");
    Run::start(&source, "backup", &dest, &[]).ends_with(0).await;

    for client in [&client, &shop] {
        load(client, pairs(40..60, "changed", 20)).await;
        client.transactions().load([(key(7), None)]).await.expect("delete");
        client.raw().delete("deleted").await.expect("delete");
        client.raw().put("persisted", "").await.expect("remove the TTL");
    }
    client.scheduler().etcd_put("/app/config".into(), "new".into()).await.expect("put");
    Run::start(&source, "backup", &dest, &["--incremental"]).ends_with(0).await;
    Run::start(&source, "backup", &dest, &["--verify"]).ends_with(0).await;
    let holds = client.scheduler().all_gc_states(true).await.expect("the barriers").global_gc_barriers;
    assert_eq!(holds, [], "a finished backup does not hold GC back");

    Run::start(&target, "restore", &dest, &[]).ends_with(0).await;
    let restored = target.client().await;
    let restored_shop = restored.in_keyspace("shop").await.expect("the keyspace is restored");
    for (restored, original) in [(&restored, &client), (&restored_shop, &shop)] {
        let found = transactional(restored).await;
        assert_eq!(found.len(), 59);
        assert_same(&found, &transactional(original).await);
        assert_same(&raw(restored).await, &raw(original).await);
        assert_eq!(hours_left(restored).await, [None, Some(1), None]);
    }
    let (_, mut etcd) = restored.scheduler().etcd_snapshot().await.expect("read");
    assert!(etcd.pop().expect("a receipt").0.starts_with(proto::RESTORE_RECEIPT_PREFIX.as_bytes()));
    assert_same(&etcd, &[("/app/config".into(), "new".into())]);
    let health = restored.scheduler().get_health().await.expect("health");
    assert!(health.problems.iter().all(|problem| problem.kind != "restore-unfinished"), "{health:?}");

    let refusal = Run::start(&target, "restore", &dest, &[]).ends_with(1).await;
    assert!(refusal.contains("is not empty"), "{refusal}");
}
