//! What a server reports about the engine.

use std::time::Duration;

use rocksdb::properties;

use super::RocksEngine;
use super::error::from_rocks;
use crate::{Cf, Error, Result};

/// Memory that the engine holds, in bytes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct MemoryUsage {
    /// Recent writes of all column families that are not yet in table files.
    pub memtables: u64,
    /// Blocks of table files, their indexes and filters, in the shared cache.
    pub block_cache: u64,
    /// The part of the cache that is in use right now and cannot be dropped.
    pub block_cache_pinned: u64,
    /// Table readers outside the cache.
    pub table_readers: u64,
}

impl MemoryUsage {
    /// All of it.
    pub fn total(&self) -> u64 {
        self.memtables + self.block_cache + self.table_readers
    }
}

impl RocksEngine {
    /// The memory that this database holds now.
    pub fn memory_usage(&self) -> Result<MemoryUsage> {
        let mut usage = MemoryUsage {
            block_cache: self.inner.block_cache.get_usage() as u64,
            block_cache_pinned: self.inner.block_cache.get_pinned_usage() as u64,
            ..MemoryUsage::default()
        };
        for cf in &self.inner.options.column_families {
            usage.memtables += self.property(*cf, "rocksdb.size-all-mem-tables")?;
            usage.table_readers += self.property(*cf, properties::ESTIMATE_TABLE_READERS_MEM.as_str())?;
        }
        Ok(usage)
    }

    /// A numeric property of RocksDB for one column family (`"rocksdb.estimate-num-keys"`, ...); 0 if there is no such property.
    pub fn property(&self, cf: Cf, name: &str) -> Result<u64> {
        let handle = self.inner.handle(cf)?;
        Ok(self.inner.db.property_int_value_cf(handle, name).map_err(from_rocks)?.unwrap_or_default())
    }

    /// How long writes have waited for flushes and compactions since the database was opened. A wait counts once it
    /// has ended.
    pub fn write_stall_time(&self) -> Result<Duration> {
        let report = self.inner.db.property_value(properties::DBSTATS).map_err(from_rocks)?.unwrap_or_default();
        stall_time(&report).ok_or_else(|| Error::Engine { message: "RocksDB reports no stall time".to_owned() })
    }

    /// Bytes of live table files of a column family.
    pub fn table_bytes(&self, cf: Cf) -> Result<u64> {
        self.property(cf, "rocksdb.live-sst-files-size")
    }
}

/// Parses RocksDB's report. The figure is a number only in its full statistics, which slow every operation down.
fn stall_time(report: &str) -> Option<Duration> {
    let time = report.split_once("Cumulative stall: ")?.1.split(' ').next()?;
    let seconds = time.split(':').try_fold(0.0, |sum, part| Some(sum * 60.0 + part.parse::<f64>().ok()?))?;
    Duration::try_from_secs_f64(seconds).ok()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Durability, Engine, RocksOptions, WriteBatch};

    #[test]
    fn hours_minutes_and_seconds_add_up() {
        let report = "Cumulative stall: 01:02:3.500 H:M:S, 9.0 percent";
        assert_eq!(stall_time(report), Some(Duration::from_millis(3_723_500)));
    }

    #[test]
    fn writes_that_wait_for_flushes_count_as_stalls() {
        let directory = tempfile::tempdir().unwrap();
        let options = RocksOptions { write_buffer_bytes: 64 << 10, max_write_buffers: 2, ..RocksOptions::kv() };
        let engine = RocksEngine::open(directory.path(), options).unwrap();
        assert_eq!(engine.write_stall_time(), Ok(Duration::ZERO));
        let has_stalled = (0..2000).any(|_| {
            let mut batch = WriteBatch::new();
            batch.put(Cf::Raw, "key", vec![0; 128 << 10]);
            engine.write(batch, Durability::Buffered).unwrap();
            !engine.write_stall_time().unwrap().is_zero()
        });
        assert!(has_stalled);
    }
}
