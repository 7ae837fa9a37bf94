//! Resolves the locks that clients have abandoned, a whole transaction at a time.
//!
//! Owner: a change feed, which cannot advance past such locks. Invariant: as for any reader, the primary key decides
//! the outcome, so a live transaction is never rolled back.

use std::collections::BTreeMap;

use bytes::Bytes;
use futures_util::{StreamExt, stream};
use proto::kvrpcpb::{GetRequest, LockInfo};

use crate::Cluster;
use crate::error::Result;
use crate::sender::Sender;

const CONCURRENT_TRANSACTIONS: usize = 16;

impl<C: Cluster> Sender<C> {
    /// Resolves prewritten keys, given by start timestamp, if their transaction is decided or has expired. `now` is a
    /// recent timestamp. Locks that cannot be resolved stay for the next call.
    pub async fn resolve_abandoned(&self, locks: BTreeMap<u64, Vec<Bytes>>, now: u64) {
        let resolve = |(start_ts, keys)| async move { _ = self.resolve_transaction(start_ts, keys, now).await };
        stream::iter(locks).for_each_concurrent(CONCURRENT_TRANSACTIONS, resolve).await;
    }

    async fn resolve_transaction(&self, start_ts: u64, keys: Vec<Bytes>, now: u64) -> Result<()> {
        let Some(key) = keys.first() else { return Ok(()) };
        let budget = &mut self.budget();
        // A feed's rows do not name the primary key, but the lock in a read's error does.
        let request = GetRequest { key: key.clone(), version: now, ..Default::default() };
        let lock = self.ask_key(key, &request, budget).await?.error.and_then(|error| error.locked);
        let Some(lock) = lock.filter(|lock| lock.lock_version == start_ts) else { return Ok(()) };
        let txn_status = self.status_of(&lock, now, budget).await?;
        let locks = keys.into_iter().map(|key| LockInfo { key, lock_version: start_ts, ..Default::default() });
        self.finish(&Vec::from_iter(locks), txn_status, budget).await
    }
}
