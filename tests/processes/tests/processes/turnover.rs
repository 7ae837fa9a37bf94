//! Much at once: a store dies for good, a new one comes, another one is to leave, and the leading scheduler is killed in the middle of it. No acknowledged
//! write may be lost; how long clients wait meanwhile is printed.
//!
//! `TINYKV_REGIONS` sets the number of regions (24 by default).

#![expect(clippy::disallowed_methods, reason = "a client with default limits must be served")]

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, Instant};

use hdrhistogram::Histogram;
use test_cluster::ctl::run;
use test_cluster::wait::wait_until;
use test_cluster::{Cluster, Options, TIMEOUT, rpc};
use tikv_client::RawClient;
use tokio::task::JoinHandle;

use crate::crash::number_from;
use crate::healing::{id_and_regions, wait_whole};

const DEFAULT_REGIONS: u64 = 24;
const WRITERS: u64 = 8;
/// From one write of a client to the next, if it is not slower.
const PACE: Duration = Duration::from_millis(20);
/// How long the cluster is watched before anything happens, for each region.
const CALM: Duration = Duration::from_millis(100);
/// How long the cluster may take to be whole again.
const BOUND: Duration = Duration::from_secs(300);
/// Keys that are read back in one call.
const BATCH: usize = 500;

/// What the clients see.
struct Load {
    regions: u64,
    schedulers: Vec<String>,
    stop: AtomicBool,
    /// Microseconds from the first try of each write to its acknowledgement.
    waited: Mutex<Histogram<u64>>,
}

impl Load {
    /// What was measured since the last call, in words.
    fn take(&self) -> String {
        let mut waited = self.waited.lock().unwrap_or_else(PoisonError::into_inner);
        let ms = |micros: u64| micros as f64 / 1000.0;
        let [median, p99] = [0.5, 0.99].map(|quantile| ms(waited.value_at_quantile(quantile)));
        let text =
            format!("{} writes, median {median} ms, p99 {p99} ms, longest {} ms", waited.len(), ms(waited.max()));
        waited.reset();
        text
    }

    /// Each key is written once.
    fn key(&self, writer: u64, number: u64) -> Vec<u8> {
        format!("{:03}-{writer}-{number:08}", (number * WRITERS + writer) % self.regions).into_bytes()
    }
}

/// Writes one key after the other, each until it is acknowledged. Returns how many.
async fn write(load: Arc<Load>, writer: u64) -> u64 {
    let (mut number, mut client) = (0, None::<RawClient>);
    let mut pace = tokio::time::interval(PACE);
    pace.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
    while !load.stop.load(Ordering::Relaxed) {
        pace.tick().await;
        let started = Instant::now();
        loop {
            // The official client does not ask again where a region is when its store is gone: a new one does.
            if client.is_none() {
                client = RawClient::new(load.schedulers.clone()).await.ok();
            }
            let Some(connected) = &client else { continue };
            match connected.put(load.key(writer, number), number.to_string().into_bytes()).await {
                Ok(()) => break,
                Err(_) => client = None,
            }
        }
        let micros = started.elapsed().as_micros() as u64;
        load.waited.lock().unwrap_or_else(PoisonError::into_inner).record(micros).expect("a histogram that grows");
        number += 1;
    }
    number
}

/// Six places for stores, of which the last one is empty, three schedulers, and regions that are spread over all stores.
async fn start(regions: u64) -> Cluster {
    let settings = "[raftstore]\nstore-heartbeat = \"1s\"\n";
    let scheduler_args = ["--max-store-down-seconds", "10"].map(str::to_owned).to_vec();
    let options = Options::default().stores(6).schedulers(3).store_config(settings).scheduler_args(scheduler_args);
    let mut cluster = Cluster::prepare(options);
    for scheduler in 0..3 {
        cluster.start_scheduler_number(scheduler).await;
    }
    (0..5).for_each(|store| cluster.start_store(store));
    cluster.wait_serving(TIMEOUT).await;
    let bounds: Vec<_> =
        (1..regions).map(|region| storage::codec::encode_bytes(format!("{region:03}").as_bytes())).collect();
    wait_until("the regions to be cut", BOUND, || async {
        rpc::split_regions(&rpc::leading(cluster.scheduler_addrs()).await?, &bounds).await
    })
    .await;
    wait_until("the regions to be spread", BOUND, || async {
        let fewest = id_and_regions(&cluster, 3).await.1.min(id_and_regions(&cluster, 4).await.1);
        // Three fifths on average.
        if fewest as u64 * 2 >= regions { Ok(()) } else { Err(format!("a store has {fewest} of {regions}")) }
    })
    .await;
    wait_whole(&cluster, &[]).await;
    cluster
}

/// Everything that was acknowledged is there.
async fn check(cluster: &Cluster, load: &Load, writers: Vec<JoinHandle<u64>>) -> u64 {
    let (client, mut written) = (cluster.raw_client_with_defaults().await, 0);
    for (writer, task) in writers.into_iter().enumerate() {
        let count = task.await.expect("a writer ends in order");
        let numbers: Vec<u64> = (0..count).collect();
        for batch in numbers.chunks(BATCH) {
            let keys = batch.iter().map(|number| load.key(writer as u64, *number));
            let found = client.batch_get(keys).await.expect("batch get");
            assert_eq!(found.len(), batch.len(), "writer {writer}: acknowledged writes are lost");
        }
        written += count;
    }
    written
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow: make test-all PARTS=processes"]
async fn stores_and_the_leading_scheduler_go_at_the_same_time_and_no_write_is_lost() {
    let regions = number_from("TINYKV_REGIONS", DEFAULT_REGIONS as usize) as u64;
    let mut cluster = start(regions).await;
    let load = Arc::new(Load {
        regions,
        schedulers: cluster.scheduler_addrs(),
        stop: AtomicBool::new(false),
        waited: Mutex::new(Histogram::new(3).expect("a histogram")),
    });
    let writers: Vec<_> = (0..WRITERS).map(|writer| tokio::spawn(write(load.clone(), writer))).collect();
    tokio::time::sleep(CALM).await;
    load.take(); // the first writes look for their regions
    tokio::time::sleep(CALM * regions as u32).await;
    eprintln!("{regions} regions, before: {}", load.take());

    let started = Instant::now();
    let ((dead, _), (leaving, _)) = (id_and_regions(&cluster, 1).await, id_and_regions(&cluster, 2).await);
    cluster.kill_store(1);
    cluster.start_store(5);
    run(&cluster, &["store", "remove", &leaving.to_string()]);
    wait_until("a replica on the new store", BOUND, || async {
        if id_and_regions(&cluster, 5).await.1 > 0 { Ok(()) } else { Err("none yet".to_owned()) }
    })
    .await;
    let leader = cluster.leading_scheduler().await;
    cluster.kill_scheduler_number(leader);
    wait_whole(&cluster, &[dead, leaving]).await;
    eprintln!("whole again after {:?}; meanwhile: {}", started.elapsed(), load.take());

    cluster.start_scheduler_number(leader).await;
    load.stop.store(true, Ordering::Relaxed);
    let written = check(&cluster, &load, writers).await;
    eprintln!("all {written} writes are there");
}
