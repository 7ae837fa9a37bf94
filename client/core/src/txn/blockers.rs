//! Gets a request past the locks of other transactions, with one status check for each transaction.
//!
//! Owned by one call. Invariant: only a prewrite lock tells the outcome of its transaction. A pessimistic lock may name
//! a primary key that the transaction has abandoned, so it shares a check only with locks of its own kind and primary.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::time::Duration;

use futures_util::future::{BoxFuture, join_all};
use proto::kvrpcpb::LockInfo;

use super::locks::{TxnStatus, in_the_way, is_pessimistic};
use crate::Cluster;
use crate::budget::{Budget, Reason};
use crate::error::Result;
use crate::sender::Sender;

/// How many transactions one call checks at a time.
const CONCURRENT_CHECKS: usize = 64;
/// Removing this many locks is work for which a call gets a new timeout.
const MANY_LOCKS: usize = 256;
/// Passing this many decided transactions at once is work for which a read gets a new timeout.
pub(super) const MANY_TRANSACTIONS: usize = 16;

/// The locks of one transaction that share a status check. The first lives longest.
pub(super) struct Blocker {
    pub(super) locks: Vec<LockInfo>,
    pub(super) txn_status: TxnStatus,
}

impl Blocker {
    pub(super) fn is_decided(&self) -> bool {
        matches!(self.txn_status, TxnStatus::Committed(_) | TxnStatus::RolledBack)
    }
}

/// Groups locks, and the holders of shared ones.
fn by_transaction(locks: Vec<LockInfo>) -> Vec<Vec<LockInfo>> {
    let mut groups = BTreeMap::<_, Vec<_>>::new();
    let holders = |lock: LockInfo| if lock.shared_lock_infos.is_empty() { vec![lock] } else { lock.shared_lock_infos };
    for lock in locks.into_iter().flat_map(holders) {
        groups.entry((lock.lock_version, is_pessimistic(&lock), lock.primary_lock.clone())).or_default().push(lock);
    }
    groups.values_mut().for_each(|group| group.sort_by_key(|lock| Reverse(lock.lock_ttl)));
    groups.into_values().collect()
}

impl<C: Cluster> Sender<C> {
    /// Checks the transactions of `locks`. A reader passes its timestamp; a writer removes the locks of decided ones.
    ///
    /// The future is boxed, because it is rare and would enlarge that of every read.
    pub(super) fn check_blockers<'a>(
        &'a self,
        locks: Vec<LockInfo>,
        reader_ts: Option<u64>,
        budget: &'a mut Budget,
    ) -> BoxFuture<'a, Result<Vec<Blocker>>> {
        Box::pin(self.check_in_turns(locks, reader_ts, budget))
    }

    async fn check_in_turns(
        &self,
        locks: Vec<LockInfo>,
        reader_ts: Option<u64>,
        budget: &mut Budget,
    ) -> Result<Vec<Blocker>> {
        let (mut groups, mut blockers) = (by_transaction(locks).into_iter().peekable(), Vec::new());
        while let Some(next) = groups.peek() {
            budget.check(&**self.cluster(), &in_the_way(&next[0]))?;
            let checks = groups.by_ref().take(CONCURRENT_CHECKS).map(|locks| {
                let mut budget = budget.clone();
                async move { (self.check_blocker(locks, reader_ts, &mut budget).await, budget) }
            });
            let (checked, spent): (Vec<_>, _) = join_all(checks).await.into_iter().unzip();
            // These requests are about other transactions, and leave no doubt about the caller's own.
            let is_in_doubt = budget.is_in_doubt;
            budget.join(spent);
            budget.is_in_doubt = is_in_doubt;
            blockers.extend(checked.into_iter().collect::<Result<Vec<_>>>()?);
            if blockers.iter().filter(|it| it.is_decided()).map(|it| it.locks.len()).sum::<usize>() >= MANY_LOCKS {
                budget.begin_step(self.cluster().now());
            }
        }
        Ok(blockers)
    }

    async fn check_blocker(
        &self,
        locks: Vec<LockInfo>,
        reader_ts: Option<u64>,
        budget: &mut Budget,
    ) -> Result<Blocker> {
        let blocker = Blocker { txn_status: self.status_of(&locks[0], reader_ts.unwrap_or(0), budget).await?, locks };
        if !blocker.is_decided() || reader_ts.is_some() {
            return Ok(blocker);
        }
        if blocker.locks.len() >= MANY_LOCKS {
            budget.begin_step(self.cluster().now());
        }
        self.finish(&blocker.locks, blocker.txn_status, budget).await.map(|()| blocker)
    }

    /// Backs off if a transaction is still open, but no longer than until the last one expires.
    pub(super) async fn wait_for(&self, blockers: &[Blocker], budget: &mut Budget) -> Result<()> {
        let open = blockers
            .iter()
            .filter_map(|it| if let TxnStatus::Open(left) = it.txn_status { Some((left, it)) } else { None });
        let Some((left, last)) = open.max_by_key(|(left, _)| *left) else { return Ok(()) };
        // A lock that should have expired by now gets the whole backoff.
        let limit = if left.is_zero() { Duration::MAX } else { left + Duration::from_millis(1) };
        budget.wait_at_most(&**self.cluster(), Reason::Lock, limit, &in_the_way(&last.locks[0])).await
    }
}
