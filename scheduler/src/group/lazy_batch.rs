//! A write batch in which a large snapshot stays encoded until it is written.
//!
//! A snapshot can have a million keys. Decoding, copying and freeing them under the member's mutex would stop its
//! heartbeats. Owner: an [`Update`](super::log::Update). Invariant: the writes keep their order.

use std::ops::{Deref, DerefMut};

use bytes::Bytes;
use storage::WriteBatch;

use super::change;

const MAX_DECODED_BYTES: usize = 64 << 10;

/// It dereferences to the writes after the last encoded snapshot.
#[derive(Clone, Default)]
pub(crate) struct LazyBatch {
    /// Each with the writes before it.
    encoded: Vec<(WriteBatch, Bytes)>,
    tail: WriteBatch,
}

impl LazyBatch {
    pub(super) fn add_snapshot(&mut self, data: Bytes) -> Result<(), prost::DecodeError> {
        if data.len() <= MAX_DECODED_BYTES {
            return change::add_to(&mut self.tail, data);
        }
        self.encoded.push((std::mem::take(&mut self.tail), data));
        Ok(())
    }

    pub(super) fn has_encoded_snapshot(&self) -> bool {
        !self.encoded.is_empty()
    }

    pub(crate) fn decode(self) -> storage::Result<WriteBatch> {
        let mut batch = WriteBatch::new();
        for (before, data) in self.encoded {
            batch.append(before);
            change::add_to(&mut batch, data).map_err(|error| storage::Error::Corrupted {
                message: format!("scheduler log: cannot decode a snapshot: {error}"),
            })?;
        }
        batch.append(self.tail);
        Ok(batch)
    }
}

impl Deref for LazyBatch {
    type Target = WriteBatch;

    fn deref(&self) -> &WriteBatch {
        &self.tail
    }
}

impl DerefMut for LazyBatch {
    fn deref_mut(&mut self) -> &mut WriteBatch {
        &mut self.tail
    }
}

#[cfg(test)]
mod tests {
    use storage::Cf;

    use super::*;

    #[test]
    fn large_snapshots_stay_encoded_and_keep_their_place() {
        let (mut lazy, mut expected) = (LazyBatch::default(), WriteBatch::new());
        for size in [1, MAX_DECODED_BYTES, 2, MAX_DECODED_BYTES + 1, 3] {
            let mut put = WriteBatch::new();
            put.put(Cf::Default, "key", vec![0; size]);
            lazy.add_snapshot(change::encode(put.clone()).unwrap()).unwrap();
            expected.append(put);
        }
        assert_eq!(lazy.encoded.len(), 2);
        assert!(lazy.decode().unwrap().ops() == expected.ops());
    }
}
