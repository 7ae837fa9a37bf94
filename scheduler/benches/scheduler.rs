//! The scheduler's state machine in numbers, without stores and without a network: `make bench-scheduler`.
//!
//! A hundred stores with three replicas of every region. Reports are decoded from bytes, as they come from the wire, and everything runs on one thread, over
//! RocksDB. Environment: `REGIONS` (100000,1000000).

// A benchmark reads the clock.
#![allow(clippy::disallowed_types)]

use std::error::Error;
use std::time::{Duration, Instant};

use bytes::Bytes;
use prost::Message;
use proto::metapb::{Peer, Region, RegionEpoch, Store};
use proto::pdpb::{RegionHeartbeatRequest, StoreStats};
use rand::{RngExt, SeedableRng};
use rand_pcg::Pcg64;
use scheduler::state::{Cluster, DEFAULT_SCHEDULE, Options, RegionInfo, RegionTree, TimestampOracle};
use storage::{MemEngine, RocksEngine, RocksOptions};

const STORES: u64 = 100;
const LOOKUPS: usize = 200_000;
const TIMESTAMPS: u64 = 10_000_000;
/// Reports that are made ready before the clock starts.
const BATCH: u64 = 10_000;
const OPTIONS: Options = Options { new_cluster_id: Some(7), max_peer_count: 3, schedule: DEFAULT_SCHEDULE };

type Result<T> = std::result::Result<T, Box<dyn Error>>;

fn main() -> Result<()> {
    // `cargo test --benches` starts the same program without the flag.
    if !std::env::args().any(|argument| argument == "--bench") {
        println!("run this benchmark with `make bench-scheduler`");
        return Ok(());
    }
    let counts = std::env::var("REGIONS").ok().filter(|counts| !counts.is_empty());
    let counts = counts.as_deref().unwrap_or("100000,1000000").split([',', ' ']);
    let counts =
        counts.filter(|count| !count.is_empty()).map(str::parse).collect::<std::result::Result<Vec<u64>, _>>()?;
    println!("load average {}", std::fs::read_to_string("/proc/loadavg").unwrap_or_default().trim());
    println!("timestamps: {:.1} million per second", timestamps()? / 1e6);
    // First of all: what was freed and is used again would not show.
    let most = counts.iter().copied().max().unwrap_or_default();
    println!("memory: {:.0} bytes per region, with {most} regions", memory_of(most)?);
    for count in counts {
        measure(count)?;
    }
    Ok(())
}

fn timestamps() -> Result<f64> {
    let mut oracle = TimestampOracle::load(MemEngine::new())?;
    let begin = Instant::now();
    for _ in 0..TIMESTAMPS {
        std::hint::black_box(oracle.generate(1, 1_700_000_000_000 + begin.elapsed().as_millis() as u64)?);
    }
    Ok(TIMESTAMPS as f64 / begin.elapsed().as_secs_f64())
}

fn measure(regions: u64) -> Result<()> {
    println!("\n{regions} regions on {STORES} stores");
    let folder = tempfile::tempdir_in(std::env::current_exe()?.with_file_name("../../../../../tmp"))?;
    let mut cluster = Cluster::open(RocksEngine::open(folder.path(), RocksOptions::kv())?, OPTIONS)?;
    for id in 1..=STORES {
        cluster.put_store(&Store { id, address: format!("store-{id}:20160"), ..Default::default() })?;
    }
    cluster.bootstrap(&cluster.stores().get(1)?.meta.clone(), vec![region(0, 1, 1)])?;
    let mut now_ms = 1_700_000_000_000;
    tell_stores(&mut cluster, STORES, now_ms)?;
    println!("  first heartbeats:     {:>10.0} per second", report(&mut cluster, regions, 10)?);
    println!("  later heartbeats:     {:>10.0} per second", report(&mut cluster, regions, 11)?);
    println!("  region lookup by key: {}", lookups(&cluster, regions));

    println!("  scheduling pass, balanced cluster: {}", looks(&mut cluster, STORES, &mut now_ms)?);
    // An empty store is to be filled: every look finds something.
    let id = STORES + 1;
    cluster.put_store(&Store { id, address: format!("store-{id}:20160"), ..Default::default() })?;
    println!("  scheduling pass, one new store:    {}", looks(&mut cluster, id, &mut now_ms)?);

    drop(cluster);
    let begin = Instant::now();
    let cluster = Cluster::open(RocksEngine::open(folder.path(), RocksOptions::kv())?, OPTIONS)?;
    assert_eq!(cluster.regions().len() as u64, regions);
    println!("  restart:              {:>10.2} s", begin.elapsed().as_secs_f64());
    Ok(())
}

/// Bytes of memory that a region takes, by what the process has more afterwards.
fn memory_of(regions: u64) -> Result<f64> {
    let before = resident()?;
    let mut tree = RegionTree::default();
    for number in 0..regions {
        let region = RegionInfo::from_heartbeat(heartbeat(number, regions, 10))?;
        let admission = tree.admit(&region)?;
        tree.put(region, &admission);
    }
    let after = resident()?;
    drop(tree);
    Ok(after.saturating_sub(before) as f64 / regions as f64)
}

fn resident() -> Result<u64> {
    let status = std::fs::read_to_string("/proc/self/status")?;
    let line = status.lines().find_map(|line| line.strip_prefix("VmRSS:")).ok_or("no VmRSS")?;
    Ok(line.trim().trim_end_matches(" kB").parse::<u64>()? << 10)
}

/// Region `number` of `count`, with keys as long as those of a row.
fn region(number: u64, count: u64, version: u64) -> Region {
    let bound = |number: u64| match number {
        0 => Bytes::new(),
        _ if number == count => Bytes::new(),
        _ => Bytes::from(format!("t\u{1}table001_r{number:014}")),
    };
    let peer =
        |at: u64| Peer { id: number * 4 + at + 2, store_id: (number + at * 7) % STORES + 1, ..Default::default() };
    Region {
        id: number * 4 + 1,
        start_key: bound(number),
        end_key: bound(number + 1),
        region_epoch: Some(RegionEpoch { conf_ver: 2, version }),
        peers: (0..3).map(peer).collect(),
        ..Default::default()
    }
}

fn heartbeat(number: u64, count: u64, mebibytes: u64) -> RegionHeartbeatRequest {
    let region = region(number, count, 2);
    RegionHeartbeatRequest {
        leader: region.peers.first().copied(),
        region: Some(region),
        approximate_size: mebibytes << 20,
        approximate_keys: 100_000,
        term: 6,
        ..Default::default()
    }
}

/// Every leader reports; how many do in a second.
fn report(cluster: &mut Cluster<RocksEngine>, regions: u64, mebibytes: u64) -> Result<f64> {
    let mut taken = Duration::ZERO;
    for first in (0..regions).step_by(BATCH as usize) {
        let numbers = first..(first + BATCH).min(regions);
        let reports: Vec<Bytes> =
            numbers.map(|number| heartbeat(number, regions, mebibytes).encode_to_vec().into()).collect();
        let begin = Instant::now();
        for report in reports {
            let answer = cluster.region_heartbeat(RegionHeartbeatRequest::decode(report)?)?;
            std::hint::black_box(cluster.dispatch(answer, 0));
        }
        taken += begin.elapsed();
    }
    Ok(regions as f64 / taken.as_secs_f64())
}

fn lookups(cluster: &Cluster<RocksEngine>, regions: u64) -> String {
    let mut rng = Pcg64::seed_from_u64(7);
    let keys = (0..LOOKUPS).map(|_| region(rng.random_range(0..regions), regions, 2).start_key);
    let times = keys.map(|key| {
        let begin = Instant::now();
        assert!(std::hint::black_box(cluster.regions().find(&key)).is_some());
        begin.elapsed()
    });
    spread(times.collect())
}

fn tell_stores(cluster: &mut Cluster<RocksEngine>, stores: u64, now_ms: u64) -> Result<()> {
    for store_id in 1..=stores {
        let stats = StoreStats { store_id, region_count: 1, available: 1 << 40, ..Default::default() };
        cluster.store_heartbeat(stats, now_ms)?;
    }
    Ok(())
}

/// Every store reports ten times, and after each report the scheduler looks at the cluster.
fn looks(cluster: &mut Cluster<RocksEngine>, stores: u64, now_ms: &mut u64) -> Result<String> {
    let (mut times, mut decisions) = (Vec::new(), 0);
    for _ in 0..10 {
        tell_stores(cluster, stores, *now_ms)?;
        for _ in 0..stores {
            *now_ms += 100;
            let begin = Instant::now();
            decisions += cluster.schedule_round(*now_ms)?.len();
            times.push(begin.elapsed());
        }
    }
    Ok(format!("{}; {decisions} decisions", spread(times)))
}

fn spread(mut times: Vec<Duration>) -> String {
    times.sort();
    let at = |share: f64| times[(share * (times.len() - 1) as f64) as usize].as_secs_f64() * 1e6;
    format!("p50 {:.1} µs, p99 {:.1} µs, max {:.1} µs", at(0.5), at(0.99), at(1.0))
}
