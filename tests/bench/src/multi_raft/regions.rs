//! Many regions on three stores of one machine: what they cost while nobody uses them, or only one in a hundred, and how long a store takes to start.

use std::convert::Infallible;
use std::time::{Duration, Instant};

use bytes::Bytes;
use client::RawClient;
use test_cluster::wait::wait_until;
use test_cluster::{Cluster, process, status};

use crate::common::load::Load;
use crate::common::report::{Goal, Report};
use crate::common::servers::{self, BOUND, own_client, split, store_pids};

/// How long the cluster is left alone before it is measured, and how long processor time is counted.
const IDLE: Duration = Duration::from_secs(10);
/// New regions that one request asks for.
const KEYS_AT_ONCE: usize = 100;

/// Measures with `count` regions.
pub async fn run(report: &mut Report, count: usize) {
    let mut cluster = Cluster::start_with(servers::default_options()).await;
    let client = own_client(&cluster).await.raw();
    let first = cluster.regions().await.len();
    report.push(&format!("put latency, {first} regions"), put_millis(&client).await, "ms", Goal::None);
    tokio::time::sleep(IDLE).await;
    let (memory_before, cpu_before) = (resident(&cluster), idle_cpu(&cluster).await);
    report.push(&format!("idle CPU use of a store, {first} regions"), cpu_before, "% of a core", Goal::None);

    let started = Instant::now();
    split_into(&cluster, count).await;
    report.push(
        &format!("splitting from {first} to {count} regions"),
        started.elapsed().as_secs_f64(),
        "s",
        Goal::None,
    );
    // A walk over each new region, its report to the scheduler, and the balance of leaders are no idle time.
    tokio::time::sleep(IDLE * 2).await;
    wait_asleep(&cluster, count).await;
    let (cpu, awake) = (idle_cpu(&cluster).await, awake(&cluster, 0, count).await);
    report.push(&format!("idle CPU use of a store, {count} regions"), cpu, "% of a core", Goal::None);
    report.push("regions woken by GC during that time", awake as f64, "regions", Goal::None);
    let per_region = (resident(&cluster) - memory_before) / (count - first) as f64;
    report.push("store memory per region", per_region, "KiB", Goal::AtMost(4.0));
    let cpu = tokio::select! {
        never = keep_reading(&client, (0..count - first).step_by(100).collect()) => match never {},
        cpu = async { tokio::time::sleep(IDLE).await; idle_cpu(&cluster).await } => cpu,
    };
    report.push("CPU use with occasional reads of 1 % of the regions", cpu, "% of a core", Goal::AtMost(10.0));
    report.push(&format!("put latency, {count} regions"), put_millis(&client).await, "ms", Goal::None);
    report.push(
        &format!("start-up of a store with {count} regions"),
        restart(&mut cluster, count).await,
        "s",
        Goal::None,
    );
    let started = Instant::now();
    let calm = tokio::time::timeout(BOUND / 3, wait_asleep(&cluster, count)).await;
    let seconds = calm.map_or(f64::INFINITY, |()| started.elapsed().as_secs_f64());
    report.push("time until the regions hibernate again (limit: five minutes)", seconds, "s", Goal::None);
    cluster.assert_running();
}

/// Measures `count` regions that never hibernate.
pub async fn run_awake(report: &mut Report, count: usize) {
    let store_config = "[raftstore]\nhibernate-after = \"0s\"\n";
    let options = servers::default_options().store_config(store_config);
    let mut cluster = Cluster::start_with(options).await;
    split_into(&cluster, count).await;
    tokio::time::sleep(IDLE).await;
    let cpu = idle_cpu(&cluster).await;
    report.push(&format!("CPU use of a store, {count} regions that never hibernate"), cpu, "% of a core", Goal::None);
    cluster.assert_running();
}

/// The median of one client's puts.
async fn put_millis(client: &RawClient) -> f64 {
    let load = Load::start(vec![client.clone()], None, |raw| async move { Ok(raw.put(key(0), "value").await?) });
    let phase = load.measure(Duration::ZERO, Duration::from_secs(1)).await;
    assert_eq!(phase.errors, 0, "a put failed");
    phase.p50_millis
}

/// How many of a store's `count` peers do not sleep.
async fn awake(cluster: &Cluster, store: usize, count: usize) -> u64 {
    let woken = cluster.counter(store, "raftstore_peers_woken").await;
    (count as u64 + woken).saturating_sub(cluster.counter(store, "raftstore_peers_fallen_asleep").await)
}

/// Waits until no more are awake than the collection of garbage accounts for.
pub async fn wait_asleep(cluster: &Cluster, count: usize) {
    for store in 0..cluster.store_count() {
        wait_until("the regions to hibernate", BOUND, || async {
            // To count its regions is work for a store.
            tokio::time::sleep(IDLE / 10).await;
            let awake = awake(cluster, store, count).await;
            if awake <= 300 { Ok(()) } else { Err(format!("{awake} regions are awake on store {store}")) }
        })
        .await;
    }
}

/// Seconds until a store that was stopped has all its regions.
async fn restart(cluster: &mut Cluster, count: usize) -> f64 {
    assert!(cluster.stop_store(0).await.success(), "store 0 did not shut down gracefully");
    let started = Instant::now();
    cluster.start_store(0);
    let address = cluster.status_addr(0).to_owned();
    wait_until("the store to have all its regions", BOUND, || {
        let address = address.clone();
        async move {
            let regions = status::positions(&address).await?.len();
            if regions >= count { Ok(()) } else { Err(format!("{regions} regions")) }
        }
    })
    .await;
    started.elapsed().as_secs_f64()
}

/// The first key of a region. Raw keys that share their first eight bytes cannot be split apart.
fn key(number: usize) -> Bytes {
    format!("{number:06}").into()
}

/// Reads from each of these regions every five seconds.
async fn keep_reading(client: &RawClient, regions: Vec<usize>) -> Infallible {
    let mut turns = tokio::time::interval(IDLE / 2 / regions.len() as u32);
    loop {
        for region in &regions {
            turns.tick().await;
            client.get(key(*region)).await.expect("a region wakes and answers");
        }
    }
}

/// Splits until there are `count` regions, each with a leader. New regions are led where their parent is: so the scheduler gets the time to spread a
/// hundredth of them first, and these are split then.
pub async fn split_into(cluster: &Cluster, count: usize) {
    let missing = count - cluster.regions().await.len();
    let keys: Vec<Bytes> = (0..missing).map(key).collect();
    let parents: Vec<Bytes> = keys.iter().step_by(KEYS_AT_ONCE).cloned().collect();
    for keys in parents.chunks(KEYS_AT_ONCE) {
        split(cluster, keys).await;
    }
    tokio::time::sleep(IDLE * 2).await;
    // In no order, as neighbours are often led by one store.
    let mut parts: Vec<(usize, &[Bytes])> = keys.chunks(KEYS_AT_ONCE).enumerate().collect();
    parts.sort_by_key(|(number, _)| number.reverse_bits());
    for (_, keys) in parts.into_iter().filter(|(_, keys)| keys.len() > 1) {
        split(cluster, &keys[1..]).await;
    }
    wait_until("all regions to have leaders", BOUND, || async {
        let regions = cluster.regions().await;
        let led = regions.iter().filter(|(_, leader)| leader.is_some_and(|leader| leader.id != 0)).count();
        if led == count { Ok(()) } else { Err(format!("{led} of {} regions have a leader", regions.len())) }
    })
    .await;
}

/// Resident memory of a store, in KiB, on average.
fn resident(cluster: &Cluster) -> f64 {
    servers::each(&store_pids(cluster), process::resident_kib).sum::<f64>() / cluster.store_count() as f64
}

/// Processor time that a store takes while nobody asks it anything, in percent of a core, on average.
async fn idle_cpu(cluster: &Cluster) -> f64 {
    servers::cpu_percent(&store_pids(cluster), IDLE).await / cluster.store_count() as f64
}
