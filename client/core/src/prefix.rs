//! The fields of requests and responses that hold keys, so that a keyspace's prefix can be added and removed.
//!
//! Invariant: only the sender applies this, once for each attempt. No other code of the client sees a prefix.

use bytes::Bytes;
use proto::deadlock::WaitForEntry;
use proto::kvrpcpb::*;

use crate::error::Result;
use crate::layout::Layout;

/// A message, or a part of one, with keys in it.
pub(crate) trait Keyed {
    /// Visits every key and range bound.
    fn each_key(&mut self, visit: &mut dyn FnMut(&mut Bytes));

    /// The upper bound of a request's range, which is unbounded if it is empty.
    fn upper_bound(&mut self) -> Option<&mut Bytes> {
        None
    }
}

/// Moves a request into a keyspace. An unbounded range ends where the keyspace does.
pub(crate) fn add(request: &mut dyn Keyed, layout: Layout) {
    let is_unbounded = request.upper_bound().is_some_and(|end| end.is_empty());
    request.each_key(&mut |key| *key = layout.wire_key(key));
    if let Some(end) = request.upper_bound().filter(|_| is_unbounded) {
        *end = layout.wire_end();
    }
}

/// Removes the prefix from the keys of a response. An empty field is unset, because a key has at least its prefix.
pub(crate) fn strip(response: &mut dyn Keyed, layout: Layout) -> Result<()> {
    let mut result = Ok(());
    response.each_key(&mut |key| match layout.user_key(key) {
        Ok(stripped) => *key = stripped,
        Err(_) if key.is_empty() => {}
        Err(outside) => result = Err(outside),
    });
    result
}

impl Keyed for Bytes {
    fn each_key(&mut self, visit: &mut dyn FnMut(&mut Bytes)) {
        visit(self);
    }
}

impl<T: Keyed> Keyed for Vec<T> {
    fn each_key(&mut self, visit: &mut dyn FnMut(&mut Bytes)) {
        self.iter_mut().for_each(|item| item.each_key(visit));
    }
}

impl<T: Keyed> Keyed for Option<T> {
    fn each_key(&mut self, visit: &mut dyn FnMut(&mut Bytes)) {
        self.iter_mut().for_each(|item| item.each_key(visit));
    }
}

impl<T: Keyed> Keyed for Box<T> {
    fn each_key(&mut self, visit: &mut dyn FnMut(&mut Bytes)) {
        T::each_key(self, visit);
    }
}

impl Keyed for CommitRequest {
    fn each_key(&mut self, visit: &mut dyn FnMut(&mut Bytes)) {
        self.keys.each_key(visit);
        // The field is optional.
        if !self.primary_key.is_empty() {
            visit(&mut self.primary_key);
        }
    }
}

/// `Message { fields with keys }`, and for a range `, |request| its upper bound`.
macro_rules! keyed {
    ($($message:ident { $($field:ident),* } $(, |$request:ident| $upper:expr)?;)+) => {$(
        impl Keyed for $message {
            fn each_key(&mut self, _visit: &mut dyn FnMut(&mut Bytes)) {
                $(self.$field.each_key(_visit);)*
            }

            $(fn upper_bound(&mut self) -> Option<&mut Bytes> {
                let $request = self;
                Some($upper)
            })?
        }
    )+};
}

keyed! {
    RawGetRequest { key };
    RawBatchGetRequest { keys };
    RawPutRequest { key };
    RawBatchPutRequest { pairs };
    RawDeleteRequest { key };
    RawBatchDeleteRequest { keys };
    RawDeleteRangeRequest { start_key, end_key }, |delete| &mut delete.end_key;
    RawScanRequest { start_key, end_key }, |scan| if scan.reverse { &mut scan.start_key } else { &mut scan.end_key };
    RawCasRequest { key };
    GetRequest { key };
    BatchGetRequest { keys };
    ScanRequest { start_key, end_key }, |scan| if scan.reverse { &mut scan.start_key } else { &mut scan.end_key };
    PrewriteRequest { mutations, primary_lock, secondaries };
    BatchRollbackRequest { keys };
    PessimisticLockRequest { mutations, primary_lock };
    PessimisticRollbackRequest { keys };
    TxnHeartBeatRequest { primary_lock };
    CheckTxnStatusRequest { primary_key };
    CheckSecondaryLocksRequest { keys };
    ResolveLockRequest { keys };
    ScanLockRequest { start_key, end_key }, |scan| &mut scan.end_key;
    DeleteRangeRequest { start_key, end_key }, |delete| &mut delete.end_key;
    PrepareFlashbackToVersionRequest { start_key, end_key }, |prepare| &mut prepare.end_key;
    FlashbackToVersionRequest { start_key, end_key }, |flashback| &mut flashback.end_key;
}

keyed! {
    RawGetResponse {};
    RawBatchGetResponse { pairs };
    RawPutResponse {};
    RawBatchPutResponse {};
    RawDeleteResponse {};
    RawBatchDeleteResponse {};
    RawDeleteRangeResponse {};
    RawScanResponse { kvs };
    RawCasResponse {};
    GetResponse { error };
    BatchGetResponse { pairs, error };
    ScanResponse { pairs, error };
    PrewriteResponse { errors };
    CommitResponse { error };
    BatchRollbackResponse { error };
    PessimisticLockResponse { errors };
    PessimisticRollbackResponse { errors };
    TxnHeartBeatResponse { error };
    CheckTxnStatusResponse { error, lock_info };
    CheckSecondaryLocksResponse { error, locks };
    ResolveLockResponse { error };
    ScanLockResponse { error, locks };
    DeleteRangeResponse {};
    PrepareFlashbackToVersionResponse {};
    FlashbackToVersionResponse {};
}

keyed! {
    Mutation { key };
    KvPair { key, error };
    LockInfo { key, primary_lock, secondaries, shared_lock_infos };
    KeyError {
        locked, conflict, already_exist, deadlock, commit_ts_expired, txn_not_found, assertion_failed, primary_mismatch,
        txn_lock_not_found, lock_upgrade_conflict, shared_lock_lost
    };
    WriteConflict { key, primary };
    AlreadyExist { key };
    Deadlock { lock_key, deadlock_key, wait_chain };
    WaitForEntry { key };
    CommitTsExpired { key };
    TxnNotFound { primary_key };
    AssertionFailed { key };
    PrimaryMismatch { lock_info };
    TxnLockNotFound { key };
    LockUpgradeConflict { key };
    SharedLockLost { key };
}
