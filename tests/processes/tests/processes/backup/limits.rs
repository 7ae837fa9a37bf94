//! Restores into targets whose limits the defaults of `tinykv restore` would exceed.

use super::*;

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow: make test-all PARTS=processes"]
async fn a_restore_with_many_jobs_adapts_to_the_quota_and_entry_size_of_its_target() {
    let small = "[server]\nrequest-memory = \"1MiB\"\n[raftstore]\nmax-entry-size = \"64KiB\"\n";
    let (source, roomy, tight) =
        tokio::join!(cluster_of(1), cluster_of(1), Cluster::start_with(options(1).store_config(small)));
    let (client, dest) = (source.client().await, destination(&source));
    let (raw_pairs, txn_pairs) = (pairs(0..6000, "raw", 10_000), pairs(0..300, "txn", 10_000));
    for some in raw_pairs.chunks(300) {
        client.raw().batch_put(some.to_vec()).await.expect("put");
    }
    load(&client, txn_pairs.clone()).await;
    Run::start(&source, "backup", &dest, &[]).ends_with(0).await;

    for (target, end) in [(roomy, raw_pairs.len()), (tight, 600)] {
        let to = format!("{end:06}");
        Run::start(&target, "restore", &dest, &["--jobs", "256", "--to", &to]).ends_with(0).await;
        let restored = target.client().await;
        assert_same(&raw(&restored).await, &raw_pairs[..end]);
        assert_same(&transactional(&restored).await, &txn_pairs);
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow: make test-all PARTS=processes"]
async fn etcd_keys_that_fill_their_quota_are_restored() {
    let (source, target) = tokio::join!(cluster_of(1), cluster_of(1));
    let (client, dest, mut count) = (source.client().await, destination(&source), 0);
    for size in [1_500_000, 100_000, 5000, 200, 1] {
        let error = loop {
            match client.scheduler().etcd_put(key(count), vec![b'x'; size].into()).await {
                Ok(()) => count += 1,
                Err(error) => break error.to_string(),
            }
        };
        assert!(error.contains("space exceeded"), "{error}");
    }
    Run::start(&source, "backup", &dest, &[]).ends_with(0).await;
    Run::start(&target, "restore", &dest, &[]).ends_with(0).await;
    let (_, etcd) = target.client().await.scheduler().etcd_snapshot().await.expect("read");
    assert_eq!(etcd.iter().filter(|(key, _)| !proto::is_reserved_etcd_key(key)).count(), count);
}
