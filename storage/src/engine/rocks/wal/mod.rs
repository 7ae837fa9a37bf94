//! Distinguishes a corrupted write-ahead log (WAL) from one that a power loss has torn.
//!
//! RocksDB replays a WAL up to its first invalid record, and then deletes it. That is right only if the rest was never
//! synced. Valid records after the invalid one prove nothing, because unsynced pages reach the disk in any order. So
//! every write ends with a [`Mark`](marks::Mark), and the WAL is corrupted if a mark after the end of the replay
//!
//! - says that a write which is not replayed had been synced, or
//! - belongs to a synced write, and the replay ended at a single changed byte. A power loss takes whole sectors.
//!
//! The second rule covers the last synced write, for which no later mark can vouch.
//!
//! RocksDB skips a zeroed header, and overlooks a file that ends early. A torn WAL is truncated at such a hole, so that
//! the recovered writes are a prefix.
//!
//! Owner: the thread that opens the database. Invariant: a corrupted WAL is not changed without [`ACCEPT_LOSS`].

mod crc;
mod fragment;
mod manifest;
mod marks;
mod replay;

use std::fs::{self, File};
use std::io;
use std::path::{Path, PathBuf};

pub(super) use self::marks::{MARK_BYTES, Marks};
use self::replay::Replay;
use crate::engine::folder::ACCEPT_LOSS;
use crate::{Error, Result};

const LOST_WRITES: &str = "has lost synced writes";

/// Whether the message of an [`Error::Corrupted`] is about a write-ahead log, so that [`ACCEPT_LOSS`] applies.
pub fn is_wal_corruption(message: &str) -> bool {
    message.contains(LOST_WRITES)
}

/// Where a WAL ends that is corrupted, or has a hole.
#[derive(PartialEq)]
struct Fault {
    file: PathBuf,
    offset: u64,
    is_corrupted: bool,
    hangs_rocksdb: bool,
}

/// Fails with [`Error::Corrupted`] if opening the database would drop synced writes, unless an operator accepts that.
pub(super) fn check(database: &Path, is_read_only: bool) -> Result<()> {
    // The database is not locked yet, and another process's writes may disturb one reading.
    let first = find_fault(database);
    if let Ok(None) = first {
        return Ok(());
    }
    let Some(fault) = find_fault(database)? else { return Ok(()) };
    if !fault.is_corrupted {
        // A running writer has filled the hole before it writes what follows, so both readings cannot find the same.
        let must_truncate = !is_read_only && first?.as_ref() == Some(&fault);
        return if must_truncate { truncate(&fault.file, fault.offset) } else { Ok(()) };
    }
    let Fault { file, offset, hangs_rocksdb, .. } = fault;
    if !database.join(ACCEPT_LOSS).exists() || (is_read_only && hangs_rocksdb) {
        let message = format!("the write-ahead log {} {LOST_WRITES} at byte {offset}", file.display());
        return Err(Error::Corrupted { message });
    }
    if is_read_only {
        return Ok(());
    }
    // An interrupted attempt may have left a partial copy, or a shortened original.
    let (copy, len) = (file.with_extension("corrupted"), |path: &Path| path.metadata().map_or(0, |it| it.len()));
    if len(&copy) < len(&file) {
        fs::copy(&file, &copy).and_then(|_| File::open(&copy)?.sync_all()).map_err(io_error(&copy))?;
    }
    truncate(&file, offset)
}

/// Ends the file with a torn header at `offset`, which keeps RocksDB from continuing with the next file.
fn truncate(file: &Path, offset: u64) -> Result<()> {
    // The last byte of a full block would pass for padding.
    let len = if (offset + 1).is_multiple_of(fragment::BLOCK as u64) { offset + 2 } else { offset + 1 };
    let wal = File::options().write(true).open(file).map_err(io_error(file))?;
    wal.set_len(len).and_then(|()| wal.sync_all()).map_err(io_error(file))
}

fn find_fault(database: &Path) -> Result<Option<Fault>> {
    let current = database.join("CURRENT");
    if !current.is_file() {
        return Ok(None);
    }
    let name = fs::read(&current).map_err(io_error(&current))?;
    let path = database.join(String::from_utf8_lossy(&name).trim_end());
    if !path.is_file() {
        return Ok(None); // RocksDB reports that
    }
    let first = manifest::first_live_file(&mut fs::read(&path).map_err(io_error(&path))?)
        .ok_or_else(|| Error::Corrupted { message: format!("{} has an invalid record", path.display()) })?;
    let path_of = |number: u64| database.join(format!("{number:06}.log"));
    let mut replay = Replay::new(Marks::of(database));
    for (number, path) in files_from(database, first).map_err(io_error(database))? {
        let verdict = File::open(&path).and_then(|file| replay.read_file(number, file));
        if let Some((number, offset)) = verdict.map_err(io_error(&path))? {
            let file = path_of(number);
            return Ok(Some(Fault { file, offset, is_corrupted: true, hangs_rocksdb: replay.hangs_rocksdb }));
        }
    }
    let Some((number, offset)) = replay.hole else { return Ok(None) };
    Ok(Some(Fault { file: path_of(number), offset, is_corrupted: false, hangs_rocksdb: false }))
}

/// The WAL files with at least this number, oldest first.
fn files_from(database: &Path, first: u64) -> io::Result<Vec<(u64, PathBuf)>> {
    let mut files = Vec::new();
    for entry in fs::read_dir(database)? {
        let entry = entry?;
        let number = entry.file_name().to_str().and_then(|name| name.strip_suffix(".log")?.parse::<u64>().ok());
        files.extend(number.filter(|number| *number >= first).map(|number| (number, entry.path())));
    }
    files.sort();
    Ok(files)
}

fn io_error(path: &Path) -> impl FnOnce(io::Error) -> Error {
    move |error| Error::Io { message: format!("cannot check {}: {error}", path.display()) }
}
