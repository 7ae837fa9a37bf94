//! `CheckTxnStatus`: a client that meets a lock checks the transaction's status at its primary, and thereby rolls it
//! back if it has expired.
//!
//! Invariant: a reported outcome is final, whichever requests of the transaction arrive later. An async-commit lock
//! does not expire here, because its secondaries decide the outcome.
//!
//! `MinCommitTSPushed` lets the caller read past the transaction's locks, which must not change its snapshot. A reader
//! of the latest commit (`u64::MAX`) always may. A writer sends 0, and never may.
//!
//! Clients prewrite regions concurrently, so a live transaction may lock its primary last.
//! [`orphans`](crate::ext::orphans) distinguishes it from an abandoned one.
//!
//! A live pessimistic transaction may not have locked its primary yet, so a caller that resolves a pessimistic lock
//! writes no rollback record. A pessimistic lock that names another primary dates from before the transaction chose
//! this one; a caller that resolves a prewritten lock treats it as missing.

use proto::kvrpcpb::{Action, CheckTxnStatusRequest, CheckTxnStatusResponse, Context};

use crate::ext::hooks;
use crate::mvcc::{Key, Lock, MvccTxn};
use crate::txn::command::{Callbacks, CommandKind, Descriptor, Input, TxnCommand, real_ts};
use crate::txn::decide::{self, TxnOutcome};
use crate::txn::{Executed, LONGEST_KEY, key_error};
use crate::{Reader, Result};

impl TxnCommand for CheckTxnStatusRequest {
    type Response = CheckTxnStatusResponse;
    const KIND: CommandKind = CommandKind::Resolve;

    fn take_context(&mut self) -> Context {
        self.context.take().unwrap_or_default()
    }

    fn describe(&self) -> Descriptor<'_> {
        // The caller may go on to read past the transaction's locks, so its timestamp counts as a read.
        let newest_ts = self.lock_ts.max(real_ts(self.caller_start_ts));
        Descriptor { keys: vec![self.primary_key.clone()], newest_ts, read_ts: newest_ts, ..Descriptor::default() }
    }

    fn callbacks(&self) -> Callbacks<Self> {
        Callbacks::default()
    }

    fn validate(&self, _ctx: &Context) -> Result<()> {
        Ok(())
    }

    fn execute<R: Reader>(mut self, input: &Input<'_, R>) -> Executed<CheckTxnStatusResponse> {
        hooks::before_status_check(&mut self, input)?;
        let (key, txn) = (Key::new(&self.primary_key), input.txn(self.lock_ts));
        match own_lock(&self, &txn, &key)? {
            Some(lock) => with_lock(&self, txn, &key, resolvable(lock)),
            None => without_lock(&self, txn, &key),
        }
    }
}

/// The transaction's lock on its primary `key`, if it has one.
pub(crate) fn own_lock<R: Reader>(
    request: &CheckTxnStatusRequest,
    txn: &MvccTxn<'_, R>,
    key: &Key,
) -> Result<Option<Lock>> {
    Ok(txn.lock(key)?.filter(|lock| lock.start_ts == request.lock_ts && !has_stale_primary(lock, request)))
}

/// Earlier releases stored secondaries that no store can lock or check. Such a transaction is never committed by its
/// locks, so it expires like one with two-phase commit.
fn resolvable(lock: Lock) -> Lock {
    match lock.secondaries.iter().any(|key| key.len() > LONGEST_KEY) {
        true => Lock { use_async_commit: false, secondaries: Vec::new(), ..lock },
        false => lock,
    }
}

/// Whether the lock was taken as a secondary, when the transaction still had another primary.
fn has_stale_primary(lock: &Lock, request: &CheckTxnStatusRequest) -> bool {
    request.verify_is_primary
        && !request.resolving_pessimistic_lock
        && lock.is_pessimistic()
        && lock.primary != request.primary_key
}

/// A response with neither a TTL nor a commit timestamp, which tells the caller to roll back the lock that it met.
fn ended(action: Action) -> CheckTxnStatusResponse {
    CheckTxnStatusResponse { action: action as i32, ..Default::default() }
}

/// A response which tells the caller that the transaction still holds `lock` on its primary.
fn alive(request: &CheckTxnStatusRequest, lock: &Lock, action: Action) -> CheckTxnStatusResponse {
    let lock_info = Some(lock.info(request.primary_key.clone()));
    CheckTxnStatusResponse { lock_ttl: lock.ttl, lock_info, action: action as i32, ..Default::default() }
}

/// Checks a transaction that still holds `lock` on its primary `key`.
fn with_lock<R: Reader>(
    request: &CheckTxnStatusRequest,
    mut txn: MvccTxn<'_, R>,
    key: &Key,
    mut lock: Lock,
) -> Executed<CheckTxnStatusResponse> {
    if request.verify_is_primary && lock.primary != request.primary_key {
        return Err(key_error::primary_mismatch(lock.info(request.primary_key.clone())));
    }
    if lock.use_async_commit && !request.force_sync_commit {
        // It may be committed, so its TTL does not matter. The caller checks the secondaries.
        return Ok((alive(request, &lock, Action::NoAction), Vec::new()));
    }
    // lab:begin 4C check_txn_status::with_lock  hint="an expired lock is gone, and its transaction can never commit unless only a pessimistic lock was being resolved; a live one is reported, and cannot commit into the snapshot of a reader that may pass it"
    // A reader may pass a live lock whose `min_commit_ts` is above `caller_start_ts`, whichever request raised it.
    if lock.is_expired(request.current_ts) {
        if request.resolving_pessimistic_lock && lock.is_pessimistic() {
            txn.delete_lock(key);
            return Ok((ended(Action::TtlExpirePessimisticRollback), txn.into_changes()));
        }
        decide::roll_back(&mut txn, key)?;
        return Ok((ended(Action::TtlExpireRollback), txn.into_changes()));
    }
    // Only a client that has set `min_commit_ts` is prepared to retry its commit with a later timestamp.
    let reads_later = request.caller_start_ts != u64::MAX && request.caller_start_ts >= lock.min_commit_ts;
    if lock.min_commit_ts != 0 && reads_later {
        lock.min_commit_ts = request.caller_start_ts + 1;
        txn.put_lock(key, &lock);
    }
    let may_pass = request.caller_start_ts == u64::MAX || (1..lock.min_commit_ts).contains(&request.caller_start_ts);
    let action = if may_pass { Action::MinCommitTsPushed } else { Action::NoAction };
    Ok((alive(request, &lock, action), txn.into_changes()))
    // lab:end
}

/// Checks a transaction that has no lock on its primary `key`.
fn without_lock<R: Reader>(
    request: &CheckTxnStatusRequest,
    mut txn: MvccTxn<'_, R>,
    key: &Key,
) -> Executed<CheckTxnStatusResponse> {
    // lab:begin 4C check_txn_status::without_lock  hint="a recorded outcome is reported and never changes; an unknown transaction is rolled back only as the request's flags allow, and can then never commit"
    match decide::outcome(&txn, key)? {
        Some(TxnOutcome::Committed(commit_version)) => {
            return Ok((CheckTxnStatusResponse { commit_version, ..Default::default() }, Vec::new()));
        }
        Some(TxnOutcome::RolledBack) => return Ok((ended(Action::NoAction), Vec::new())),
        None => {}
    }
    if !request.rollback_if_not_exist {
        return Err(key_error::txn_not_found(request.lock_ts, request.primary_key.clone()));
    }
    if request.resolving_pessimistic_lock {
        return Ok((ended(Action::LockNotExistDoNothing), Vec::new()));
    }
    decide::roll_back(&mut txn, key)?;
    Ok((ended(Action::LockNotExistRollback), txn.into_changes()))
    // lab:end
}
