//! What to do about a lock of another transaction: its primary key tells what has become of it, and whoever finds it decided finishes its work.

use std::collections::BTreeSet;
use std::time::Duration;

use bytes::Bytes;
use kv_types::timestamp::physical;
use proto::kvrpcpb::{
    Action, CheckSecondaryLocksRequest, CheckTxnStatusRequest, CheckTxnStatusResponse, LockInfo, Op,
    PessimisticRollbackRequest, ResolveLockRequest,
};

use crate::Cluster;
use crate::budget::Budget;
use crate::error::{Error, Result};
use crate::sender::Sender;

/// What has become of a transaction.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum TxnStatus {
    /// It is in progress, and expires after this time unless it sends a heartbeat.
    Open(Duration),
    /// It is under way, and will be committed behind the asker's timestamp, if at all.
    Later,
    /// It was committed at this timestamp.
    Committed(u64),
    /// It was rolled back, or has at least lost this lock.
    RolledBack,
}

/// As the current timestamp, it makes every lock count as expired.
const END_OF_TIME: u64 = u64::MAX;

pub(crate) fn is_pessimistic(lock: &LockInfo) -> bool {
    lock.lock_type == Op::PessimisticLock as i32
}

/// Whether nobody has heard of the transaction of a lock for longer than it may be silent.
pub(super) fn is_expired(lock: &LockInfo, current_ts: u64) -> bool {
    current_ts == END_OF_TIME || physical(current_ts).saturating_sub(physical(lock.lock_version)) >= lock.lock_ttl
}

fn open(lock: &LockInfo, ttl: u64, current_ts: u64) -> TxnStatus {
    let age = physical(current_ts).saturating_sub(physical(lock.lock_version));
    TxnStatus::Open(Duration::from_millis(ttl.saturating_sub(age)))
}

fn parse_status(lock: &LockInfo, status: &CheckTxnStatusResponse, current_ts: u64) -> TxnStatus {
    match (status.lock_ttl, status.action()) {
        (1.., Action::MinCommitTsPushed) => TxnStatus::Later,
        (ttl @ 1.., _) => open(lock, ttl, current_ts),
        _ if status.commit_version > 0 => TxnStatus::Committed(status.commit_version),
        _ => TxnStatus::RolledBack,
    }
}

impl<C: Cluster> Sender<C> {
    /// Asks what has become of a lock's transaction. Readers say as of when they read, others 0.
    pub(super) async fn status_of(&self, lock: &LockInfo, reader_ts: u64, budget: &mut Budget) -> Result<TxnStatus> {
        let current_ts = self.timestamp(budget).await?;
        self.status_at(lock, reader_ts, current_ts, budget).await
    }

    /// Decides a lock's transaction now: it is rolled back unless it is committed.
    pub(crate) async fn force_status(&self, lock: &LockInfo, budget: &mut Budget) -> Result<TxnStatus> {
        match self.status_at(lock, 0, END_OF_TIME, budget).await? {
            TxnStatus::Open(_) | TxnStatus::Later => {
                Err(Error::Refused(format!("{}, and the store did not roll that transaction back", in_the_way(lock))))
            }
            decided => Ok(decided),
        }
    }

    async fn status_at(
        &self,
        lock: &LockInfo,
        reader_ts: u64,
        current_ts: u64,
        budget: &mut Budget,
    ) -> Result<TxnStatus> {
        let mut request = CheckTxnStatusRequest {
            primary_key: lock.primary_lock.clone(),
            lock_ts: lock.lock_version,
            caller_start_ts: reader_ts,
            current_ts,
            // Its client may not have come to the primary key yet. When its time is over it will not be allowed to any more.
            rollback_if_not_exist: is_expired(lock, current_ts),
            resolving_pessimistic_lock: is_pessimistic(lock),
            verify_is_primary: true,
            ..Default::default()
        };
        let mut visited = BTreeSet::new();
        loop {
            let status = self.ask_key(&request.primary_key, &request, budget).await?;
            if let Some(error) = status.error {
                // The transaction has chosen another primary key since, and nobody will ever come for this lock.
                let is_left_over = request.resolving_pessimistic_lock && error.primary_mismatch.is_some();
                if is_left_over && is_expired(lock, current_ts) {
                    return Ok(TxnStatus::RolledBack);
                }
                // A faulty client has named a secondary key as the primary, so that key's own primary decides. In a
                // cycle none does, and the transaction is rolled back at the key that closes it.
                let named = error.primary_mismatch.as_ref().and_then(|mismatch| mismatch.lock_info.as_ref());
                if let Some(named) = named.filter(|_| request.verify_is_primary && is_expired(lock, current_ts)) {
                    match visited.insert(request.primary_key.clone()) {
                        true => request.primary_key = named.primary_lock.clone(),
                        false => (request.verify_is_primary, request.force_sync_commit) = (false, true),
                    }
                    continue;
                }
                return match error.txn_not_found.is_some() || error.primary_mismatch.is_some() {
                    true => Ok(open(lock, lock.lock_ttl, current_ts)),
                    false => Err(Error::of_key(lock.lock_version, error)),
                };
            }
            let promised = status.lock_info.as_ref().filter(|lock| lock.use_async_commit && !request.force_sync_commit);
            match promised {
                None => return Ok(parse_status(lock, &status, current_ts)),
                Some(primary) if !is_expired(primary, current_ts) => {
                    return Ok(parse_status(lock, &status, current_ts));
                }
                Some(primary) => match self.status_by_secondaries(primary, budget).await? {
                    Some(txn_status) => return Ok(txn_status),
                    None => request.force_sync_commit = true,
                },
            }
        }
    }

    /// With async commit a transaction is committed as soon as all its keys are locked, and nobody has to say so. `None` if it went back to two phases.
    async fn status_by_secondaries(&self, primary: &LockInfo, budget: &mut Budget) -> Result<Option<TxnStatus>> {
        self.status_by_keys(primary.lock_version, primary.secondaries.clone(), primary.min_commit_ts, budget).await
    }

    /// The same for any keys of a transaction. `commit_ts` is the minimum commit timestamp of its other keys.
    pub(super) async fn status_by_keys(
        &self,
        start_version: u64,
        checked: Vec<Bytes>,
        mut commit_ts: u64,
        budget: &mut Budget,
    ) -> Result<Option<TxnStatus>> {
        let request =
            |part: &[Bytes]| CheckSecondaryLocksRequest { keys: part.to_vec(), start_version, ..Default::default() };
        for (part, answer) in self.ask_all(checked, request, budget).await? {
            if let Some(error) = answer.error {
                return Err(Error::of_key(start_version, error));
            }
            if answer.locks.len() < part.len() {
                let is_committed = answer.commit_ts > 0;
                return Ok(Some(if is_committed {
                    TxnStatus::Committed(answer.commit_ts)
                } else {
                    TxnStatus::RolledBack
                }));
            }
            if answer.locks.iter().any(|lock| !lock.use_async_commit) {
                return Ok(None);
            }
            commit_ts = answer.locks.iter().map(|lock| lock.min_commit_ts).fold(commit_ts, u64::max);
        }
        Ok(Some(TxnStatus::Committed(commit_ts)))
    }

    /// Removes locks of a decided transaction. They are all pessimistic, or none is.
    pub(crate) async fn finish(&self, locks: &[LockInfo], txn_status: TxnStatus, budget: &mut Budget) -> Result<()> {
        let commit_version = match txn_status {
            TxnStatus::Open(_) | TxnStatus::Later => return Ok(()),
            TxnStatus::Committed(commit_ts) => commit_ts,
            TxnStatus::RolledBack => 0,
        };
        let Some(first) = locks.first() else { return Ok(()) };
        let (start_version, locked) = (first.lock_version, Vec::from_iter(locks.iter().map(|lock| lock.key.clone())));
        let error = if is_pessimistic(first) {
            let for_update_ts = locks.iter().map(|lock| lock.lock_for_update_ts).fold(0, u64::max);
            let request = |part: &[Bytes]| PessimisticRollbackRequest {
                start_version,
                for_update_ts,
                keys: part.to_vec(),
                ..Default::default()
            };
            self.ask_all(locked, request, budget).await?.into_iter().find_map(|(_, mut answer)| answer.errors.pop())
        } else {
            let request = |part: &[Bytes]| ResolveLockRequest {
                start_version,
                commit_version,
                keys: part.to_vec(),
                ..Default::default()
            };
            self.ask_all(locked, request, budget).await?.into_iter().find_map(|(_, answer)| answer.error)
        };
        error.map_or(Ok(()), |error| Err(Error::of_key(start_version, error)))
    }
}

/// A lock in words.
pub(super) fn in_the_way(lock: &LockInfo) -> String {
    let key: &Bytes = &lock.key;
    format!("key \"{}\" is locked by transaction {}", key.escape_ascii(), lock.lock_version)
}
