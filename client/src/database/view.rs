//! [`View`]: a snapshot that takes borrowed keys.

use std::collections::BTreeMap;

use bytes::Bytes;
use client_core::Result;

use super::{Scan, boxed, owned};
use crate::{KeyRange, Snapshot};

/// The transactional data at one timestamp, from [`Database::snapshot`](super::Database::snapshot) or a [`Snapshot`].
///
/// Its reads fail once garbage collection has passed that timestamp, by default after ten minutes.
#[derive(Clone)]
pub struct View(Snapshot);

impl From<Snapshot> for View {
    fn from(snapshot: Snapshot) -> Self {
        Self(snapshot)
    }
}

impl View {
    /// The timestamp at which it reads.
    pub fn ts(&self) -> u64 {
        self.0.ts()
    }

    /// Reads a key; `None` if it has no value.
    pub async fn get(&self, key: impl AsRef<[u8]>) -> Result<Option<Bytes>> {
        boxed(self.0.get(owned(key))).await
    }

    /// Reads several keys, and returns the pairs that exist.
    pub async fn batch_get(&self, keys: impl IntoIterator<Item = impl AsRef<[u8]>>) -> Result<BTreeMap<Bytes, Bytes>> {
        let keys = Vec::from_iter(keys.into_iter().map(owned));
        boxed(self.0.batch_get(keys)).await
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
