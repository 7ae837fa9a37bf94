//! Constructors for the errors of transactional commands, mostly `kvrpcpb.KeyError`. Clients react differently to each.
//! All keys here are user keys.

use bytes::Bytes;
use proto::kvrpcpb::write_conflict::Reason;
use proto::kvrpcpb::{
    AlreadyExist, AssertionFailed, CommitTsExpired, KeyError, LockInfo, PrimaryMismatch, TxnLockNotFound, TxnNotFound,
    WriteConflict,
};

use crate::Error;
use crate::mvcc::Write;

pub(crate) fn reject(error: KeyError) -> Error {
    Error::Key(Box::new(error))
}

/// The request is invalid, or the transaction has ended. The client aborts the transaction.
pub(crate) fn abort(why: impl Into<String>) -> Error {
    reject(KeyError { abort: why.into(), ..Default::default() })
}

/// The commit timestamp is not above the start timestamp.
pub(crate) fn commit_before_start(start_ts: u64, commit_ts: u64) -> Error {
    abort(format!("commit_ts {commit_ts} must be greater than start_ts {start_ts}"))
}

/// Another transaction has locked the key. The client resolves the lock and retries.
pub(crate) fn locked(lock: LockInfo) -> Error {
    reject(KeyError { locked: Some(lock), ..Default::default() })
}

/// A write conflict: the key has the record `write` at `commit_ts`, which this transaction has not seen.
pub(crate) fn conflict(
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
    reject(KeyError { conflict: Some(conflict), ..Default::default() })
}

/// An insert found that the key has a value.
pub(crate) fn already_exists(key: Bytes) -> Error {
    reject(KeyError { already_exist: Some(AlreadyExist { key }), ..Default::default() })
}

/// The client's assertion that the key exists, or does not, is false.
pub(crate) fn assertion_failed(start_ts: u64, key: Bytes, assertion: i32, existing: Option<(u64, Write)>) -> Error {
    let (existing_commit_ts, existing_start_ts) = existing.map_or((0, 0), |(ts, write)| (ts, write.start_ts));
    let failed = AssertionFailed { start_ts, key, assertion, existing_start_ts, existing_commit_ts };
    reject(KeyError { assertion_failed: Some(failed), ..Default::default() })
}

/// A reader has pushed the lock's `min_commit_ts` above the commit timestamp. The client retries with a newer one.
pub(crate) fn commit_ts_expired(start_ts: u64, attempted_commit_ts: u64, key: Bytes, min_commit_ts: u64) -> Error {
    let expired = CommitTsExpired { start_ts, attempted_commit_ts, key, min_commit_ts };
    reject(KeyError { commit_ts_expired: Some(expired), ..Default::default() })
}

/// The transaction has neither a lock nor a commit record on the key: it was rolled back, or never prewritten.
pub(crate) fn lock_not_found(start_ts: u64, key: Bytes) -> Error {
    let retryable = format!("transaction {start_ts} has no lock on \"{}\": it was rolled back", key.escape_ascii());
    reject(KeyError { retryable, txn_lock_not_found: Some(TxnLockNotFound { key }), ..Default::default() })
}

/// A pessimistic lock was lost, and another transaction has locked or written the key. The transaction may succeed if
/// it restarts. Official clients show the message, which starts like TiKV's.
pub(crate) fn lock_lost(start_ts: u64, key: Bytes) -> Error {
    let lost = format!("transaction {start_ts} has lost its lock on \"{}\"", key.escape_ascii());
    let abort = format!("pessimistic lock not found: {lost}");
    reject(KeyError { abort, txn_lock_not_found: Some(TxnLockNotFound { key }), ..Default::default() })
}

/// The primary has neither a lock nor a record of the transaction.
pub(crate) fn txn_not_found(start_ts: u64, primary_key: Bytes) -> Error {
    reject(KeyError { txn_not_found: Some(TxnNotFound { start_ts, primary_key }), ..Default::default() })
}

/// The key is not the transaction's primary.
pub(crate) fn primary_mismatch(lock: LockInfo) -> Error {
    reject(KeyError { primary_mismatch: Some(PrimaryMismatch { lock_info: Some(lock) }), ..Default::default() })
}
