//! `Prewrite`, phase one of a commit: every key of the transaction is locked, and its new value stored where nobody sees it yet.
//!
//! An optimistic transaction learns here whether somebody was faster. A pessimistic one has most of its keys already, and only says what it
//! writes. If it has lost a lock ([`in_memory_locks`](crate::txn::in_memory_locks)), it may go on as long as nobody has written the key since it
//! began. It then commits in two phases, so that a copy of the request which comes late does not commit what its client has given up.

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
    txn::{Command, Executed, Input, decide, refusals, size_of_error, unsupported},
};

use super::async_commit;

impl Command for PrewriteRequest {
    type Answer = PrewriteResponse;
    const WRITES: bool = true;

    fn take_context(&mut self) -> Context {
        self.context.take().unwrap_or_default()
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

    fn newest_ts(&self) -> u64 {
        self.start_version.max(self.for_update_ts).max(self.min_commit_ts)
    }

    /// What must not exist is read, but not locked.
    fn settles_ts(&self) -> u64 {
        self.start_version
    }

    fn least_promise(&self) -> Option<u64> {
        async_commit::least_promise(self)
    }

    fn validate(&self, ctx: &Context) -> Result<()> {
        unsupported::check_prewrite(ctx, self)
    }

    /// All keys are locked, or none. The answer names every lock that is in the way, so that the client can settle all of them at once.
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
            // Others may have locked the keys of a transaction that was committed by an earlier copy of the request.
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

/// What came of locking all keys.
#[derive(Default)]
struct Locked {
    /// Locks of others that are in the way.
    errors: Vec<KeyError>,
    /// Locks that the transaction had already, from an earlier copy of the request.
    before: Vec<Lock>,
    /// Whether a pessimistic lock was missing, and nobody has written its key.
    has_lost_locks: bool,
}

fn lock_all<R: Reader>(txn: &mut MvccTxn<'_, R>, request: &PrewriteRequest, room: &dyn Room) -> Result<Locked> {
    check_for_update(txn, request)?;
    let (mut locked, wants_promise) = (Locked::default(), request.use_async_commit || request.try_one_pc);
    for (mutation, action) in last_of_each_key(request) {
        let (key, changes) = (Key::new(&mutation.key), txn.changes().len());
        let is_checked = match action {
            PessimisticAction::SkipPessimisticCheck => request.for_update_ts == 0 && !request.skip_constraint_check,
            _ => true,
        };
        // Where nothing else is checked, a request that comes late would lock the key for a transaction that is over.
        if !is_checked && decide::fate(txn, &key)?.is_some() {
            return Err(refusals::lock_lost(txn.start_ts(), mutation.key.clone()));
        }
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
            Err(Error::Key(mut error)) if action == PessimisticAction::DoConstraintCheck => {
                if let Some(conflict) = error.conflict.as_mut().filter(|found| found.reason() == Reason::Optimistic) {
                    conflict.set_reason(Reason::LazyUniquenessCheck);
                }
                return Err(Error::Key(error));
            }
            Err(error) => return Err(error),
        }
    }
    Ok(locked)
}

/// The mutations with what is to be checked for each. Of several ones of a key the last counts.
fn last_of_each_key(request: &PrewriteRequest) -> impl Iterator<Item = (Mutation, PessimisticAction)> + use<> {
    let mut last = BTreeMap::new();
    for (index, mutation) in request.mutations.iter().enumerate() {
        let action = request.pessimistic_actions.get(index).copied().unwrap_or_default();
        let action = PessimisticAction::try_from(action).unwrap_or(PessimisticAction::SkipPessimisticCheck);
        last.insert(mutation.key.clone(), (mutation.clone(), action));
    }
    last.into_values()
}

/// Locks one key for the transaction of `request`.
fn prewrite<R: Reader>(
    txn: &mut MvccTxn<'_, R>,
    request: &PrewriteRequest,
    mutation: Mutation,
    action: PessimisticAction,
) -> Result<()> {
    let key = Key::new(&mutation.key);
    let is_optimistic = request.for_update_ts == 0;
    // lab:begin 4B prewrite::prewrite  hint="who has the key? has anybody written it since this transaction began? then check_data, and put_lock_and_value"
    let own = match txn.lock(&key)? {
        Some(lock) if lock.start_ts != txn.start_ts() => {
            return Err(match action {
                PessimisticAction::DoPessimisticCheck => refusals::lock_lost(txn.start_ts(), mutation.key.clone()),
                _ => refusals::locked(lock.info(mutation.key)),
            });
        }
        Some(lock) if !lock.is_pessimistic() => return Ok(()), // the request has come twice
        own => own,
    };
    match (&own, action) {
        (Some(_), _) => {} // nobody has written the key since the transaction has looked at it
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

/// In the mode `ForceLock` a lock may be a later one than the client has heard of: of another value than it has seen.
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

/// A pessimistic transaction finds no lock where it had one. It may have the key all the same if nobody has written it since.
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

/// Has the key been written since the transaction began? A rollback counts as well: it may be that of this very transaction.
fn check_conflict<R: Reader>(
    txn: &MvccTxn<'_, R>,
    request: &PrewriteRequest,
    key: &Key,
    user_key: &Bytes,
) -> Result<()> {
    // lab:begin 4B prewrite::check_conflict  hint="the newest record of the key tells"
    let start_ts = txn.start_ts();
    // What was committed at the very start is seen by this transaction.
    let is_seen = |(commit_ts, write): &(u64, Write)| {
        *commit_ts < start_ts || (*commit_ts == start_ts && write.start_ts != start_ts && !write.overlapped_rollback)
    };
    let Some((commit_ts, write)) = txn.newest_write(key)?.filter(|newest| !is_seen(newest)) else { return Ok(()) };
    let reason = if write.start_ts == txn.start_ts() { Reason::SelfRolledBack } else { Reason::Optimistic };
    let primary = request.primary_lock.clone();
    Err(refusals::conflict(txn.start_ts(), user_key.clone(), primary, (commit_ts, &write), reason))
    // lab:end
}

/// Checks what the client demands of the present value.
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

/// Writes the lock, and the value if it is too long for it. `own` is the pessimistic lock that is replaced.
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
        Op::Lock => LockKind::Lock,
        Op::CheckNotExists => return Ok(()),
        other => return Err(refusals::abort(format!("cannot prewrite a {} mutation", other.as_str_name()))),
    };
    let own = own.unwrap_or_default();
    // A promise is behind all that the transaction has seen when it locked the key, also if the client does not say when that was.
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
