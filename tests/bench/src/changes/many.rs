//! Many feeds of one client: their cost, and their delay beside a slow consumer.
//!
//! Each feed follows one key. A further one follows bulk writes in many regions. It is read at once in the first turn,
//! not at all in the second, and slowly in the third, in which it scans its backlog again.

use std::time::{Duration, Instant};

use client::{ChangeFeed, Client, KeyRange};
use client_core::feed::shared::STREAMS_PER_STORE;
use futures_util::future::join_all;
use test_cluster::process::resident_kib;
use test_cluster::{Cluster, ctl};

use super::{now, receive, write};
use crate::common::connection::key;
use crate::common::data::Kind;
use crate::common::report::{Goal, Report, median, quantile};
use crate::common::{servers, settings};

/// Each round of a turn writes 1 MiB in bulk, so an unread feed exceeds the client's read-ahead.
const ROUNDS: usize = 60;
/// The feeds that are replaced in each round.
const REPLACED: usize = 10;
const BULK_PREFIX: &str = "bulk";
const BULK_REGIONS: usize = 30;
const SLOW_CONSUMER_PAUSE: Duration = Duration::from_secs(1);

fn open(client: &Client, number: usize, since: u64) -> ChangeFeed {
    client.changes(key(number as u64)..=key(number as u64), since, false)
}

fn bulk_key(number: usize) -> String {
    format!("{BULK_PREFIX}{}", number % BULK_REGIONS)
}

async fn open_files(cluster: &Cluster) -> Vec<f64> {
    let of_store = |store| async move { cluster.metric(store, "process_open_fds").await.expect("the gauge") };
    join_all((0..cluster.store_count()).map(of_store)).await
}

pub(super) async fn run(report: &mut Report, cluster: &Cluster, client: &Client) {
    let (count, this) = (settings::variable("FEEDS", 1000_usize).max(1), [std::process::id()]);
    let memory = || servers::each(&this, resident_kib).sum::<f64>();
    for number in 0..BULK_REGIONS {
        ctl::run(cluster, &["region", "split", "--txn", &bulk_key(number)]);
    }
    // This opens the connection for other requests.
    write(client.clone(), 0..1).await.expect("write");
    let (files, kib, since, began) = (open_files(cluster).await, memory(), now(client).await, Instant::now());
    let mut feeds = Vec::from_iter((0..count).map(|number| open(client, number, since)));
    for feed in &mut feeds {
        feed.next().await.expect("start a feed");
    }
    report.push(&format!("start of {count} feeds"), began.elapsed().as_secs_f64(), "s", Goal::None);
    let added = open_files(cluster).await.into_iter().zip(files).map(|(after, before)| after - before);
    let bound = Goal::AtMost(STREAMS_PER_STORE as f64);
    report.push("their streams to the busiest store", quantile(added, 1.0), "connections", bound);
    report.push("client memory of a feed", (memory() - kib) / count as f64, "KiB", Goal::None);
    let cpu = servers::cpu_percent(&this, Duration::from_secs(5)).await;
    report.push("client CPU time of the idle feeds", cpu, "%", Goal::None);

    let bulk = async || client.changes(KeyRange::prefix(BULK_PREFIX), now(client).await, false);
    let reader = tokio::spawn(receive(bulk().await, ROUNDS as u64));
    let usual = turn(client, &mut feeds).await;
    reader.await.expect("the bulk feed's consumer");
    let unread = bulk().await;
    let beside_unread = turn(client, &mut feeds).await;
    assert!(unread.status().is_suspended, "the unread feed has not filled its buffer");
    let (beside_slow, ()) = tokio::join!(turn(client, &mut feeds), receive_slowly(unread, 2 * ROUNDS));
    let others = [("beside an unread feed", &beside_unread), ("beside a slow feed", &beside_slow)];
    for (name, delays) in [("while all are read", &usual)].into_iter().chain(others) {
        for (figure, share) in [("median", 0.5), ("p99", 0.99)] {
            report.push(&format!("{figure} delay {name}"), quantile(delays.iter().copied(), share), "ms", Goal::None);
        }
    }
    for (name, delays) in others {
        let ratio = median(delays.clone()) / median(usual.clone());
        report.push(&format!("ratio of the medians {name}"), ratio, "times", Goal::AtMost(1.5));
    }
}

async fn receive_slowly(mut feed: ChangeFeed, mut changes: usize) {
    while changes > 0 {
        tokio::time::sleep(SLOW_CONSUMER_PAUSE).await;
        changes -= feed.next().await.expect("read from the slow feed").changes.len();
    }
}

/// The milliseconds from each commit to its delivery, while feeds are added and dropped.
async fn turn(client: &Client, feeds: &mut [ChangeFeed]) -> Vec<f64> {
    let mut delays = Vec::new();
    for round in 0..ROUNDS {
        let since = now(client).await;
        for number in [(); REPLACED].map(|()| rand::random_range(0..feeds.len())) {
            feeds[number] = open(client, number, since);
        }
        // Otherwise the commits would keep in step with the stores' rounds.
        tokio::time::sleep(Duration::from_millis(rand::random_range(0..200))).await;
        Kind::Transactional.put(client, vec![(bulk_key(round).into(), vec![0; 1 << 20].into())]).await.expect("write");
        let first = rand::random_range(0..feeds.len());
        let end = feeds.len().min(first + 20);
        write(client.clone(), first as u64..end as u64).await.expect("write");
        let committed = Instant::now();
        let deliveries = feeds[first..end].iter_mut().map(|feed| async move {
            while feed.next().await.expect("read from a feed").changes.is_empty() {}
            committed.elapsed().as_secs_f64() * 1000.0
        });
        delays.extend(join_all(deliveries).await);
    }
    delays
}
