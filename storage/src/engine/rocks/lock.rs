//! Keeps other processes away from a database while recovery changes its files, before RocksDB has locked it.
//!
//! Owner: the thread that opens the database, until RocksDB holds its own lock.

use std::fs::{File, TryLockError};
use std::path::Path;

use rocksdb::{DB, InfoLogger, LogLevel, Options};

use super::error::{from_io, from_open};
use crate::{Error, Result};

pub(super) struct OpenLock(File);

impl OpenLock {
    /// Fails with [`Error::Busy`] if the database is open, or is being opened.
    pub(super) fn acquire(database: &Path) -> Result<Self> {
        let directory = File::open(database).map_err(from_io("open", database))?;
        // Other errors come from file systems that cannot lock a directory.
        if let Err(TryLockError::WouldBlock) = directory.try_lock() {
            return Err(Error::Busy { path: database.to_owned() });
        }
        let lock = Self(directory);
        // Only RocksDB can test its lock: closing any descriptor of that file would release it for this process.
        // With these options it takes the lock, and then fails whether the database exists or not.
        let mut options = Options::default();
        options.set_error_if_exists(true);
        options.set_info_logger(InfoLogger::new_callback_logger(LogLevel::Fatal, |_, _| ()));
        match DB::open(&options, database).map_err(|error| from_open(database, error)) {
            Err(error @ (Error::Busy { .. } | Error::Io { .. })) => Err(error),
            _ => Ok(lock),
        }
    }
}

impl Drop for OpenLock {
    fn drop(&mut self) {
        // Closing is not enough while a forked child shares the descriptor.
        let _ = self.0.unlock();
    }
}
