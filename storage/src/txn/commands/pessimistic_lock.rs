//! `PessimisticLock` and `PessimisticRollback`: a transaction that takes its keys before it knows what to write to them.
//!
//! The lock is taken as of `for_update_ts`, later than the start: the transaction may write what it has seen by then. Who comes upon a lock of
//! another transaction waits for it ([`lock_waits`](crate::txn::lock_waits)), and is refused when its time is over.
//!
//! If the key has been written since `for_update_ts` the client has to look again, with a newer one. In the mode `ForceLock` it gets the lock
//! and the newest value all the same, and is told of which time they are.
//!
//! A `SharedPessimisticLock` mutation makes the transaction one of the key's holders (`txn/shared_locks.rs`).

use std::collections::BTreeSet;

use bytes::Bytes;
use proto::kvrpcpb::{
    Assertion, Context, KeyError, Mutation, PessimisticLockKeyResult, PessimisticLockKeyResultType,
    PessimisticLockRequest, PessimisticLockResponse, PessimisticLockWakeUpMode, PessimisticRollbackRequest,
    PessimisticRollbackResponse, write_conflict::Reason,
};

use crate::{
    Reader, Result,
    mvcc::{Key, Lock, LockKind, LockRecord, MvccTxn, WriteKind},
    txn::{Command, Executed, Input, lock_waits::Patience, refusals, shared_locks, unsupported},
};

/// The longest time for which a request waits, in milliseconds, and the one for those that name none. The official Rust client hangs up after
/// two seconds.
const LONGEST_WAIT: u64 = 1000;

impl Command for PessimisticLockRequest {
    type Answer = PessimisticLockResponse;
    const WRITES: bool = true;
    const MAY_BE_LOST: bool = true;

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

    /// What the answer tells of a key has been read, and has to stay so even if the lock gets lost.
    fn settles_ts(&self) -> u64 {
        let tells = self.return_values || self.check_existence || self.lock_only_if_exists || is_forced(self);
        let asserts = self.mutations.iter().any(|mutation| mutation.assertion() == Assertion::NotExist);
        if tells || asserts { self.for_update_ts } else { 0 }
    }

    fn patience(&self) -> Option<Patience> {
        let millis = match u64::try_from(self.wait_timeout) {
            Err(_) => return None,
            Ok(0) => LONGEST_WAIT,
            Ok(millis) => millis.min(LONGEST_WAIT),
        };
        let seen = if is_forced(self) { u64::MAX } else { self.for_update_ts };
        Some(Patience { txn: self.start_version, seen, millis })
    }

    /// That is what the protocol specifies for the mode `Normal`. A request without a timeout of its own gets the lock
    /// instead: the official Rust client sends those, and fails on a conflict instead of retrying.
    fn reports_wake_up(&self) -> bool {
        !is_forced(self) && self.wait_timeout > 0
    }

    fn shared_keys(&self) -> Vec<Bytes> {
        let shared = self.mutations.iter().filter(|mutation| shared_locks::is_shared(mutation));
        shared.map(|mutation| mutation.key.clone()).collect()
    }

    fn feature(&self) -> Option<&'static str> {
        self.mutations.iter().any(shared_locks::is_shared).then_some("shared locks")
    }

    fn validate(&self, _ctx: &Context) -> Result<()> {
        unsupported::check_pessimistic_lock(self)
    }

    /// In the mode `ForceLock`, client-go takes a response without a result for corrupted.
    fn rejection(&self) -> Option<fn(KeyError) -> PessimisticLockResponse> {
        is_forced(self).then_some(|error| {
            let r#type = PessimisticLockKeyResultType::LockResultFailed as i32;
            let results = vec![PessimisticLockKeyResult { r#type, ..Default::default() }];
            PessimisticLockResponse { errors: vec![error], results, ..Default::default() }
        })
    }

    /// All keys are locked, or none. Values are told only to who asks for them; the official Rust client accepts no others.
    fn execute<R: Reader>(self, input: &Input<'_, R>) -> Executed<PessimisticLockResponse> {
        if self.start_version == 0 {
            return Err(refusals::abort("start_ts must not be 0"));
        }
        let mut txn = input.txn(self.start_version);
        let mut answer = PessimisticLockResponse::default();
        for mutation in &self.mutations {
            let (as_of, value) = lock(&mut txn, &self, mutation)?;
            if is_forced(&self) {
                input.room.take(value.as_ref().map_or(0, Bytes::len))?;
                answer.results.push(result(as_of, self.for_update_ts, value));
                continue;
            }
            if self.return_values || self.check_existence {
                answer.not_founds.push(value.is_none());
            }
            if self.return_values {
                let value = value.unwrap_or_default();
                input.room.take(value.len())?;
                answer.values.push(value);
            }
        }
        Ok((answer, txn.into_changes()))
    }
}

/// Whether the lock is taken even if the key has been written since. Clients ask for that with single keys only.
fn is_forced(request: &PessimisticLockRequest) -> bool {
    request.wake_up_mode() == PessimisticLockWakeUpMode::WakeUpModeForceLock && request.mutations.len() == 1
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

/// Locks one key. Returns the timestamp as of which that is, and the value at that time.
fn lock<R: Reader>(
    txn: &mut MvccTxn<'_, R>,
    request: &PessimisticLockRequest,
    mutation: &Mutation,
) -> Result<(u64, Option<Bytes>)> {
    let (key, start_ts) = (Key::new(&mutation.key), txn.start_ts());
    let shared = txn.shared_lock(&key)?;
    let held = match &shared {
        Some(record) => shared_locks::admit(record, start_ts, mutation)?,
        None => txn.lock(&key)?,
    };
    let own = match held {
        Some(lock) if lock.start_ts != start_ts => return Err(refusals::locked(lock.info(mutation.key.clone()))),
        Some(lock) if !lock.is_pessimistic() => {
            return Err(refusals::abort(format!("transaction {start_ts} is committing and cannot lock more keys")));
        }
        own => own,
    };
    let as_of = match &own {
        // A forced request that comes again.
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
        return Err(refusals::conflict(start_ts, key, primary, (commit_ts, &write), Reason::PessimisticRetry));
    }
    if is_duplicate {
        return Err(refusals::already_exists(mutation.key.clone()));
    }
    // An exclusive lock that the transaction already has stays exclusive.
    let starts_sharing = shared_locks::is_shared(mutation) && own.is_none();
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
        match shared {
            Some(record) => txn.put_lock_record(&key, record.with_holder(lock)),
            None if starts_sharing => txn.put_lock_record(&key, LockRecord::shared(lock)),
            None => txn.put_lock(&key, &lock),
        }
    }
    let value = match version.filter(|_| request.return_values || request.check_existence || is_forced(request)) {
        Some((_, write)) => Some(txn.value_at(&key, write.start_ts, write.short_value)?),
        None => None,
    };
    Ok((as_of, value))
}

/// Has the key been written since `for_update_ts`, or the transaction been rolled back here? Returns the timestamp as of which the key can be
/// locked.
fn check_newer<R: Reader>(
    txn: &MvccTxn<'_, R>,
    request: &PessimisticLockRequest,
    key: &Key,
    user_key: &Bytes,
) -> Result<u64> {
    let start_ts = txn.start_ts();
    if let Some((_, write)) = txn.own_write(key)? {
        let how = if write.kind() == WriteKind::Rollback { "was rolled back" } else { "is committed" };
        return Err(refusals::abort(format!("transaction {start_ts} {how} and cannot lock more keys")));
    }
    match txn.committed_since(key, request.for_update_ts)? {
        Some((commit_ts, _)) if is_forced(request) => Ok(commit_ts),
        Some((commit_ts, write)) => {
            let primary = request.primary_lock.clone();
            let newest = (commit_ts, &write);
            Err(refusals::conflict(start_ts, user_key.clone(), primary, newest, Reason::PessimisticRetry))
        }
        None => Ok(request.for_update_ts),
    }
}

impl Command for PessimisticRollbackRequest {
    type Answer = PessimisticRollbackResponse;
    const WRITES: bool = true;
    const RESOLVES: bool = true;

    fn take_context(&mut self) -> Context {
        self.context.take().unwrap_or_default()
    }

    fn keys(&self) -> Vec<Bytes> {
        self.keys.clone()
    }

    fn means(&self) -> Box<dyn Fn(&Lock) -> bool + Send + Sync + '_> {
        Box::new(|lock| {
            lock.is_pessimistic() && lock.start_ts == self.start_version && lock.for_update_ts <= self.for_update_ts
        })
    }

    fn narrowed(&self, keys: Vec<Bytes>) -> Option<Self> {
        Some(Self { keys, ..self.clone() })
    }

    /// Removes the locks that are as old as the request or older. The transaction goes on, so nothing is recorded.
    fn execute<R: Reader>(self, input: &Input<'_, R>) -> Executed<PessimisticRollbackResponse> {
        let (mut txn, means) = (input.txn(self.start_version), self.means());
        for user_key in self.keys.iter().collect::<BTreeSet<_>>() {
            let key = Key::new(user_key);
            if txn.lock(&key)?.is_some_and(|lock| means(&lock)) {
                txn.delete_lock(&key);
            }
        }
        Ok((PessimisticRollbackResponse::default(), txn.into_changes()))
    }
}
