//! The retry policy of a transaction, shared by every form of `transact`.
//!
//! Owned by one call. Invariant: it permits another attempt only if the previous one can never commit.

use std::time::Duration;

use bytes::Bytes;

use super::{Mode, Transaction, TxnClient};
use crate::budget::{Budget, Reason};
use crate::error::{Error, Result};
use crate::{Cluster, Event};

/// A transaction that loses more often is not being queued by the store, and backs off.
const IMMEDIATE_RETRIES: u32 = 3;

/// The attempts at one transaction.
pub struct Attempts<C> {
    client: TxnClient<C>,
    mode: Mode,
    budget: Budget,
    first_ts: Option<u64>,
    immediate_retries: u32,
    /// The `lock_order` of the previous attempt, if that had a conflict.
    previous_locks: Vec<(Bytes, u64)>,
}

impl<C: Cluster> Attempts<C> {
    /// Starts the timeout for retries.
    pub fn new(client: TxnClient<C>, mode: Mode) -> Self {
        Self {
            budget: client.sender.budget(),
            client,
            mode,
            first_ts: None,
            immediate_retries: IMMEDIATE_RETRIES,
            previous_locks: Vec::new(),
        }
    }

    /// Begins the next attempt.
    pub async fn begin(&mut self) -> Result<Transaction<C>> {
        let mut txn = self.client.begin(self.mode).await?;
        txn.task_id = *self.first_ts.get_or_insert(txn.start_ts());
        Ok(txn)
    }

    /// Like [`begin`](Self::begin), but a pessimistic attempt has the guarantees of an optimistic one.
    ///
    /// After a conflict it first takes the previous attempt's locks, or every wait for a busy key would outdate its
    /// snapshot. It keeps their order, by which the application may avoid deadlocks.
    pub async fn begin_strict(&mut self) -> Result<Transaction<C>> {
        loop {
            let mut txn = self.begin().await?;
            txn.is_strict = true;
            let relock = async {
                for (key, _) in &self.previous_locks {
                    txn.lock([key.clone()]).await?;
                }
                Ok(())
            };
            let Err(error) = relock.await else { return Ok(txn) };
            self.roll_back(txn).await;
            self.back_off(error).await?;
        }
    }

    /// Commits an attempt. Returns `false`, after the backoff, if another must follow.
    pub async fn commit(&mut self, mut txn: Transaction<C>) -> Result<bool> {
        let Err(error) = txn.try_commit().await else { return Ok(true) };
        self.previous_locks = std::mem::take(&mut txn.lock_order);
        if !txn.has_lost_in_one_phase || self.immediate_retries == 0 {
            return self.back_off(error).await.map(|()| false);
        }
        self.immediate_retries -= 1;
        let cluster = &**self.client.sender.cluster();
        self.budget.check(cluster, &error.to_string())?;
        cluster.observe(Event::TransactionRetry);
        Ok(false)
    }

    /// Rolls an attempt back. After the timeout, that continues in the background.
    pub async fn roll_back(&mut self, mut txn: Transaction<C>) {
        self.previous_locks = std::mem::take(&mut txn.lock_order);
        self.budget.clean_up(&**self.client.sender.cluster(), Box::pin(txn.rollback())).await;
    }

    /// Waits for the next attempt, or fails if `error` or the timeout permits none.
    pub async fn back_off(&mut self, error: Error) -> Result<()> {
        if !error.is_retryable() {
            return Err(error);
        }
        if !matches!(error, Error::Conflict { .. }) {
            self.previous_locks.clear();
        }
        let cluster = &**self.client.sender.cluster();
        let delay = self.budget.next_delay(cluster, Reason::Lock, Duration::MAX, &error.to_string())?;
        cluster.observe(Event::TransactionRetry);
        cluster.sleep(delay).await;
        Ok(())
    }
}
