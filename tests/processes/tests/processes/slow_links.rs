//! A client whose links to the stores are slow, with default keepalives.

use std::time::Duration;

use client::{CallError, Mode};
use test_cluster::{Cluster, Member, Options};

async fn write_and_read(bytes_per_second: u32, delay: Duration, size: usize) {
    let cluster = Cluster::start_with_proxies(Options::default()).await;
    cluster.client().await.raw().put("key", "").await.expect("a write, for which the stores connect");
    // All of them, or the client would go through another store.
    (0..3).for_each(|store| cluster.slow_down_store(store, bytes_per_second, delay));
    let (raw, value) = (cluster.client().await.raw(), vec![7; size]);
    // A further connection shows that one was taken for dead. Only the first call tells, because a retry
    // lengthens the timeouts.
    let connections = || (0..3).map(|store| cluster.proxy(Member::Store(store)).connections()).collect::<Vec<_>>();
    let before = connections();
    assert!(raw.compare_and_swap("other", None, value.clone()).await.expect("swap").is_done);
    // One for the stream of batches, and one for the swap.
    assert!(
        connections().iter().zip(&before).all(|(now, then)| now - then <= 2),
        "{:?} after {before:?}",
        connections()
    );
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

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow: make test-all PARTS=processes"]
async fn a_deadlock_is_detected_although_a_round_trip_outlasts_a_lock_wait() {
    let cluster = Cluster::start_with_proxies(Options::default()).await;
    cluster.client().await.raw().put("key", "").await.expect("a write, for which the stores connect");
    (0..3).for_each(|store| cluster.slow_down_store(store, u32::MAX, Duration::from_millis(200)));
    let (client, both_hold) = (cluster.client().await.transactions(), tokio::sync::Barrier::new(2));
    let is_victim = async |own: &'static str, other: &'static str| {
        let mut txn = client.begin(Mode::PESSIMISTIC).await.expect("begin");
        txn.lock([own]).await.expect("lock");
        both_hold.wait().await;
        if own == "b" {
            // One more round trip puts their requests out of phase.
            txn.get(own).await.expect("get");
        }
        let locked = txn.lock([other]).await;
        txn.rollback().await;
        assert!(matches!(locked, Ok(_) | Err(CallError::Deadlock { .. })), "{locked:?}");
        locked.is_err()
    };
    let (first, second) = tokio::join!(is_victim("a", "b"), is_victim("b", "a"));
    assert_ne!(first, second);
}
