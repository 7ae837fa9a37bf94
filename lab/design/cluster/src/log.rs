//! Bounds the log of a process, which is its standard output and error.
//!
//! The process appends to the file directly, so a kill loses none of its output.

use std::fs::{self, File};
use std::io::{self, Read, Seek, SeekFrom};
use std::path::Path;

const MAX_BYTES: u64 = 4 << 20;

/// Empties a log that exceeds its limit, and keeps its end in a second file. Output during that copy is lost.
pub fn rotate(path: &Path) -> io::Result<()> {
    if fs::metadata(path)?.len() <= MAX_BYTES {
        return Ok(());
    }
    let end = tail(path, MAX_BYTES)?;
    File::create(path)?;
    fs::write(path.with_extension("log.old"), end)
}

/// The last `length` bytes of a log.
pub fn tail(path: &Path, length: u64) -> io::Result<Vec<u8>> {
    let (mut file, mut end) = (File::open(path)?, Vec::new());
    file.seek(SeekFrom::Start(file.metadata()?.len().saturating_sub(length)))?;
    file.take(length).read_to_end(&mut end)?;
    Ok(end)
}
