//! `Prewrite`, the first phase of two-phase commit: it locks each key, and stores the new value where no reader sees it
//! yet.
//!
//! An optimistic transaction detects write conflicts here. A pessimistic one already holds most of its keys, and only
//! adds the values. If it has lost a lock ([`in_memory_locks`](crate::ext::in_memory_locks)), it may continue provided
//! that the key was not written since its `start_ts`. It then falls back to two-phase commit, so that a delayed copy of
//! the request cannot commit a transaction that its client has aborted.

use std::collections::BTreeMap;
use std::ops::ControlFlow::{self, Break, Continue};

use bytes::Bytes;
use proto::kvrpcpb::{
    Assertion, AssertionLevel, Context, KeyError, Mutation, Op, PrewriteRequest, PrewriteResponse,
    prewrite_request::{ForUpdateTsConstraint, PessimisticAction},
    write_conflict::Reason,
};

use crate::ext::{Options, hooks};
use crate::mvcc::{Key, Lock, LockKind, MvccTxn, Write, place_value};
use crate::raw::MemoryQuota;
use crate::txn::command::{Callbacks, CommandKind, Descriptor, Input, TxnCommand};
use crate::txn::decide::{self, TxnOutcome};
use crate::txn::{Executed, key_error, size_of_error, unsupported};
use crate::{Error, Reader, Result};

impl TxnCommand for PrewriteRequest {
    type Response = PrewriteResponse;
    const KIND: CommandKind = CommandKind::Write;

    fn take_context(&mut self) -> Context {
        self.context.take().unwrap_or_default()
    }

    fn describe(&self) -> Descriptor<'_> {
        Descriptor {
            keys: self.mutations.iter().map(|mutation| mutation.key.clone()).collect(),
            primary: &self.primary_lock,
            start_ts: Some(self.start_version),
            newest_ts: self.start_version.max(self.for_update_ts).max(self.min_commit_ts),
            secondaries: &self.secondaries,
            // A `CheckNotExists` mutation reads its key without locking it.
            read_ts: self.start_version,
            adds_data: crate::space::has_values(&self.mutations),
            ext: Options::of_prewrite(self),
            ..Descriptor::default()
        }
    }

    fn callbacks(&self) -> Callbacks<Self> {
        Callbacks::default()
    }

    fn validate(&self, ctx: &Context) -> Result<()> {
        unsupported::check_prewrite(ctx, self)
    }

    /// Locks all keys or none. The response lists every blocking lock, so that the client can resolve them together.
    fn execute<R: Reader>(mut self, input: &Input<'_, R>) -> Executed<PrewriteResponse> {
        if self.start_version == 0 {
            return Err(key_error::abort("start_ts must not be 0"));
        }
        if let Some(executed) = hooks::before_prewrite(&mut self, input)? {
            return Ok(executed);
        }
        let mut txn = input.txn(self.start_version);
        match prewrite_all(&mut txn, &self, input.quota)? {
            Continue(_) => Ok((PrewriteResponse::default(), txn.into_changes())),
            Break(response) => Ok((response, Vec::new())),
        }
    }
}

/// The result of prewriting all keys.
#[derive(Default)]
pub(crate) struct Locked {
    /// Blocking locks of other transactions.
    errors: Vec<KeyError>,
    /// Locks that an earlier copy of the request had already written.
    pub before: Vec<Lock>,
    /// Whether a pessimistic lock was lost on a key that has not been written since.
    pub has_lost_locks: bool,
}

/// Prewrites every key in `txn`, or breaks with the response of a request that must write nothing.
pub(crate) fn prewrite_all<R: Reader>(
    txn: &mut MvccTxn<'_, R>,
    request: &PrewriteRequest,
    quota: &dyn MemoryQuota,
) -> Result<ControlFlow<PrewriteResponse, Locked>> {
    // An earlier copy of the request may have committed the transaction before others locked or wrote its keys.
    match lock_all(txn, request, quota) {
        Ok(locked) if locked.errors.is_empty() => Ok(Continue(locked)),
        Ok(Locked { errors, .. }) => {
            let committed = committed_before(request, txn)?;
            Ok(Break(committed.unwrap_or(PrewriteResponse { errors, ..Default::default() })))
        }
        Err(error @ Error::Key(_)) => committed_before(request, txn)?.map(Break).ok_or(error),
        Err(error) => Err(error),
    }
}

/// The response to a delayed or repeated request, if the transaction is committed on one of its keys.
fn committed_before<R: Reader>(request: &PrewriteRequest, txn: &MvccTxn<'_, R>) -> Result<Option<PrewriteResponse>> {
    for mutation in &request.mutations {
        if let Some(TxnOutcome::Committed(ts)) = decide::outcome(txn, &Key::new(&mutation.key))? {
            let (min_commit_ts, one_pc_commit_ts) =
                (if request.use_async_commit { ts } else { 0 }, if request.try_one_pc { ts } else { 0 });
            return Ok(Some(PrewriteResponse { min_commit_ts, one_pc_commit_ts, ..Default::default() }));
        }
    }
    Ok(None)
}

fn lock_all<R: Reader>(txn: &mut MvccTxn<'_, R>, request: &PrewriteRequest, quota: &dyn MemoryQuota) -> Result<Locked> {
    check_for_update(txn, request)?;
    let (mut locked, skips_commit) = (Locked::default(), request.use_async_commit || request.try_one_pc);
    // A failed assertion may only be the result of another key's conflict, so it is reported last.
    let mut failed_assertion = None;
    for (mutation, action) in last_of_each_key(request) {
        let (key, changes) = (Key::new(&mutation.key), txn.changes().len());
        let is_checked = match action {
            PessimisticAction::SkipPessimisticCheck => request.for_update_ts == 0 && !request.skip_constraint_check,
            _ => true,
        };
        // Without a conflict check, a delayed request would lock the key for a transaction that has ended.
        if !is_checked && decide::outcome(txn, &key)?.is_some() {
            return Err(key_error::lock_lost(txn.start_ts(), mutation.key.clone()));
        }
        hooks::before_prewrite_key(txn, &key, &mutation)?;
        if skips_commit && action == PessimisticAction::DoPessimisticCheck {
            locked.has_lost_locks |= txn.lock(&key)?.is_none();
        }
        match prewrite(txn, request, mutation, action) {
            Ok(()) if txn.changes().len() == changes => {
                locked.before.extend(txn.lock(&key)?.filter(|lock| !lock.is_pessimistic()));
            }
            Ok(()) => {}
            Err(Error::Key(error)) if error.locked.is_some() => {
                quota.take(size_of_error(&error))?;
                locked.errors.push(*error);
            }
            Err(Error::Key(error)) if error.assertion_failed.is_some() => _ = failed_assertion.get_or_insert(error),
            Err(Error::Key(mut error)) if action == PessimisticAction::DoConstraintCheck => {
                if let Some(conflict) = error.conflict.as_mut().filter(|found| found.reason() == Reason::Optimistic) {
                    conflict.set_reason(Reason::LazyUniquenessCheck);
                }
                return Err(Error::Key(error));
            }
            Err(error) => return Err(error),
        }
    }
    failed_assertion.filter(|_| locked.errors.is_empty()).map_or(Ok(locked), |error| Err(Error::Key(error)))
}

/// Pairs each mutation with its pessimistic action. For a repeated key, the last mutation wins.
fn last_of_each_key(request: &PrewriteRequest) -> impl Iterator<Item = (Mutation, PessimisticAction)> + use<> {
    let mut last = BTreeMap::new();
    for (index, mutation) in request.mutations.iter().enumerate() {
        let action = request.pessimistic_actions.get(index).copied().unwrap_or_default();
        let action = PessimisticAction::try_from(action).unwrap_or(PessimisticAction::SkipPessimisticCheck);
        last.insert(mutation.key.clone(), (mutation.clone(), action));
    }
    last.into_values()
}

/// Prewrites one key for the transaction of `request`. A retry changes nothing.
fn prewrite<R: Reader>(
    txn: &mut MvccTxn<'_, R>,
    request: &PrewriteRequest,
    mutation: Mutation,
    action: PessimisticAction,
) -> Result<()> {
    let key = Key::new(&mutation.key);
    // lab:begin 4B prewrite::prewrite  hint="the key has this transaction's prewritten lock; a retry changes nothing; a foreign lock or a write conflict is an error; with the addition, the own pessimistic lock is replaced, and a lost one is noticed; with the addition, an insert fails if the key has a value"
    let own = match txn.lock(&key)? {
        Some(lock) if lock.start_ts != txn.start_ts() => {
            return Err(match action {
                PessimisticAction::DoPessimisticCheck => key_error::lock_lost(txn.start_ts(), mutation.key.clone()),
                _ => key_error::locked(lock.info(mutation.key)),
            });
        }
        Some(lock) if !lock.is_pessimistic() => return Ok(()), // a retry
        own => own,
    };
    let is_optimistic = request.for_update_ts == 0;
    match (&own, action) {
        (Some(_), _) => {} // the pessimistic lock has kept other writers out
        (None, PessimisticAction::DoPessimisticCheck) => check_lost_lock(txn, request, &key, &mutation.key)?,
        (None, PessimisticAction::DoConstraintCheck) => check_conflict(txn, request, &key, &mutation.key)?,
        (None, PessimisticAction::SkipPessimisticCheck) if is_optimistic && !request.skip_constraint_check => {
            check_conflict(txn, request, &key, &mutation.key)?;
        }
        (None, PessimisticAction::SkipPessimisticCheck) => {}
    }
    check_data(txn, request, &key, &mutation)?;
    put_lock_and_value(txn, request, &key, mutation, own)
    // lab:end
}

/// In `ForceLock` mode, a lock may have a later `for_update_ts` than the client knows, and so protect a value that the
/// client has not seen.
fn check_for_update<R: Reader>(txn: &MvccTxn<'_, R>, request: &PrewriteRequest) -> Result<()> {
    for ForUpdateTsConstraint { index, expected_for_update_ts } in &request.for_update_ts_constraints {
        let Some(mutation) = request.mutations.get(*index as usize) else {
            let count = request.mutations.len();
            return Err(key_error::abort(format!(
                "for_update_ts constraint index {index} is out of range (mutations: {count})"
            )));
        };
        let lock = txn.lock(&Key::new(&mutation.key))?.filter(|lock| lock.start_ts == txn.start_ts());
        if lock.is_some_and(|lock| lock.is_pessimistic() && lock.for_update_ts != *expected_for_update_ts) {
            return Err(key_error::lock_lost(txn.start_ts(), mutation.key.clone()));
        }
    }
    Ok(())
}

/// Checks a key whose pessimistic lock was lost. Passes if [`check_conflict`] does, and otherwise fails with
/// `lock_lost`.
fn check_lost_lock<R: Reader>(
    txn: &MvccTxn<'_, R>,
    request: &PrewriteRequest,
    key: &Key,
    user_key: &Bytes,
) -> Result<()> {
    match check_conflict(txn, request, key, user_key) {
        Err(Error::Key(_)) => Err(key_error::lock_lost(txn.start_ts(), user_key.clone())),
        checked => checked,
    }
}

/// Fails with a write conflict if the key was written after the transaction started, or if the transaction has already
/// ended on it.
fn check_conflict<R: Reader>(
    txn: &MvccTxn<'_, R>,
    request: &PrewriteRequest,
    key: &Key,
    user_key: &Bytes,
) -> Result<()> {
    // lab:begin 4B prewrite::check_conflict  hint="a write conflict if the key has a write record of any kind after start_ts, or any record of this transaction; with the addition, a commit in the snapshot is no conflict, but a rollback always is"
    let start_ts = txn.start_ts();
    // Another transaction's commit at exactly `start_ts` is in this transaction's snapshot.
    let is_seen = |(commit_ts, write): &(u64, Write)| {
        *commit_ts < start_ts || (*commit_ts == start_ts && write.start_ts != start_ts && !write.overlapped_rollback)
    };
    let Some((commit_ts, write)) = txn.newest_write(key)?.filter(|newest| !is_seen(newest)) else { return Ok(()) };
    let reason = if write.start_ts == txn.start_ts() { Reason::SelfRolledBack } else { Reason::Optimistic };
    let primary = request.primary_lock.clone();
    Err(key_error::conflict(txn.start_ts(), user_key.clone(), primary, (commit_ts, &write), reason))
    // lab:end
}

/// Checks the mutation's conditions on the current value: that an inserted key has none, and the client's assertion.
fn check_data<R: Reader>(
    txn: &MvccTxn<'_, R>,
    request: &PrewriteRequest,
    key: &Key,
    mutation: &Mutation,
) -> Result<()> {
    let must_be_new = matches!(mutation.op(), Op::Insert | Op::CheckNotExists);
    let asserted = match request.assertion_level() {
        AssertionLevel::Off => Assertion::None,
        AssertionLevel::Fast | AssertionLevel::Strict => mutation.assertion(),
    };
    if !must_be_new && asserted == Assertion::None {
        return Ok(());
    }
    let existing = txn.version(key, u64::MAX)?;
    if must_be_new && existing.is_some() {
        return Err(key_error::already_exists(mutation.key.clone()));
    }
    let holds = match asserted {
        Assertion::None => true,
        Assertion::Exist => existing.is_some(),
        Assertion::NotExist => existing.is_none(),
    };
    match holds {
        true => Ok(()),
        false => Err(key_error::assertion_failed(txn.start_ts(), mutation.key.clone(), asserted as i32, existing)),
    }
}

/// Writes the prewritten lock, and the value if it is too long for the lock. `own` is the pessimistic lock that it
/// replaces, if any.
fn put_lock_and_value<R: Reader>(
    txn: &mut MvccTxn<'_, R>,
    request: &PrewriteRequest,
    key: &Key,
    mutation: Mutation,
    own: Option<Lock>,
) -> Result<()> {
    let kind = match mutation.op() {
        Op::Put | Op::Insert => LockKind::Put,
        Op::Del => LockKind::Delete,
        Op::Lock | Op::SharedLock => LockKind::Lock,
        Op::CheckNotExists => return Ok(()),
        other => return Err(key_error::abort(format!("cannot prewrite a {} mutation", other.as_str_name()))),
    };
    let own = own.unwrap_or_default();
    // A commit timestamp that the store chooses must be above the lock's `for_update_ts`, even if the request omits it.
    let skips_commit = request.use_async_commit || request.try_one_pc;
    let seen = if skips_commit { own.for_update_ts + 1 } else { 0 };
    let mut lock = Lock {
        kind: kind as i32,
        primary: request.primary_lock.clone(),
        start_ts: txn.start_ts(),
        ttl: request.lock_ttl.max(own.ttl),
        short_value: None,
        for_update_ts: request.for_update_ts.max(own.for_update_ts),
        txn_size: request.txn_size,
        min_commit_ts: request.min_commit_ts.max(own.min_commit_ts).max(seen),
        use_async_commit: request.use_async_commit,
        ..Default::default()
    };
    if request.use_async_commit && mutation.key == request.primary_lock {
        lock.secondaries = request.secondaries.clone();
    }
    if kind == LockKind::Put {
        let (short, long) = place_value(mutation.value);
        lock.short_value = short;
        if let Some(value) = long {
            txn.put_value(key, value);
        }
    }
    txn.put_lock(key, &lock);
    Ok(())
}
