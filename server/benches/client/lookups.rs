//! How fast a client finds the region of a key among many, with one thread and with one for each core.

use std::time::{Duration, Instant};

use client_core::regions::RegionCache;
use proto::metapb::{Peer, Region};
use storage::mvcc::Key;

use crate::common::load::key;

const REGIONS: u64 = 100_000;
const LOOKUPS: usize = 2_000_000;

pub fn measure() {
    let bound =
        |number: u64| if number.is_multiple_of(REGIONS) { Default::default() } else { Key::bound(&key(number)) };
    let peers: Vec<Peer> = (1..=3).map(|store_id| Peer { store_id, ..Default::default() }).collect();
    let region =
        |id| Region { id, start_key: bound(id), end_key: bound(id + 1), peers: peers.clone(), ..Default::default() };
    let cache = RegionCache::default();
    cache.learn((0..REGIONS).map(|id| (region(id), None)), Duration::ZERO, 0);
    // Each region in turn, in no order.
    let keys: Vec<_> = (0..REGIONS).map(|number| bound(number * 7919 % REGIONS)).collect();
    for threads in [1, std::thread::available_parallelism().map_or(1, usize::from)] {
        let began = Instant::now();
        std::thread::scope(|scope| {
            for thread in 0..threads {
                let (keys, cache) = (keys.iter().cycle().skip(thread * keys.len() / threads), &cache);
                scope.spawn(move || assert!(keys.take(LOOKUPS).all(|key| cache.locate(key, Duration::ZERO).is_some())));
            }
        });
        let rate = LOOKUPS as f64 / began.elapsed().as_secs_f64() / 1e6;
        println!("{REGIONS} regions, {threads} at a time: {rate:.1} M lookups a second and thread");
    }
}
