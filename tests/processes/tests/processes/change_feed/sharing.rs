//! Many feeds of one client: their streams, their safe point, and a slow consumer among them.

use bytes::Bytes;
use client::{ChangeFeed, Client, Mode};
use test_cluster::ctl::{run, run_json};
use test_cluster::wait::wait_until;
use test_cluster::{Cluster, TIMEOUT};

use super::{key, single_store};

pub(super) async fn now(client: &Client) -> u64 {
    client.transactions().snapshot().await.expect("snapshot").ts()
}

pub(super) async fn put(client: &Client, keys: impl IntoIterator<Item = usize>, value: &str) {
    let mut txn = client.transactions().begin(Mode::OPTIMISTIC).await.expect("begin");
    for number in keys {
        txn.put(key(number), value.to_owned()).await.expect("put");
    }
    txn.commit().await.expect("commit");
}

/// The pairs that a feed delivers until it is resolved up to `ts`.
async fn read_until(feed: &mut ChangeFeed, ts: u64) -> Vec<(Bytes, Bytes)> {
    let mut pairs = Vec::new();
    while feed.status().resolved_ts < ts {
        let batch = tokio::time::timeout(TIMEOUT, feed.next()).await;
        let batch = batch.unwrap_or_else(|_| panic!("no batch: {}", feed.status())).expect("a batch");
        pairs.extend(batch.changes.into_iter().map(|change| (change.key, change.value.expect("a put"))));
    }
    pairs
}

async fn gauge(cluster: &Cluster, name: &str) -> i64 {
    cluster.metric(0, name).await.expect("the gauge") as i64
}

async fn wait_for_subscriptions(cluster: &Cluster, expected: i64) {
    wait_until(&format!("{expected} subscriptions"), TIMEOUT, || async {
        let count = gauge(cluster, "tinykv_feed_subscriptions").await;
        if count == expected { Ok(()) } else { Err(count.to_string()) }
    })
    .await;
}

async fn holds(client: &Client) -> usize {
    let barriers = client.maintenance().gc_state().await.expect("the GC state").gc_barriers;
    barriers.iter().filter(|barrier| barrier.barrier_id.starts_with("tinykv_feed_")).count()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_thousand_feeds_share_streams_while_they_come_and_go() {
    let mut cluster = Cluster::start_with(single_store()).await;
    let client = crate::own_client::connect_with_defaults(&cluster).await;
    let open = |number, since| (number, client.changes(key(number)..=key(number), since, false));
    let check = async |feeds: &mut Vec<(usize, ChangeFeed)>, value: &'static str| {
        put(&client, 0..1000, value).await;
        let ts = now(&client).await;
        for (number, feed) in feeds {
            assert_eq!(read_until(feed, ts).await, [(key(*number), Bytes::from(value))]);
        }
    };
    let (since, files) = (now(&client).await, gauge(&cluster, "process_open_fds").await);
    let mut feeds = Vec::from_iter((0..1000).map(|number| open(number, since)));
    check(&mut feeds, "first").await;
    // Each stream has its own connection.
    let added = gauge(&cluster, "process_open_fds").await - files;
    assert!(added <= 20, "the store has opened {added} more files");
    assert_eq!(holds(&client).await, 1);

    feeds.retain(|(number, _)| number % 2 == 0);
    wait_for_subscriptions(&cluster, 500).await;
    let since = now(&client).await;
    feeds.extend((0..500).map(|number| open(number, since)));
    run(&cluster, &["region", "split", "--txn", "0300"]);
    check(&mut feeds, "after a split").await;
    client.finish_commits().await;
    cluster.kill_store(0);
    cluster.start_store(0);
    cluster.wait_serving(TIMEOUT).await;
    check(&mut feeds, "after a restart").await;

    futures_util::future::join_all(feeds.into_iter().map(|(_, feed)| feed.close())).await;
    assert_eq!(holds(&client).await, 0);
    wait_for_subscriptions(&cluster, 0).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn slow_consumers_are_suspended_delay_no_other_and_miss_nothing() {
    let cluster = Cluster::start_with(single_store()).await;
    let client = cluster.client().await;
    let since = now(&client).await;
    let [mut fast, mut slow @ ..] = [(); 9].map(|()| client.changes(.., since, false));
    let (value, mut written) = ("x".repeat(1 << 20), Vec::new());
    while !slow.iter().any(|feed| feed.status().is_suspended) {
        assert!(written.len() < 20, "the unread feeds have buffered 160 MiB");
        let pair = (key(written.len()), Bytes::from(value.clone()));
        put(&client, [written.len()], &value).await;
        assert!(read_until(&mut fast, now(&client).await).await == [pair.clone()]);
        written.push(pair);
    }
    let ts = now(&client).await;
    for feed in &mut slow {
        assert!(read_until(feed, ts).await == written, "a slow feed has missed or repeated a change");
    }
    wait_for_subscriptions(&cluster, 9 * cluster.regions().await.len() as i64).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_shared_safe_point_follows_the_oldest_feed() {
    let cluster = Cluster::start_with(single_store()).await;
    let client = cluster.client().await;
    let collect = || run_json(&cluster, &["gc", "run", "--keep", "0s"])["safe_point"].as_u64().expect("a safe point");
    let open = async |since| {
        let mut feed = client.changes(.., since, false);
        feed.next().await.expect("a batch");
        feed
    };
    let (first, second) = (now(&client).await, now(&client).await);
    let (newer, older) = (open(second).await, open(first).await);
    assert_eq!(collect(), first);
    older.close().await;
    assert_eq!(collect(), second);
    let _in_an_hour = client.changes(.., second + (3_600_000 << 18), false);
    wait_for_subscriptions(&cluster, 2 * cluster.regions().await.len() as i64).await;
    newer.close().await;
    assert!(collect() > second);

    // The store may serve a feed that GC has passed until it learns of the safe point.
    let (_too_old, third) = (client.changes(.., first, false), now(&client).await);
    let _protected = open(third).await;
    assert!(collect() <= third);
}
