//! `CheckTxnStatus`: whoever comes upon a lock asks at the primary key what has become of its transaction, and thereby decides it if its
//! client is gone.
//!
//! | at the primary key | answer | what is written |
//! |---|---|---|
//! | its lock, alive | the lock and its time to live, and `MinCommitTSPushed` if the caller may read past it | the least commit timestamp, if the asker reads later than that |
//! | its lock, expired | rolled back | the rollback |
//! | its lock, with async commit | the lock and its time to live | |
//! | committed | the commit timestamp | |
//! | rolled back | rolled back | |
//! | nothing | rolled back if the asker wants that or the transaction is abandoned, else `TxnNotFound` | the rollback |
//!
//! A caller may read past the transaction's locks if the lock's `min_commit_ts` is above `caller_start_ts`, whoever has pushed it there. So may
//! one that reads the newest version (`u64::MAX`). A writer sends 0, and never may.
//!
//! Clients prewrite regions concurrently, so a live transaction may lock its primary key last. [`orphans`](crate::txn::orphans) tells it from an
//! abandoned one.
//!
//! A pessimistic transaction may be alive and not have come to its primary key yet; who asks for one of its locks alone writes no rollback. A pessimistic lock
//! that names another primary key was taken before the transaction chose this one: to who asks for a prewritten lock it counts as nothing.

use bytes::Bytes;
use proto::kvrpcpb::{Action, CheckTxnStatusRequest, CheckTxnStatusResponse, Context};

use crate::{
    Reader, Result,
    mvcc::{Key, Lock, MvccTxn},
    txn::{
        Command, Executed, Input,
        concurrency::known,
        decide::{self, Fate},
        orphans::Orphans,
        refusals,
    },
};

impl Command for CheckTxnStatusRequest {
    type Answer = CheckTxnStatusResponse;
    const WRITES: bool = true;

    fn take_context(&mut self) -> Context {
        self.context.take().unwrap_or_default()
    }

    fn keys(&self) -> Vec<Bytes> {
        vec![self.primary_key.clone()]
    }

    fn newest_ts(&self) -> u64 {
        self.lock_ts.max(known(self.caller_start_ts))
    }

    fn settles_ts(&self) -> u64 {
        self.lock_ts
    }

    fn detect_orphan<R: Reader>(&mut self, orphans: &Orphans, input: &Input<'_, R>) -> Result<()> {
        let (key, txn) = (Key::new(&self.primary_key), input.txn(self.lock_ts));
        if !self.rollback_if_not_exist && own_lock(self, &txn, &key)?.is_none() && decide::fate(&txn, &key)?.is_none() {
            self.rollback_if_not_exist = orphans.is_abandoned(&input.region.reader, self);
        }
        Ok(())
    }

    fn execute<R: Reader>(self, input: &Input<'_, R>) -> Executed<CheckTxnStatusResponse> {
        let (key, txn) = (Key::new(&self.primary_key), input.txn(self.lock_ts));
        match own_lock(&self, &txn, &key)? {
            Some(lock) => with_lock(&self, txn, &key, lock),
            None => without_lock(&self, txn, &key),
        }
    }
}

fn own_lock<R: Reader>(request: &CheckTxnStatusRequest, txn: &MvccTxn<'_, R>, key: &Key) -> Result<Option<Lock>> {
    Ok(txn.lock(key)?.filter(|lock| lock.start_ts == request.lock_ts && !is_from_before(lock, request)))
}

/// Whether the primary key is locked only as one of the other keys, from a time when the transaction had another primary key.
fn is_from_before(lock: &Lock, request: &CheckTxnStatusRequest) -> bool {
    request.verify_is_primary
        && !request.resolving_pessimistic_lock
        && lock.is_pessimistic()
        && lock.primary != request.primary_key
}

fn ended(action: Action) -> CheckTxnStatusResponse {
    CheckTxnStatusResponse { action: action as i32, ..Default::default() }
}

fn with_lock<R: Reader>(
    request: &CheckTxnStatusRequest,
    mut txn: MvccTxn<'_, R>,
    key: &Key,
    mut lock: Lock,
) -> Executed<CheckTxnStatusResponse> {
    if request.verify_is_primary && lock.primary != request.primary_key {
        return Err(refusals::primary_mismatch(lock.info(request.primary_key.clone())));
    }
    if lock.use_async_commit && !request.force_sync_commit {
        // It may be committed, and its time does not matter. The asker looks at its other keys.
        let (lock_ttl, lock_info) = (lock.ttl, Some(lock.info(request.primary_key.clone())));
        return Ok((CheckTxnStatusResponse { lock_ttl, lock_info, ..Default::default() }, Vec::new()));
    }
    // lab:begin 4C check_txn_status::with_lock  hint="expired: only a whole rollback decides the transaction. Alive: must it be committed behind the asker's timestamp?"
    if lock.is_expired(request.current_ts) {
        if request.resolving_pessimistic_lock && lock.is_pessimistic() {
            txn.delete_lock(key);
            return Ok((ended(Action::TtlExpirePessimisticRollback), txn.into_changes()));
        }
        decide::roll_back(&mut txn, key)?;
        return Ok((ended(Action::TtlExpireRollback), txn.into_changes()));
    }
    // Only a transaction that has named a least commit timestamp lets it be moved.
    let reads_later = request.caller_start_ts != u64::MAX && request.caller_start_ts >= lock.min_commit_ts;
    if lock.min_commit_ts != 0 && reads_later {
        lock.min_commit_ts = request.caller_start_ts + 1;
        txn.put_lock(key, &lock);
    }
    let may_pass = request.caller_start_ts == u64::MAX || (1..lock.min_commit_ts).contains(&request.caller_start_ts);
    let action = if may_pass { Action::MinCommitTsPushed } else { Action::NoAction };
    let (lock_ttl, lock_info) = (lock.ttl, Some(lock.info(request.primary_key.clone())));
    let answer = CheckTxnStatusResponse { lock_ttl, lock_info, action: action as i32, ..Default::default() };
    Ok((answer, txn.into_changes()))
    // lab:end
}

fn without_lock<R: Reader>(
    request: &CheckTxnStatusRequest,
    mut txn: MvccTxn<'_, R>,
    key: &Key,
) -> Executed<CheckTxnStatusResponse> {
    // lab:begin 4C check_txn_status::without_lock  hint="decided, or never here: see the table above"
    match decide::fate(&txn, key)? {
        Some(Fate::Committed(commit_version)) => {
            return Ok((CheckTxnStatusResponse { commit_version, ..Default::default() }, Vec::new()));
        }
        Some(Fate::RolledBack) => return Ok((ended(Action::NoAction), Vec::new())),
        None => {}
    }
    if !request.rollback_if_not_exist {
        return Err(refusals::txn_not_found(request.lock_ts, request.primary_key.clone()));
    }
    if request.resolving_pessimistic_lock {
        return Ok((ended(Action::LockNotExistDoNothing), Vec::new()));
    }
    decide::roll_back(&mut txn, key)?;
    Ok((ended(Action::LockNotExistRollback), txn.into_changes()))
    // lab:end
}
