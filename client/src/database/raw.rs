//! [`Raw`]: the raw API with borrowed keys.

use std::time::Duration;

use bytes::Bytes;
use client_core::Result;

use super::{Scan, boxed, owned};
use crate::{KeyRange, RawClient, Swapped};

/// The raw data, from [`Database::raw`](super::Database::raw). [`RawClient`] adds batches and range deletion.
///
/// Each call on one key is linearizable, but a `get` and a `put` are not atomic together: use
/// [`compare_and_swap`](Self::compare_and_swap). A scan may or may not see concurrent writes.
#[derive(Clone)]
pub struct Raw(pub(super) RawClient);

impl Raw {
    /// Reads a key; `None` if it has no value.
    pub async fn get(&self, key: impl AsRef<[u8]>) -> Result<Option<Bytes>> {
        boxed(self.0.get(owned(key))).await
    }

    /// Writes a value that never expires.
    pub async fn put(&self, key: impl AsRef<[u8]>, value: impl AsRef<[u8]>) -> Result<()> {
        boxed(self.0.put(owned(key), owned(value))).await
    }

    /// Writes a value that expires after `ttl`, rounded up to whole seconds and to at least one.
    pub async fn put_with_ttl(&self, key: impl AsRef<[u8]>, value: impl AsRef<[u8]>, ttl: Duration) -> Result<()> {
        let seconds = ttl.as_secs().saturating_add(u64::from(ttl.subsec_nanos() > 0)).max(1);
        boxed(self.0.put_with_ttl(owned(key), owned(value), seconds)).await
    }

    /// Deletes a key, if it exists.
    pub async fn delete(&self, key: impl AsRef<[u8]>) -> Result<()> {
        boxed(self.0.delete(owned(key))).await
    }

    /// Atomically writes `value` if the key has the value `expected`, where `None` expects no value.
    ///
    /// A mismatch is not an error: check [`Swapped::is_done`].
    pub async fn compare_and_swap(
        &self,
        key: impl AsRef<[u8]>,
        expected: Option<&[u8]>,
        value: impl AsRef<[u8]>,
    ) -> Result<Swapped> {
        boxed(self.0.compare_and_swap(owned(key), expected.map(owned), owned(value))).await
    }

    /// Scans a range in key order, such as `"a".."b"`, `..` or a [`KeyRange`].
    pub fn scan(&self, range: impl Into<KeyRange>) -> Scan {
        Scan::new(self.0.scan(range.into()))
    }

    /// Scans a range in descending key order.
    pub fn scan_backwards(&self, range: impl Into<KeyRange>) -> Scan {
        Scan::new(self.0.scan_backwards(range.into()))
    }

    /// Scans the keys that start with `prefix`.
    pub fn scan_prefix(&self, prefix: impl AsRef<[u8]>) -> Scan {
        self.scan(KeyRange::prefix(prefix))
    }
}
