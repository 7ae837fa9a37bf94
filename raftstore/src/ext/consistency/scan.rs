//! Computes a replica's digest step by step.
//!
//! Owner: the driver, never the apply worker. Invariant: the digest depends on neither the size of the steps nor the
//! release, because different stores must compute the same one.

use bytes::Bytes;
use crc64fast::Digest as Hasher;
use proto::{
    checkpb::{CfDigest, Digest},
    metapb::Region,
};
use storage::{Cf, Cursor, Reader, Result};

/// A scan of one replica in an engine snapshot, which it keeps until it is dropped.
pub struct Scan<S> {
    snapshot: S,
    region: Region,
    applied_index: u64,
    finished: Vec<CfDigest>,
    /// The next key of the current column family, and what precedes it.
    from: Bytes,
    counts: CfDigest,
    hasher: Hasher,
}

impl<S: Reader> Scan<S> {
    pub(crate) fn new(snapshot: S, region: Region, applied_index: u64) -> Self {
        let (finished, counts, hasher) = Default::default();
        Self { snapshot, from: region.start_key.clone(), region, applied_index, finished, counts, hasher }
    }

    /// Reads until it has exceeded `max_bytes` or is complete, and returns the bytes that it read.
    ///
    /// # Errors
    /// The engine's errors, after which the scan must be dropped.
    pub fn step(&mut self, max_bytes: usize) -> Result<usize> {
        let (mut read, end) = (0, &self.region.end_key[..]);
        while let Some(&cf) = Cf::DATA.get(self.finished.len()) {
            let mut cursor = self.snapshot.passing_cursor(cf, Some(&self.from), (!end.is_empty()).then_some(end))?;
            cursor.seek_to_first();
            while cursor.valid() {
                if read > max_bytes {
                    self.from = Bytes::copy_from_slice(cursor.key());
                    return Ok(read);
                }
                for part in [cursor.key(), cursor.value()] {
                    // The length distinguishes ("ab", "c") from ("a", "bc").
                    self.hasher.write(&(part.len() as u64).to_be_bytes());
                    self.hasher.write(part);
                    self.counts.bytes += part.len() as u64;
                    read += part.len();
                }
                self.counts.keys += 1;
                cursor.next();
            }
            cursor.status()?;
            let checksum = std::mem::take(&mut self.hasher).sum64();
            self.finished.push(CfDigest { cf: cf.name().to_owned(), checksum, ..std::mem::take(&mut self.counts) });
            self.from = self.region.start_key.clone();
        }
        Ok(read)
    }

    /// The digest, once the scan is complete.
    pub fn digest(&self) -> Option<Digest> {
        (self.finished.len() == Cf::DATA.len()).then(|| Digest {
            applied_index: self.applied_index,
            region: Some(self.region.clone()),
            cfs: self.finished.clone(),
        })
    }
}
