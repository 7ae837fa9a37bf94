//! A WAL that has lost synced writes is refused and kept. Whatever a power loss leaves of it opens.

use std::collections::BTreeMap;
use std::fs;
use std::ops::Range;
use std::path::{Path, PathBuf};

use storage::Durability::{self, Buffered, Sync};
use storage::engine::folder::ACCEPT_LOSS;
use storage::engine::rocks::{LostValue, OpenMode, is_wal_corruption, lost_value};
use storage::{Cf, Engine, Error, Reader, RocksEngine, RocksOptions, TableWriter, WriteBatch};
use tempfile::TempDir;

use super::files_with;

const SECTOR: usize = 512;

/// With appended and with recycled files.
fn presets() -> [RocksOptions; 2] {
    [RocksOptions::kv(), RocksOptions::raft_log()].map(|preset| RocksOptions { write_buffer_bytes: 1 << 20, ..preset })
}

/// An open database. Tests damage copies of it, which is what a killed process leaves.
struct Database {
    engine: RocksEngine,
    options: RocksOptions,
    directory: TempDir,
}

impl Database {
    fn new(options: RocksOptions) -> Self {
        let directory = tempfile::tempdir().unwrap();
        Self { engine: RocksEngine::open(directory.path(), options.clone()).unwrap(), options, directory }
    }

    fn wal(&self) -> PathBuf {
        files_with(self.directory.path(), ".log").pop().unwrap()
    }

    fn manifest(&self) -> PathBuf {
        self.directory.path().join(fs::read_to_string(self.directory.path().join("CURRENT")).unwrap().trim_end())
    }

    /// Returns the bytes of the newest WAL file that the write has changed.
    fn put(&self, key: &str, len: usize, durability: Durability) -> Range<usize> {
        self.put_value(key, (0..len).map(|at| (at % 251) as u8).collect(), durability)
    }

    fn put_value(&self, key: &str, value: Vec<u8>, durability: Durability) -> Range<usize> {
        let before = fs::read(self.wal()).unwrap();
        let mut batch = WriteBatch::new();
        batch.put(Cf::Raft, key.to_owned(), value);
        self.engine.write(batch, durability).unwrap();
        let after = fs::read(self.wal()).unwrap();
        let mut changed = (0..after.len().min(200_000)).filter(|at| before.get(*at) != after.get(*at));
        changed.next().unwrap()..changed.next_back().unwrap() + 1
    }

    /// Begins a new WAL file by flushing another column family, so that the old file stays live.
    fn switch_wal(&self) {
        let (old, mut batch) = (self.wal(), WriteBatch::new());
        batch.put(Cf::Default, "other", "value");
        self.engine.write(batch, Buffered).unwrap();
        self.engine.compact(Cf::Default).unwrap();
        assert_ne!(self.wal(), old);
    }

    fn damaged(&self, wal: &Path, damage: impl FnOnce(&mut Vec<u8>)) -> TempDir {
        let (copy, mut files) = (tempfile::tempdir().unwrap(), contents(self.directory.path()));
        damage(files.get_mut(wal).unwrap());
        for (path, bytes) in files {
            fs::write(copy.path().join(path.file_name().unwrap()), bytes).unwrap();
        }
        copy
    }

    #[track_caller]
    fn assert_refused(&self, wal: &Path, damage: impl FnOnce(&mut Vec<u8>)) -> TempDir {
        let copy = self.damaged(wal, damage);
        let before = contents(copy.path());
        let error = RocksEngine::open(copy.path(), self.options.clone()).err();
        let name = wal.file_name().unwrap().to_str().unwrap();
        assert!(matches!(&error, Some(Error::Corrupted { message }) if message.contains(name)), "{error:?}");
        assert!(contents(copy.path()) == before, "the files are kept");
        copy
    }

    #[track_caller]
    fn assert_opens(&self, wal: &Path, damage: impl FnOnce(&mut Vec<u8>)) {
        let copy = self.damaged(wal, damage);
        let engine = RocksEngine::open_read_only(copy.path(), self.options.clone()).unwrap();
        assert!(engine.get(Cf::Raft, b"synced").unwrap().is_some());
        let found = [b"c", b"b", b"a"].map(|key| engine.get(Cf::Raft, key).unwrap().is_some());
        assert!(found.is_sorted(), "the replay has a hole: {found:?}");
    }
}

fn contents(directory: &Path) -> BTreeMap<PathBuf, Vec<u8>> {
    files_with(directory, "").into_iter().filter_map(|path| Some((path.clone(), fs::read(path).ok()?))).collect()
}

#[test]
fn any_flipped_byte_of_a_synced_record_is_corruption() {
    for db in presets().map(Database::new) {
        let [first, _, last] = ["a", "b", "c"].map(|key| db.put(key, 1, Sync));
        for at in first.take(12).chain(last) {
            db.assert_refused(&db.wal(), |wal| wal[at] ^= [0xFF, 0x04][at % 2]);
        }
        for at in db.put("three fragments", 70_000, Sync).step_by(17_000) {
            db.assert_refused(&db.wal(), |wal| wal[at] ^= 0x10);
        }
    }
}

#[test]
fn a_lost_sector_is_corruption_only_after_a_sync() {
    for db in presets().map(Database::new) {
        db.put("synced", 10, Sync);
        db.put("a", 2_000, Buffered);
        db.put("b", 10, Buffered);
        db.assert_opens(&db.wal(), |wal| wal[SECTOR..2 * SECTOR].fill(0));
        db.assert_opens(&db.wal(), |wal| wal[SECTOR] ^= 1);
        db.engine.sync().unwrap();
        db.assert_refused(&db.wal(), |wal| wal[SECTOR] ^= 1);
        db.put("c", 10, Buffered);
        db.assert_refused(&db.wal(), |wal| wal[SECTOR..2 * SECTOR].fill(0));
        db.assert_refused(&db.wal(), |wal| wal[..SECTOR].fill(0));
    }
}

#[test]
fn any_subset_of_the_sectors_of_an_interrupted_sync_opens() {
    for db in presets().map(Database::new) {
        // The next records cross a block boundary.
        let start = db.put("synced", 31_800, Sync).end;
        let mut old = fs::read(db.wal()).unwrap();
        db.put("a", 600, Buffered);
        db.put("b", 600, Buffered);
        let end = db.put("c", 600, Sync).end;
        old.resize(end, 0);
        let sectors = start / SECTOR..end.div_ceil(SECTOR);
        for lost in 0..1_u32 << sectors.len() {
            let is_lost = |at: &usize| (lost >> (at / SECTOR - sectors.start)) & 1 == 1;
            db.assert_opens(&db.wal(), |wal| (start..end).filter(is_lost).for_each(|at| wal[at] = old[at]));
        }
        for len in [start + 3, start + 9, start + 100, 32 << 10, end - 1] {
            db.assert_opens(&db.wal(), |wal| wal.truncate(len));
        }
    }
}

#[test]
fn the_replay_ends_at_a_zeroed_hole() {
    const BLOCK: usize = 32 << 10;
    for db in presets().map(Database::new) {
        let start = db.put("synced", 10, Sync).end;
        let first = db.put("a", 20_000, Buffered);
        // This record ends three bytes before its block does, so that the next one starts a block.
        let overhead = first.end - start - 20_000;
        db.put("b", BLOCK - first.end - overhead - 2, Buffered);
        db.put("c", 10, Buffered);
        assert!(matches!(fs::read(db.wal()).unwrap()[BLOCK + 6], 1 | 5), "the block starts with a whole record");
        let copy = db.damaged(&db.wal(), |wal| wal[first.start..BLOCK].fill(0));
        for _ in 0..2 {
            let engine = RocksEngine::open(copy.path(), db.options.clone()).unwrap();
            let found = ["synced", "a", "b", "c"].map(|key| engine.get(Cf::Raft, key.as_bytes()).unwrap().is_some());
            assert_eq!(found, [true, false, false, false]);
        }
    }
}

#[test]
fn a_lost_sector_that_changes_one_byte_is_no_corruption() {
    let db = Database::new(RocksOptions::kv());
    db.put("synced", 10, Sync);
    db.put_value("sparse", (0..2_000).map(|at| u8::from(at == 700)).collect(), Sync);
    db.assert_opens(&db.wal(), |wal| wal[SECTOR..2 * SECTOR].fill(0));
}

#[test]
fn a_later_file_vouches_for_an_earlier_one() {
    for db in presets().map(Database::new) {
        db.put("synced", 10, Sync);
        let (last, earlier) = (db.put("a", 100, Sync), db.wal());
        let stale = fs::read(&earlier).unwrap();
        db.switch_wal();
        db.put("b", 10, Sync);
        db.put("c", 10, Sync);
        db.assert_refused(&earlier, |wal| wal[last.start..].fill(0));
        db.assert_refused(&earlier, |wal| wal.truncate(last.start + 20));
        db.assert_refused(&earlier, |wal| wal.truncate(last.start));
        if db.options.recycled_wal_files > 0 {
            db.assert_opens(&earlier, |wal| wal.extend_from_slice(&stale[wal.len()..]));
            db.engine.flush().unwrap();
            db.put("d", 10, Sync);
            db.assert_opens(&earlier, |obsolete| obsolete[last.start + 20] ^= 1);
        }
    }
}

#[test]
fn an_older_file_that_ends_early_ends_the_replay() {
    let db = Database::new(RocksOptions::kv());
    db.put("synced", 10, Sync);
    let (lost, earlier, manifest) = (db.put("a", 10, Buffered), db.wal(), db.manifest());
    let before_flush = fs::read(&manifest).unwrap();
    db.switch_wal();
    db.put("b", 10, Buffered);
    let copy = db.assert_refused(&earlier, |wal| wal.truncate(lost.start));
    // Until the flush, the end of the older file was not synced.
    fs::write(copy.path().join(manifest.file_name().unwrap()), before_flush).unwrap();
    let before = contents(copy.path());
    for mode in [OpenMode::default().read_only(), OpenMode::default()] {
        assert!(contents(copy.path()) == before, "reading changes no file");
        let engine = RocksEngine::open_with(copy.path(), &db.options, mode).unwrap();
        let found = ["synced", "a", "b"].map(|key| engine.get(Cf::Raft, key.as_bytes()).unwrap().is_some());
        assert_eq!(found, [true, false, false]);
    }
}

#[test]
fn discarding_torn_writes_only_truncates_the_unsynced_end() {
    let db = Database::new(RocksOptions::kv());
    db.put("synced", 10, Sync);
    let (lost, earlier, manifest) = (db.put("a", 10, Buffered), db.wal(), db.manifest());
    let before_flush = fs::read(&manifest).unwrap();
    db.switch_wal();
    db.put("b", 10, Buffered);
    let copy = db.damaged(&earlier, |wal| wal.truncate(lost.start));
    let result = RocksEngine::discard_torn_writes(copy.path());
    assert!(matches!(result, Err(Error::Corrupted { .. })), "the flush proves a sync: {result:?}");

    fs::write(copy.path().join(manifest.file_name().unwrap()), before_flush).unwrap();
    let mut expected = contents(copy.path());
    let torn = expected.insert(copy.path().join(db.wal().file_name().unwrap()), Vec::new());
    assert!(torn.is_some_and(|bytes| !bytes.is_empty()));
    RocksEngine::discard_torn_writes(copy.path()).unwrap();
    assert!(contents(copy.path()) == expected, "only the file after the hole is emptied");
    let engine = RocksEngine::open_read_only(copy.path(), db.options.clone()).unwrap();
    assert!(engine.get(Cf::Raft, b"synced").unwrap().is_some());
}

#[test]
fn a_record_that_a_full_disk_cut_short_before_a_flush_is_no_corruption() {
    let [db, twin] = [(); 2].map(|()| Database::new(RocksOptions::kv()));
    db.put("synced", 10, Sync);
    let earlier = db.wal();
    db.switch_wal();
    twin.put("failed", 100, Sync);
    let record = fs::read(twin.wal()).unwrap();
    for written in [3, 9, 100] {
        db.assert_opens(&earlier, |wal| wal.extend_from_slice(&record[..written]));
    }
    db.assert_refused(&earlier, |wal| wal.truncate(wal.len() - 9));
}

#[test]
fn a_missing_file_is_refused_and_nothing_changes() {
    for db in presets().map(Database::new) {
        let mut needed = vec![db.manifest(), "CURRENT".into(), db.wal()];
        for key in ["a", "b"] {
            db.put(key, 10, Sync);
            db.switch_wal();
            needed.push(db.wal());
        }
        db.put("c", 10, Sync);
        for file in needed {
            let copy = db.damaged(&db.wal(), |_| ());
            fs::remove_file(copy.path().join(file.file_name().unwrap())).unwrap();
            let before = contents(copy.path());
            let error = RocksEngine::open(copy.path(), db.options.clone()).err();
            let Some(Error::Corrupted { message }) = error else { panic!("{file:?}: {error:?}") };
            assert!(message.contains("missing") && contents(copy.path()) == before, "{message}");
            assert_eq!(is_wal_corruption(&message), file.extension().is_some(), "{message}");
            let accepted = RocksEngine::open_with(copy.path(), &db.options, OpenMode::default().accept_loss(true));
            assert_eq!(accepted.map(drop).is_ok(), is_wal_corruption(&message), "{message}");
            assert_eq!(RocksEngine::open(copy.path(), db.options.clone()).is_ok(), is_wal_corruption(&message));
        }
    }
}

#[test]
fn a_database_in_use_is_never_truncated() {
    let db = Database::new(RocksOptions::kv());
    let [hole, _] = ["a", "b"].map(|key| db.put(key, 10, Buffered));
    let mut wal = fs::read(db.wal()).unwrap();
    wal[hole].fill(0);
    fs::write(db.wal(), &wal).unwrap();
    assert!(matches!(RocksEngine::open(db.directory.path(), db.options.clone()), Err(Error::Busy { .. })));
    assert_eq!(fs::read(db.wal()).unwrap(), wal);
}

#[test]
fn a_torn_last_commit_of_the_manifest_is_dropped() {
    let db = Database::new(RocksOptions::kv());
    db.put("synced", 10, Sync);
    let boundary = (db.manifest().metadata().unwrap().len() as usize).next_multiple_of(SECTOR);
    let mut commit = 0..0;
    while commit.end <= boundary {
        commit.start = db.manifest().metadata().unwrap().len() as usize;
        let mut tables = db.engine.table_writer("t", Cf::Raw).unwrap();
        tables.put(&commit.start.to_be_bytes(), b"value").unwrap();
        tables.finish().unwrap();
        db.engine.ingest("t", &[Cf::Raw]).unwrap();
        db.engine.remove_tables("t").unwrap();
        commit.end = db.manifest().metadata().unwrap().len() as usize;
    }
    for lost in [commit.start..boundary, boundary..commit.end] {
        db.assert_opens(&db.manifest(), |manifest| manifest[lost].fill(0));
    }
}

#[test]
fn an_open_whose_manifest_was_lost_is_repeated() {
    let db = Database::new(RocksOptions::kv());
    db.put("synced", 10, Sync);
    db.assert_opens(&db.directory.path().join("CURRENT"), |current| *current = b"MANIFEST-000020\n".into());
}

#[test]
fn a_lost_sector_before_the_last_commit_of_the_manifest_is_corruption() {
    let db = Database::new(RocksOptions::kv());
    while db.manifest().metadata().unwrap().len() < 4 * SECTOR as u64 {
        db.switch_wal();
    }
    db.assert_refused(&db.manifest(), |manifest| manifest[SECTOR..2 * SECTOR].fill(0));
}

#[test]
fn the_discarded_records_show_a_keys_last_value_unless_a_gap_follows_it() {
    let db = Database::new(RocksOptions::kv());
    let [_, second, _] = ["a", "b", "c"].map(|key| db.put_value(key, key.into(), Sync));
    let values = |copy: TempDir| [b"a", b"b", b"c"].map(|key| lost_value(copy.path(), key).unwrap());
    let put = |value: &str| LostValue::Put(value.into());
    let flipped = db.damaged(&db.wal(), |wal| wal[second.start + 9] ^= 1);
    assert_eq!(values(flipped), [LostValue::Unchanged, put("b"), put("c")]);
    let erased = db.damaged(&db.wal(), |wal| wal[second].fill(0));
    assert_eq!(values(erased), [LostValue::Unknown, LostValue::Unknown, put("c")]);
}

#[test]
fn sequence_numbers_of_ingested_files_are_no_lost_writes() {
    let db = Database::new(RocksOptions::kv());
    db.put("synced", 10, Sync);
    for _ in 0..3 {
        let mut tables = db.engine.table_writer("t", Cf::Raw).unwrap();
        tables.put(b"key", b"value").unwrap();
        tables.finish().unwrap();
        db.engine.ingest("t", &[Cf::Raw]).unwrap();
        db.engine.remove_tables("t").unwrap();
    }
    db.engine.sync().unwrap();
    let torn = db.put("a", 600, Buffered);
    db.put("b", 10, Buffered);
    db.assert_opens(&db.wal(), |wal| wal[torn.start..SECTOR].fill(0));
}

#[test]
fn a_record_type_at_which_rocksdb_would_loop_is_corruption() {
    let db = Database::new(RocksOptions::kv());
    let [_, second] = ["a", "b"].map(|key| db.put(key, 10, Buffered));
    db.assert_refused(&db.wal(), |wal| wal[second.start + 6] ^= 4);
}

#[test]
fn a_flipped_length_in_the_manifest_is_not_its_end() {
    let db = Database::new(RocksOptions::kv());
    let manifest = db.manifest();
    let flush = fs::read(&manifest).unwrap().len();
    db.put("synced", 10, Sync);
    db.assert_opens(&manifest, |torn| torn.extend_from_slice(&[9, 9, 9, 9, 90, 0, 1, 2]));
    db.engine.flush().unwrap();
    db.assert_refused(&manifest, |bytes| bytes[flush + 5] ^= 0xFF);
    // This looks torn, but the flush has deleted the WAL file that the rest needs.
    let (flushed, copy) = ("000004.log", db.damaged(&manifest, |bytes| bytes[flush..].fill(0)));
    storage::engine::durable::remove_file(&copy.path().join(flushed)).unwrap();
    assert!(RocksEngine::open(copy.path(), db.options.clone()).is_err_and(|error| error.to_string().contains(flushed)));
}

#[test]
fn a_loss_is_accepted_only_once() {
    let db = Database::new(RocksOptions::kv());
    let [_, second, _] = ["a", "b", "c"].map(|key| db.put(key, 10, Sync));
    let copy = db.assert_refused(&db.wal(), |wal| wal[second].fill(7));
    assert!(matches!(RocksEngine::open_read_only(copy.path(), db.options.clone()), Err(Error::Corrupted { .. })));
    fs::write(copy.path().join(ACCEPT_LOSS), "").unwrap();
    assert!(matches!(
        RocksEngine::open_with(copy.path(), &db.options, OpenMode::default()),
        Err(Error::Corrupted { .. })
    ));
    for _ in 0..2 {
        let engine = RocksEngine::open(copy.path(), db.options.clone()).unwrap();
        assert_eq!([b"a", b"b", b"c"].map(|key| engine.get(Cf::Raft, key).unwrap().is_some()), [true, false, false]);
        assert_eq!(files_with(copy.path(), ".corrupted").len(), 1);
        assert!(!copy.path().join(ACCEPT_LOSS).exists());
    }
}

/// The fixture is the KV engine of a store of format 4, killed after a raw put, a split and another put.
#[test]
fn the_marks_of_format_4_are_recognised() {
    let fixture = contents(Path::new("tests/fixtures/marked-wal"));
    for flipped in [0, 1, 12] {
        let copy = tempfile::tempdir().unwrap();
        for (path, mut bytes) in fixture.clone() {
            if let Some(at) = bytes.windows(12).position(|found| found == b"synced-value") {
                bytes[at..at + flipped].iter_mut().for_each(|byte| *byte ^= 0xFF);
            }
            fs::write(copy.path().join(path.file_name().unwrap()), bytes).unwrap();
        }
        match RocksEngine::open(copy.path(), RocksOptions::kv()) {
            Ok(engine) => assert!(flipped == 0 && engine.get(Cf::Raw, b"b").unwrap().is_some(), "{flipped} bytes"),
            Err(error) => assert!(flipped > 0 && error.to_string().contains("has lost synced writes"), "{error}"),
        }
    }
}

#[test]
fn trimming_frees_only_the_unused_end_of_a_recycled_file() {
    let [_, recycled] = presets();
    let db = Database::new(recycled);
    db.put("a", 150_000, Sync);
    let length = || fs::metadata(db.wal()).unwrap().len();
    assert!(length() > 800_000);
    db.engine.trim_wal().unwrap();
    assert!((215_000..300_000).contains(&length()), "{} bytes are left", length());

    let copy = db.damaged(&db.wal(), |_| ());
    let value = RocksEngine::open(copy.path(), db.options.clone()).unwrap().get(Cf::Raft, b"a").unwrap();
    assert_eq!(value.map(|value| value.len()), Some(150_000));
}

#[test]
fn an_old_file_with_a_second_name_keeps_its_content() {
    for db in presets().map(Database::new) {
        db.put("a", 500_000, Sync);
        let copy = db.damaged(&db.wal(), |_| ());
        let (wal, link) = (copy.path().join(db.wal().file_name().unwrap()), copy.path().join("operator's copy"));
        fs::hard_link(&wal, &link).unwrap();
        drop(RocksEngine::open(copy.path(), db.options.clone()).unwrap());
        assert!(!wal.exists() && fs::read(link).unwrap() == fs::read(db.wal()).unwrap());
    }
}
