//! Commits or rolls back a transaction on one key. Commit, rollback, status checks and lock resolution share this.
//!
//! Invariant: a transaction has at most one outcome on a key, and that outcome never changes.

use crate::mvcc::{Key, Lock, LockKind, MvccTxn, Write, WriteKind};
use crate::{Reader, Result};

/// The outcome of a transaction on a key.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum TxnOutcome {
    /// It was committed at this timestamp.
    Committed(u64),
    /// It was rolled back, earlier or by this call.
    RolledBack,
}

/// Commits the transaction's own `lock` on a key at `commit_ts`.
pub(crate) fn commit<R: Reader>(txn: &mut MvccTxn<'_, R>, key: &Key, lock: Lock, commit_ts: u64) {
    let covers_rollback = lock.rollback_ts.contains(&commit_ts);
    put_version(txn, key, lock, commit_ts);
    if covers_rollback {
        txn.keep_rollback(key, commit_ts);
    }
}

fn put_version<R: Reader>(txn: &mut MvccTxn<'_, R>, key: &Key, lock: Lock, commit_ts: u64) {
    // lab:begin 4B decide::commit  hint="the lock is replaced by a write record at commit_ts, from which readers see exactly the prewritten change; a lock that changes no value is committed too, and readers still see the old value"
    let kind = match lock.kind() {
        LockKind::Put => WriteKind::Put,
        LockKind::Delete => WriteKind::Delete,
        // Neither kind changes the value: a pessimistic lock was never prewritten.
        LockKind::Lock | LockKind::Pessimistic => WriteKind::Lock,
    };
    let write = Write { short_value: lock.short_value, ..Write::new(kind, txn.start_ts()) };
    txn.put_write(key, commit_ts, &write);
    txn.delete_lock(key);
    // lab:end
}

/// Rolls the transaction back on a key, unless it has committed there. Afterwards a delayed prewrite of the transaction
/// fails.
pub(crate) fn roll_back<R: Reader>(txn: &mut MvccTxn<'_, R>, key: &Key) -> Result<TxnOutcome> {
    // lab:begin 4C decide::roll_back  hint="a recorded outcome is returned unchanged; otherwise the own lock and value are gone and a rollback record exists. Other transactions' locks stay"
    match txn.lock(key)?.filter(|lock| lock.start_ts == txn.start_ts()) {
        Some(lock) => {
            if lock.kind() == LockKind::Put && lock.short_value.is_none() {
                txn.delete_value(key);
            }
            txn.delete_lock(key);
        }
        None => {
            if let Some(outcome) = outcome(txn, key)? {
                return Ok(outcome);
            }
        }
    }
    put_rollback(txn, key)?;
    Ok(TxnOutcome::RolledBack)
    // lab:end
}

/// Returns the transaction's outcome according to the key's write records; `None` if they have none. Does not check the
/// lock.
pub(crate) fn outcome<R: Reader>(txn: &MvccTxn<'_, R>, key: &Key) -> Result<Option<TxnOutcome>> {
    Ok(txn.own_write(key)?.map(|(commit_ts, write)| match write.kind() {
        WriteKind::Rollback => TxnOutcome::RolledBack,
        WriteKind::Put | WriteKind::Delete | WriteKind::Lock => TxnOutcome::Committed(commit_ts),
    }))
}

/// Writes the rollback record at the start timestamp. If another transaction committed at exactly that timestamp, its
/// record gets `overlapped_rollback` instead. If an async commit still may, its lock notes the rollback.
fn put_rollback<R: Reader>(txn: &mut MvccTxn<'_, R>, key: &Key) -> Result<()> {
    let start_ts = txn.start_ts();
    let may_overlap =
        |lock: &Lock| lock.use_async_commit && lock.start_ts != start_ts && lock.min_commit_ts <= start_ts;
    if let Some(mut lock) = txn.lock(key)?.filter(may_overlap) {
        lock.rollback_ts.push(start_ts);
        txn.put_lock(key, &lock);
    }
    let write = match txn.write_at(key, start_ts)? {
        Some(other) => Write { overlapped_rollback: true, ..other },
        None => Write::new(WriteKind::Rollback, start_ts),
    };
    txn.put_write(key, start_ts, &write);
    Ok(())
}
