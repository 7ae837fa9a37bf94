//! [`Txn`]: the transaction that an application's closure receives.
//!
//! Owned by one attempt of `Database::transact`. Invariant: it keeps the first failure of any call, so the decision to
//! retry or commit does not depend on how the application wraps or ignores that error.

use std::collections::BTreeMap;
use std::sync::{Arc, OnceLock};

use bytes::Bytes;
use client_core::Result;

use super::{Scan, boxed, owned};
use crate::{CallError, KeyRange, Transaction};

/// A transaction of [`Database::transact`](super::Database::transact), with snapshot isolation.
///
/// Reads see one snapshot, and the transaction's own writes. If another transaction has since written or locked a key
/// that this one writes or locks, this one runs again. Pass every error on with `?`.
pub struct Txn {
    inner: Transaction,
    failure: Arc<OnceLock<CallError>>,
}

impl Txn {
    pub(super) fn new(inner: Transaction) -> Self {
        Self { inner, failure: Arc::default() }
    }

    pub(super) fn into_parts(self) -> (Transaction, Option<CallError>) {
        (self.inner, self.failure.get().cloned())
    }

    fn fail(&self, error: &CallError) {
        self.failure.get_or_init(|| error.clone());
    }

    /// The start timestamp, which is unique to this attempt.
    pub fn start_ts(&self) -> u64 {
        self.inner.start_ts()
    }

    /// Reads a key; `None` if it has no value.
    pub async fn get(&self, key: impl AsRef<[u8]>) -> Result<Option<Bytes>> {
        boxed(self.inner.get(owned(key))).await.inspect_err(|error| self.fail(error))
    }

    /// Reads several keys, and returns the pairs that exist.
    pub async fn batch_get(&self, keys: impl IntoIterator<Item = impl AsRef<[u8]>>) -> Result<BTreeMap<Bytes, Bytes>> {
        let keys = Vec::from_iter(keys.into_iter().map(owned));
        boxed(self.inner.batch_get(keys)).await.inspect_err(|error| self.fail(error))
    }

    /// Reads a key, and ensures that no other transaction writes it before this one commits.
    ///
    /// Use it for a key that a decision depends on, but that the transaction does not write. In the pessimistic mode it
    /// waits for the key's lock and returns the latest value, so contending transactions queue instead of retrying.
    /// Call it before other reads, which then see the previous holder's writes; after them, a wait costs a retry.
    pub async fn get_for_update(&mut self, key: impl AsRef<[u8]>) -> Result<Option<Bytes>> {
        let found = boxed(self.inner.lock([owned(key)])).await.inspect_err(|error| self.fail(error))?;
        Ok(found.into_values().next())
    }

    /// Writes a value at the commit.
    pub async fn put(&mut self, key: impl AsRef<[u8]>, value: impl AsRef<[u8]>) -> Result<()> {
        boxed(self.inner.put(owned(key), owned(value))).await.inspect_err(|error| self.fail(error))
    }

    /// Like [`put`](Self::put), but the transaction fails with [`CallError::Exists`] if the key has a value.
    pub async fn insert(&mut self, key: impl AsRef<[u8]>, value: impl AsRef<[u8]>) -> Result<()> {
        boxed(self.inner.insert(owned(key), owned(value))).await.inspect_err(|error| self.fail(error))
    }

    /// Deletes a key at the commit.
    pub async fn delete(&mut self, key: impl AsRef<[u8]>) -> Result<()> {
        boxed(self.inner.delete(owned(key))).await.inspect_err(|error| self.fail(error))
    }

    /// Scans a range in key order, such as `"a".."b"`, `..` or a [`KeyRange`].
    pub fn scan(&self, range: impl Into<KeyRange>) -> Scan {
        Scan::new(self.inner.scan(range.into())).sharing(&self.failure)
    }

    /// Scans a range in descending key order.
    pub fn scan_backwards(&self, range: impl Into<KeyRange>) -> Scan {
        Scan::new(self.inner.scan_backwards(range.into())).sharing(&self.failure)
    }

    /// Scans the keys that start with `prefix`.
    pub fn scan_prefix(&self, prefix: impl AsRef<[u8]>) -> Scan {
        self.scan(KeyRange::prefix(prefix))
    }
}
