//! Why the data refuses a transaction's command: `kvrpcpb.KeyError`, one function a reason. Clients act on each of them differently.

use bytes::Bytes;
use proto::deadlock::WaitForEntry;
use proto::errorpb;
use proto::kvrpcpb::{
    AlreadyExist, AssertionFailed, CommitTsExpired, Context, Deadlock, KeyError, LockInfo, PrimaryMismatch,
    TxnLockNotFound, TxnNotFound, WriteConflict, write_conflict::Reason,
};

use super::lock_waits::Written;
use crate::{
    Error,
    mvcc::{Write, WriteKind},
};

fn refuse(error: KeyError) -> Error {
    Error::Key(Box::new(error))
}

/// The request makes no sense, or the transaction is over. The client gives the transaction up.
pub(super) fn abort(why: impl Into<String>) -> Error {
    refuse(KeyError { abort: why.into(), ..Default::default() })
}

/// Who reads or locks is older than the safe point of garbage collection. The words are those with which the official Go client says the same.
pub(super) fn too_old(as_of: u64, safe_point: u64) -> Error {
    abort(format!(
        "GC life time is shorter than transaction duration: timestamp {as_of} is older than the GC safe point \
         {safe_point}"
    ))
}

/// The same, but nobody knows yet. The client comes again.
pub(super) fn perhaps_too_old(as_of: u64) -> Error {
    Error::server_is_busy(format!(
        "this store cannot get the GC safe point from the scheduler; versions at timestamp {as_of} may have been deleted"
    ))
}

/// Nothing is committed before it begins.
pub(super) fn commit_before_start(start_ts: u64, commit_ts: u64) -> Error {
    abort(format!("commit_ts {commit_ts} must be greater than start_ts {start_ts}"))
}

/// Not everything is known yet that will be committed up to `ts`, in the region as this store has it. The client asks the leader.
pub(super) fn not_resolved(ctx: &Context, ts: u64, safe_ts: u64) -> Error {
    let (region_id, peer_id) = (ctx.region_id, ctx.peer.unwrap_or_default().id);
    let message = format!(
        "region {region_id} is not ready for a stale read at timestamp {ts}: its resolved timestamp is {safe_ts}"
    );
    let data_is_not_ready = Some(errorpb::DataIsNotReady { region_id, peer_id, safe_ts });
    Error::Region(Box::new(errorpb::Error { message, data_is_not_ready, ..Default::default() }))
}

/// Another transaction has the key. The client finds out what became of it, and comes again.
pub(super) fn locked(lock: LockInfo) -> Error {
    refuse(KeyError { locked: Some(lock), ..Default::default() })
}

/// The transaction waits for one that waits for it. `circle` ends with its own wait. The client rolls the transaction back.
pub(super) fn deadlock(circle: Vec<WaitForEntry>) -> Error {
    let last = circle.last().cloned().unwrap_or_default();
    let deadlock = Deadlock {
        lock_ts: last.wait_for_txn,
        lock_key: last.key.clone(),
        deadlock_key: last.key,
        wait_chain: circle,
        ..Default::default()
    };
    refuse(KeyError { deadlock: Some(deadlock), ..Default::default() })
}

/// Somebody has committed `write` at `commit_ts`, too late for this transaction to have seen it.
pub(super) fn conflict(
    start_ts: u64,
    key: Bytes,
    primary: Bytes,
    (commit_ts, write): (u64, &Write),
    reason: Reason,
) -> Error {
    let conflict = WriteConflict {
        start_ts,
        conflict_ts: write.start_ts,
        conflict_commit_ts: commit_ts,
        key,
        primary,
        reason: reason as i32,
    };
    refuse(KeyError { conflict: Some(conflict), ..Default::default() })
}

/// The same for a pessimistic lock: the client has to look again, as of a newer timestamp.
pub(super) fn written_meanwhile(
    start_ts: u64,
    key: Bytes,
    Written { start_ts: conflict_ts, commit_ts }: Written,
) -> Error {
    let write = Write::new(WriteKind::Put, conflict_ts);
    conflict(start_ts, key, Bytes::new(), (commit_ts, &write), Reason::PessimisticRetry)
}

/// The key was to be new.
pub(super) fn already_exists(key: Bytes) -> Error {
    refuse(KeyError { already_exist: Some(AlreadyExist { key }), ..Default::default() })
}

/// What the client said of the key is not so.
pub(super) fn assertion_failed(start_ts: u64, key: Bytes, assertion: i32, existing: Option<(u64, Write)>) -> Error {
    let (existing_commit_ts, existing_start_ts) = existing.map_or((0, 0), |(ts, write)| (ts, write.start_ts));
    let failed = AssertionFailed { start_ts, key, assertion, existing_start_ts, existing_commit_ts };
    refuse(KeyError { assertion_failed: Some(failed), ..Default::default() })
}

/// Somebody has read past the lock: the transaction has to be committed later than it wants. The client takes a newer timestamp.
pub(super) fn commit_ts_expired(start_ts: u64, attempted_commit_ts: u64, key: Bytes, min_commit_ts: u64) -> Error {
    let expired = CommitTsExpired { start_ts, attempted_commit_ts, key, min_commit_ts };
    refuse(KeyError { commit_ts_expired: Some(expired), ..Default::default() })
}

/// The transaction has neither a lock nor a commit record at the key: it was rolled back, or never prewritten.
pub(super) fn lock_not_found(start_ts: u64, key: Bytes) -> Error {
    let retryable = format!("transaction {start_ts} has no lock on \"{}\": it was rolled back", key.escape_ascii());
    refuse(KeyError { retryable, txn_lock_not_found: Some(TxnLockNotFound { key }), ..Default::default() })
}

/// A pessimistic transaction has lost a lock, and others have the key or have written it. It may succeed if it begins again. Official clients tell their
/// users the words, which begin as TiKV's do.
pub(super) fn lock_lost(start_ts: u64, key: Bytes) -> Error {
    let lost = format!("transaction {start_ts} has lost its lock on \"{}\"", key.escape_ascii());
    let abort = format!("pessimistic lock not found: {lost}");
    refuse(KeyError { abort, txn_lock_not_found: Some(TxnLockNotFound { key }), ..Default::default() })
}

/// Nothing is known of the transaction at its primary key.
pub(super) fn txn_not_found(start_ts: u64, primary_key: Bytes) -> Error {
    refuse(KeyError { txn_not_found: Some(TxnNotFound { start_ts, primary_key }), ..Default::default() })
}

/// The key is not the one at which its transaction is decided.
pub(super) fn primary_mismatch(lock: LockInfo) -> Error {
    refuse(KeyError { primary_mismatch: Some(PrimaryMismatch { lock_info: Some(lock) }), ..Default::default() })
}
