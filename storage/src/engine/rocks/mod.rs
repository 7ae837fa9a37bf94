//! The production engine: RocksDB with one column family for each [`Cf`], under the same name but for [`Cf::Default`] (see `open.rs`).
//!
//! The database is shared by all clones and by every snapshot and cursor, and closes when the last of them is dropped. RocksDB does
//! its own locking, so every method may be called from any thread; concurrent synced writes share one fsync.

mod cursor;
mod error;
mod expiry_filter;
mod levels;
mod lock;
mod low_space;
mod open;
mod options;
mod overwrites;
mod preloaded;
mod prime;
mod reclaim;
mod removals;
mod renew;
mod snapshot;
mod stats;
mod tables;
mod tombstone_counts;
mod wal;
mod wal_space;

use std::path::{Path, PathBuf};
use std::sync::Arc;

use bytes::Bytes;
use rocksdb::{ColumnFamily, DB, Range, ReadOptions, WriteOptions};
use rocksdb_library as _; // its build script compiles the C++ library

pub use cursor::RocksCursor;
pub use expiry_filter::Expiry;
pub use open::OpenMode;
pub use options::RocksOptions;
pub use renew::{ReadablePairs, RocksRenewal, damaged_table};
pub use snapshot::RocksSnapshot;
pub use stats::MemoryUsage;
pub use tables::RocksTableWriter;
pub use wal::{LostValue, is_wal_corruption, lost_value};

use self::error::from_rocks;
use crate::{Cf, Durability, Engine, Error, Modify, Reader, Result, WriteBatch};

/// An end bound behind every key: keys are far shorter than this (8 KiB by default, 9 KiB once encoded).
static BEHIND_ALL_KEYS: [u8; 64 << 10] = [0xFF; 64 << 10];

/// Recent deletions that are worth a table file of their own.
const MANY_DELETIONS: u64 = 10_000;

/// A RocksDB database. Clones are handles to the same database.
#[derive(Clone)]
pub struct RocksEngine {
    inner: Arc<Inner>,
}

struct Inner {
    db: DB,
    path: PathBuf,
    block_cache: rocksdb::Cache,
    options: RocksOptions,
    /// RocksDB's name for [`Cf::Default`].
    default: &'static str,
    reclaim: reclaim::Reclaim,
    marks: wal::Marks,
    /// The directory that a read-only `db` uses in place of `path`.
    _view: Option<tempfile::TempDir>,
}

impl Inner {
    /// RocksDB's name for a column family.
    fn name(&self, cf: Cf) -> &'static str {
        if cf == Cf::Default { self.default } else { cf.name() }
    }

    fn handle(&self, cf: Cf) -> Result<&ColumnFamily> {
        self.db.cf_handle(self.name(cf)).ok_or_else(|| Error::Engine {
            message: format!("the database at {} was opened without the column family {cf}", self.path.display()),
        })
    }
}

impl RocksEngine {
    /// Opens the database in the folder `path`, creating both if they are missing.
    ///
    /// It takes the file [`ACCEPT_LOSS`](super::folder::ACCEPT_LOSS) as consent to a loss. A member of a Raft group
    /// should use [`RocksEngine::open_with`].
    ///
    /// Errors: [`Error::Busy`] if another process has it open, [`Error::Corrupted`] if its files are damaged, [`Error::DiskFull`],
    /// [`Error::Io`]. A database that cannot be opened keeps all its synced data.
    pub fn open(path: impl AsRef<Path>, options: RocksOptions) -> Result<Self> {
        Self::open_with(path.as_ref(), &options, OpenMode::unreplicated(path.as_ref()))
    }

    /// Opens the database in the folder `path` to look at it. Nothing is changed there, and writes fail.
    ///
    /// Errors: as [`RocksEngine::open`]; a folder without a database is an error, too. Whoever needs a state that holds still has to
    /// see to it that nobody writes: RocksDB lets a reader in while another process has the database open.
    pub fn open_read_only(path: impl AsRef<Path>, options: RocksOptions) -> Result<Self> {
        Self::open_with(path.as_ref(), &options, OpenMode::unreplicated(path.as_ref()).read_only())
    }

    /// The folder of the database.
    pub fn path(&self) -> &Path {
        &self.inner.path
    }

    /// Writes everything that is only in memory and in the log into table files.
    pub fn flush(&self) -> Result<()> {
        for cf in &self.inner.options.column_families {
            self.inner.db.flush_cf(self.inner.handle(*cf)?).map_err(from_rocks)?;
        }
        Ok(())
    }

    /// Writes recent deletions into table files where there are mostly those, so that merging these files gives back the room of what was deleted.
    /// Otherwise they wait in memory until as much was written again.
    pub fn flush_deletions(&self) -> Result<()> {
        for cf in &self.inner.options.column_families {
            let deletions = self.property(*cf, "rocksdb.num-deletes-active-mem-table")?;
            if deletions >= MANY_DELETIONS
                && deletions * 2 >= self.property(*cf, "rocksdb.num-entries-active-mem-table")?
            {
                self.inner.db.flush_cf(self.inner.handle(*cf)?).map_err(from_rocks)?;
            }
        }
        Ok(())
    }

    /// Merges the table files of a column family, which also drops expired raw pairs (see [`Expiry`]).
    pub fn compact(&self, cf: Cf) -> Result<()> {
        self.inner.db.compact_range_cf(self.inner.handle(cf)?, None::<&[u8]>, None::<&[u8]>);
        Ok(())
    }

    fn iterate(&self, cf: Cf, options: ReadOptions) -> Result<RocksCursor<'_>> {
        Ok(RocksCursor::new(self.inner.db.raw_iterator_cf_opt(self.inner.handle(cf)?, options)))
    }

    fn rocks_batch(&self, batch: &WriteBatch, durability: Durability) -> Result<rocksdb::WriteBatch> {
        // Room for RocksDB's header, and for each operation's tag and lengths, so that the buffer never has to grow.
        const FRAMING_BYTES: usize = 12;
        let capacity = batch.size_bytes() + wal::MARK_BYTES + (batch.len() + 2) * FRAMING_BYTES;
        let mut rocks = rocksdb::WriteBatch::with_capacity_bytes(capacity);
        let mut handles = [None; Cf::COUNT];
        for op in batch.ops() {
            let handle = match &mut handles[op.cf() as usize] {
                Some(handle) => *handle,
                unknown => *unknown.insert(self.inner.handle(op.cf())?),
            };
            match op {
                Modify::Put { key, value, .. } => rocks.put_cf(handle, key, value),
                Modify::Delete { key, .. } => rocks.delete_cf(handle, key),
                Modify::DeleteRange { start, end, .. } if end.is_empty() => {
                    rocks.delete_range_cf(handle, start.as_ref(), &BEHIND_ALL_KEYS);
                }
                Modify::DeleteRange { start, end, .. } if start < end => rocks.delete_range_cf(handle, start, end),
                // Equal or reversed bounds hold no key; RocksDB would refuse the batch.
                Modify::DeleteRange { .. } => {}
            }
        }
        rocks.put_log_data(self.inner.marks.encode(durability));
        Ok(rocks)
    }
}

impl Reader for RocksEngine {
    type Cursor<'a> = RocksCursor<'a>;

    fn get(&self, cf: Cf, key: &[u8]) -> Result<Option<Bytes>> {
        let value = self.inner.db.get_cf(self.inner.handle(cf)?, key).map_err(from_rocks)?;
        Ok(value.map(Bytes::from))
    }

    fn cursor(&self, cf: Cf, lower: Option<&[u8]>, upper: Option<&[u8]>) -> Result<RocksCursor<'_>> {
        self.iterate(cf, cursor::read_options(lower, upper))
    }

    fn passing_cursor(&self, cf: Cf, lower: Option<&[u8]>, upper: Option<&[u8]>) -> Result<RocksCursor<'_>> {
        self.iterate(cf, cursor::passing_options(lower, upper))
    }
}

impl Engine for RocksEngine {
    type Snapshot = RocksSnapshot;
    type TableWriter = RocksTableWriter;

    fn snapshot(&self) -> RocksSnapshot {
        RocksSnapshot::take(Arc::clone(&self.inner))
    }

    fn write(&self, batch: WriteBatch, durability: Durability) -> Result<()> {
        if batch.is_empty() {
            return match durability {
                Durability::Sync => self.sync(),
                Durability::Buffered => Ok(()),
            };
        }
        let mut options = WriteOptions::default();
        options.set_sync(durability == Durability::Sync);
        let rocks = self.rocks_batch(&batch, durability)?;
        // A lower bound: concurrent writes may come first.
        let sequence = self.inner.db.latest_sequence_number() + rocks.len() as u64;
        self.inner.db.write_opt(rocks, &options).map_err(from_rocks)?;
        if durability == Durability::Sync {
            self.inner.marks.record_sync(sequence);
        }
        self.record_deletions(&batch);
        Ok(())
    }

    fn sync(&self) -> Result<()> {
        let Inner { db, marks, .. } = &*self.inner;
        let sequence = db.latest_sequence_number();
        if sequence > marks.synced() {
            // Only a mark. It is synced separately, because a synced write would hold up the other writers.
            db.write(self.rocks_batch(&WriteBatch::new(), Durability::Sync)?).map_err(from_rocks)?;
        }
        db.flush_wal(true).map_err(from_rocks)?;
        marks.record_sync(sequence);
        Ok(())
    }

    fn table_writer(&self, name: &str, cf: Cf) -> Result<RocksTableWriter> {
        RocksTableWriter::new(self, name, cf)
    }

    fn check_tables(&self, name: &str, cf: Cf) -> Result<()> {
        tables::finished(&self.inner, name, cf).map(drop)
    }

    fn ingest(&self, name: &str, cfs: &[Cf]) -> Result<()> {
        tables::ingest(self, name, cfs)
    }

    fn remove_tables(&self, name: &str) -> Result<()> {
        tables::remove_tables(&self.inner, name)
    }

    fn table_names(&self) -> Result<Vec<String>> {
        tables::names(&self.inner.path)
    }

    fn approximate_size(&self, cf: Cf, lower: Option<&[u8]>, upper: Option<&[u8]>) -> Result<u64> {
        let handle = self.inner.handle(cf)?;
        let range = Range::new(lower.unwrap_or_default(), upper.unwrap_or(&BEHIND_ALL_KEYS));
        Ok(self.inner.db.get_approximate_sizes_cf(handle, &[range]).iter().sum())
    }
}
