//! A table file of RocksDB with damaged bytes: what that means for readers and writers, and how the database gets rid of it.

use std::path::{Path, PathBuf};

use bytes::Bytes;
use storage::engine::rocks::{RocksRenewal, damaged_table};
use storage::{Cf, Cursor, Durability, Engine, Error, Reader, RocksEngine, RocksOptions, TableWriter, WriteBatch};
use tempfile::TempDir;

const KEYS: u32 = 5000;

fn key(number: u32) -> Bytes {
    format!("{number:06}").into_bytes().into()
}

/// Bytes that differ from key to key.
fn value(number: u32) -> Vec<u8> {
    (0..200_u32).map(|i| (number.wrapping_mul(0x9E37_79B1).wrapping_add(i.wrapping_mul(40_503)) >> 7) as u8).collect()
}

fn open(folder: &Path) -> RocksEngine {
    RocksEngine::open(folder, RocksOptions::kv()).unwrap()
}

fn put(engine: &RocksEngine, key: &str) -> storage::Result<()> {
    let mut batch = WriteBatch::new();
    batch.put(Cf::Raw, key.to_owned(), "v");
    engine.write(batch, Durability::Sync)
}

/// A database with all keys in one table of a column family, which is damaged at this part of its length.
fn damaged(cf: Cf, part: f64) -> (TempDir, PathBuf) {
    let folder = tempfile::tempdir().unwrap();
    let engine = open(folder.path());
    let mut batch = WriteBatch::new();
    (0..KEYS).for_each(|number| batch.put(cf, key(number), value(number)));
    batch.put(Cf::Raft, "record", "v");
    engine.write(batch, Durability::Sync).unwrap();
    engine.flush().unwrap();
    drop(engine);
    let files = std::fs::read_dir(folder.path()).unwrap().flatten().map(|entry| entry.path());
    let tables = files.filter(|path| path.extension().is_some_and(|extension| extension == "sst"));
    let table = tables.max_by_key(|path| path.metadata().unwrap().len()).unwrap();
    let mut bytes = std::fs::read(&table).unwrap();
    let at = ((bytes.len() as f64 * part) as usize).min(bytes.len() - 64);
    bytes[at..at + 64].iter_mut().for_each(|byte| *byte ^= 0x5a);
    std::fs::write(&table, bytes).unwrap();
    (folder, table)
}

fn name(table: &Path) -> &str {
    table.file_name().unwrap().to_str().unwrap()
}

/// What the rest of this file is for. If a later version of RocksDB behaves better, some of it can go.
#[test]
#[ignore = "slow: make test-all PARTS=ci"]
fn newer_data_hides_damage_from_readers_and_not_from_the_engine() {
    for (part, takes_tables) in [(0.5, true), (0.01, false)] {
        let (folder, table) = damaged(Cf::Raw, part);
        let engine = open(folder.path());
        let errors: Vec<Error> = (0..KEYS).filter_map(|number| engine.get(Cf::Raw, &key(number)).err()).collect();
        assert!((1..KEYS as usize / 10).contains(&errors.len()), "a few keys of a block");
        let Error::Corrupted { message } = &errors[0] else { panic!("{:?}", errors[0]) };
        assert_eq!(damaged_table(message), Some(name(&table)));

        let mut removal = WriteBatch::new();
        removal.delete_range(Cf::Raw, "", "9");
        engine.write(removal, Durability::Sync).unwrap();
        let mut cursor = engine.cursor(Cf::Raw, Some(b""), Some(b"9")).unwrap();
        cursor.seek_to_first();
        assert_eq!((cursor.valid(), cursor.status()), (false, Ok(())));
        drop(cursor);
        let mut tables = engine.table_writer("new", Cf::Raw).unwrap();
        (0..KEYS).for_each(|number| tables.put(&key(number), b"new").unwrap());
        tables.finish().unwrap();
        // The engine reads where the new tables begin. It is not they who are damaged.
        match engine.ingest("new", &[Cf::Raw]) {
            Ok(()) => assert!(takes_tables),
            Err(error) => assert!(!takes_tables && matches!(error, Error::Engine { .. }), "{error:?}"),
        }
        put(&engine, "x").unwrap();
        engine.compact(Cf::Raw).unwrap();
        let Err(Error::Corrupted { message }) = put(&engine, "y") else { panic!("it takes writes") };
        assert_eq!(damaged_table(&message), Some(name(&table)));
    }
}

#[test]
#[ignore = "slow: make test-all PARTS=ci"]
fn a_renewed_column_family_has_all_that_can_be_read() {
    for (cf, crash) in [(Cf::Raw, false), (Cf::Raw, true), (Cf::Default, false), (Cf::Default, true)] {
        let (folder, table) = damaged(cf, 0.5);
        let mut renewal = RocksRenewal::open(folder.path(), RocksOptions::kv()).unwrap();
        assert_eq!(renewal.family_of(name(&table)), Ok(Some(cf)));
        let bounds = [0, 1000, 2000, 3000, 4000].map(key);
        let mut ranges: Vec<_> = bounds.windows(2).map(|pair| (pair[0].clone(), pair[1].clone())).collect();
        ranges.push((key(4000), Bytes::new()));
        let pairs = renewal.read(cf, &ranges).unwrap();
        assert_eq!(pairs.damaged, [2], "the middle");
        assert!(!renewal.is_read(cf));
        pairs.finish().unwrap();
        if crash {
            drop(renewal);
            renewal = RocksRenewal::open(folder.path(), RocksOptions::kv()).unwrap();
        }
        assert!(renewal.is_read(cf) && renewal.is_replaceable(cf));
        renewal.replace(cf).unwrap();
        assert!(!renewal.is_read(cf));
        drop(renewal);

        let engine = open(folder.path());
        put(&engine, "x").unwrap();
        engine.compact(cf).unwrap();
        put(&engine, "y").unwrap();
        for number in (0..2000).chain(3000..KEYS) {
            assert!(engine.get(cf, &key(number)).unwrap().is_some_and(|found| found == value(number)), "{number}");
        }
        assert_eq!(engine.get(Cf::Raft, b"record"), Ok(Some(Bytes::from("v"))));
        assert!(!table.exists());
    }
}

/// Where a table ends stands how to read it. RocksDB looks there when it opens the database.
#[test]
fn a_database_that_cannot_be_opened_can_be_renewed() {
    let (folder, table) = damaged(Cf::Raw, 1.0);
    let Err(Error::Corrupted { message }) = RocksEngine::open(folder.path(), RocksOptions::kv()) else {
        panic!("it opens");
    };
    assert_eq!(damaged_table(&message), Some(name(&table)));
    let mut renewal = RocksRenewal::open(folder.path(), RocksOptions::kv()).unwrap();
    let pairs = renewal.read(Cf::Raw, &[(Bytes::new(), Bytes::new())]).unwrap();
    assert_eq!(pairs.damaged, [0]);
    pairs.finish().unwrap();
    renewal.replace(Cf::Raw).unwrap();
    drop(renewal);
    assert_eq!(open(folder.path()).get(Cf::Raft, b"record"), Ok(Some(Bytes::from("v"))));
}

#[test]
fn a_database_of_an_earlier_version_has_its_values_where_they_were() {
    let folder = tempfile::tempdir().unwrap();
    let mut options = rocksdb::Options::default();
    options.create_if_missing(true);
    options.create_missing_column_families(true);
    let old = rocksdb::DB::open_cf(&options, folder.path(), ["lock", "write", "raw", "raft"]).unwrap();
    old.put("old", "v").unwrap();
    drop(old);
    let found = |engine: &RocksEngine| engine.get(Cf::Default, b"old").unwrap();
    assert!(found(&RocksEngine::open_read_only(folder.path(), RocksOptions::kv()).unwrap()).is_some());
    for _ in 0..2 {
        assert!(found(&open(folder.path())).is_some());
    }
    assert!(!RocksRenewal::open(folder.path(), RocksOptions::kv()).unwrap().is_replaceable(Cf::Default));
    // When nothing is left of them, it becomes one like any other.
    let mut removal = WriteBatch::new();
    removal.delete(Cf::Default, "old");
    open(folder.path()).write(removal, Durability::Sync).unwrap();
    assert!(RocksRenewal::open(folder.path(), RocksOptions::kv()).unwrap().is_replaceable(Cf::Default));
}
