//! `Prewrite`, the first phase of two-phase commit: it locks each key, and stores the new value where no reader sees it
//! yet.
//!
//! An optimistic transaction detects write conflicts here. A pessimistic one already holds most of its keys, and only
//! adds the values. If it has lost a lock ([`in_memory_locks`](crate::txn::in_memory_locks)), it may continue provided
//! that the key was not written since its `start_ts`. It then falls back to two-phase commit, so that a delayed copy of
//! the request cannot commit a transaction that its client has aborted.

use std::collections::BTreeMap;

use bytes::Bytes;
use proto::kvrpcpb::{
    Assertion, AssertionLevel, Context, KeyError, Mutation, Op, PrewriteRequest, PrewriteResponse,
    prewrite_request::{ForUpdateTsConstraint, PessimisticAction},
    write_conflict::Reason,
};

use crate::{
    Error, Reader, Result,
    mvcc::{Key, Lock, LockKind, MvccTxn, Write, place_value},
    raw::Room,
    txn::{Command, Executed, Input, decide, refusals, shared_locks, size_of_error, unsupported},
};

use super::async_commit;

impl Command for PrewriteRequest {
    type Answer = PrewriteResponse;
    const WRITES: bool = true;

    fn take_context(&mut self) -> Context {
        self.context.take().unwrap_or_default()
    }

    fn adds_data(&self) -> bool {
        crate::space::has_values(&self.mutations)
    }

    fn as_of(&self) -> Option<u64> {
        Some(self.start_version)
    }

    fn keys(&self) -> Vec<Bytes> {
        self.mutations.iter().map(|mutation| mutation.key.clone()).collect()
    }

    fn repeated(&self) -> &[u8] {
        &self.primary_lock
    }

    fn secondaries(&self) -> &[Bytes] {
        &self.secondaries
    }

    fn newest_ts(&self) -> u64 {
        self.start_version.max(self.for_update_ts).max(self.min_commit_ts)
    }

    /// A `CheckNotExists` mutation reads its key without locking it.
    fn settles_ts(&self) -> u64 {
        self.start_version
    }

    fn least_promise(&self) -> Option<u64> {
        async_commit::least_promise(self)
    }

    fn validate(&self, ctx: &Context) -> Result<()> {
        unsupported::check_prewrite(ctx, self)
    }

    /// Locks all keys or none. The response lists every blocking lock, so that the client can resolve them together.
    fn execute<R: Reader>(self, input: &Input<'_, R>) -> Executed<PrewriteResponse> {
        if self.start_version == 0 {
            return Err(refusals::abort("start_ts must not be 0"));
        }
        let (min_commit_ts, least) = (self.min_commit_ts, self.least_promise().unwrap_or_default());
        let request = async_commit::grant(self, input.promise);
        let mut txn = input.txn(request.start_version);
        let Locked { errors, before, has_lost_locks } = match lock_all(&mut txn, &request, input.room) {
            Err(Error::Key(refusal)) => {
                let answer = async_commit::committed_before(&request, &txn)?;
                return answer.map(|answer| (answer, Vec::new())).ok_or(Error::Key(refusal));
            }
            locked => locked?,
        };
        if !errors.is_empty() {
            // An earlier copy of the request may have committed the transaction before others locked its keys.
            let committed = async_commit::committed_before(&request, &txn)?;
            let answer = committed.unwrap_or(PrewriteResponse { errors, ..Default::default() });
            return Ok((answer, Vec::new()));
        }
        if !(request.use_async_commit || request.try_one_pc) {
            return Ok((PrewriteResponse::default(), txn.into_changes()));
        }
        let promised = if has_lost_locks { None } else { async_commit::promise(&request, txn, &before, least)? };
        match promised {
            Some(done) => Ok(done),
            None => PrewriteRequest { min_commit_ts, ..request }.execute(&Input { promise: None, ..*input }),
        }
    }
}

/// The result of prewriting all keys.
#[derive(Default)]
struct Locked {
    /// Blocking locks of other transactions.
    errors: Vec<KeyError>,
    /// Locks that an earlier copy of the request had already written.
    before: Vec<Lock>,
    /// Whether a pessimistic lock was lost on a key that has not been written since.
    has_lost_locks: bool,
}

fn lock_all<R: Reader>(txn: &mut MvccTxn<'_, R>, request: &PrewriteRequest, room: &dyn Room) -> Result<Locked> {
    check_for_update(txn, request)?;
    let (mut locked, wants_promise) = (Locked::default(), request.use_async_commit || request.try_one_pc);
    // A failed assertion may only be the result of another key's conflict, so it is reported last.
    let mut failed_assertion = None;
    for (mutation, action) in last_of_each_key(request) {
        let (key, changes) = (Key::new(&mutation.key), txn.changes().len());
        let is_checked = match action {
            PessimisticAction::SkipPessimisticCheck => request.for_update_ts == 0 && !request.skip_constraint_check,
            _ => true,
        };
        // Without a conflict check, a delayed request would lock the key for a transaction that has ended.
        if !is_checked && decide::fate(txn, &key)?.is_some() {
            return Err(refusals::lock_lost(txn.start_ts(), mutation.key.clone()));
        }
        shared_locks::check_prewrite(txn, &key, &mutation)?;
        if wants_promise && action == PessimisticAction::DoPessimisticCheck {
            locked.has_lost_locks |= txn.lock(&key)?.is_none();
        }
        match prewrite(txn, request, mutation, action) {
            Ok(()) if txn.changes().len() == changes => {
                locked.before.extend(txn.lock(&key)?.filter(|lock| !lock.is_pessimistic()));
            }
            Ok(()) => {}
            Err(Error::Key(error)) if error.locked.is_some() => {
                room.take(size_of_error(&error))?;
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
    let is_optimistic = request.for_update_ts == 0;
    // lab:begin 4B prewrite::prewrite  hint="the key has this transaction's prewritten lock, in place of its pessimistic one if any; a retry changes nothing; a foreign lock, a conflict or a failed check_data is an error"
    let own = match txn.lock(&key)? {
        Some(lock) if lock.start_ts != txn.start_ts() => {
            return Err(match action {
                PessimisticAction::DoPessimisticCheck => refusals::lock_lost(txn.start_ts(), mutation.key.clone()),
                _ => refusals::locked(lock.info(mutation.key)),
            });
        }
        Some(lock) if !lock.is_pessimistic() => return Ok(()), // a retry
        own => own,
    };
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
            return Err(refusals::abort(format!(
                "for_update_ts constraint index {index} is out of range (mutations: {count})"
            )));
        };
        let lock = txn.lock(&Key::new(&mutation.key))?.filter(|lock| lock.start_ts == txn.start_ts());
        if lock.is_some_and(|lock| lock.is_pessimistic() && lock.for_update_ts != *expected_for_update_ts) {
            return Err(refusals::lock_lost(txn.start_ts(), mutation.key.clone()));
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
        Err(Error::Key(_)) => Err(refusals::lock_lost(txn.start_ts(), user_key.clone())),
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
    // lab:begin 4B prewrite::check_conflict  hint="a write conflict if the key has a write record of any kind after start_ts, or any record of this transaction"
    let start_ts = txn.start_ts();
    // Another transaction's commit at exactly `start_ts` is in this transaction's snapshot.
    let is_seen = |(commit_ts, write): &(u64, Write)| {
        *commit_ts < start_ts || (*commit_ts == start_ts && write.start_ts != start_ts && !write.overlapped_rollback)
    };
    let Some((commit_ts, write)) = txn.newest_write(key)?.filter(|newest| !is_seen(newest)) else { return Ok(()) };
    let reason = if write.start_ts == txn.start_ts() { Reason::SelfRolledBack } else { Reason::Optimistic };
    let primary = request.primary_lock.clone();
    Err(refusals::conflict(txn.start_ts(), user_key.clone(), primary, (commit_ts, &write), reason))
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
        return Err(refusals::already_exists(mutation.key.clone()));
    }
    let holds = match asserted {
        Assertion::None => true,
        Assertion::Exist => existing.is_some(),
        Assertion::NotExist => existing.is_none(),
    };
    match holds {
        true => Ok(()),
        false => Err(refusals::assertion_failed(txn.start_ts(), mutation.key.clone(), asserted as i32, existing)),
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
        other => return Err(refusals::abort(format!("cannot prewrite a {} mutation", other.as_str_name()))),
    };
    let own = own.unwrap_or_default();
    // A commit timestamp that the store chooses must be above the lock's `for_update_ts`, even if the request omits it.
    let is_promised = request.use_async_commit || request.try_one_pc;
    let seen = if is_promised { own.for_update_ts + 1 } else { 0 };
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
