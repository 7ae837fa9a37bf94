//! What a change feed carries, and what it costs those who write: `make bench-changes`.
//!
//! Writers take many short turns with and without a subscriber, and each is compared with its neighbour: the machine changes its speed by more than a
//! subscriber costs. The subscriber is in this process, so it also takes processor time from them.
//!
//! Environment: `SECONDS` of one turn (0.5), `REPEATS` (50), `CLIENTS` (64), `CHANGES` (300000), `OUT` (folder for the data while it runs).

use std::time::{Duration, Instant};

use crate::common::load::{self, PUT_KEYS, Phase, Random, VALUE_LEN, key};
use crate::common::settings;
use crate::common::target::own_client;
use bytes::Bytes;
use client::{ChangeFeed, Client, Mode};
use test_cluster::process::cpu_ticks;
use test_cluster::{Cluster, Options};

const WARM_UP: Duration = Duration::from_millis(100);
/// Keys of one transaction where only the number of changes matters.
const TOGETHER: u64 = 1_000;
/// Transactions that are under way at a time then.
const WRITERS: u64 = 4;

/// Writes one key in a transaction.
#[derive(Clone)]
struct Writer(Client);

impl load::Client for Writer {
    async fn work(&mut self, random: &mut Random) -> Result<(), String> {
        write(&self.0, [key(random.below(PUT_KEYS))]).await
    }
}

async fn write(client: &Client, keys: impl IntoIterator<Item = Bytes>) -> Result<(), String> {
    let mut txn = client.transactions().begin(Mode::OPTIMISTIC).await.map_err(|error| error.to_string())?;
    for key in keys {
        txn.put(key, Bytes::from_static(&[b'w'; VALUE_LEN])).await.map_err(|error| error.to_string())?;
    }
    txn.commit().await.map(drop).map_err(|error| error.to_string())
}

async fn now(client: &Client) -> u64 {
    client.transactions().snapshot().await.expect("a timestamp").ts()
}

/// Everything that comes until the feed is complete up to `until`.
async fn count(mut feed: ChangeFeed, until: u64) -> u64 {
    let mut count = 0;
    loop {
        let news = feed.next().await.expect("read from the feed");
        count += news.changes.len() as u64;
        if news.resolved_ts >= until {
            return count;
        }
    }
}

/// A phase, and the processor time that a transaction took of the stores and of this process, in microseconds.
struct Measured {
    phase: Phase,
    stores: f64,
    own: f64,
}

/// Processor time of the stores and of this process so far. The kernel shows hundredths of a second to everybody.
fn processor_time(cluster: &Cluster) -> [f64; 2] {
    let micros = |pid| cpu_ticks(pid).unwrap_or_default() as f64 * 10_000.0;
    [
        (0..cluster.store_count()).filter_map(|store| cluster.store_pid(store)).map(micros).sum(),
        micros(std::process::id()),
    ]
}

async fn measure(cluster: &Cluster, client: &Client, clients: usize, time: Duration) -> Measured {
    let before = processor_time(cluster);
    let phase = load::run_clients(vec![Writer(client.clone()); clients], WARM_UP, time).await;
    let after = processor_time(cluster);
    // The warm-up counts for both sides of the division.
    let transactions = phase.operations_per_second * (time + WARM_UP).as_secs_f64();
    let [stores, own] = [0, 1].map(|at| (after[at] - before[at]) / transactions);
    Measured { phase, stores, own }
}

/// The same with a subscriber, which has caught up before.
async fn measure_watched(cluster: &Cluster, client: &Client, clients: usize, time: Duration) -> Measured {
    let since = now(client).await;
    let mut feed = client.changes(.., since, false);
    while feed.next().await.expect("start the feed").resolved_ts <= since {}
    let subscriber = tokio::spawn(count(feed, u64::MAX));
    let measured = measure(cluster, client, clients, time).await;
    subscriber.abort();
    measured
}

/// Writers with and without a subscriber.
async fn cost(cluster: &Cluster, client: &Client) {
    let time = Duration::from_secs_f64(settings::variable("SECONDS", 0.5));
    let (repeats, clients) = (settings::variable("REPEATS", 50).max(2), settings::variable("CLIENTS", 64));
    let mut pairs = Vec::new();
    for _ in 0..repeats {
        let alone = measure(cluster, client, clients, time).await;
        pairs.push((alone, measure_watched(cluster, client, clients, time).await));
    }
    let tell = |what: &str, of: fn(&Measured) -> f64| {
        let mut changes: Vec<f64> =
            pairs.iter().map(|(alone, watched)| 100.0 * (of(watched) / of(alone) - 1.0)).collect();
        changes.sort_by(f64::total_cmp);
        // With a chance of 95 % the true median lies between these two.
        let reach = ((repeats as f64).sqrt().ceil() as usize).min((repeats - 1) / 2);
        let [low, median, high] = [repeats / 2 - reach, repeats / 2, repeats / 2 + reach].map(|at| changes[at]);
        let alone = pairs.iter().map(|(alone, _)| of(alone)).sum::<f64>() / repeats as f64;
        println!("{what}: {alone:.0}; with a subscriber {median:+.1} % ({low:+.1} to {high:+.1})");
    };
    tell("transactions per second", |it| it.phase.operations_per_second);
    tell("store CPU µs per transaction", |it| it.stores);
    tell("client CPU µs per transaction", |it| it.own);
}

/// How fast changes come: while they are made, and all at once afterwards.
async fn carry(client: &Client) {
    let changes: u64 = settings::variable("CHANGES", 300_000);
    let since = now(client).await;
    let live = client.changes(.., since, false);
    let began = Instant::now();
    let writers = (0..WRITERS).map(|writer| {
        let client = client.clone();
        tokio::spawn(async move {
            for first in (writer * TOGETHER..changes).step_by((WRITERS * TOGETHER) as usize) {
                write(&client, (first..changes.min(first + TOGETHER)).map(key)).await.expect("write");
            }
        })
    });
    let (writers, reader) = (writers.collect::<Vec<_>>(), client.clone());
    let subscriber = tokio::spawn(async move {
        let mut live = live;
        let mut told = 0;
        while told < changes {
            told += live.next().await.expect("read from the feed").changes.len() as u64;
        }
        drop(reader);
        Instant::now()
    });
    for writer in writers {
        writer.await.expect("a writer");
    }
    let written = began.elapsed();
    let told = subscriber.await.expect("the subscriber").duration_since(began);
    println!(
        "live feed: {changes} changes in {:.1} s, the last received {:.0} ms after the last commit",
        told.as_secs_f64(),
        (told.saturating_sub(written)).as_secs_f64() * 1000.0
    );
    let (until, began) = (now(client).await, Instant::now());
    let told = count(client.changes(.., since, false), until).await;
    println!(
        "catch-up scan: {told} changes in {:.2} s, {:.0} changes/s",
        began.elapsed().as_secs_f64(),
        told as f64 / began.elapsed().as_secs_f64()
    );
}

pub async fn run() {
    let data = settings::data_folder(settings::out_folder().as_deref());
    let cluster = Cluster::start_with(Options::default().parent(data)).await;
    let client = own_client(cluster.scheduler_addrs()).await;
    cost(&cluster, &client).await;
    carry(&client).await;
    println!("load average {}", settings::load_average());
}
