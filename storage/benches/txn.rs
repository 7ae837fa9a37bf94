//! Measures the commands of transactions alone, on one thread over RocksDB and over memory: without a network, without replication, without a sync.
//!
//! `cargo bench --profile optimized -p storage --features rocksdb --bench txn -- [folder] [keys]`. A scan asks for 10,000 pairs at a time and walks over all keys. Older
//! versions of a key are dead weight that a reader has to get past; their price is the ratio in the last column. By default the keys with all their
//! versions fit into the engine's cache.

#![allow(clippy::disallowed_types)] // a measurement needs a clock

use std::path::Path;
use std::time::{Duration, Instant};

use bytes::Bytes;
use pollster::block_on;
use proto::kvrpcpb::{CommitRequest, Context, GetRequest, Mutation, PrewriteRequest, ScanRequest};
use storage::raw::{Limits, Unlimited};
use storage::txn::TxnStore;
use storage::{Cf, Engine, MemEngine, Result, RocksEngine, RocksOptions, Standalone};

const BATCH: u64 = 1000;
const PAGE: u32 = 10_000;
const VALUE: [u8; 100] = [b'v'; 100];
/// Versions of a key that nobody asks for.
const OLD_VERSIONS: u64 = 10;
const LONG_ENOUGH: Duration = Duration::from_secs(1);

fn main() -> std::result::Result<(), Box<dyn std::error::Error>> {
    // cargo adds --bench.
    let mut arguments = std::env::args().skip(1).filter(|argument| argument != "--bench");
    let parent = arguments.next().unwrap_or_else(|| ".".to_owned());
    let keys: u64 = arguments.next().as_deref().unwrap_or("20000").parse()?;
    println!(
        "{:<8} {:>16} {:>14} {:>14} {:>26}",
        "engine", "keys written/s", "gets/s", "rows scanned/s", "rows/s, 10 old versions"
    );
    measure("memory", [MemEngine::new(), MemEngine::new()], keys, |_| Ok(()))?;
    let folder = tempfile::tempdir_in(Path::new(&parent))?;
    let open = |name| RocksEngine::open(folder.path().join(name), RocksOptions::kv());
    let engines = [open("new")?, open("old")?];
    measure("rocksdb", engines, keys, |engine| engine.flush().and_then(|()| engine.compact(Cf::Write)))?;
    Ok(())
}

fn measure<E: Engine>(name: &str, engines: [E; 2], keys: u64, settle: impl Fn(&E) -> Result<()>) -> Result<()> {
    let [store, aged] = engines.clone().map(|engine| TxnStore::new(Standalone::new(engine), Limits::default()));
    let begin = Instant::now();
    write_all(&store, keys, 1);
    let writes = keys as f64 / begin.elapsed().as_secs_f64();
    (0..=OLD_VERSIONS).for_each(|round| write_all(&aged, keys, 100 * round + 1));
    engines.iter().try_for_each(settle)?;
    let [gets] = best([&|| get_all(&store, keys, 100)]);
    let [rows, later] = best([&|| scan_all(&store, keys, 100), &|| scan_all(&aged, keys, u64::MAX >> 1)]);
    println!("{name:<8} {writes:>16.0} {gets:>14.0} {rows:>14.0} {later:>14.0} ({:.2}x slower)", rows / later);
    Ok(())
}

/// The best rate of each kind of round, since noise only slows a round down. The kinds alternate, to share the noise.
fn best<const N: usize>(rounds: [&dyn Fn() -> u64; N]) -> [f64; N] {
    let (begin, mut rates) = (Instant::now(), [0.0_f64; N]);
    while begin.elapsed() < LONG_ENOUGH * N as u32 {
        for (round, best) in rounds.iter().zip(&mut rates) {
            let before = Instant::now();
            *best = best.max(round() as f64 / before.elapsed().as_secs_f64());
        }
    }
    rates
}

fn key(number: u64) -> Bytes {
    format!("key/{number:012}").into()
}

fn write_all<E: Engine>(store: &TxnStore<Standalone<E>>, keys: u64, start_version: u64) {
    for first in (0..keys).step_by(BATCH as usize) {
        let keys: Vec<Bytes> = (first..(first + BATCH).min(keys)).map(key).collect();
        let put = |key: &Bytes| Mutation { key: key.clone(), value: Bytes::from_static(&VALUE), ..Default::default() };
        let prewrite = PrewriteRequest {
            mutations: keys.iter().map(put).collect(),
            primary_lock: keys[0].clone(),
            start_version,
            lock_ttl: 3000,
            ..Default::default()
        };
        let prewritten = block_on(store.run(&Context::default(), prewrite, &Unlimited));
        assert!(prewritten.errors.is_empty() && prewritten.region_error.is_none(), "{prewritten:?}");
        let commit = CommitRequest { keys, start_version, commit_version: start_version + 1, ..Default::default() };
        let committed = block_on(store.run(&Context::default(), commit, &Unlimited));
        assert!(committed.error.is_none() && committed.region_error.is_none(), "{committed:?}");
    }
}

fn get_all<E: Engine>(store: &TxnStore<Standalone<E>>, keys: u64, version: u64) -> u64 {
    // In no order, each once.
    let order = (0..keys).map(|number| number.wrapping_mul(7919) % keys);
    for number in order {
        let get = GetRequest { key: key(number), version, ..Default::default() };
        let found = block_on(store.run(&Context::default(), get, &Unlimited));
        assert_eq!(found.value.len(), VALUE.len(), "key {number}: {found:?}");
    }
    keys
}

fn scan_all<E: Engine>(store: &TxnStore<Standalone<E>>, keys: u64, version: u64) -> u64 {
    let (mut start_key, mut rows) = (Bytes::new(), 0);
    loop {
        let scan = ScanRequest { start_key, limit: PAGE, version, ..Default::default() };
        let page = block_on(store.run(&Context::default(), scan, &Unlimited));
        rows += page.pairs.len() as u64;
        match page.pairs.last() {
            Some(last) if page.pairs.len() == PAGE as usize => start_key = [&last.key[..], b"\0"].concat().into(),
            _ => break,
        }
    }
    assert_eq!(rows, keys);
    rows
}
