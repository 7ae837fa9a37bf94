//! Transactions as TiKV has them: Percolator's two phases with async commit and one-phase commit, optimistic or with pessimistic locks.
//!
//! ```text
//! begin ─► read as of the start ─► write into memory ─► prewrite: locks with the new values ─► commit the primary key ─► the others, meanwhile
//! ```
//!
//! With async commit the transaction is committed as soon as all its keys are locked; with one-phase commit the stores lock nothing at all.
//!
//! | file | what it decides |
//! |---|---|
//! | `snapshot.rs` | what a reader sees, and how it gets past locks |
//! | `pages.rs` | how a snapshot reads a whole range |
//! | `load.rs` | how many pairs are written without one large transaction |
//! | `transaction.rs` | what each call of a transaction does |
//! | `buffer.rs` | what a transaction has written, and which keys must be new |
//! | `pessimistic.rs` | its pessimistic locks, and its primary key |
//! | `commit.rs` | how it takes effect |
//! | `locks.rs` | what has become of a transaction whose lock is in the way |

mod abandoned;
mod buffer;
mod commit;
mod load;
pub(crate) mod locks;
mod pages;
mod pessimistic;
mod snapshot;
mod transaction;

use std::pin::Pin;
use std::time::Duration;

use bytes::Bytes;
use proto::kvrpcpb::{KeyError, Mutation};

use crate::budget::Reason;
use crate::error::{Error, Result};
use crate::sender::{Item, Sender};
use crate::{Cluster, Replica};

pub use snapshot::Snapshot;
pub use transaction::Transaction;

/// What is done in a transaction.
pub type Work<'t, T> = Pin<Box<dyn Future<Output = Result<T>> + Send + 't>>;

/// How a transaction works.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Mode {
    /// Keys that are written are locked at once, and what is read with a lock stays as it is.
    pub is_pessimistic: bool,
    /// It may be committed in fewer steps where the stores can.
    pub may_promise: bool,
}

impl Mode {
    /// Conflicts show when the transaction is committed.
    pub const OPTIMISTIC: Self = Self { is_pessimistic: false, may_promise: true };
    /// Others wait.
    pub const PESSIMISTIC: Self = Self { is_pessimistic: true, may_promise: true };
}

/// A client of transactions. Clones share what they know of the cluster.
pub struct TxnClient<C> {
    sender: Sender<C>,
}

impl<C> Clone for TxnClient<C> {
    fn clone(&self) -> Self {
        Self { sender: self.sender.clone() }
    }
}

impl<C: Cluster> TxnClient<C> {
    /// A client that sends with `sender`.
    pub fn new(sender: Sender<C>) -> Self {
        Self { sender }
    }

    /// The same client, whose snapshots and transactions read from other replicas. Locks and writes are the leader's business.
    pub fn reading_from(self, replica: Replica) -> Self {
        Self { sender: self.sender.reading_from(replica) }
    }

    /// Begins a transaction.
    ///
    /// # Errors
    /// [`Error::TimedOut`] while the scheduler gives no timestamp.
    pub async fn begin(&self, mode: Mode) -> Result<Transaction<C>> {
        Ok(Transaction::new(self.snapshot().await?, mode))
    }

    /// Everything as it is now.
    ///
    /// # Errors
    /// [`Error::TimedOut`] while the scheduler gives no timestamp.
    pub async fn snapshot(&self) -> Result<Snapshot<C>> {
        let ts = self.sender.timestamp(&mut self.sender.budget()).await?;
        Ok(self.snapshot_at(ts))
    }

    /// Everything as it was at a timestamp.
    pub fn snapshot_at(&self, ts: u64) -> Snapshot<C> {
        Snapshot::new(self.sender.clone(), ts)
    }

    /// Carries `work` out in a transaction and commits it; again from the beginning, after a pause, when others were faster. `work` is written
    /// `|txn| Box::pin(async move { … })`.
    ///
    /// # Errors
    /// What `work` returns, unless it is of the kind that goes away, or its time is over.
    pub async fn transact<T>(
        &self,
        mode: Mode,
        mut work: impl for<'t> FnMut(&'t mut Transaction<C>) -> Work<'t, T>,
    ) -> Result<T> {
        let mut budget = self.sender.budget();
        loop {
            let mut txn = self.begin(mode).await?;
            let done = match work(&mut txn).await {
                Ok(value) => txn.commit().await.map(|_| value),
                Err(error) => {
                    txn.rollback().await;
                    Err(error)
                }
            };
            match done {
                Err(error) if error.is_retryable() => {
                    budget.wait(&**self.sender.cluster(), Reason::Lock, &error.to_string()).await?;
                }
                done => return done,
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

/// How long the lock of a transaction counts without a sign of life.
const LOCK_LIFE: Duration = Duration::from_secs(3);

impl Error {
    /// What the data has against a command of a transaction. Locks are another matter, see [`locks`].
    pub(crate) fn of_key(txn: u64, error: KeyError) -> Self {
        if let Some(conflict) = error.conflict {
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
