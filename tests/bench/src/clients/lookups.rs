//! How fast a client finds the region of a key among many, with one thread and with one for each core.

use std::time::{Duration, Instant};

use bytes::Bytes;
use client_core::regions::RegionCache;
use proto::metapb::{Peer, Region};
use storage::mvcc::Key;

use crate::common::connection::key;
use crate::common::report::{Goal, Report};

const REGIONS: u64 = 100_000;
const KEYS_OF_A_REGION: u64 = 1_000;
const LOOKUPS: usize = 4_000_000;

pub fn measure(report: &mut Report) {
    let place = |region: u64, number: u64| Key::bound(&key(region * KEYS_OF_A_REGION + number));
    let bound = |region: u64| if region.is_multiple_of(REGIONS) { Default::default() } else { place(region, 0) };
    let peers: Vec<Peer> = (1..=3).map(|store_id| Peer { store_id, ..Default::default() }).collect();
    let region =
        |id| Region { id, start_key: bound(id), end_key: bound(id + 1), peers: peers.clone(), ..Default::default() };
    let cache = RegionCache::default();
    cache.learn((0..REGIONS).map(|id| (region(id), None)), Duration::ZERO, 0);
    // All regions are too many for the processor's caches; a hundredth of them is not.
    for used in [REGIONS, REGIONS / 100] {
        // Each of them in turn, in no order.
        let keys: Vec<_> = (0..used).map(|at| place(at * 7919 % REGIONS, at % KEYS_OF_A_REGION)).collect();
        for threads in [1, std::thread::available_parallelism().map_or(1, usize::from)] {
            let rate = rate(&cache, &keys, threads) / 1e6;
            let name = format!("lookups among {used} of {REGIONS} regions, threads: {threads}");
            report.push(&name, rate, "M/s per thread", Goal::None);
        }
    }
}

fn rate(cache: &RegionCache, keys: &[Bytes], threads: usize) -> f64 {
    let began = Instant::now();
    std::thread::scope(|scope| {
        for thread in 0..threads {
            let keys = keys.iter().cycle().skip(thread * keys.len() / threads);
            scope.spawn(move || assert!(keys.take(LOOKUPS).all(|key| cache.locate(key, Duration::ZERO).is_some())));
        }
    });
    LOOKUPS as f64 / began.elapsed().as_secs_f64()
}
