//! The engine interface: ordered column families, atomic write batches across them, owned snapshots, and explicit
//! durability.
//!
//! `RocksEngine` implements it for production and [`mem::MemEngine`] for tests and the simulator. Both pass the same
//! conformance tests, so code that is generic over [`Engine`] behaves the same on either.

pub mod batch;
pub mod durable;
pub mod folder;
pub mod mem;
#[cfg(feature = "rocksdb")]
pub mod rocks;
mod step_limit;
pub mod tables;

use bytes::Bytes;

#[doc(hidden)]
pub use self::step_limit::with_step_limit;
use crate::{Cf, Result, TableWriter, WriteBatch};

/// What [`Engine::write`] guarantees when it returns.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Durability {
    /// The batch, and every batch written before it, survives a crash of the machine.
    Sync,
    /// The batch is visible to readers. A crash may lose it, but only together with every batch written after it: what
    /// survives is always a prefix of the writes.
    Buffered,
}

/// A consistent view of the data: an engine as it is now, or a snapshot of it.
pub trait Reader {
    /// The cursor type; it borrows the reader.
    type Cursor<'a>: Cursor
    where
        Self: 'a;

    /// The value of `key`, or `None`: absence is not an error.
    fn get(&self, cf: Cf, key: &[u8]) -> Result<Option<Bytes>>;

    /// Opens a cursor over the keys in `[lower, upper)`; `None` means unbounded, and a reversed range is empty. It sees
    /// one point in time even if the reader is an engine that is being written. A new cursor is not valid until a
    /// `seek` method positions it.
    fn cursor(&self, cf: Cf, lower: Option<&[u8]>, upper: Option<&[u8]>) -> Result<Self::Cursor<'_>>;

    /// Like [`cursor`](Self::cursor), for one pass over much cold data. It does not evict the engine's cache.
    fn passing_cursor(&self, cf: Cf, lower: Option<&[u8]>, upper: Option<&[u8]>) -> Result<Self::Cursor<'_>> {
        self.cursor(cf, lower, upper)
    }

    /// Like [`cursor`](Self::cursor), but a move may give up after it has skipped `max_skipped` (at least 1) deleted or
    /// overwritten entries. The status is then [`Error::ManyRecords`](crate::Error::ManyRecords), until the next seek.
    fn limited_cursor(
        &self,
        cf: Cf,
        lower: Option<&[u8]>,
        upper: Option<&[u8]>,
        max_skipped: u64,
    ) -> Result<Self::Cursor<'_>> {
        let _ = max_skipped;
        self.cursor(cf, lower, upper)
    }

    /// Opens a cursor at the first record of [`Cf::Write`] in `[lower, upper)`, a range of the versions of one key.
    /// `lower` must end with a timestamp, and the cursor may only move forward, by [`next`](Cursor::next) or by a
    /// [`seek`](Cursor::seek) to a timestamp of that key. In return the engine can skip the files that lack the key.
    fn versions_cursor(&self, lower: &[u8], upper: &[u8]) -> Result<Self::Cursor<'_>> {
        let mut cursor = self.cursor(Cf::Write, Some(lower), Some(upper))?;
        cursor.seek_to_first();
        Ok(cursor)
    }

    /// Announces many lookups in `[lower, upper)`, so that a snapshot can read its first `max_pairs` pairs in one pass.
    /// It changes no result.
    fn preload(&mut self, cf: Cf, lower: &[u8], upper: &[u8], max_pairs: usize) {
        let _ = (cf, lower, upper, max_pairs);
    }
}

/// A position in the ordered pairs of one column family.
///
/// Moves return no error: a cursor that passes either end, or meets an error, is no longer [`valid`](Cursor::valid). A
/// caller that loops until then must check [`status`](Cursor::status), or it takes an I/O error for the end of the
/// data.
pub trait Cursor {
    /// Moves to the first key >= `key` (within the bounds).
    fn seek(&mut self, key: &[u8]);

    /// Moves to the last key <= `key` (within the bounds).
    fn seek_for_prev(&mut self, key: &[u8]);

    /// Moves to the first key of the bounds.
    fn seek_to_first(&mut self);

    /// Moves to the last key of the bounds.
    fn seek_to_last(&mut self);

    /// Moves to the next key. Does nothing if the cursor is not valid.
    fn next(&mut self);

    /// Moves to the previous key. Does nothing if the cursor is not valid.
    fn prev(&mut self);

    /// Whether the cursor is positioned at a pair.
    fn valid(&self) -> bool;

    /// The current key. Panics if the cursor is not valid.
    fn key(&self) -> &[u8];

    /// The current value. Panics if the cursor is not valid.
    fn value(&self) -> &[u8];

    /// The error that made the cursor invalid, if one did.
    fn status(&self) -> Result<()>;
}

/// An engine. Clones are handles to the same data and may be used from any thread.
pub trait Engine: Reader + Clone + Send + Sync + 'static {
    /// An owned point-in-time view; it keeps the data it sees alive, so drop it soon.
    type Snapshot: Reader + Clone + Send + Sync + 'static;

    /// Writes SST files that can be ingested; see [`tables`].
    type TableWriter: TableWriter;

    /// Takes a snapshot of everything written so far.
    fn snapshot(&self) -> Self::Snapshot;

    /// Writes `batch` atomically over all column families, its operations in order. An empty batch with
    /// [`Durability::Sync`] is a [`sync`](Engine::sync).
    fn write(&self, batch: WriteBatch, durability: Durability) -> Result<()>;

    /// Returns when everything written before is durable.
    fn sync(&self) -> Result<()>;

    /// Starts a set of SST files for column family `cf` under `name`.
    ///
    /// Errors: I/O errors; [`Error::Engine`](crate::Error::Engine) if files for that name and column family exist,
    /// finished or not, or if `name` has characters other than letters, digits, `-` and `_`.
    fn table_writer(&self, name: &str, cf: Cf) -> Result<Self::TableWriter>;

    /// Checks that finished SST files for `cf` exist under `name`, and are intact as far as can be told without reading
    /// them in full.
    ///
    /// Errors: [`Error::Corrupted`](crate::Error::Corrupted) if not; I/O errors.
    fn check_tables(&self, name: &str, cf: Cf) -> Result<()>;

    /// Ingests the finished SST files of `name` into these column families, on top of the existing data. Returns when
    /// they, and all earlier writes, are durable. Each column family is ingested atomically, but a crash may come
    /// between two of them. The files stay, so repeat the call after a crash.
    ///
    /// Errors: those of [`check_tables`](Engine::check_tables), and then nothing is added; I/O errors;
    /// [`Error::Engine`](crate::Error::Engine) if the existing data in that range is corrupted.
    fn ingest(&self, name: &str, cfs: &[Cf]) -> Result<()>;

    /// Removes the SST files of `name`, finished or not. Ingested data stays. Succeeds if there are no such files.
    fn remove_tables(&self, name: &str) -> Result<()>;

    /// The names that have SST files, in order. After a crash, some may be unfinished.
    fn table_names(&self) -> Result<Vec<String>>;

    /// Estimates the bytes of the pairs in `[lower, upper)`, well enough to find the regions that need an exact scan.
    /// RocksDB counts only its compressed SST files, so the estimate may omit recent writes and include overwritten
    /// versions.
    fn approximate_size(&self, cf: Cf, lower: Option<&[u8]>, upper: Option<&[u8]>) -> Result<u64>;
}
