//! Prevents lost updates in pessimistic transactions.
//!
//! A pessimistic lock protects a key from the moment at which it is acquired, but reads return the value at the start
//! timestamp. So the commit verifies that each key that was read and then written has no version in between.
//!
//! A *strict* transaction has an optimistic one's guarantee: no other has written or locked any of its keys since its
//! snapshot. Until its first read, each lock moves the snapshot forward. Later locks are verified, before their values
//! are returned or else at the commit.
//!
//! Owned by the transaction. Invariant: the check runs while the keys are locked. If a lock is lost afterwards, the
//! prewrite detects any later write.

use std::collections::BTreeSet;
use std::ops::RangeBounds;
use std::sync::{Mutex, MutexGuard, PoisonError};

use bytes::Bytes;
use proto::kvrpcpb::{BatchGetRequest, Context, GetRequest, IsolationLevel};

use super::{Snapshot, Transaction};
use crate::Cluster;
use crate::budget::Budget;
use crate::error::{Error, Result};
use crate::scan::Range;
use crate::sender::is_bulk;

/// The check's responses carry the old values, so it is repeated key by key after this rejection.
const RESPONSE_TOO_LARGE: &str = "the response is too large";

/// What a pessimistic transaction has read from its snapshot. Reads take `&self`, hence the mutex.
#[derive(Default)]
pub(super) struct ReadSet(Mutex<Reads>);

#[derive(Default)]
struct Reads {
    keys: BTreeSet<Bytes>,
    ranges: Vec<Range>,
    /// Keys whose latest value the caller has received since it last read them.
    refreshed: BTreeSet<Bytes>,
    /// The keys that the commit must verify.
    unverified: BTreeSet<Bytes>,
}

impl ReadSet {
    fn reads(&self) -> MutexGuard<'_, Reads> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn is_empty(&self) -> bool {
        let reads = self.reads();
        reads.keys.is_empty() && reads.ranges.is_empty()
    }

    pub(super) fn on_refresh(&self, keys: &BTreeSet<Bytes>) {
        self.reads().refreshed.extend(keys.iter().cloned());
    }

    pub(super) fn on_write(&self, key: &Bytes) {
        let mut reads = self.reads();
        let was_read = reads.keys.contains(key) || reads.ranges.iter().rev().any(|range| range.contains(key));
        if was_read && !reads.refreshed.contains(key) {
            reads.unverified.insert(key.clone());
        }
    }
}

impl<C: Cluster> Transaction<C> {
    pub(super) fn record_reads(&self, keys: impl IntoIterator<Item = Bytes>) {
        if self.mode.is_pessimistic {
            let mut reads = self.read_set.reads();
            for key in keys {
                reads.refreshed.remove(&key);
                reads.keys.insert(key);
            }
        }
    }

    /// The whole range counts as read, however much of it the caller consumes.
    pub(super) fn record_scan(&self, range: &impl RangeBounds<Bytes>) {
        if self.mode.is_pessimistic
            && let Some(range) = Range::of(range)
        {
            let mut reads = self.read_set.reads();
            reads.refreshed.retain(|key| !range.contains(key));
            reads.ranges.push(range);
        }
    }

    /// Keeps a strict transaction's snapshot consistent with the keys that it has just locked.
    pub(super) async fn reconcile_locks(&mut self, keys: &[Bytes], returns_values: bool) -> Result<()> {
        self.lock_order.extend(keys.iter().map(|key| (key.clone(), self.requested_ts)));
        if self.read_set.is_empty() {
            self.snapshot = Snapshot::new(self.sender().clone(), self.requested_ts);
        } else if returns_values {
            self.verify(keys.to_vec(), self.read_ts(), &mut self.sender().budget()).await?;
        } else {
            self.read_set.reads().unverified.extend(keys.iter().cloned());
        }
        Ok(())
    }

    /// Fails with [`Error::Conflict`] if the commit would depend on an outdated read.
    pub(super) async fn check_reads(&self, budget: &mut Budget) -> Result<()> {
        let keys = Vec::from_iter(std::mem::take(&mut self.read_set.reads().unverified));
        self.verify(keys, self.read_ts(), budget).await
    }

    /// Fails with [`Error::Conflict`] if the snapshot may have moved past a write to a key whose lock was lost.
    /// A commit detects that too.
    pub(super) async fn check_early_locks(&self) -> Result<()> {
        let early = self.lock_order.partition_point(|(_, ts)| *ts < self.read_ts());
        // A store commits a blind write just above its latest read, which could still be below the snapshot.
        self.snapshot.batch_get(Vec::from_iter(self.lock_order[..early].iter().map(|(key, _)| key.clone()))).await?;
        for (key, ts) in &self.lock_order[..early] {
            self.verify(vec![key.clone()], *ts, &mut self.sender().budget()).await?;
        }
        Ok(())
    }

    async fn verify(&self, keys: Vec<Bytes>, since: u64, budget: &mut Budget) -> Result<()> {
        // A separate budget, so that a failed read does not put the commit in doubt.
        let mut reading = budget.rest(&**self.sender().cluster());
        match self.check_unchanged(keys.clone(), since, &mut reading).await {
            Err(Error::Refused(reason)) if reason.contains(RESPONSE_TOO_LARGE) => {
                for key in keys {
                    self.check_unchanged(vec![key], since, &mut self.sender().budget()).await?;
                }
            }
            Ok(()) if is_bulk(&keys) => {}
            result => return result,
        }
        budget.begin_step(self.sender().cluster().now());
        Ok(())
    }

    async fn check_unchanged(&self, keys: Vec<Bytes>, since: u64, budget: &mut Budget) -> Result<()> {
        let request = |part: &[Bytes]| BatchGetRequest {
            context: Some(Context { isolation_level: IsolationLevel::RcCheckTs as i32, ..Default::default() }),
            keys: part.to_vec(),
            version: since,
            ..Default::default()
        };
        for (_, response) in self.sender().ask_all(keys, request, budget).await? {
            let mut errors = Vec::from_iter(response.pairs.into_iter().filter_map(|pair| Some(*pair.error?)));
            let is_complete = response.error.is_none();
            errors.extend(response.error);
            for error in errors {
                let error = match error.locked {
                    // This transaction has lost its lock to another.
                    Some(lock) => Error::Conflict { txn: self.start_ts(), key: lock.key, written: 0 },
                    None => Error::of_key(self.start_ts(), error),
                };
                let Error::Conflict { key, written: 1.., .. } = &error else { return Err(error) };
                if self.is_strict || !is_complete || !self.has_old_value(key, budget).await? {
                    return Err(error);
                }
            }
        }
        Ok(())
    }

    /// Whether the key's value is older than the transaction, so that others have only locked it since. A missing value
    /// has no commit timestamp, and counts as changed.
    async fn has_old_value(&self, key: &Bytes, budget: &mut Budget) -> Result<bool> {
        let request = GetRequest { key: key.clone(), version: self.for_update_ts, need_commit_ts: true, context: None };
        let response = self.sender().ask_key(key, &request, budget).await?;
        Ok(response.error.is_none() && (1..=self.start_ts()).contains(&response.commit_ts))
    }
}
