//! Getting rid of a damaged table file.
//!
//! RocksDB never lets go of one: newer data hides what is in it, but each compaction that comes upon it fails, and the first failure makes the
//! database read-only. So a column family with such a file is renewed while nobody else uses the database: what can be read goes into tables
//! beside it (see [`crate::engine::tables`]), and takes the place of the whole column family.
//!
//! The finished tables are the record of a renewal that has begun. A crash leaves them, and the next call goes on from there.
//!
//! RocksDB's own column family `default` cannot be replaced. Only databases of earlier versions have anything in there (see `open.rs`).

use std::path::Path;
use std::sync::Arc;

use bytes::Bytes;
use rocksdb::DEFAULT_COLUMN_FAMILY_NAME;

use super::error::from_rocks;
use super::{RocksEngine, RocksOptions, RocksTableWriter, tables};
use crate::{Cf, Cursor, Engine, Error, Reader, Result, TableWriter};

/// What the tables are called.
const NAME: &str = "renewed";

/// The name of the table file that a damage report speaks of, such as `000012.sst`.
pub fn damaged_table(message: &str) -> Option<&str> {
    message.split_whitespace().find_map(|word| word.rsplit('/').next().filter(|name| name.ends_with(".sst")))
}

/// A database whose damaged column families are being renewed. Dropping it closes the database.
pub struct RocksRenewal {
    engine: RocksEngine,
}

/// What was read of a column family.
pub struct ReadablePairs {
    tables: RocksTableWriter,
    /// Positions of the ranges that could not be read to their end.
    pub damaged: Vec<usize>,
}

impl ReadablePairs {
    /// From now on they are what there is of the column family.
    ///
    /// # Errors
    /// Those of the disk.
    pub fn finish(self) -> Result<()> {
        self.tables.finish()
    }
}

impl RocksRenewal {
    /// Opens the database in `path`, wherever it is damaged. It does not compact anything, as that would end at the damage.
    ///
    /// # Errors
    /// See [`RocksEngine::open`].
    pub fn open(path: &Path, options: RocksOptions) -> Result<Self> {
        Ok(Self { engine: RocksEngine::open(path, RocksOptions { damaged: true, ..options })? })
    }

    /// The database, to read and write records in.
    pub fn engine(&self) -> &RocksEngine {
        &self.engine
    }

    /// The column family that has a table file of this name.
    ///
    /// # Errors
    /// Those of the database.
    pub fn family_of(&self, table: &str) -> Result<Option<Cf>> {
        let files = self.engine.inner.db.live_files().map_err(from_rocks)?;
        let file = files.into_iter().find(|file| file.name.trim_start_matches('/') == table);
        Ok(file.and_then(|file| Cf::ALL.into_iter().find(|cf| self.engine.inner.name(*cf) == file.column_family_name)))
    }

    /// Can the column family be replaced?
    pub fn is_replaceable(&self, cf: Cf) -> bool {
        self.engine.inner.name(cf) != DEFAULT_COLUMN_FAMILY_NAME
    }

    /// Has everything been read, by this process or by one that has crashed since? Then the column family only has to be replaced.
    pub fn is_read(&self, cf: Cf) -> bool {
        self.engine.check_tables(NAME, cf).is_ok()
    }

    /// Reads the pairs of these ranges, which are in key order and do not overlap; an empty end is unbounded. A damaged one is read up to the
    /// damage. All other pairs are going to be lost.
    ///
    /// # Errors
    /// Those of the disk.
    pub fn read(&self, cf: Cf, ranges: &[(Bytes, Bytes)]) -> Result<ReadablePairs> {
        if let Err(Error::Corrupted { .. }) = self.engine.check_tables(NAME, cf) {
            // An interrupted attempt may have left unfinished files.
            tables::remove_family(&self.engine.inner, NAME, cf)?;
        }
        let mut tables = self.engine.table_writer(NAME, cf)?;
        let mut damaged = Vec::new();
        for (position, (start, end)) in ranges.iter().enumerate() {
            let mut cursor = self.engine.passing_cursor(cf, Some(start), (!end.is_empty()).then_some(&end[..]))?;
            cursor.seek_to_first();
            while cursor.valid() {
                tables.put(cursor.key(), cursor.value())?;
                cursor.next();
            }
            match cursor.status() {
                Err(Error::Corrupted { .. }) => damaged.push(position),
                other => other?,
            }
        }
        Ok(ReadablePairs { tables, damaged })
    }

    /// Puts what was read in the place of the column family.
    ///
    /// # Errors
    /// Those of the disk.
    pub fn replace(&mut self, cf: Cf) -> Result<()> {
        self.engine.check_tables(NAME, cf)?;
        // Dropping a column family is durable at once, and must not overtake earlier writes.
        self.engine.flush()?;
        let in_use = || Error::Engine { message: "cannot rebuild a column family: the database is in use".to_owned() };
        let inner = Arc::get_mut(&mut self.engine.inner).ok_or_else(in_use)?;
        let options = inner.options.column_family(cf, &inner.block_cache);
        let name = inner.name(cf);
        inner.db.drop_cf(name).map_err(from_rocks)?;
        inner.db.create_cf(name, &options).map_err(from_rocks)?;
        self.engine.ingest(NAME, &[cf])?;
        tables::remove_family(&self.engine.inner, NAME, cf)
    }
}
