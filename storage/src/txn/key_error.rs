//! Constructors for the errors of transactional commands, mostly `kvrpcpb.KeyError`. Clients react differently to each.
//! All keys here are user keys.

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

/// The request is invalid, or the transaction has ended. The client aborts the transaction.
pub(super) fn abort(why: impl Into<String>) -> Error {
    refuse(KeyError { abort: why.into(), ..Default::default() })
}

/// The request's timestamp is older than the GC safe point. The message starts like that of the official Go client.
pub(super) fn too_old(as_of: u64, safe_point: u64) -> Error {
    abort(format!(
        "GC life time is shorter than transaction duration: timestamp {as_of} is older than the GC safe point \
         {safe_point}"
    ))
}

/// The store does not know the GC safe point yet. The client retries.
pub(super) fn perhaps_too_old(as_of: u64) -> Error {
    Error::server_is_busy(format!(
        "this store cannot get the GC safe point from the scheduler; versions at timestamp {as_of} may have been deleted"
    ))
}

/// The commit timestamp is not above the start timestamp.
pub(super) fn commit_before_start(start_ts: u64, commit_ts: u64) -> Error {
    abort(format!("commit_ts {commit_ts} must be greater than start_ts {start_ts}"))
}

/// This replica may still miss commits at or before `ts`. The client retries on the leader.
pub(super) fn not_resolved(ctx: &Context, ts: u64, safe_ts: u64) -> Error {
    let (region_id, peer_id) = (ctx.region_id, ctx.peer.unwrap_or_default().id);
    let message = format!(
        "region {region_id} is not ready for a stale read at timestamp {ts}: its resolved timestamp is {safe_ts}"
    );
    let data_is_not_ready = Some(errorpb::DataIsNotReady { region_id, peer_id, safe_ts });
    Error::Region(Box::new(errorpb::Error { message, data_is_not_ready, ..Default::default() }))
}

/// Another transaction has locked the key. The client resolves the lock and retries.
pub(super) fn locked(lock: LockInfo) -> Error {
    refuse(KeyError { locked: Some(lock), ..Default::default() })
}

/// The transaction's wait would close a cycle. `circle` ends with that wait. The wait before it is for the
/// `deadlock_key`, which this transaction holds: if the current statement locked it, client-go retries only that.
pub(super) fn deadlock(mut circle: Vec<WaitForEntry>) -> Error {
    circle.iter_mut().for_each(|wait| wait.key_hash = farmhash::fingerprint64(&wait.key));
    let [wanted, held] = [0, 1].map(|back| circle.iter().nth_back(back).cloned().unwrap_or_default());
    let deadlock = Deadlock {
        lock_ts: wanted.wait_for_txn,
        lock_key: wanted.key,
        deadlock_key: held.key,
        deadlock_key_hash: held.key_hash,
        wait_chain: circle,
    };
    refuse(KeyError { deadlock: Some(deadlock), ..Default::default() })
}

/// A write conflict: the key has the record `write` at `commit_ts`, which this transaction has not seen.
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

/// A write conflict while acquiring a pessimistic lock. The client retries with a newer `for_update_ts`.
pub(super) fn written_meanwhile(
    start_ts: u64,
    key: Bytes,
    Written { start_ts: conflict_ts, commit_ts }: Written,
) -> Error {
    let write = Write::new(WriteKind::Put, conflict_ts);
    conflict(start_ts, key, Bytes::new(), (commit_ts, &write), Reason::PessimisticRetry)
}

/// An insert found that the key has a value.
pub(super) fn already_exists(key: Bytes) -> Error {
    refuse(KeyError { already_exist: Some(AlreadyExist { key }), ..Default::default() })
}

/// The client's assertion that the key exists, or does not, is false.
pub(super) fn assertion_failed(start_ts: u64, key: Bytes, assertion: i32, existing: Option<(u64, Write)>) -> Error {
    let (existing_commit_ts, existing_start_ts) = existing.map_or((0, 0), |(ts, write)| (ts, write.start_ts));
    let failed = AssertionFailed { start_ts, key, assertion, existing_start_ts, existing_commit_ts };
    refuse(KeyError { assertion_failed: Some(failed), ..Default::default() })
}

/// A reader has pushed the lock's `min_commit_ts` above the commit timestamp. The client retries with a newer one.
pub(super) fn commit_ts_expired(start_ts: u64, attempted_commit_ts: u64, key: Bytes, min_commit_ts: u64) -> Error {
    let expired = CommitTsExpired { start_ts, attempted_commit_ts, key, min_commit_ts };
    refuse(KeyError { commit_ts_expired: Some(expired), ..Default::default() })
}

/// The transaction has neither a lock nor a commit record on the key: it was rolled back, or never prewritten.
pub(super) fn lock_not_found(start_ts: u64, key: Bytes) -> Error {
    let retryable = format!("transaction {start_ts} has no lock on \"{}\": it was rolled back", key.escape_ascii());
    refuse(KeyError { retryable, txn_lock_not_found: Some(TxnLockNotFound { key }), ..Default::default() })
}

/// A pessimistic lock was lost, and another transaction has locked or written the key. The transaction may succeed if
/// it restarts. Official clients show the message, which starts like TiKV's.
pub(super) fn lock_lost(start_ts: u64, key: Bytes) -> Error {
    let lost = format!("transaction {start_ts} has lost its lock on \"{}\"", key.escape_ascii());
    let abort = format!("pessimistic lock not found: {lost}");
    refuse(KeyError { abort, txn_lock_not_found: Some(TxnLockNotFound { key }), ..Default::default() })
}

/// The primary has neither a lock nor a record of the transaction.
pub(super) fn txn_not_found(start_ts: u64, primary_key: Bytes) -> Error {
    refuse(KeyError { txn_not_found: Some(TxnNotFound { start_ts, primary_key }), ..Default::default() })
}

/// The key is not the transaction's primary.
pub(super) fn primary_mismatch(lock: LockInfo) -> Error {
    refuse(KeyError { primary_mismatch: Some(PrimaryMismatch { lock_info: Some(lock) }), ..Default::default() })
}
