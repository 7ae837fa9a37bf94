//! Replica reads spread over all stores, and avoid one that the scheduler reports as down.

use test_cluster::Cluster;
use test_cluster::wait::retry;

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow: make test-all PARTS=ci"]
async fn reads_reach_every_store_that_is_not_down() {
    let mut cluster = Cluster::start_with_stable_leaders().await;
    let read = async |cluster: &Cluster| {
        let client = cluster.client().await;
        let snapshot = client.transactions().reading_from_all().snapshot().await.unwrap();
        for _ in 0..60 {
            assert_eq!(snapshot.get("a").await.unwrap(), None);
        }
        client.counters()
    };
    let counters = read(&cluster).await;
    assert!(counters.cache_reloads > 0 && counters.cache_hits > 50, "{counters:?}");
    for store in 0..3 {
        let gets = cluster.metric(store, "tinykv_command_duration_seconds_count{command=\"KvGet\"}").await;
        assert!(gets.unwrap_or_default() > 0.0, "store {store} has served no read");
    }

    let follower = (cluster.leader_store(b"a").await + 1) % 3;
    cluster.stop_store(follower).await;
    // Each attempt has a new client, which can know of the failure only from the scheduler.
    retry("reads that avoid the store", || async {
        let counters = read(&cluster).await;
        if counters.replica_fallbacks == 0 { Ok(()) } else { Err(format!("{counters:?}")) }
    })
    .await;
}
