//! The folder of an engine that is closed: is its write-ahead log there, which holds what was written last?
//!
//! People take the log's files, `*.log`, for something to read, and delete or empty them to make room. RocksDB does not miss anything: it opens, and has
//! forgotten those writes. An engine that was open once always has such files. Whether they may be empty depends: after a flush nothing
//! may have been written. But an engine that recycles its files ([`primed_wal_files`](super::rocks::RocksOptions::primed_wal_files)) always has some with bytes in
//! them, once it is open. While that holds, there is a mark in its folder.

use std::fs;
use std::io;
use std::path::Path;

/// The mark.
const PRIMED: &str = "PRIMED";

/// A file that an operator creates in an engine's directory to continue without the writes that a corrupted log has
/// lost. Opening the engine for writing removes it.
pub const ACCEPT_LOSS: &str = "ACCEPT_LOSS";

/// Whether the log is there, as far as one can see.
///
/// # Errors
/// The folder cannot be read.
pub fn has_log(engine: &Path) -> io::Result<bool> {
    let may_be_empty = !engine.join(PRIMED).exists();
    for file in fs::read_dir(engine)? {
        let file = file?;
        let is_log = file.path().extension().is_some_and(|extension| extension == "log");
        if is_log && (may_be_empty || file.metadata()?.len() > 0) {
            return Ok(true);
        }
    }
    Ok(false)
}

/// From now on the log has files with bytes in them.
#[cfg(feature = "rocksdb")]
pub(crate) fn mark_primed(engine: &Path) -> io::Result<()> {
    fs::File::create(engine.join(PRIMED))?;
    super::durable::sync_dir(engine)
}

/// From now on the log may be empty, as while the engine is being opened. Returns whether that is new.
#[cfg(feature = "rocksdb")]
pub(crate) fn unmark_primed(engine: &Path) -> io::Result<bool> {
    super::durable::remove_file(&engine.join(PRIMED))
}
