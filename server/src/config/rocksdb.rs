//! The section `[rocksdb]`: the files and threads that the KV engine may use.

use std::ops::RangeInclusive;

use serde::{Deserialize, Serialize};

use crate::{Error, Result};

/// Resource limits of the KV engine.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields, rename_all = "kebab-case")]
#[non_exhaustive]
pub struct RocksDbConfig {
    /// SST files that the KV engine keeps open; at most a quarter of `ulimit -n` is used. Range: 64 to 1,000,000.
    pub max_open_files: i32,
    /// Concurrent flushes and compactions of the KV engine. Range: 2 to 256.
    pub max_background_jobs: i32,
}

impl Default for RocksDbConfig {
    fn default() -> Self {
        Self { max_open_files: 16_384, max_background_jobs: 4 }
    }
}

impl RocksDbConfig {
    pub(super) fn validate(&self) -> Result<()> {
        check("max-open-files", self.max_open_files, 64..=1_000_000)?;
        check("max-background-jobs", self.max_background_jobs, 2..=256)
    }
}

fn check(key: &str, value: i32, allowed: RangeInclusive<i32>) -> Result<()> {
    if allowed.contains(&value) {
        return Ok(());
    }
    Err(Error::Config(format!("rocksdb.{key}: must be from {} to {}, but is {value}", allowed.start(), allowed.end())))
}
