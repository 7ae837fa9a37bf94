//! Lets a long snapshot read, such as a backup or an export, detect a transactional range deletion.
//!
//! `KvDeleteRange` removes all versions, so no safe point protects a snapshot from it. Each keyspace therefore has an
//! etcd key with a timestamp, which stores only ever raise. Invariant: a deletion takes effect before that timestamp. A
//! store raises it before the deletion, during it, and after it. If the store crashes in between, the region's next
//! leader applies or discards the deletion before it serves a read. A scheduler recovery loses the keys, and so sets
//! them all to its own time.

use std::collections::BTreeMap;
use std::pin::pin;
use std::time::Duration;

use client_core::Result;
use client_core::budget::Reason;
use kv_types::timestamp::{physical, timestamp};
use proto::{range_deletion_key, range_deletion_value};
use slog::warn;
use tokio::sync::Mutex;
use tonic::Code;

use crate::cluster::Client;

/// How far ahead a store announces its deletions, so that one etcd write covers many regions.
const WINDOW_MS: u64 = 4000;
const RENEWAL_INTERVAL: Duration = Duration::from_millis(WINDOW_MS / 4);
/// How often a reader waits for the end of a window, in case deletions never stop.
const MAX_WAITS: usize = 5;

impl Client {
    /// Waits a few seconds if stores are deleting ranges in this client's keyspace. Call it before you take the
    /// timestamp for [`has_range_deletion_since`](Self::has_range_deletion_since).
    ///
    /// # Errors
    /// [`CallError::TimedOut`](crate::CallError::TimedOut) or [`Refused`](crate::CallError::Refused), from the scheduler.
    pub async fn await_range_deletions(&self) -> Result<()> {
        for _ in 0..MAX_WAITS {
            let Some(until) = self.announced_until().await? else { break };
            let now = self.transactions().snapshot().await?.ts();
            if until < now {
                break;
            }
            tokio::time::sleep(Duration::from_millis((physical(until) - physical(now)).min(WINDOW_MS) + 50)).await;
        }
        Ok(())
    }

    /// Whether a range deletion in this client's keyspace may have removed versions since `ts`. If not, all reads at
    /// `ts` that have finished were complete. Stores of commit aacd2bc2 and earlier announce no deletions.
    ///
    /// # Errors
    /// Those of [`await_range_deletions`](Self::await_range_deletions).
    pub async fn has_range_deletion_since(&self, ts: u64) -> Result<bool> {
        Ok(self.announced_until().await?.is_some_and(|until| until >= ts))
    }

    async fn announced_until(&self) -> Result<Option<u64>> {
        let (sender, mut budget) = (self.sender(), self.sender().budget());
        loop {
            let request = self.scheduler().etcd_get(range_deletion_key(self.keyspace_id()));
            match budget.at_scheduler(&**sender.cluster(), request).await? {
                Ok(value) => return Ok(value.and_then(|value| str::from_utf8(&value).ok()?.parse().ok())),
                // An earlier release denies this key to a limited certificate, and its stores announce nothing.
                Err(crate::Error::Status { code: Code::PermissionDenied, .. }) => return Ok(None),
                Err(error) if error.is_retryable() => {
                    budget.wait(&**sender.cluster(), Reason::Scheduler, &error.to_string()).await?;
                }
                Err(error) => return Err(client_core::Error::Refused(error.to_string())),
            }
        }
    }
}

/// A store's side of [`Client::has_range_deletion_since`].
pub struct RangeDeletionAnnouncer {
    client: Client,
    /// The timestamp that this store last wrote for each keyspace.
    announced: Mutex<BTreeMap<Option<u32>, u64>>,
}

impl RangeDeletionAnnouncer {
    /// The client's own keyspace is ignored.
    pub fn new(client: Client) -> Self {
        Self { client, announced: Mutex::default() }
    }

    /// Runs `deletion` while it is announced. The caller must not cancel the call.
    ///
    /// # Errors
    /// The scheduler has not recorded the announcement. `deletion` has then not started.
    pub async fn run<T>(&self, keyspace: Option<u32>, deletion: impl Future<Output = T>) -> crate::Result<T> {
        self.announce(keyspace).await?;
        let mut deletion = pin!(deletion);
        loop {
            let result = tokio::time::timeout(RENEWAL_INTERVAL, &mut deletion).await;
            if let Err(error) = self.announce(keyspace).await {
                let logger = self.client.scheduler().connection.logger();
                warn!(logger, "cannot announce a range deletion to backups and exports"; "error" => %error);
            }
            if let Ok(result) = result {
                return Ok(result);
            }
        }
    }

    /// Makes the record cover at least the next half window.
    async fn announce(&self, keyspace: Option<u32>) -> crate::Result<()> {
        let now = self.client.scheduler().tso(1).await?.physical as u64;
        let mut announced = self.announced.lock().await;
        if announced.get(&keyspace).is_none_or(|until| physical(*until) < now + WINDOW_MS / 2) {
            let until = timestamp(now + WINDOW_MS, 0);
            self.client.scheduler().etcd_raise(range_deletion_key(keyspace), range_deletion_value(until)).await?;
            announced.insert(keyspace, until);
        }
        Ok(())
    }
}
