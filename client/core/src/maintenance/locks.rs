//! Listing the locks of a range, and resolving all that are older than a timestamp.
//!
//! Invariant: only a prewrite lock tells the outcome of its transaction. A pessimistic lock may name a primary key
//! that the transaction has abandoned, so what is found there applies to that lock alone.

use std::collections::BTreeMap;
use std::ops::RangeBounds;
use std::time::Duration;

use bytes::Bytes;
use proto::kvrpcpb::{LockInfo, ScanLockRequest};

use super::Maintenance;
use super::walk::Walk;
use crate::Cluster;
use crate::error::{Error, Result};
use crate::scan::{Range, after};
use crate::txn::locks::{TxnStatus, is_pessimistic};

/// Locks in one response.
const PAGE: u32 = 1024;

impl<C: Cluster> Maintenance<C> {
    /// The first `limit` locks of a range, in key order.
    ///
    /// # Errors
    /// [`Error::TimedOut`], [`Error::Refused`].
    pub async fn locks(&self, range: impl RangeBounds<Bytes>, limit: usize) -> Result<Vec<LockInfo>> {
        let (mut walk, mut locks) = (Walk::new(&self.sender, Range::of(&range)), Vec::new());
        while locks.len() < limit
            && let Some(page) = self.next_locks(&mut walk, u64::MAX).await?
        {
            locks.extend(page);
        }
        locks.truncate(limit);
        Ok(locks)
    }

    /// Resolves the locks in a range of all transactions that began at or before `ts`. A transaction that is still
    /// running is rolled back. Returns the number of locks. Every region is woken, with a `pause` before the next.
    ///
    /// # Errors
    /// [`Error::TimedOut`], [`Error::Refused`]. The call can be repeated.
    pub async fn resolve_locks(&self, range: impl RangeBounds<Bytes>, ts: u64, pause: Duration) -> Result<usize> {
        self.resolve_in(Range::of(&range), ts, pause).await
    }

    pub(super) async fn resolve_in(&self, range: Option<Range>, ts: u64, pause: Duration) -> Result<usize> {
        let (mut walk, mut outcomes, mut count) = (Walk::new(&self.sender, range), BTreeMap::new(), 0);
        while let Some(mut page) = self.next_locks(&mut walk, ts).await? {
            count += page.len();
            page.sort_by_key(|lock| (lock.lock_version, !is_pessimistic(lock)));
            let alike = |one: &LockInfo, other: &LockInfo| {
                (one.lock_version, is_pessimistic(one)) == (other.lock_version, is_pessimistic(other))
            };
            for locks in page.chunk_by(alike) {
                self.resolve(locks, &mut outcomes).await?;
            }
            if !pause.is_zero() && !walk.is_done() {
                self.sender.cluster().sleep(pause).await;
            }
            *walk.budget() = self.sender.budget();
        }
        Ok(count)
    }

    /// Resolves locks of one transaction and one kind. `outcomes` caches the transactions that have ended.
    async fn resolve(&self, locks: &[LockInfo], outcomes: &mut BTreeMap<u64, TxnStatus>) -> Result<()> {
        let (lock, budget) = (&locks[0], &mut self.sender.budget());
        let txn_status = match outcomes.get(&lock.lock_version) {
            Some(txn_status) => *txn_status,
            None => self.sender.force_status(lock, budget).await?,
        };
        if !is_pessimistic(lock) {
            outcomes.insert(lock.lock_version, txn_status);
        }
        self.sender.finish(locks, txn_status, budget).await
    }

    /// The next page of locks, all from one region; `None` at the end of the range.
    async fn next_locks(&self, walk: &mut Walk<'_, C>, max_version: u64) -> Result<Option<Vec<LockInfo>>> {
        while let Some((region, part)) = walk.next().await? {
            let (start_key, end_key) = (part.start, part.end);
            let request = ScanLockRequest { max_version, start_key, end_key, limit: PAGE, context: None };
            let Some(response) = self.sender.attempt(&region, request, walk.budget()).await? else { continue };
            if let Some(error) = response.error {
                return Err(Error::of_key(max_version, error));
            }
            match response.locks.last() {
                Some(last) if response.locks.len() >= PAGE as usize => walk.skip_to(after(&last.key)),
                _ => walk.leave(&region),
            }
            return Ok(Some(response.locks));
        }
        Ok(None)
    }
}
