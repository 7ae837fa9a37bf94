//! The space of deleted data returns without further writes, and range tombstones do not pile up in memory.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use storage::engine::rocks::Expiry;
use storage::raw::value;
use storage::{Cf, Durability, Engine, Reader, RocksEngine, RocksOptions, WriteBatch};
use tempfile::TempDir;

const KEYS: u32 = 1000;
const VALUE_BYTES: u64 = 4000;

fn key(number: u32) -> Vec<u8> {
    format!("{number:05}").into_bytes()
}

fn open(directory: &TempDir) -> RocksEngine {
    RocksEngine::open(directory.path(), RocksOptions { compression: false, ..RocksOptions::kv() }).unwrap()
}

fn write(engine: &RocksEngine, fill: impl FnOnce(&mut WriteBatch)) {
    let mut batch = WriteBatch::new();
    fill(&mut batch);
    engine.write(batch, Durability::Buffered).unwrap();
}

fn filled(directory: &TempDir) -> RocksEngine {
    let engine = open(directory);
    write(&engine, |batch| (0..KEYS).for_each(|n| batch.put(Cf::Raw, key(n), vec![1; VALUE_BYTES as usize])));
    engine.compact(Cf::Raw).unwrap();
    engine
}

/// How many values the SST files have space for.
fn stored(engine: &RocksEngine) -> u64 {
    engine.table_bytes(Cf::Raw).unwrap() / VALUE_BYTES
}

#[test]
fn expired_pairs_free_their_space_after_the_margin() {
    let (directory, clock) = (TempDir::new().unwrap(), Arc::new(AtomicU64::new(0)));
    let time = clock.clone();
    let expiry = Some(Expiry { now: Arc::new(move || time.load(Ordering::Relaxed)), margin: 100 });
    let options = RocksOptions { compression: false, expiry, ..RocksOptions::kv() };
    let engine = RocksEngine::open(directory.path(), options).unwrap();
    let value = |n| value::encode(&[1; VALUE_BYTES as usize], if n % 10 == 0 { value::NEVER } else { 50 });
    write(&engine, |batch| (0..KEYS).for_each(|n| batch.put(Cf::Raw, key(n), value(n))));
    engine.compact(Cf::Raw).unwrap();
    for (now, left) in [(149, 1000), (150, 100)] {
        clock.store(now, Ordering::Relaxed);
        engine.reclaim_space(&|_| true).unwrap();
        assert!((left..left + 20).contains(&stored(&engine)), "at {now}: {}", stored(&engine));
    }
}

#[test]
fn every_kind_of_deletion_frees_its_space() {
    type Deletion = fn(&mut WriteBatch);
    let deletions: [(Deletion, u64); 5] = [
        (|batch| batch.delete_range(Cf::Raw, key(1), Vec::new()), 1),
        (|batch| batch.delete_range(Cf::Raw, key(100), key(200)), 900),
        (|batch| (1..KEYS).for_each(|n| batch.delete(Cf::Raw, key(n))), 1),
        (|batch| (1..KEYS).step_by(10).for_each(|n| batch.delete(Cf::Raw, key(n))), 900),
        (|batch| (1..2 * KEYS).for_each(|n| batch.delete_range(Cf::Raw, key(n), key(n + 1))), 1),
    ];
    for (case, (delete, left)) in deletions.into_iter().enumerate() {
        for (flushes, restarts) in [(false, false), (false, true), (true, true)] {
            let directory = TempDir::new().unwrap();
            let mut engine = filled(&directory);
            write(&engine, delete);
            if flushes {
                engine.flush().unwrap();
            }
            if restarts {
                drop(engine);
                engine = open(&directory);
            }
            engine.reclaim_space(&|_| true).unwrap();
            assert!((left..left + 15).contains(&stored(&engine)), "{case}, {flushes}, {restarts}: {}", stored(&engine));
            assert!(engine.get(Cf::Raw, &key(0)).unwrap().is_some());
        }
    }
}

#[test]
fn overwritten_values_free_their_space_once_no_snapshot_needs_them() {
    for (value_bytes, left) in [(1, 0), (VALUE_BYTES as usize, 1000)] {
        for restarts in [false, true] {
            let directory = TempDir::new().unwrap();
            let mut engine = filled(&directory);
            let snapshot = engine.snapshot();
            write(&engine, |batch| (0..KEYS).for_each(|n| batch.put(Cf::Raw, key(n), vec![2; value_bytes])));
            engine.reclaim_space(&|_| true).unwrap();
            drop(snapshot);
            if restarts {
                drop(engine);
                engine = open(&directory);
            }
            engine.reclaim_space(&|_| true).unwrap();
            assert!((left..left + 15).contains(&stored(&engine)), "{value_bytes}, {restarts}: {}", stored(&engine));
            assert_eq!(engine.get(Cf::Raw, &key(0)).unwrap().unwrap(), vec![2; value_bytes]);
        }
    }
}

#[test]
fn a_hot_key_does_not_have_its_neighbours_rewritten() {
    let directory = TempDir::new().unwrap();
    let engine = filled(&directory);
    write(&engine, |batch| (0..KEYS).for_each(|_| batch.put(Cf::Raw, key(500), "small")));
    engine.reclaim_space(&|_| true).unwrap();
    let files = std::fs::read_dir(directory.path()).unwrap().map(|file| file.unwrap().path());
    assert_eq!(files.filter(|path| path.extension().is_some_and(|it| it == "sst")).count(), 2);
}

#[test]
fn a_step_without_disk_space_is_postponed() {
    let directory = TempDir::new().unwrap();
    let engine = filled(&directory);
    write(&engine, |batch| batch.delete_range(Cf::Raw, key(100), key(200)));
    // Enough for the flush, but not for the values that stay.
    engine.reclaim_space(&|bytes| bytes < 3 << 20).unwrap();
    assert!(stored(&engine) >= 1000);
    engine.reclaim_space(&|_| true).unwrap();
    assert!(stored(&engine) < 915);
}

#[test]
fn a_little_garbage_in_large_files_waits_for_the_allowance() {
    for restarts in [false, true] {
        let directory = TempDir::new().unwrap();
        let mut engine = open(&directory);
        (0..80).for_each(|n| write(&engine, |batch| batch.put(Cf::Raw, key(n), vec![1; 1 << 20])));
        engine.compact(Cf::Raw).unwrap();
        write(&engine, |batch| [0, 79].into_iter().for_each(|n| batch.delete(Cf::Raw, key(n))));
        if restarts {
            engine.flush().unwrap();
            drop(engine);
            engine = open(&directory);
        }
        let mebibytes = [(); 2].map(|()| {
            engine.reclaim_space(&|_| true).unwrap();
            engine.table_bytes(Cf::Raw).unwrap() >> 20
        });
        assert_eq!(mebibytes, [80, 78], "restarts: {restarts}");
    }
}

#[test]
fn a_memtable_holds_few_range_tombstones() {
    let directory = TempDir::new().unwrap();
    let engine = open(&directory);
    for number in 0..3000 {
        write(&engine, |batch| batch.delete_range(Cf::Raw, key(2 * number), key(2 * number + 1)));
        assert!(engine.property(Cf::Raw, "rocksdb.num-entries-active-mem-table").unwrap() <= 1000);
    }
}
