//! Shared locks: several pessimistic transactions keep writers away from one key at the same time.
//!
//! Each holder has an ordinary lock inside the key's [`LockRecord`]: first a pessimistic one, then a prewritten one of
//! kind `Lock`. Commit, rollback and status checks need not know about the others. This module has the rules for
//! becoming a holder, and the steps that concern all holders.
//!
//! Invariants:
//! - A key has an exclusive lock or shared holders, never both.
//! - A shared lock is always replicated, never kept only in memory.
//! - A holder's commit timestamp comes from the scheduler, so two holders never write the same record.

#[cfg(not(core_only))]
pub(super) mod reservations;

use bytes::Bytes;
use prost::Message as _;
use proto::kvrpcpb::{LockInfo, Mutation, Op};

use crate::mvcc::{Key, Lock, LockRecord, LockRecords, MvccTxn};
use crate::txn::command::Input;
use crate::txn::key_error;
use crate::{Cf, Error, Modify, Reader, Result};

/// Transactions that may hold one key. Each change rewrites the whole record.
const MAX_HOLDERS: usize = 256;
/// A record of this many bytes takes no more holders. Each of them brings its primary key.
const MAX_BYTES: usize = 64 << 10;

/// Whether the mutation acquires or prewrites a shared lock.
pub(crate) fn is_shared(mutation: &Mutation) -> bool {
    matches!(mutation.op(), Op::SharedLock | Op::SharedPessimisticLock)
}

/// Where a pessimistic lock goes in its key's record.
pub(crate) enum LockSlot {
    Exclusive,
    FirstHolder,
    HolderOf(LockRecord),
}

impl LockSlot {
    /// Stores `lock` there.
    pub fn put<R: Reader>(self, txn: &mut MvccTxn<'_, R>, key: &Key, lock: Lock) {
        match self {
            Self::Exclusive => txn.put_lock(key, &lock),
            Self::FirstHolder => txn.put_lock_record(key, LockRecord::shared(lock)),
            Self::HolderOf(record) => txn.put_lock_record(key, record.with_holder(lock)),
        }
    }
}

/// Returns the existing lock that a pessimistic lock request must consider, and where its own lock would go.
pub(crate) fn before_lock_key<R: Reader>(
    txn: &MvccTxn<'_, R>,
    key: &Key,
    mutation: &Mutation,
) -> Result<(Option<Lock>, LockSlot)> {
    if let Some(record) = txn.shared_lock(key)? {
        return Ok((admit(&record, txn.start_ts(), mutation)?, LockSlot::HolderOf(record)));
    }
    // An exclusive lock that the transaction already has stays exclusive.
    let held = txn.lock(key)?;
    let slot = if is_shared(mutation) && held.is_none() { LockSlot::FirstHolder } else { LockSlot::Exclusive };
    Ok((held, slot))
}

/// Decides whether a lock request may proceed on a key that has the shared lock `record`. Returns the transaction's own
/// lock, if it is a holder already.
fn admit(record: &LockRecord, start_ts: u64, mutation: &Mutation) -> Result<Option<Lock>> {
    let has_room = || {
        record.holders().len() < MAX_HOLDERS
            && record.holders().iter().map(Lock::encoded_len).sum::<usize>() < MAX_BYTES
    };
    match (record.holder(start_ts), is_shared(mutation)) {
        (Some(own), true) => Ok(Some(own.clone())),
        (Some(_), false) => Err(upgrade(start_ts, &mutation.key)),
        (None, true) if has_room() => Ok(None),
        (None, _) => Err(blocked(record, &mutation.key)),
    }
}

/// A shared prewrite needs the transaction's lock, and a holder of a shared lock can prewrite nothing else.
pub(crate) fn before_prewrite_key<R: Reader>(txn: &MvccTxn<'_, R>, key: &Key, mutation: &Mutation) -> Result<()> {
    let start_ts = txn.start_ts();
    match is_shared(mutation) {
        true if txn.lock(key)?.is_none_or(|lock| lock.start_ts != start_ts) => {
            Err(key_error::lock_lost(start_ts, mutation.key.clone()))
        }
        false if txn.shared_lock(key)?.is_some_and(|record| record.holder(start_ts).is_some()) => {
            Err(upgrade(start_ts, &mutation.key))
        }
        _ => Ok(()),
    }
}

/// Calls `resolve` for each holder of the key, as if it were the only one, and combines the changes.
pub(crate) fn resolve_holders<R: Reader>(
    input: &Input<'_, R>,
    key: &Key,
    resolve: impl Fn(&Input<'_, R>) -> Result<Vec<Modify>>,
) -> Result<Vec<Modify>> {
    let Some(record) = input.txn(0).shared_lock(key)? else { return resolve(input) };
    let (mut changes, mut released) = (Vec::new(), Vec::new());
    for holder in record.holders() {
        let locks = LockRecords::from([(key.encoded().clone(), holder.encode_to_vec().into())]);
        for change in resolve(&Input { locks: &locks, ..*input })? {
            match change {
                Modify::Delete { cf: Cf::Lock, .. } => released.push(holder.start_ts),
                other => changes.push(other),
            }
        }
    }
    if !released.is_empty() {
        let rest = record.retain(|holder| !released.contains(&holder.start_ts));
        changes.push(LockRecord::change(key.encoded().clone(), rest));
    }
    Ok(changes)
}

/// Reports the oldest holder like an exclusive lock, which every client can resolve, and lists all if there are more.
fn blocked(record: &LockRecord, user_key: &Bytes) -> Error {
    let all: Vec<LockInfo> = record.holders().iter().map(|lock| lock.info(user_key.clone())).collect();
    let oldest = all[0].clone();
    key_error::locked(LockInfo { shared_lock_infos: if all.len() > 1 { all } else { Vec::new() }, ..oldest })
}

fn upgrade(start_ts: u64, user_key: &Bytes) -> Error {
    key_error::abort(format!(
        "transaction {start_ts} has a shared lock on \"{}\" and cannot upgrade it; lock the key exclusively from the start",
        user_key.escape_ascii()
    ))
}
