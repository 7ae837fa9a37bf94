//! Blind writes: transactions that read nothing, and so need not fail on a conflict.
//!
//! Owned by one attempt. A blind write first just prewrites, which cannot pass a queue of pessimistic transactions.
//! After [`PATIENCE`] it is *overdue*, and queues for its keys. The store queues the prewrite of a single key. Several
//! keys need locks, which hold up the other writers until those are overdue too, so hundreds of writers of the same
//! keys can keep each other locking.

use std::collections::BTreeSet;
use std::time::Duration;

use bytes::Bytes;

use super::Transaction;
use crate::Cluster;
use crate::budget::Budget;
use crate::error::{Error, Result};

pub(super) const PATIENCE: Duration = Duration::from_secs(1);
/// The first `patience` of [`Blind::Locking`]. Starting over costs the waits so far, so it outlasts an ordinary
/// transaction and the locks of a dead client.
pub(super) const LOCKING_PATIENCE: Duration = Duration::from_secs(4);

/// How an attempt of a blind write passes the other writers of its keys.
pub(super) enum Blind {
    /// It takes no locks before its prewrite.
    Optimistic {
        /// The stores can commit it above newer versions.
        skips_check: bool,
        overdue_at: Duration,
    },
    /// It locks its keys first.
    Locking {
        /// It gets a single key whatever was committed while it waited. A distant client could otherwise always be late.
        forces_locks: bool,
        /// How long it keeps its locks while one holder blocks the next.
        patience: Duration,
        /// The common deadline of its lock requests.
        budget: Box<Budget>,
    },
}

impl<C: Cluster> Transaction<C> {
    pub(super) fn skips_conflict_check(&self) -> bool {
        matches!(self.blind, Some(Blind::Optimistic { skips_check: true, .. }))
    }

    pub(super) fn is_overdue(&self) -> bool {
        matches!(self.blind, Some(Blind::Optimistic { overdue_at, .. }) if self.sender().cluster().now() >= overdue_at)
    }

    /// Whether this attempt should yield to one that locks its keys.
    pub(super) fn needs_locks(&self) -> bool {
        let is_queued_by_store = self.buffer.len() == 1 && self.skips_conflict_check();
        self.is_overdue() && !is_queued_by_store
    }

    /// Locks `keys` in key order, which avoids deadlocks.
    ///
    /// A request needs all its keys to be free at once. So one that fails is halved, and only single keys wait.
    pub(super) async fn lock_in_parts(&mut self, keys: &[Bytes]) -> Result<()> {
        let sorted = Vec::from_iter(BTreeSet::from_iter(keys.iter().cloned()));
        let mut parts = vec![&sorted[..]];
        while let Some(part) = parts.pop() {
            match self.acquire(part.to_vec(), false).await {
                Err(Error::Conflict { .. }) if part.len() > 1 => {
                    let (lower, upper) = part.split_at(part.len() / 2);
                    parts.extend([upper, lower]);
                }
                locked => locked?,
            }
        }
        Ok(())
    }

    /// Whether a lock request for `keys` keys fails instead of waiting on, after one holder has blocked it for
    /// `blocked`. A long wait with other keys locked would hold up their writers too.
    pub(super) fn stops_waiting(&self, keys: usize, blocked: Duration) -> bool {
        let Some(Blind::Locking { patience, .. }) = self.blind else { return false };
        keys > 1 || blocked >= patience && self.primary.is_some()
    }

    pub(super) fn forces_locks(&self) -> bool {
        matches!(self.blind, Some(Blind::Locking { forces_locks: true, .. }))
    }

    pub(super) fn lock_budget(&self) -> Budget {
        match &self.blind {
            Some(Blind::Locking { budget, .. }) => (**budget).clone(),
            _ => self.sender().budget(),
        }
    }
}
