//! A change feed's cost to writers, its throughput, its start, a stalled consumer and many feeds: `make bench-changes`.
//!
//! Writers take many short turns with and without a subscriber, because the machine's speed varies by more than a
//! subscriber costs. The subscriber is in this process, so it also takes CPU time from them.
//!
//! Environment: `PARTS`, `SECONDS` of a turn (0.5), `REPEATS` (50), `CLIENTS` (64), `CHANGES` (300000), `REGIONS`
//! of a start (1500,5000), `FEEDS` (1000).

mod many;

use std::ops::Range;
use std::time::{Duration, Instant};

use client::{ChangeFeed, Client};
use futures_util::{StreamExt, stream};
use test_cluster::Cluster;
use test_cluster::process::resident_kib;

use crate::common::connection::{PUT_KEYS, VALUE, key};
use crate::common::data::Kind;
use crate::common::load::{Load, Outcome};
use crate::common::report::{self, Goal, Ratio, Report, median};
use crate::common::{servers, settings};
use crate::multi_raft::regions::{split_into, wait_asleep};

const WARM_UP: Duration = Duration::from_millis(100);
/// The keys of a transaction, and the concurrent transactions, while the feed's throughput is measured.
const BATCH: u64 = 1_000;
const WRITERS: usize = 4;
const STALLED_REGIONS: usize = 1000;
const STALL: Duration = Duration::from_secs(60);

pub async fn run() {
    let mut report = Report::default();
    for part in settings::parts(&["cost", "throughput", "start", "stalled", "many"]) {
        if part == "start" {
            for regions in settings::list("REGIONS", &[1500, 5000]) {
                start(&mut report, regions).await;
            }
            continue;
        }
        let cluster = Cluster::start_with(servers::manual_options()).await;
        let client = servers::own_client(&cluster).await;
        match part {
            "cost" => cost(&cluster, &client).await,
            "throughput" => throughput(&mut report, &client).await,
            "many" => many::run(&mut report, &cluster, &client).await,
            _ => stalled(&mut report, &cluster, &client).await,
        }
    }
    report.finish("changes");
}

/// A feed of all keys that is resolved up to now.
async fn subscribe(client: &Client) -> ChangeFeed {
    let since = now(client).await;
    let mut feed = client.changes(.., since, false);
    while feed.next().await.expect("start the feed").resolved_ts <= since {}
    feed
}

/// The cost of a feed's start, with an empty region cache.
async fn start(report: &mut Report, regions: usize) {
    let cluster = Cluster::start_with(servers::default_options()).await;
    split_into(&cluster, regions).await;
    wait_asleep(&cluster, regions).await;
    let client = servers::own_client(&cluster).await;
    let (before, began) = (cpu_micros(&cluster), Instant::now());
    let _feed = tokio::time::timeout(servers::BOUND, subscribe(&client)).await.expect("the feed starts");
    report.push(&format!("start on {regions} regions"), began.elapsed().as_secs_f64(), "s", Goal::None);
    for ((name, after), before) in ["stores", "client"].into_iter().zip(cpu_micros(&cluster)).zip(before) {
        let name = format!("start on {regions} regions, CPU time of the {name}");
        report.push(&name, (after - before) / regions as f64, "µs per region", Goal::None);
    }
}

/// The growth of the stores and of this process, once an unread feed has filled its buffers.
async fn stalled(report: &mut Report, cluster: &Cluster, client: &Client) {
    split_into(cluster, STALLED_REGIONS).await;
    let _unread = subscribe(client).await;
    for first in (0..50).map(|number| number * BATCH) {
        write(client.clone(), first..first + BATCH).await.expect("write");
    }
    tokio::time::sleep(STALL / 3).await;
    let pids = [servers::store_pids(cluster), vec![std::process::id()]].concat();
    let before = Vec::from_iter(servers::each(&pids, resident_kib));
    tokio::time::sleep(STALL).await;
    let growth = servers::each(&pids, resident_kib).zip(before).map(|(after, before)| (after - before) / 1024.0);
    report.push("largest growth in a minute of a stall", report::quantile(growth, 1.0), "MiB", Goal::AtMost(2.0));
}

/// The CPU time of the stores, and that of this process.
fn cpu_micros(cluster: &Cluster) -> [f64; 2] {
    [servers::cpu_micros(&servers::store_pids(cluster)), servers::cpu_micros(&[std::process::id()])]
}

async fn write(client: Client, keys: Range<u64>) -> Outcome {
    Ok(Kind::Transactional.put(&client, keys.map(|number| (key(number), VALUE.into())).collect()).await?)
}

async fn now(client: &Client) -> u64 {
    client.transactions().snapshot().await.expect("a timestamp").ts()
}

/// Reads so many changes, and returns when the last one arrived.
async fn receive(mut feed: ChangeFeed, mut changes: u64) -> Instant {
    while changes > 0 {
        changes = changes.saturating_sub(feed.next().await.expect("read from the feed").changes.len() as u64);
    }
    Instant::now()
}

/// Transactions per second, and the CPU microseconds of each in the stores and in this process.
async fn turn(cluster: &Cluster, client: &Client) -> [f64; 3] {
    let (time, clients) = (settings::seconds("SECONDS", 0.5), settings::variable("CLIENTS", 64));
    let before = cpu_micros(cluster);
    let load = Load::start(vec![client.clone(); clients], None, |client| {
        let number = rand::random_range(0..PUT_KEYS);
        write(client, number..number + 1)
    });
    let rate = load.measure(WARM_UP, time).await.operations_per_second;
    let (after, transactions) = (cpu_micros(cluster), rate * (time + WARM_UP).as_secs_f64());
    [rate, (after[0] - before[0]) / transactions, (after[1] - before[1]) / transactions]
}

async fn cost(cluster: &Cluster, client: &Client) {
    let (mut alone, mut watched) = (Vec::new(), Vec::new());
    for _ in 0..settings::variable("REPEATS", 50).max(1) {
        alone.push(turn(cluster, client).await);
        let subscriber = tokio::spawn(receive(subscribe(client).await, u64::MAX));
        watched.push(turn(cluster, client).await);
        subscriber.abort();
    }
    let names = ["transactions per second", "store CPU µs per transaction", "client CPU µs per transaction"];
    let rows = names.into_iter().enumerate().map(|(at, name)| {
        let (usual, ratio) = (median(alone.iter().map(|it| it[at])), Ratio::of(&watched, &alone, |it| it[at]));
        vec![name.to_owned(), format!("{usual:.0}"), ratio.to_string()]
    });
    report::print_table(&["writers", "alone", "ratio with a subscriber"], rows);
}

/// How fast changes arrive: while they are made, and all at once afterwards.
async fn throughput(report: &mut Report, client: &Client) {
    let (changes, since, began) = (settings::variable("CHANGES", 300_000_u64), now(client).await, Instant::now());
    let subscriber = tokio::spawn(receive(client.changes(.., since, false), changes));
    let batch = async |first: u64| write(client.clone(), first..changes.min(first + BATCH)).await.expect("write");
    stream::iter((0..changes).step_by(BATCH as usize)).for_each_concurrent(WRITERS, batch).await;
    let (written, received) = (Instant::now(), subscriber.await.expect("the subscriber"));
    let rate = |time: Duration| changes as f64 / time.as_secs_f64();
    report.push("live feed", rate(received - began), "changes/s", Goal::None);
    report.push("delay after the last commit", (received - written).as_secs_f64() * 1000.0, "ms", Goal::None);
    let (began, received) = (Instant::now(), receive(client.changes(.., since, false), changes).await);
    report.push("catch-up scan", rate(received - began), "changes/s", Goal::None);
}
