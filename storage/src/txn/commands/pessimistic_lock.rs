//! `PessimisticLock` and `PessimisticRollback`: a transaction locks keys before it knows what to write to them.
//!
//! The lock is acquired as of `for_update_ts`, which may be later than `start_ts`. A commit after that is a write
//! conflict, and the client retries with a newer `for_update_ts`. In the mode `ForceLock` it gets the lock anyway, with
//! the newest value and its commit timestamp.
//!
//! Waiting for another transaction's lock, and sharing a lock, are [extensions](crate::ext).

use std::collections::BTreeSet;

use bytes::Bytes;
use proto::kvrpcpb::write_conflict::Reason;
use proto::kvrpcpb::{
    Assertion, Context, KeyError, Mutation, PessimisticLockKeyResult, PessimisticLockKeyResultType,
    PessimisticLockRequest, PessimisticLockResponse, PessimisticLockWakeUpMode, PessimisticRollbackRequest,
    PessimisticRollbackResponse,
};

use crate::ext::{Options, hooks};
use crate::mvcc::{Key, Lock, LockKind, MvccTxn, WriteKind};
use crate::txn::command::{Callbacks, CommandKind, Descriptor, Input, LockSelector, TxnCommand};
use crate::txn::{Executed, key_error, unsupported};
use crate::{Reader, Result};

impl TxnCommand for PessimisticLockRequest {
    type Response = PessimisticLockResponse;
    const KIND: CommandKind = CommandKind::PessimisticLock;

    fn take_context(&mut self) -> Context {
        self.context.take().unwrap_or_default()
    }

    fn describe(&self) -> Descriptor<'_> {
        // What the response reveals about a key is a read, and must stay true even if the lock is lost.
        let reads = self.return_values || self.check_existence || self.lock_only_if_exists || is_forced(self);
        let asserts = self.mutations.iter().any(|mutation| mutation.assertion() == Assertion::NotExist);
        Descriptor {
            keys: self.mutations.iter().map(|mutation| mutation.key.clone()).collect(),
            primary: &self.primary_lock,
            start_ts: Some(self.start_version),
            newest_ts: self.start_version.max(self.for_update_ts).max(self.min_commit_ts),
            read_ts: if reads || asserts { self.for_update_ts } else { 0 },
            ext: Options::of_pessimistic_lock(self),
            ..Descriptor::default()
        }
    }

    fn callbacks(&self) -> Callbacks<Self> {
        Callbacks { reject: is_forced(self).then_some(reject_forced), ..Callbacks::default() }
    }

    fn validate(&self, _ctx: &Context) -> Result<()> {
        unsupported::check_pessimistic_lock(self)
    }

    /// Locks all keys or none. Returns values only on request, because the official Rust client rejects others.
    fn execute<R: Reader>(self, input: &Input<'_, R>) -> Executed<PessimisticLockResponse> {
        if self.start_version == 0 {
            return Err(key_error::abort("start_ts must not be 0"));
        }
        let mut txn = input.txn(self.start_version);
        let mut response = PessimisticLockResponse::default();
        for mutation in &self.mutations {
            let (as_of, value) = lock(&mut txn, &self, mutation)?;
            if is_forced(&self) {
                input.quota.take(value.as_ref().map_or(0, Bytes::len))?;
                response.results.push(result(as_of, self.for_update_ts, value));
                continue;
            }
            if self.return_values || self.check_existence {
                response.not_founds.push(value.is_none());
            }
            if self.return_values {
                let value = value.unwrap_or_default();
                input.quota.take(value.len())?;
                response.values.push(value);
            }
        }
        Ok((response, txn.into_changes()))
    }
}

/// Whether the lock is acquired despite a write conflict. Clients request that for single keys only.
pub(crate) fn is_forced(request: &PessimisticLockRequest) -> bool {
    request.wake_up_mode() == PessimisticLockWakeUpMode::WakeUpModeForceLock && request.mutations.len() == 1
}

/// In the mode `ForceLock`, client-go takes a response without a result for corrupted.
fn reject_forced(error: KeyError) -> PessimisticLockResponse {
    let r#type = PessimisticLockKeyResultType::LockResultFailed as i32;
    let results = vec![PessimisticLockKeyResult { r#type, ..Default::default() }];
    PessimisticLockResponse { errors: vec![error], results, ..Default::default() }
}

fn result(as_of: u64, for_update_ts: u64, value: Option<Bytes>) -> PessimisticLockKeyResult {
    let (kind, conflict_ts) = match as_of > for_update_ts {
        true => (PessimisticLockKeyResultType::LockResultLockedWithConflict, as_of),
        false => (PessimisticLockKeyResultType::LockResultNormal, 0),
    };
    PessimisticLockKeyResult {
        r#type: kind as i32,
        existence: value.is_some(),
        value: value.unwrap_or_default(),
        locked_with_conflict_ts: conflict_ts,
        ..Default::default()
    }
}

/// Locks one key. Returns the lock's `for_update_ts`, and the value at that timestamp.
fn lock<R: Reader>(
    txn: &mut MvccTxn<'_, R>,
    request: &PessimisticLockRequest,
    mutation: &Mutation,
) -> Result<(u64, Option<Bytes>)> {
    let (key, start_ts) = (Key::new(&mutation.key), txn.start_ts());
    let (held, slot) = hooks::before_lock_key(txn, &key, mutation)?;
    let own = match held {
        Some(lock) if lock.start_ts != start_ts => return Err(key_error::locked(lock.info(mutation.key.clone()))),
        Some(lock) if !lock.is_pessimistic() => {
            return Err(key_error::abort(format!("transaction {start_ts} is committing and cannot lock more keys")));
        }
        own => own,
    };
    let as_of = match &own {
        // The retry of a forced request.
        Some(own) if is_forced(request) => request.for_update_ts.max(own.for_update_ts),
        Some(_) => request.for_update_ts,
        None => check_newer(txn, request, &key, &mutation.key)?,
    };
    let version = txn.version(&key, as_of)?;
    let is_duplicate = mutation.assertion() == Assertion::NotExist && version.is_some();
    let wanted = version.is_some() || !request.lock_only_if_exists;
    // A forced request that takes no lock has an ordinary conflict with what was committed since `for_update_ts`.
    if (is_duplicate || !wanted)
        && as_of > request.for_update_ts
        && let Some((commit_ts, write)) = txn.committed_since(&key, request.for_update_ts)?
    {
        let (key, primary) = (mutation.key.clone(), request.primary_lock.clone());
        return Err(key_error::conflict(start_ts, key, primary, (commit_ts, &write), Reason::PessimisticRetry));
    }
    if is_duplicate {
        return Err(key_error::already_exists(mutation.key.clone()));
    }
    let own = own.unwrap_or_default();
    if wanted && as_of > own.for_update_ts {
        let lock = Lock {
            kind: LockKind::Pessimistic as i32,
            primary: request.primary_lock.clone(),
            start_ts,
            ttl: request.lock_ttl.max(own.ttl),
            for_update_ts: as_of,
            min_commit_ts: request.min_commit_ts.max(own.min_commit_ts),
            ..Default::default()
        };
        slot.put(txn, &key, lock);
    }
    let value = match version.filter(|_| request.return_values || request.check_existence || is_forced(request)) {
        Some((_, write)) => Some(txn.value_at(&key, write.start_ts, write.short_value)?),
        None => None,
    };
    Ok((as_of, value))
}

/// Fails on a write conflict, or if the transaction has ended on the key. Returns the `for_update_ts` for its lock.
fn check_newer<R: Reader>(
    txn: &MvccTxn<'_, R>,
    request: &PessimisticLockRequest,
    key: &Key,
    user_key: &Bytes,
) -> Result<u64> {
    let start_ts = txn.start_ts();
    if let Some((_, write)) = txn.own_write(key)? {
        let how = if write.kind() == WriteKind::Rollback { "was rolled back" } else { "is committed" };
        return Err(key_error::abort(format!("transaction {start_ts} {how} and cannot lock more keys")));
    }
    match txn.committed_since(key, request.for_update_ts)? {
        Some((commit_ts, _)) if is_forced(request) => Ok(commit_ts),
        Some((commit_ts, write)) => {
            let primary = request.primary_lock.clone();
            let newest = (commit_ts, &write);
            Err(key_error::conflict(start_ts, user_key.clone(), primary, newest, Reason::PessimisticRetry))
        }
        None => Ok(request.for_update_ts),
    }
}

impl TxnCommand for PessimisticRollbackRequest {
    type Response = PessimisticRollbackResponse;
    const KIND: CommandKind = CommandKind::Resolve;

    fn take_context(&mut self) -> Context {
        self.context.take().unwrap_or_default()
    }

    fn describe(&self) -> Descriptor<'_> {
        Descriptor { keys: self.keys.clone(), ..Descriptor::default() }
    }

    fn callbacks(&self) -> Callbacks<Self> {
        Callbacks {
            lock_selector: Some(LockSelector {
                filter: |request| Box::new(|lock| releases(request, lock)),
                with_keys: |request, keys| Some(Self { keys, ..request.clone() }),
            }),
            ..Callbacks::default()
        }
    }

    fn validate(&self, _ctx: &Context) -> Result<()> {
        Ok(())
    }

    /// Removes the locks. The transaction continues, so no rollback record is written.
    fn execute<R: Reader>(self, input: &Input<'_, R>) -> Executed<PessimisticRollbackResponse> {
        let mut txn = input.txn(self.start_version);
        for user_key in self.keys.iter().collect::<BTreeSet<_>>() {
            let key = Key::new(user_key);
            if txn.lock(&key)?.is_some_and(|lock| releases(&self, &lock)) {
                txn.delete_lock(&key);
            }
        }
        Ok((PessimisticRollbackResponse::default(), txn.into_changes()))
    }
}

/// Whether `request` removes `lock`. A lock that was acquired again after the request was sent stays.
fn releases(request: &PessimisticRollbackRequest, lock: &Lock) -> bool {
    lock.is_pessimistic() && lock.start_ts == request.start_version && lock.for_update_ts <= request.for_update_ts
}
