//! Records in the WAL how far it has been synced.
//!
//! A mark is "log data" at the end of a write batch, which RocksDB writes to the WAL and otherwise ignores. So releases
//! with and without marks read each other's files.
//!
//! Owner: every writing thread. Invariant: a mark names a sequence number only after a WAL record that reaches that
//! number is durable. Ingested SST files take sequence numbers without a record, so a bare sync writes one, too.

use std::path::Path;
use std::sync::atomic::{AtomicU64, Ordering};

use crate::Durability;

/// A value and its tag.
pub(crate) const MARK_BYTES: usize = 16;

/// What a write knew when it began.
#[derive(Clone, Copy)]
pub(super) struct Mark {
    /// All writes up to this sequence number were durable.
    pub(super) synced: u64,
    /// Whether a sync was to follow.
    pub(super) is_sync: bool,
}

/// Encodes and decodes the marks of one database.
pub(crate) struct Marks {
    /// Derived from the database's unique id, so that no stored value passes for a mark.
    salt: u64,
    synced: AtomicU64,
}

impl Marks {
    /// Without a readable `IDENTITY` file, earlier marks are not recognised.
    pub(crate) fn of(database: &Path) -> Self {
        let mut digest = crc64fast::Digest::new();
        digest.write(b"tinykv.mark");
        digest.write(&std::fs::read(database.join("IDENTITY")).unwrap_or_default());
        Self { salt: digest.sum64(), synced: AtomicU64::new(0) }
    }

    /// The sequence number up to which this process has synced the WAL.
    pub(crate) fn synced(&self) -> u64 {
        self.synced.load(Ordering::Acquire)
    }

    pub(crate) fn record_sync(&self, sequence: u64) {
        self.synced.fetch_max(sequence, Ordering::Release);
    }

    /// The mark for a write that begins now.
    pub(crate) fn encode(&self, durability: Durability) -> [u8; MARK_BYTES] {
        self.tagged((self.synced() << 1) | u64::from(durability == Durability::Sync))
    }

    /// The mark at the end of a record.
    pub(super) fn decode(&self, record: &[u8]) -> Option<Mark> {
        let bytes: [u8; MARK_BYTES] = *record.last_chunk()?;
        let value = u64::from_le_bytes(*bytes.first_chunk()?);
        (bytes == self.tagged(value)).then_some(Mark { synced: value >> 1, is_sync: value & 1 == 1 })
    }

    fn tagged(&self, value: u64) -> [u8; MARK_BYTES] {
        // The odd factor makes two marks differ in many bytes, so a stale one does not look like a flipped byte.
        let tag = (value ^ self.salt).wrapping_mul(0x9E37_79B9_7F4A_7C15);
        ((u128::from(tag) << 64) | u128::from(value)).to_le_bytes()
    }
}
