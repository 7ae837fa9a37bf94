//! Random workloads on RocksDB, with power losses and kills at random moments, also during recovery.
//!
//! Each restart must find a prefix of the writes that includes all synced ones, however the database is opened.

use std::collections::BTreeMap;
use std::path::Path;

use bytes::Bytes;
use storage::Durability::{self, Buffered, Sync};
use storage::engine::folder::has_log;
use storage::engine::rocks::RocksRenewal;
use storage::{Cf, Cursor, Engine, Modify, Reader, RocksEngine, RocksOptions, TableWriter, WriteBatch};

use super::volatile_disk::{Disk, Mount, Random, for_each_seed};

const RESTARTS: usize = 10;
/// Only ingestions write this key, of [`Cf::Raw`]. Its value is the number of writes before the ingestion began.
const INGESTED: &[u8] = b"5-ingested";
const RENEWED: Cf = Cf::Raw;

#[test]
fn a_kv_engine_recovers_a_prefix() {
    for_each_seed(2, |seed| run(seed, RocksOptions::kv()));
}

/// A scheduler's engine differs only in its sizes.
#[test]
fn a_raft_engine_recovers_a_prefix() {
    for_each_seed(1, |seed| run(seed, RocksOptions::raft_log()));
}

#[test]
fn a_standalone_engine_recovers_a_prefix() {
    let RocksOptions { recycled_wal_files, primed_wal_files, .. } = RocksOptions::raft_log();
    for_each_seed(1, |seed| run(seed, RocksOptions { recycled_wal_files, primed_wal_files, ..RocksOptions::kv() }));
}

fn run(seed: u64, preset: RocksOptions) {
    let options = RocksOptions { write_buffer_bytes: 64 << 10, max_wal_bytes: 512 << 10, ..preset };
    let (mut disk, mut workload) = (Disk::new(seed), Workload { options, random: Random(seed), past: Past::default() });
    for _ in 0..RESTARTS {
        disk.run(*workload.random.pick(&[30, 100, 200, 300]), |mount| workload.run(mount));
    }
}

type Pairs = BTreeMap<(Cf, Bytes), Bytes>;

/// What the workload has done, and how much of it was acknowledged as durable.
#[derive(Default)]
struct Past {
    writes: Vec<WriteBatch>,
    synced: usize,
    ingested: usize,
    is_created: bool,
    is_renewing: bool,
}

struct Workload {
    options: RocksOptions,
    random: Random,
    past: Past,
}

impl Workload {
    fn run(&mut self, mount: &Mount) {
        let (path, ingests) = (mount.path.join("data/db"), self.options.recycled_wal_files == 0);
        if self.past.is_created {
            assert!(has_log(&path).expect("the directory exists"), "the WAL seems deleted");
            if !self.past.is_renewing && self.random.below(3) == 0 {
                self.check(&RocksEngine::open_read_only(&path, self.options.clone()).expect("a tool opens it"));
            }
            if self.past.is_renewing || (ingests && self.random.below(6) == 0) {
                self.renew(&path);
                self.past.is_renewing = !mount.step();
            }
        }
        let engine = RocksEngine::open(&path, self.options.clone()).expect("it opens");
        let (writes, ingested) = self.check(&engine);
        if !mount.step() {
            return;
        }
        // What a restart has seen must never be lost afterwards.
        self.past.writes.truncate(writes);
        (self.past.synced, self.past.ingested, self.past.is_created) = (writes, ingested, true);
        let sync_rarity = *self.random.pick(&[2, 20, 200]);
        while mount.step() {
            match self.random.below(100) {
                0 => engine.compact(*self.random.pick(&self.options.column_families)).unwrap(),
                1 => self.acknowledge(mount, engine.sync()),
                2 => self.acknowledge(mount, engine.flush()),
                6 => engine.trim_wal().unwrap(),
                3..6 if ingests => self.ingest(mount, &engine),
                _ if self.random.below(sync_rarity) == 0 => self.write(mount, &engine, Sync),
                _ => self.write(mount, &engine, Buffered),
            }
        }
    }

    fn acknowledge(&mut self, mount: &Mount, sync: storage::Result<()>) {
        sync.unwrap();
        if mount.step() {
            self.past.synced = self.past.writes.len();
        }
    }

    fn write(&mut self, mount: &Mount, engine: &RocksEngine, durability: Durability) {
        let (mut batch, random, number) = (WriteBatch::new(), &mut self.random, self.past.writes.len());
        let families = &self.options.column_families;
        batch.put(*random.pick(families), format!("write-{number}"), "");
        for _ in 0..random.below(4) {
            let (cf, key) = (*random.pick(families), format!("{:02}", random.below(100)));
            let max_words = *random.pick(&[4, 100, 100, 1000, 6000]);
            match random.below(10) {
                0 => batch.delete(cf, key),
                1 => batch.delete_range(cf, key.clone(), format!("{}:", &key[..1])),
                _ => batch.put(cf, key, random.below(usize::MAX).to_le_bytes().repeat(random.below(max_words))),
            }
        }
        self.past.writes.push(batch.clone());
        match durability {
            Sync => self.acknowledge(mount, engine.write(batch, Sync)),
            Buffered => engine.write(batch, Buffered).unwrap(),
        }
    }

    /// Ingests while writes continue, as a store does for a snapshot.
    fn ingest(&mut self, mount: &Mount, engine: &RocksEngine) {
        let before = self.past.writes.len();
        engine.remove_tables("snapshot").unwrap();
        let mut tables = engine.table_writer("snapshot", Cf::Raw).unwrap();
        tables.put(INGESTED, &before.to_le_bytes()).unwrap();
        tables.finish().unwrap();
        std::thread::scope(|scope| {
            let ingestion = scope.spawn(|| engine.ingest("snapshot", &[Cf::Raw]).unwrap());
            for _ in 0..*self.random.pick(&[0, 5, 40]) {
                if mount.step() && !ingestion.is_finished() {
                    self.write(mount, engine, Buffered);
                }
            }
        });
        if mount.step() {
            self.past.ingested = before;
        }
    }

    /// Rebuilds a column family, or finishes doing so. Nothing is corrupted, so nothing may change.
    fn renew(&self, path: &Path) {
        let mut renewal = RocksRenewal::open(path, self.options.clone()).expect("it opens for a renewal");
        if !renewal.is_read(RENEWED) {
            renewal.read(RENEWED, &[Default::default()]).expect("the renewal starts").finish().unwrap();
        }
        renewal.replace(RENEWED).unwrap();
    }

    /// Returns the number of recovered writes, and the value of [`INGESTED`].
    fn check(&self, engine: &RocksEngine) -> (usize, usize) {
        let mut found = Pairs::new();
        for &cf in &self.options.column_families {
            // The bound excludes the filler of recycled files.
            let mut cursor = engine.cursor(cf, None, Some(b"\xFF")).unwrap();
            cursor.seek_to_first();
            while cursor.valid() {
                found.insert((cf, cursor.key().to_vec().into()), cursor.value().to_vec().into());
                cursor.next();
            }
            cursor.status().unwrap();
        }
        let ingested = found.remove(&(Cf::Raw, INGESTED.into()));
        let ingested = ingested.map_or(0, |value| usize::from_le_bytes(value[..].try_into().unwrap()));
        let count = found.keys().filter(|(_, key)| key.starts_with(b"write-")).count();
        let required = self.past.synced.max(ingested);
        assert!(count >= required, "synced writes are lost: {count} of {required} are left");
        assert!(ingested >= self.past.ingested, "an acknowledged ingestion is lost");
        assert!(found == apply(&self.past.writes[..count]), "there is a hole: the {count} writes are no prefix");
        (count, ingested)
    }
}

fn apply(writes: &[WriteBatch]) -> Pairs {
    let mut pairs = Pairs::new();
    for op in writes.iter().flat_map(|batch| batch.ops()).cloned() {
        match op {
            Modify::Put { cf, key, value } => drop(pairs.insert((cf, key), value)),
            Modify::Delete { cf, key } => drop(pairs.remove(&(cf, key))),
            Modify::DeleteRange { cf, start, end } => pairs.retain(|at, _| at.0 != cf || at.1 < start || at.1 >= end),
        }
    }
    pairs
}
