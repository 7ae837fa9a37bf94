//! Copies the many short keys and values of a scan into a few shared allocations.
//!
//! Owner: the scan. Invariant: the unused space is less than what was copied, because no quota counts it.

use bytes::{Bytes, BytesMut};

/// Longer data gets an allocation of its own.
const LONGEST_SHARED: usize = 512;
const LARGEST_CHUNK: usize = 16 * LONGEST_SHARED;

/// The chunk that is being filled.
#[derive(Default)]
pub(super) struct Copies {
    chunk: BytesMut,
    copied: usize,
}

impl Copies {
    /// Like [`Bytes::copy_from_slice`].
    pub fn of(&mut self, data: &[u8]) -> Bytes {
        self.copied += data.len();
        if data.len() > LONGEST_SHARED || self.copied < 2 * LONGEST_SHARED {
            return Bytes::copy_from_slice(data);
        }
        if data.len() > self.chunk.capacity() {
            self.chunk = BytesMut::with_capacity(self.copied.min(LARGEST_CHUNK));
        }
        self.chunk.extend_from_slice(data);
        self.chunk.split().freeze()
    }
}
