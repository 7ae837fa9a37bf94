//! Frees the blocks of large WAL files in small steps, before RocksDB would free them at once.
//!
//! A file system that discards freed blocks keeps the disk busy meanwhile, so a restart would hold up the syncs of other
//! stores on that disk. Owner: the thread that opens or closes the database. Invariant: no live record is freed.

use std::fs::File;
use std::io;
use std::os::unix::fs::MetadataExt;
use std::path::Path;

use super::error::from_io;
use super::{RocksEngine, RocksOptions, wal};
use crate::Result;
use crate::engine::durable;

/// A file is about as long as a write buffer, and is freed in this many steps.
const STEPS: usize = 16;
const MIN_STEP_BYTES: usize = 4 << 10;

/// The WAL files of the previous run. While they are open, deleting them frees no blocks.
pub(super) struct OldFiles(Vec<File>);

impl OldFiles {
    /// A file that cannot be opened is left out, and is freed at once.
    pub(super) fn hold(database: &Path) -> Self {
        let wals = wal::paths(database).into_iter().flatten();
        Self(wals.filter_map(|path| File::options().write(true).open(path).ok()).collect())
    }

    /// Frees the large files that have no name any more.
    pub(super) fn free(self, database: &Path, options: &RocksOptions) -> io::Result<()> {
        let step = step_bytes(options);
        for file in self.0 {
            let metadata = file.metadata()?;
            if metadata.nlink() == 0 && metadata.len() > step {
                // A power loss must not bring the name back without the content.
                durable::sync_dir(database)?;
                shrink(&file, 0, step)?;
            }
        }
        Ok(())
    }
}

impl RocksEngine {
    /// Frees most of the unused end of a recycled WAL file, which the next flush or the close would free at once. It
    /// leaves a sixteenth of a write buffer after the last record, and other threads must write less than that meanwhile.
    ///
    /// # Errors
    /// Those of the disk.
    pub fn trim_wal(&self) -> Result<()> {
        let Some((path, end)) = wal::end(self.path())? else { return Ok(()) };
        let (file, step) = (File::options().write(true).open(&path), step_bytes(&self.inner.options));
        file.and_then(|file| shrink(&file, end, step)).map_err(from_io("truncate", &path))
    }
}

fn step_bytes(options: &RocksOptions) -> u64 {
    (options.write_buffer_bytes / STEPS).max(MIN_STEP_BYTES) as u64
}

/// Shortens a file to between one and two steps more than `kept` bytes.
fn shrink(file: &File, kept: u64, step: u64) -> io::Result<()> {
    let steps = file.metadata()?.len().saturating_sub(kept) / step;
    (1..steps).rev().try_for_each(|left| file.set_len(kept + left * step))
}
