//! Two-phase commit: a transaction takes effect as a whole, or not at all.
//!
//! 1. Prewrite locks every key, with its new value in the lock.
//! 2. The commit of the primary key commits the transaction.
//! 3. The secondary keys are committed in the background. If the client dies first, other clients resolve the locks.
//!
//! With async commit the last prewrite commits the transaction. One-phase commit leaves no locks at all.
//!
//! No deadlock detector sees a prewrite's wait. So a prewrite that may hold locks waits only for an older prewrite, and
//! otherwise fails with a conflict.
//!
//! Owned by the transaction. Invariant: every error but [`Error::Undetermined`] means that the transaction is not
//! committed and never will be. Only then does the client roll its locks back.

use std::pin::pin;
use std::time::Duration;

use bytes::Bytes;
use proto::kvrpcpb::prewrite_request::PessimisticAction;
use proto::kvrpcpb::{
    Assertion, AssertionLevel, BatchRollbackRequest, CommandPri, CommitRequest, Context, GetRequest, IsolationLevel,
    KeyError, LockInfo, PrewriteRequest,
};

use super::locks::{TxnStatus, is_pessimistic};
use super::{HEARTBEAT_INTERVAL, Transaction, WithPrimary};
use crate::Cluster;
use crate::budget::{Budget, before};
use crate::error::{Error, Result};
use crate::oversize::Largest;
use crate::sender::{Item, REQUEST_BYTES};

/// The most keys, and bytes of keys, of an async commit: the primary lock lists all of them.
const ASYNC_COMMIT_LIMITS: (usize, usize) = (256, 4 << 10);
/// A prewrite of more keys may outlast the locks' time to live, and needs heartbeats.
const MANY_KEYS: usize = 2_000;
/// The maximum time that an async commit reserves for learning its outcome after an interrupted prewrite.
const SETTLE_TIME: Duration = Duration::from_secs(2);

/// How a prewrite ended.
enum Prewritten {
    /// All keys are locked; the commit of the primary key decides.
    Locked,
    /// Async commit: committed at this timestamp, with the keys still locked.
    AsyncCommitted(u64),
    /// One-phase commit: committed at this timestamp.
    Committed(u64),
    /// The call fails with this error. Unless that is `Undetermined`, the transaction can never commit.
    Rejected(Error),
    /// Like `Rejected`, for a write conflict of an optimistic one-phase commit that was sent only once. No lock
    /// remains.
    Lost(Error),
}

/// Whether a request that has failed with `error` may still take effect.
fn may_have_applied(error: &Error, budget: &Budget) -> bool {
    budget.is_in_doubt || !matches!(error, Error::TimedOut { .. } | Error::Conflict { .. })
}

impl<C: Cluster> Transaction<C> {
    /// Commits all writes atomically, and returns the commit timestamp. A transaction that has neither written nor
    /// locked a key returns its start timestamp.
    ///
    /// The call returns once the outcome is durable, and releases the remaining locks in the background. If its future
    /// is dropped before it returns, the outcome is unknown.
    ///
    /// # Errors
    /// After [`Error::Undetermined`] the transaction may or may not be committed. After any other error, such as
    /// [`Error::Conflict`], [`Error::Exists`] or [`Error::TimedOut`], nothing is written.
    pub async fn commit(mut self) -> Result<u64> {
        self.try_commit().await
    }

    /// [`commit`](Self::commit), after which the transaction may only be inspected.
    pub(super) async fn try_commit(&mut self) -> Result<u64> {
        self.release_unconfirmed();
        let Some(primary) = self.primary() else { return Ok(self.start_ts()) };
        self.primary = Some(primary.clone());
        let mut budget = self.sender().budget();
        budget.is_committing = true;
        let largest = match self.validate(&mut budget).await {
            Ok(largest) => largest,
            // Nothing is prewritten, so no key needs a rollback record.
            Err(error) => {
                self.heartbeat_guard = None;
                let release = self.release(Vec::from_iter(self.buffer.keys().cloned()));
                budget.clean_up(&**self.sender().cluster(), Box::pin(release)).await;
                return Err(error);
            }
        };
        let committed = self.run_phases(&primary, &mut budget).await.map_err(|error| largest.explain(error));
        if !self.has_lost_in_one_phase
            && committed.as_ref().is_err_and(|error| !matches!(error, Error::Undetermined(_)))
        {
            self.undo(&budget).await;
        }
        committed
    }

    /// The checks that precede the prewrite.
    async fn validate(&self, budget: &mut Budget) -> Result<Largest> {
        let largest = Largest::check(self.buffer.sizes())?;
        if self.mode.is_pessimistic {
            Box::pin(self.check_reads(budget)).await?;
        }
        Ok(largest)
    }

    async fn run_phases(&mut self, primary: &Bytes, budget: &mut Budget) -> Result<u64> {
        // Without a primary lock, a resolver would roll back a transaction that its client believes committed.
        if !self.buffer.contains(primary) {
            let key = primary.escape_ascii();
            return Err(Error::Refused(format!("the primary key \"{key}\" is not among the transaction's writes")));
        }
        let mutations: Vec<_> = self.buffer.mutations().map(|mutation| WithPrimary::new(mutation, primary)).collect();
        if mutations.len() > MANY_KEYS || mutations.iter().map(Item::size).sum::<usize>() > REQUEST_BYTES {
            self.stay_alive();
        }
        let is_async = self.can_use_async_commit();
        let min_commit_ts = match is_async && !self.skips_conflict_check() {
            // After every commit that was acknowledged before, even if the stores of these keys have not seen it.
            true => self.sender().timestamp(budget).await? + 1,
            // Any value lets readers push the commit timestamp, and pass the locks instead of waiting.
            false => self.start_ts().max(self.for_update_ts) + 1,
        };
        if is_async {
            budget.reserve = SETTLE_TIME.min(budget.left(self.sender().cluster().now()) / 4);
        }
        // Even a small prewrite may wait for longer than its locks live.
        let (prewritten, _heartbeats) = {
            let mut prewrite = pin!(self.prewrite(mutations, min_commit_ts, is_async, budget));
            match before(&**self.sender().cluster(), HEARTBEAT_INTERVAL, prewrite.as_mut()).await {
                Some(prewritten) => (prewritten, None),
                None => {
                    let heartbeats = self.heartbeats();
                    (prewrite.await, heartbeats)
                }
            }
        };
        budget.reserve = Duration::ZERO;
        let prewritten = match prewritten {
            Ok(Prewritten::Rejected(error)) if is_async && budget.is_in_doubt => {
                Prewritten::Rejected(self.unless_collected(error, budget).await)
            }
            Ok(prewritten) => prewritten,
            Err(error) if is_async && may_have_applied(&error, budget) => {
                self.settle_interrupted(error, budget).await?
            }
            Err(error) => Prewritten::Rejected(error),
        };
        match prewritten {
            Prewritten::Rejected(error) => Err(error),
            Prewritten::Lost(error) => {
                self.has_lost_in_one_phase = true;
                Err(error)
            }
            Prewritten::Committed(commit_ts) => Ok(commit_ts),
            Prewritten::AsyncCommitted(commit_ts) => {
                self.commit_rest(commit_ts, None);
                Ok(commit_ts)
            }
            Prewritten::Locked => {
                let commit_ts = self.commit_primary(primary, budget).await?;
                self.commit_rest(commit_ts, Some(primary));
                Ok(commit_ts)
            }
        }
    }

    fn can_use_async_commit(&self) -> bool {
        let (max_keys, max_bytes) = ASYNC_COMMIT_LIMITS;
        let bytes = || self.buffer.keys().map(Bytes::len).sum::<usize>();
        self.mode.may_promise && self.buffer.len() <= max_keys && bytes() <= max_bytes
    }

    /// After an error, any request may still reach its store.
    async fn prewrite(
        &self,
        mut left: Vec<WithPrimary>,
        min_commit_ts: u64,
        is_async: bool,
        budget: &mut Budget,
    ) -> Result<Prewritten> {
        let (mut one_pc_commit_ts, mut min_commits) = (0, Vec::new());
        while !left.is_empty() {
            let mut locks = Vec::new();
            let request = |part: &[WithPrimary]| self.prewrite_request(part, min_commit_ts, is_async);
            for (part, response) in self.sender().ask_all(std::mem::take(&mut left), request, budget).await? {
                if response.errors.is_empty() {
                    one_pc_commit_ts = response.one_pc_commit_ts.max(one_pc_commit_ts);
                    min_commits.push(response.min_commit_ts);
                    continue;
                }
                let is_whole = is_async && part.len() == self.buffer.len();
                let is_alone = is_whole && self.for_update_ts == 0 && !budget.is_retry && !budget.is_in_doubt;
                for mut error in response.errors {
                    match error.locked.take() {
                        Some(lock) => locks.push(lock),
                        None if error.conflict.is_some() && is_alone => {
                            return Ok(Prewritten::Lost(Error::of_key(self.start_ts(), error)));
                        }
                        None => return self.final_error(error, budget).map(Prewritten::Rejected),
                    }
                }
                left.extend(part);
            }
            let may_hold_locks = !min_commits.is_empty() || budget.is_in_doubt;
            if !locks.is_empty() {
                self.resolve_blockers(locks, may_hold_locks, budget).await?;
            }
        }
        Ok(match one_pc_commit_ts {
            1.. => Prewritten::Committed(one_pc_commit_ts),
            0 if is_async && !min_commits.contains(&0) => {
                Prewritten::AsyncCommitted(min_commits.into_iter().fold(0, u64::max))
            }
            0 => Prewritten::Locked,
        })
    }

    /// Resolves the locks that block a prewrite, or waits for them, or fails if that wait could be part of a cycle.
    async fn resolve_blockers(&self, locks: Vec<LockInfo>, may_hold_locks: bool, budget: &mut Budget) -> Result<()> {
        let blockers = self.sender().check_blockers(locks, None, budget).await?;
        let is_unordered = |lock: &&LockInfo| lock.lock_version > self.start_ts() || is_pessimistic(lock);
        let unordered = blockers.iter().filter(|it| !it.is_decided()).map(|it| &it.locks[0]).find(is_unordered);
        // Even if the holder has ended by now, the next one may have the key before another prewrite arrives.
        let any = blockers.first().map(|it| &it.locks[0]).filter(|_| self.needs_locks());
        match unordered.filter(|_| may_hold_locks).or(any) {
            Some(lock) => Err(Error::Conflict { txn: self.start_ts(), key: lock.key.clone(), written: 0 }),
            None => self.sender().wait_for(&blockers, budget).await,
        }
    }

    /// A key error that proves that the transaction cannot commit. Fails with one that says nothing about an earlier
    /// attempt, such as a limit that only the new leader has.
    fn final_error(&self, error: KeyError, budget: &Budget) -> Result<Error> {
        match Error::of_key(self.start_ts(), error) {
            error @ Error::Refused(_) if budget.is_in_doubt => Err(error),
            // A later copy of a blind write may pass the version that has stopped this one.
            error @ Error::Conflict { .. } if budget.is_in_doubt && self.skips_conflict_check() => Err(error),
            error => Ok(error),
        }
    }

    fn prewrite_request(&self, part: &[WithPrimary], min_commit_ts: u64, is_async: bool) -> PrewriteRequest {
        let primary = self.primary.clone().unwrap_or_default();
        let lists_secondaries = is_async && part.iter().any(|item| item.mutation.key == primary);
        let secondaries = match lists_secondaries {
            true => self.buffer.keys().filter(|key| **key != primary).cloned().collect(),
            false => Vec::new(),
        };
        let asserts = part.iter().any(|item| item.mutation.assertion() != Assertion::None);
        let try_one_pc = is_async && part.len() == self.buffer.len();
        let check = PessimisticAction::DoPessimisticCheck as i32;
        let priority = if self.is_overdue() { CommandPri::High } else { CommandPri::Normal } as i32;
        PrewriteRequest {
            context: Some(Context { task_id: self.task_id, priority, ..Default::default() }),
            mutations: part.iter().map(|item| item.mutation.clone()).collect(),
            secondaries,
            primary_lock: primary,
            start_version: self.start_ts(),
            lock_ttl: self.lock_ttl(),
            pessimistic_actions: if self.for_update_ts > 0 { vec![check; part.len()] } else { Vec::new() },
            txn_size: self.buffer.len() as u64,
            for_update_ts: self.for_update_ts,
            min_commit_ts,
            use_async_commit: is_async,
            try_one_pc,
            skip_constraint_check: try_one_pc && self.skips_conflict_check(),
            assertion_level: if asserts { AssertionLevel::Strict } else { AssertionLevel::Off } as i32,
            ..Default::default()
        }
    }

    /// An interrupted async commit is committed if all its prewrites arrive. This decides it as a resolver would: the
    /// check writes a rollback record for every key that is not locked yet.
    async fn settle_interrupted(&self, error: Error, call: &Budget) -> Result<Prewritten> {
        let mut budget = call.rest(&**self.sender().cluster());
        let all = self.buffer.keys().cloned().collect();
        match self.sender().status_by_keys(self.start_ts(), all, 0, &mut budget).await {
            Ok(Some(TxnStatus::Committed(commit_ts))) => Ok(Prewritten::AsyncCommitted(commit_ts)),
            Ok(_) => Ok(Prewritten::Rejected(self.unless_collected(error, call).await)),
            Err(_) => Err(error.into_undetermined()),
        }
    }

    /// A store has found no trace of an attempt in doubt. That proves `error` only if GC cannot have deleted the commit
    /// record, which holds while stores still serve the start timestamp.
    async fn unless_collected(&self, error: Error, call: &Budget) -> Error {
        let mut budget = call.rest(&**self.sender().cluster());
        // This isolation level ignores locks.
        let context = Some(Context { isolation_level: IsolationLevel::Rc as i32, ..Default::default() });
        let key = self.primary.clone().unwrap_or_default();
        let read = GetRequest { context, key, version: self.start_ts(), ..Default::default() };
        let cause = match Box::pin(self.sender().ask_key(&read.key, &read, &mut budget)).await.map(|it| it.error) {
            Ok(None) => return error,
            Ok(Some(rejection)) => Error::of_key(self.start_ts(), rejection),
            Err(cause) => cause,
        };
        Error::Undetermined(format!("{error}; but an earlier attempt may have committed: {cause}"))
    }

    async fn commit_primary(&self, primary: &Bytes, budget: &mut Budget) -> Result<u64> {
        loop {
            budget.is_in_doubt = false;
            let commit_ts = self.sender().timestamp(budget).await?;
            let request = CommitRequest {
                start_version: self.start_ts(),
                commit_version: commit_ts,
                keys: vec![primary.clone()],
                ..Default::default()
            };
            let response = match self.sender().ask_key(primary, &request, budget).await {
                Err(error) if may_have_applied(&error, budget) => return Err(error.into_undetermined()),
                response => response?,
            };
            match response.error {
                None => return Ok(commit_ts),
                Some(error) if error.commit_ts_expired.is_some() => {
                    budget.check(&**self.sender().cluster(), "readers keep pushing the commit timestamp")?;
                }
                Some(error) => {
                    let error = self.final_error(error, budget).map_err(Error::into_undetermined)?;
                    return Err(if budget.is_in_doubt { self.unless_collected(error, budget).await } else { error });
                }
            }
        }
    }

    /// Commits the keys that are still locked, in the background.
    fn commit_rest(&mut self, commit_version: u64, committed: Option<&Bytes>) {
        let (sender, start_version) = (self.sender().clone(), self.start_ts());
        let rest: Vec<Bytes> = self.buffer.keys().filter(|key| Some(*key) != committed).cloned().collect();
        let heartbeat_guard = self.heartbeat_guard.take();
        self.sender().cluster().spawn_commit(Box::pin(async move {
            let request = |part: &[Bytes]| CommitRequest {
                start_version,
                commit_version,
                keys: part.to_vec(),
                ..Default::default()
            };
            let _left = sender.ask_all(rest, request, &mut sender.budget()).await;
            drop(heartbeat_guard);
        }));
    }

    /// Removes the transaction's locks. A lock that cannot be reached expires.
    async fn undo(&mut self, call: &Budget) {
        self.heartbeat_guard = None;
        let (sender, start_version) = (self.sender().clone(), self.start_ts());
        let written: Vec<Bytes> = self.buffer.keys().cloned().collect();
        let rollback = async move {
            let request =
                |part: &[Bytes]| BatchRollbackRequest { start_version, keys: part.to_vec(), ..Default::default() };
            let _left = sender.ask_all(written, request, &mut sender.budget()).await;
        };
        call.clean_up(&**self.sender().cluster(), Box::pin(rollback)).await;
    }
}
