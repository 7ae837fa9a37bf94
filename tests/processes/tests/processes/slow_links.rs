//! A client whose links to the stores are slow, with default keepalives.

use std::time::Duration;

use test_cluster::{Cluster, Options};

async fn write_and_read(bytes_per_second: u32, delay: Duration, size: usize) {
    let cluster = Cluster::start_with_proxies(Options::default()).await;
    cluster.client().await.raw().put("key", "").await.expect("a write, for which the stores connect");
    // All of them, or the client would go through another store.
    (0..3).for_each(|store| cluster.slow_down_store(store, bytes_per_second, delay));
    let (raw, value) = (cluster.client().await.raw(), vec![7; size]);
    // A swap is never resent, so it fails if its connection is taken for dead even once. It comes first, because
    // another call's retry would lengthen the timeouts.
    assert!(raw.compare_and_swap("other", None, value.clone()).await.expect("swap").is_done);
    raw.put("key", value.clone()).await.expect("put");
    assert!(raw.get("key").await.expect("get").is_some_and(|read| read == value), "the value differs");
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow: make test-all PARTS=processes"]
async fn large_values_cross_a_buffering_link_of_128_kilobits() {
    // A shorter upload survives even without the server's heartbeats.
    write_and_read(16 << 10, Duration::ZERO, 160 << 10).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow: make test-all PARTS=processes"]
async fn requests_cross_a_link_with_a_delay_of_seconds() {
    write_and_read(u32::MAX, Duration::from_secs(2), 1).await;
}
