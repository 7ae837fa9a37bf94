//! TiKV's transactions: Percolator's two-phase commit, with optimistic or pessimistic locking.
//!
//! ```text
//! begin ─► read a snapshot, buffer writes ─► prewrite all keys ─► commit the primary key ─► commit the others
//! ```
//!
//! With async commit, the transaction is committed as soon as all its keys are prewritten. With one-phase commit, a
//! single request commits it and leaves no locks. [`TxnClient`] is the entry point.

mod abandoned;
mod attempts;
mod blind;
mod blockers;
mod buffer;
mod commit;
mod load;
pub(crate) mod locks;
mod pages;
mod pessimistic;
mod read_set;
mod snapshot;
mod transaction;

use std::pin::Pin;
use std::time::Duration;

use bytes::Bytes;
use proto::kvrpcpb::{KeyError, Mutation, write_conflict};

use crate::error::{Error, Result};
use crate::replica::ReadPolicy;
use crate::sender::{Item, Sender};
use crate::{Cluster, Replica};

#[doc(hidden)]
pub use attempts::Attempts;
pub use snapshot::Snapshot;
pub use transaction::Transaction;

/// The future that the closure of [`TxnClient::transact`] returns. It may borrow the transaction.
pub type Work<'t, T> = Pin<Box<dyn Future<Output = Result<T>> + Send + 't>>;

/// The locking and commit protocol of a transaction. Start from [`Mode::OPTIMISTIC`] or [`Mode::PESSIMISTIC`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Mode {
    /// Whether each write and [`lock`](Transaction::lock) locks its keys at once, instead of during the commit.
    pub is_pessimistic: bool,
    /// Whether one-phase commit and async commit are allowed. They save a round trip for a transaction with at most 256
    /// keys and 4 KiB of keys.
    pub may_promise: bool,
}

impl Mode {
    /// Detects conflicts at the commit, which then fails with [`Error::Conflict`]. Best when conflicts are rare.
    pub const OPTIMISTIC: Self = Self { is_pessimistic: false, may_promise: true };
    /// Locks keys as the transaction runs, so that conflicting writers wait. Best for contended keys.
    ///
    /// Read a contended key with [`lock`](Transaction::lock). After [`get`](Transaction::get) and
    /// [`put`](Transaction::put), the commit fails with [`Error::Conflict`] if the key has changed in between.
    pub const PESSIMISTIC: Self = Self { is_pessimistic: true, may_promise: true };
}

/// Starts transactions and snapshots. Clones share their connections and region cache.
///
/// Use [`transact`](Self::transact) for a transaction with retries, [`begin`](Self::begin) to retry yourself, and
/// [`snapshot`](Self::snapshot) for reads alone.
pub struct TxnClient<C> {
    sender: Sender<C>,
}

impl<C> Clone for TxnClient<C> {
    fn clone(&self) -> Self {
        Self { sender: self.sender.clone() }
    }
}

impl<C: Cluster> TxnClient<C> {
    /// Creates a client with the keyspace, timeout and region cache of `sender`.
    pub fn new(sender: Sender<C>) -> Self {
        Self { sender }
    }

    /// Selects the replica from which snapshots and transactions read. Locks and writes always go to the leader.
    pub fn reading_from(self, replica: Replica) -> Self {
        Self { sender: self.sender.reading_from(ReadPolicy::Prefer(replica)) }
    }

    /// Like [`reading_from`](Self::reading_from), but spreads reads evenly over the leader and its followers.
    pub fn reading_from_all(self) -> Self {
        Self { sender: self.sender.reading_from(ReadPolicy::Mixed) }
    }

    /// Begins a transaction at a new timestamp. End it with [`Transaction::commit`] or [`Transaction::rollback`].
    ///
    /// # Errors
    /// [`Error::TimedOut`] if the scheduler stays unavailable.
    pub async fn begin(&self, mode: Mode) -> Result<Transaction<C>> {
        Ok(Transaction::new(self.snapshot().await?, mode))
    }

    /// Takes a snapshot at a new timestamp. It sees every transaction that was committed before the call.
    ///
    /// # Errors
    /// [`Error::TimedOut`] if the scheduler stays unavailable.
    pub async fn snapshot(&self) -> Result<Snapshot<C>> {
        let ts = self.sender.timestamp(&mut self.sender.budget()).await?;
        Ok(self.snapshot_at(ts))
    }

    /// Returns the snapshot at a past timestamp, without a request. Its reads fail once GC has passed `ts`.
    pub fn snapshot_at(&self, ts: u64) -> Snapshot<C> {
        Snapshot::new(self.sender.clone(), ts)
    }

    /// Writes each value, or deletes the key for `None`, in one transaction. The last write of a key wins.
    ///
    /// This is a *blind write*: it depends on no read, so it is ordered after concurrent writers of its keys instead of
    /// conflicting with them. If they hold it up for a second, it queues for its keys, and locks them if it has
    /// several. If the values depend on what the application has read, use [`transact`](Self::transact).
    ///
    /// # Errors
    /// Those of `transact`. If the call is cancelled, its locks expire after about three seconds.
    pub async fn write(&self, writes: impl IntoIterator<Item = (Bytes, Option<Bytes>)>) -> Result<()> {
        Attempts::new(self.clone(), Mode::OPTIMISTIC).write(writes.into_iter().unzip()).await
    }

    /// [`write`](Self::write) for a job that is resumed. The stores check each attempt for conflicts, so a delayed
    /// request of an interrupted run cannot overwrite what the next run has written.
    #[doc(hidden)]
    pub async fn write_checked(&self, writes: impl IntoIterator<Item = (Bytes, Option<Bytes>)>) -> Result<()> {
        let mut attempts = Attempts::new(self.clone(), Mode::OPTIMISTIC);
        attempts.is_checked = true;
        attempts.write(writes.into_iter().unzip()).await
    }

    /// Runs `work` in a transaction, commits it, and returns the value of `work`.
    ///
    /// Write the closure as `|txn| Box::pin(async move { … })`. If it fails, the transaction is rolled back. After a
    /// [retryable](Error::is_retryable) error of the closure or the commit, the client runs the closure again in a new
    /// transaction, so it should have no other side effects. The client backs off first, except after the first
    /// conflicts of a one-phase commit: stores let those transactions retry a hot key in the order of their age.
    ///
    /// Every `Ok` commits, also `Ok(Err(…))`. To abort with an application's own error, use `client::Database`.
    ///
    /// # Errors
    /// The first error that is not retryable, or [`Error::TimedOut`] if the retries outlast the client's timeout.
    /// Each call of the closure, and the commit, has a timeout of its own.
    /// Nothing is committed, unless the error is [`Error::Undetermined`].
    pub async fn transact<T>(
        &self,
        mode: Mode,
        mut work: impl for<'t> FnMut(&'t mut Transaction<C>) -> Work<'t, T>,
    ) -> Result<T> {
        let mut attempts = Attempts::new(self.clone(), mode);
        loop {
            let mut txn = attempts.begin().await?;
            match work(&mut txn).await {
                Ok(value) => {
                    if attempts.commit(txn).await? {
                        return Ok(value);
                    }
                }
                Err(error) => {
                    attempts.roll_back(txn).await;
                    attempts.back_off(error).await?;
                }
            }
        }
    }
}

/// A mutation whose lock will name a primary key.
#[derive(Clone, Debug)]
struct WithPrimary {
    mutation: Mutation,
    primary_len: usize,
}

impl WithPrimary {
    fn new(mutation: Mutation, primary: &[u8]) -> Self {
        Self { mutation, primary_len: primary.len() }
    }
}

impl Item for WithPrimary {
    fn key(&self) -> &Bytes {
        &self.mutation.key
    }

    /// What it adds to a Raft entry, whose size is limited.
    fn size(&self) -> usize {
        self.mutation.key.len() + self.mutation.value.len() + self.primary_len
    }
}

/// How long the lock of a transaction counts without a heartbeat.
const LOCK_LIFE: Duration = Duration::from_secs(3);
const HEARTBEAT_INTERVAL: Duration = Duration::from_secs(1);

impl Error {
    /// What the data has against a command of a transaction. Locks are another matter, see [`locks`].
    pub(crate) fn of_key(txn: u64, error: KeyError) -> Self {
        if let Some(conflict) = error.conflict {
            if conflict.reason() == write_conflict::Reason::SelfRolledBack {
                let key = conflict.key.escape_ascii();
                return Self::RolledBack { txn, reason: format!("it expired before it had locked key \"{key}\"") };
            }
            return Self::Conflict { txn, key: conflict.key, written: conflict.conflict_commit_ts };
        }
        if let Some(there) = error.already_exist {
            return Self::Exists { key: there.key };
        }
        // The only assertion that this client makes is that a key does not exist.
        if let Some(failed) = error.assertion_failed {
            return Self::Exists { key: failed.key };
        }
        if let Some(deadlock) = error.deadlock {
            return Self::Deadlock { circle: deadlock.wait_chain.iter().map(|wait| wait.txn).collect() };
        }
        if error.txn_lock_not_found.is_some() || !error.retryable.is_empty() {
            return Self::RolledBack { txn, reason: error.retryable + &error.abort };
        }
        if !error.abort.is_empty() {
            return Self::Refused(error.abort);
        }
        let kinds = [
            (error.locked.is_some(), "locked"),
            (error.commit_ts_expired.is_some(), "commit_ts_expired"),
            (error.txn_not_found.is_some(), "txn_not_found"),
            (error.commit_ts_too_large.is_some(), "commit_ts_too_large"),
            (error.primary_mismatch.is_some(), "primary_mismatch"),
        ];
        let kind = kinds.into_iter().find_map(|(is_set, kind)| is_set.then_some(kind)).unwrap_or("unknown");
        Self::Refused(format!("transaction {txn} received an unexpected key error: {kind}"))
    }
}
