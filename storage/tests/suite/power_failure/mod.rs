//! What a power failure leaves of a database: random states in `seeded`, and a directed one here.
//!
//! RocksDB cuts a log file to its length when it goes on to the next one. Some file systems (btrfs) may forget that in a power failure although all
//! that was written later was synced: the file has its old end again. If the file was in use before, there are old records behind the new ones.

#[cfg(not(core_only))]
#[cfg(target_os = "linux")]
mod seeded;
#[cfg(not(core_only))]
#[cfg(target_os = "linux")]
mod volatile_disk;

use std::fs;
use std::path::{Path, PathBuf};

use bytes::Bytes;
use storage::{Cf, Durability, Engine, Reader, RocksEngine, RocksOptions, TableWriter, WriteBatch};

/// The kv engine as it is, with write buffers that are full after a megabyte, so that its logs end soon.
fn options() -> RocksOptions {
    let kv = RocksOptions::kv();
    RocksOptions { write_buffer_bytes: 1 << 20, total_write_buffer_bytes: 3 << 20, max_wal_bytes: 8 << 20, ..kv }
}

fn put(engine: &RocksEngine, cf: Cf, key: &str, value: impl Into<Bytes>, durability: Durability) {
    let mut batch = WriteBatch::new();
    batch.put(cf, key.to_owned(), value);
    engine.write(batch, durability).unwrap();
}

/// Log files of a database, and what is in them now.
fn logs(folder: &Path) -> Vec<(PathBuf, Vec<u8>)> {
    let entries = fs::read_dir(folder).unwrap().map(|entry| entry.unwrap().path());
    let logs = entries.filter(|path| path.extension().is_some_and(|extension| extension == "log"));
    logs.filter_map(|path| Some((path.clone(), fs::read(&path).ok()?))).collect()
}

#[test]
#[ignore = "slow: make test-all PARTS=ci"]
fn a_database_opens_after_tables_were_taken_in_and_the_power_failed() {
    // Each time the log ends at another place of what was in the file before. Where an old record begins there, it looks like more of the log.
    for round in 0..4_u32 {
        let folder = tempfile::tempdir().unwrap();
        let before = restore_a_snapshot(folder.path(), 10_000 + round * 537);
        for (log, old) in before {
            if let Ok(mut found) = fs::read(&log)
                && found.len() < old.len()
            {
                found.extend_from_slice(&old[found.len()..]);
                fs::write(&log, found).unwrap();
            }
        }
        let found = RocksEngine::open(folder.path(), options()).expect("the store starts again");
        assert_eq!(found.get(Cf::Raft, b"state"), Ok(Some(Bytes::from("Normal"))), "it was synced");
        assert_eq!(found.get(Cf::Raw, b"k00001"), Ok(Some(Bytes::from("new"))));
    }
}

/// Writes so many pairs, and does what the restore of a snapshot does then. Returns the log files as they were before that.
fn restore_a_snapshot(path: &Path, pairs: u32) -> Vec<(PathBuf, Vec<u8>)> {
    let engine = RocksEngine::open(path, options()).unwrap();
    let value: Vec<u8> = (0..1000_u32).map(|i| (i.wrapping_mul(i) >> 3) as u8).collect();
    for number in 0..pairs {
        put(&engine, Cf::Raw, &format!("k{:05}", number % 1_000), value.clone(), Durability::Buffered);
        put(&engine, Cf::Raft, "applied", number.to_be_bytes().to_vec(), Durability::Buffered);
    }
    let mut tables = engine.table_writer("t", Cf::Raw).unwrap();
    (0..1_000).for_each(|number| tables.put(format!("k{number:05}").as_bytes(), b"new").unwrap());
    tables.finish().unwrap();
    put(&engine, Cf::Raft, "state", "Applying", Durability::Sync);
    let before = logs(path);
    let mut removal = WriteBatch::new();
    removal.delete_range(Cf::Raw, "k", "l");
    engine.write(removal, Durability::Buffered).unwrap();
    engine.ingest("t", &[Cf::Raw]).unwrap();
    put(&engine, Cf::Raft, "state", "Normal", Durability::Sync);
    before
}
