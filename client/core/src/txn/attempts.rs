//! The retry policy of a transaction, shared by every form of `transact`.
//!
//! Owned by one call. Invariant: it permits another attempt only if the previous one can never commit.

use std::time::Duration;

use bytes::Bytes;

use super::blind::{self, Blind};
use super::buffer::Write;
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
    began: Duration,
    first_ts: Option<u64>,
    immediate_retries: u32,
    /// The further attempts of a blind write lock its keys.
    needs_locks: bool,
    /// The stores must check a blind write for conflicts.
    pub(super) is_checked: bool,
    /// The `lock_order` of the previous attempt, if that had a conflict.
    previous_locks: Vec<(Bytes, u64)>,
}

impl<C: Cluster> Attempts<C> {
    /// Starts the timeout for retries.
    pub fn new(client: TxnClient<C>, mode: Mode) -> Self {
        Self {
            budget: client.sender.budget(),
            began: client.sender.cluster().now(),
            client,
            mode,
            first_ts: None,
            immediate_retries: IMMEDIATE_RETRIES,
            needs_locks: false,
            is_checked: false,
            previous_locks: Vec::new(),
        }
    }

    /// The attempts of a blind write that is overdue already, within the deadline of its caller's `budget`.
    pub(super) fn locking(client: TxnClient<C>, budget: Budget) -> Self {
        Self { budget, needs_locks: true, ..Self::new(client, Mode::OPTIMISTIC) }
    }

    /// Begins the next attempt.
    pub(super) async fn begin(&mut self) -> Result<Transaction<C>> {
        let mut txn = self.client.begin(self.mode).await?;
        txn.task_id = *self.first_ts.get_or_insert(txn.start_ts());
        Ok(txn)
    }

    /// Commits a blind write of each key's value, or of its deletion for `None`.
    pub(super) async fn write(mut self, (keys, values): (Vec<Bytes>, Vec<Option<Bytes>>)) -> Result<()> {
        loop {
            let mut txn = self.begin_blind(&keys).await?;
            for (key, value) in keys.iter().zip(&values) {
                txn.buffer.set(key.clone(), value.clone().map_or(Write::Delete, Write::Put));
            }
            if self.commit(txn).await? {
                return Ok(());
            }
        }
    }

    /// Begins the next attempt of a transaction that will only put and delete `keys`, and already knows the values.
    pub async fn begin_blind(&mut self, keys: &[Bytes]) -> Result<Transaction<C>> {
        if self.needs_locks {
            return Box::pin(self.begin_with_locks(keys)).await;
        }
        let mut txn = self.begin().await?;
        let skips_check = !self.is_checked && self.client.sender.cluster().has_blind_writes().await;
        txn.blind = Some(Blind::Optimistic { skips_check, overdue_at: self.began + blind::PATIENCE });
        Ok(txn)
    }

    /// Begins a pessimistic attempt that has locked `keys`.
    ///
    /// If one key is held for long, it waits for that key alone, and then starts over with more patience.
    async fn begin_with_locks(&mut self, keys: &[Bytes]) -> Result<Transaction<C>> {
        let (mut patience, mut held_for_long) = (blind::LOCKING_PATIENCE, None);
        loop {
            let mut txn = self.begin().await?;
            txn.mode.is_pessimistic = true;
            let forces_locks = self.client.sender.cluster().has_blind_writes().await;
            txn.blind = Some(Blind::Locking { forces_locks, patience, budget: Box::new(self.budget.clone()) });
            let awaited = held_for_long.take();
            let locked = txn.lock_in_parts(awaited.as_ref().map_or(keys, std::slice::from_ref)).await;
            if locked.is_ok() && awaited.is_none() {
                return Ok(txn);
            }
            self.roll_back(txn).await;
            match locked {
                Ok(()) => {}
                Err(Error::Conflict { key, .. }) => (patience, held_for_long) = (4 * patience, Some(key)),
                Err(error) => self.back_off(error).await?,
            }
        }
    }

    /// Begins the next attempt, which has the guarantees of an optimistic transaction even in the pessimistic mode.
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

    /// Commits a strict attempt if the application's work has succeeded and none of its calls has had a `failure`, and
    /// otherwise rolls it back. Returns whether the result of the work stands; if not, another attempt must follow.
    pub async fn finish_strict(&mut self, txn: Transaction<C>, is_ok: bool, failure: Option<Error>) -> Result<bool> {
        let cause = match failure {
            None if is_ok => return self.commit(txn).await,
            // The application's error must not rest on values that never existed together.
            None => txn.check_early_locks().await.err(),
            Some(failure) => (is_ok || failure.is_retryable()).then_some(failure),
        };
        self.roll_back(txn).await;
        let Some(cause) = cause else { return Ok(true) };
        self.back_off(cause).await.map(|()| false)
    }

    /// Commits an attempt. Returns `false`, after the backoff, if another must follow.
    pub(super) async fn commit(&mut self, mut txn: Transaction<C>) -> Result<bool> {
        let Err(error) = txn.try_commit().await else { return Ok(true) };
        self.previous_locks = std::mem::take(&mut txn.lock_order);
        self.needs_locks |= matches!(error, Error::Conflict { .. }) && txn.needs_locks();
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
    pub(super) async fn roll_back(&mut self, mut txn: Transaction<C>) {
        self.previous_locks = std::mem::take(&mut txn.lock_order);
        self.budget.clean_up(&**self.client.sender.cluster(), Box::pin(txn.rollback())).await;
    }

    /// Waits for the next attempt, or fails if `error` or the timeout permits none.
    pub(super) async fn back_off(&mut self, error: Error) -> Result<()> {
        if !error.is_retryable() {
            return Err(error);
        }
        if !matches!(error, Error::Conflict { .. }) {
            self.previous_locks.clear();
        }
        let cluster = &**self.client.sender.cluster();
        let last = if let Error::TimedOut { last, .. } = error { last } else { error.to_string() };
        let delay = self.budget.next_delay(cluster, Reason::Lock, Duration::MAX, &last)?;
        cluster.observe(Event::TransactionRetry);
        cluster.sleep(delay).await;
        Ok(())
    }
}
