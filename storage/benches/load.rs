//! Measures RocksDB alone under many writes and under many reads, which both live by its checksums: every record of its log and every block of
//! its tables has one.
//!
//! `cargo bench --profile optimized -p storage --features rocksdb --bench load -- [folder] [pairs]`; the folder decides which disk is used. What the operating system has
//! in memory is read from there, so it is the processor that is measured.

#![allow(clippy::disallowed_types)] // a measurement needs a clock

use std::path::Path;
use std::time::Instant;

use storage::{Cf, Durability, Engine, Reader, RocksEngine, RocksOptions, WriteBatch};

const VALUE: usize = 1024;
const ROUNDS: usize = 5;

fn main() -> Result<(), Box<dyn std::error::Error>> {
    // cargo adds --bench.
    let mut arguments = std::env::args().skip(1).filter(|argument| argument != "--bench");
    let parent = arguments.next().unwrap_or_else(|| ".".to_owned());
    let pairs: u64 = arguments.next().as_deref().unwrap_or("100000").parse()?;
    println!("{:>6} {:>14} {:>14}", "round", "writes/s", "reads/s");
    for round in 0..ROUNDS {
        let folder = tempfile::tempdir_in(Path::new(&parent))?;
        // Little cache, so that most reads check a block.
        let engine =
            RocksEngine::open(folder.path(), RocksOptions { block_cache_bytes: 8 << 20, ..RocksOptions::kv() })?;
        let begin = Instant::now();
        for first in (0..pairs).step_by(100) {
            let mut batch = WriteBatch::new();
            for number in first..first + 100 {
                batch.put(Cf::Raw, key(number), value(number));
            }
            engine.write(batch, Durability::Buffered)?;
        }
        let writes = pairs as f64 / begin.elapsed().as_secs_f64();
        engine.flush()?;
        let begin = Instant::now();
        for number in 0..pairs {
            let found = engine.get(Cf::Raw, &key(number))?;
            assert_eq!(found.map_or(0, |value| value.len()), VALUE, "pair {number}");
        }
        let reads = pairs as f64 / begin.elapsed().as_secs_f64();
        println!("{round:>6} {writes:>14.0} {reads:>14.0}");
    }
    Ok(())
}

/// Keys in no order.
fn key(number: u64) -> Vec<u8> {
    number.wrapping_mul(0x9E37_79B9_7F4A_7C15).to_be_bytes().to_vec()
}

/// Bytes that do not compress.
fn value(number: u64) -> Vec<u8> {
    let mut state = number;
    let mut next = || {
        state = state.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
        (state >> 33) as u8
    };
    (0..VALUE).map(|_| next()).collect()
}
