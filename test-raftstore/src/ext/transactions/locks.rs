//! What a client does about the locks of others: it asks at the primary key what has become of the transaction, and finishes the work of one that is
//! decided.

use bytes::Bytes;
use proto::kvrpcpb::{
    Action, CheckSecondaryLocksRequest, CheckTxnStatusRequest, CheckTxnStatusResponse, CleanupRequest, KeyError,
    LockInfo, Op, PessimisticRollbackRequest, ResolveLockRequest,
};
use storage::mvcc::physical;

use super::port::{Port, Step};
use crate::snapshot_isolation::Fate;

/// What has become of the transaction that a lock belongs to.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Standing {
    /// It is open. `later`: it will be committed behind the asker's timestamp, if at all.
    Open {
        /// See above.
        later: bool,
    },
    /// It is decided.
    Ended(Fate),
    /// It is not decided, and has lost its pessimistic locks.
    Lost,
}

/// The lock that an error tells of.
///
/// # Panics
/// If it tells of anything else: nothing but a lock may stop a reader.
pub fn lock_of(error: KeyError) -> LockInfo {
    match error.locked {
        Some(lock) => lock,
        None => panic!("invariant T-READ: a read failed with a key error other than a lock: {error:?}"),
    }
}

fn is_expired(lock: &LockInfo, current_ts: u64) -> bool {
    physical(current_ts).saturating_sub(physical(lock.lock_version)) >= lock.lock_ttl
}

fn standing(status: CheckTxnStatusResponse) -> Standing {
    if let Some(error) = status.error {
        let expected = error.txn_not_found.is_some() || error.primary_mismatch.is_some();
        assert!(expected, "invariant T-STATUS: CheckTxnStatus failed: {error:?}");
        return Standing::Open { later: false };
    }
    if status.lock_ttl > 0 {
        return Standing::Open { later: status.action() == Action::MinCommitTsPushed };
    }
    match status.action() {
        Action::TtlExpirePessimisticRollback | Action::LockNotExistDoNothing => Standing::Lost,
        _ if status.commit_version > 0 => Standing::Ended(Fate::Committed(status.commit_version)),
        _ => Standing::Ended(Fate::RolledBack),
    }
}

impl Port {
    /// Asks at the primary key. `caller_start_ts` is that of a reader, else 0.
    pub async fn standing(&mut self, lock: &LockInfo, caller_start_ts: u64) -> Step<Standing> {
        self.env().counters().met += 1;
        let current_ts = self.timestamp().await?;
        // Clients that know only `Cleanup` cannot resolve an async commit, which a pessimistic lock may become.
        if matches!(lock.lock_type(), Op::Put | Op::Del | Op::Lock) && !lock.use_async_commit && self.rng.chance(200) {
            return self.clean_up(lock, current_ts).await;
        }
        // Its client may not have come to the primary key yet. When its time is over it will not be allowed to any more.
        self.ask_primary(lock, caller_start_ts, current_ts, is_expired(lock, current_ts)).await
    }

    /// Asks with `Cleanup`, as older clients do: it rolls the primary back, unless that has a live lock or a commit.
    async fn clean_up(&mut self, lock: &LockInfo, current_ts: u64) -> Step<Standing> {
        let (key, start_version) = (lock.primary_lock.clone(), lock.lock_version);
        let request = CleanupRequest { key, start_version, current_ts, context: None };
        let response = self.ask_for(&lock.primary_lock, request).await?;
        self.env().count_call("cleanup", if response.error.is_some() { "locked" } else { "ok" });
        let fate = match (response.error, response.commit_version) {
            (Some(error), _) => {
                assert!(error.locked.is_some(), "invariant T-STATUS: Cleanup failed: {error:?}");
                return Ok(Standing::Open { later: false });
            }
            (None, 0) => Fate::RolledBack,
            (None, commit_ts) => Fate::Committed(commit_ts),
        };
        self.history().tell(start_version, fate);
        Ok(Standing::Ended(fate))
    }

    /// Asks with `CheckTxnStatus`, at a time of the caller's choice.
    pub async fn ask_primary(
        &mut self,
        lock: &LockInfo,
        caller_start_ts: u64,
        current_ts: u64,
        rollback_if_not_exist: bool,
    ) -> Step<Standing> {
        let mut request = CheckTxnStatusRequest {
            primary_key: lock.primary_lock.clone(),
            lock_ts: lock.lock_version,
            caller_start_ts,
            current_ts,
            rollback_if_not_exist,
            resolving_pessimistic_lock: lock.lock_type == Op::PessimisticLock as i32,
            verify_is_primary: true,
            ..Default::default()
        };
        let standing = loop {
            let status = self.ask_for(&lock.primary_lock, request.clone()).await?;
            let async_commit = status.lock_info.clone().filter(|lock| lock.use_async_commit);
            let Some(primary) = async_commit.filter(|_| !request.force_sync_commit) else { break standing(status) };
            if !is_expired(&primary, current_ts) {
                break Standing::Open { later: false };
            }
            match self.ask_secondaries(&primary).await? {
                Some(fate) => break Standing::Ended(fate),
                // It went back to two phases.
                None => request.force_sync_commit = true,
            }
        };
        if let Standing::Ended(fate) = standing {
            self.history().tell(lock.lock_version, fate);
        }
        Ok(standing)
    }

    /// With async commit, a transaction is committed as soon as all its keys are locked, and nobody has to say so. `None` if some are locked
    /// for two phases.
    async fn ask_secondaries(&mut self, primary: &LockInfo) -> Step<Option<Fate>> {
        let (start_version, mut commit_ts) = (primary.lock_version, primary.min_commit_ts);
        let request =
            |keys: &[Bytes]| CheckSecondaryLocksRequest { keys: keys.to_vec(), start_version, ..Default::default() };
        for (keys, answer) in self.ask(&primary.secondaries, request).await? {
            assert_eq!(answer.error, None, "invariant T-STATUS: CheckSecondaryLocks failed");
            if answer.locks.len() < keys.len() {
                let is_committed = answer.commit_ts > 0;
                return Ok(Some(if is_committed { Fate::Committed(answer.commit_ts) } else { Fate::RolledBack }));
            }
            if answer.locks.iter().any(|lock| !lock.use_async_commit) {
                return Ok(None);
            }
            commit_ts = answer.locks.iter().map(|lock| lock.min_commit_ts).fold(commit_ts, u64::max);
        }
        Ok(Some(Fate::Committed(commit_ts)))
    }

    /// Removes a lock whose transaction has ended, and sometimes all that it has left in the region.
    pub async fn resolve(&mut self, lock: &LockInfo, standing: Standing) -> Step<()> {
        let commit_version = match standing {
            Standing::Open { .. } => return Ok(()),
            Standing::Ended(Fate::Committed(commit_ts)) => commit_ts,
            Standing::Ended(Fate::RolledBack) | Standing::Lost => 0,
        };
        self.env().counters().resolved += 1;
        let (start_version, key) = (lock.lock_version, &lock.key);
        if lock.lock_type == Op::PessimisticLock as i32 {
            let (for_update_ts, keys) = (lock.lock_for_update_ts, vec![key.clone()]);
            let request = PessimisticRollbackRequest { start_version, for_update_ts, keys, ..Default::default() };
            return self.ask_for(key, request).await.map(drop);
        }
        let keys: Vec<Bytes> = if self.rng.chance(700) { vec![key.clone()] } else { Vec::new() };
        let request = ResolveLockRequest { start_version, commit_version, keys, ..Default::default() };
        let answer = self.ask_for(key, request).await?;
        assert_eq!(answer.error, None, "invariant T-RESOLVE: ResolveLock failed for a decided transaction");
        Ok(())
    }
}
