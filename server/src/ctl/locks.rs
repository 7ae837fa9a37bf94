//! Locks that transactions have left: who has them, and what becomes of them when their clients are gone.

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Bytes;
use proto::kvrpcpb::{
    CheckSecondaryLocksRequest, CheckSecondaryLocksResponse, CheckTxnStatusRequest, CheckTxnStatusResponse, KeyError,
    LockInfo, Op, PessimisticRollbackRequest, ResolveLockRequest, ScanLockRequest, TxnInfo,
};
use storage::codec::{decode_bytes_exact, encode_bytes};
use storage::mvcc::{physical, timestamp};

use super::{Cell, Ctl, Error, Outcome, Output, Result, escape};

/// Locks that one request brings.
const PORTION: u32 = 1024;
/// How often one region may fail to answer on a long way through all of them, and the time until it is asked again.
const FAILURES: u32 = 60;
const AFTER_A_FAILURE: Duration = Duration::from_secs(1);

/// A page of locks, all of one region.
struct Page {
    locks: Vec<LockInfo>,
    /// Where the next one begins; empty = this was the last.
    next: Bytes,
}

impl Ctl {
    /// The locks on keys in `[start, end)` ("" = unbounded), `limit` of them at most, one line for each.
    ///
    /// # Errors
    /// See [`Ctl::get`].
    pub async fn txn_locks(&self, start: Bytes, end: Bytes, limit: usize) -> Result<Output> {
        let mut rows = Vec::new();
        let now = self.now().await?;
        let (mut from, mut left) = (start, limit);
        loop {
            let page = self.locks_from(&from, &end, u64::MAX).await?;
            for lock in page.locks.iter().take(left) {
                let ends = physical(lock.lock_version).saturating_add(lock.lock_ttl);
                let ends = match ends.checked_sub(physical(now)) {
                    Some(rest @ 1..) => Cell::new(format!("{rest} ms"), rest),
                    _ => Cell::new("now, if somebody wants the key", 0),
                };
                let wants = match lock.lock_type() {
                    Op::Put => "write",
                    Op::Del => "remove",
                    Op::PessimisticLock => "write later",
                    _ => "keep others out",
                };
                let (key, primary) = (Cell::bytes(&lock.key), Cell::bytes(&lock.primary_lock));
                rows.push([lock.lock_version.into(), wants.into(), key, primary, ends]);
            }
            left = left.saturating_sub(page.locks.len());
            if page.next.is_empty() || left == 0 {
                let columns = ["transaction", "wants to", "key", "decided at key", "given up in"];
                return Ok(Output::list(columns, rows));
            }
            from = page.next;
        }
    }

    /// Ends all transactions that began up to `ts`, living ones as well, and removes their locks. Returns how many locks there were. Every region
    /// is asked, and so woken, with a `pause` before the next one. Who makes pauses has much to lose, and tries for minutes where one does not answer.
    ///
    /// # Errors
    /// See [`Ctl::get`]; what was done before stays done.
    pub async fn end_transactions(&self, ts: u64, pause: Duration) -> Result<usize> {
        let (mut from, mut count, mut failures) = (Bytes::new(), 0, 0);
        let mut ended = BTreeMap::new();
        loop {
            match self.end_page(&from, ts, &mut ended).await {
                // The same place again: if the region was split meanwhile, some of the locks are still there.
                Ok(page) if !page.locks.is_empty() => {
                    count += page.locks.len();
                    continue;
                }
                Ok(page) if page.next.is_empty() => return Ok(count),
                Ok(page) => (from, failures) = (page.next, 0),
                Err(error) if pause.is_zero() || !error.is_retryable() || failures == FAILURES => return Err(error),
                Err(_) => {
                    failures += 1;
                    tokio::time::sleep(AFTER_A_FAILURE).await;
                }
            }
            if !pause.is_zero() {
                tokio::time::sleep(pause).await;
            }
        }
    }

    /// Removes the first locks from a key on. `ended` has the commit timestamps of the transactions that are known to be over.
    async fn end_page(&self, from: &Bytes, ts: u64, ended: &mut BTreeMap<u64, u64>) -> Result<Page> {
        let page = self.locks_from(from, b"", ts).await?;
        let mut txn_infos = Vec::new();
        let is_alike = |one: &LockInfo, other: &LockInfo| {
            (one.lock_version, is_pessimistic(one)) == (other.lock_version, is_pessimistic(other))
        };
        for locks in page.locks.chunk_by(is_alike) {
            let (lock, txn) = (&locks[0], locks[0].lock_version);
            let status = match ended.get(&txn) {
                Some(commit_ts) => *commit_ts,
                None => self.fate(lock, u64::MAX).await?.ok_or_else(|| still_lives(lock))?,
            };
            if is_pessimistic(lock) {
                self.release(locks).await?;
            } else {
                ended.insert(txn, status);
                txn_infos.push(TxnInfo { txn, status, ..Default::default() });
            }
        }
        if !txn_infos.is_empty() {
            self.resolve(&page.locks[0].key, &ResolveLockRequest { txn_infos, ..Default::default() }).await?;
        }
        Ok(page)
    }

    /// Removes the lock if its client is gone.
    ///
    /// # Errors
    /// [`Error::Refused`] if the transaction is alive; see [`Ctl::get`].
    pub(super) async fn settle(&self, lock: &LockInfo) -> Result<()> {
        let commit_version = self.fate(lock, self.now().await?).await?.ok_or_else(|| still_lives(lock))?;
        if is_pessimistic(lock) {
            return self.release(std::slice::from_ref(lock)).await;
        }
        let (start_version, keys) = (lock.lock_version, vec![lock.key.clone()]);
        self.resolve(&lock.key, &ResolveLockRequest { start_version, commit_version, keys, ..Default::default() }).await
    }

    /// Removes pessimistic locks of one transaction, as far as they are in the region of the first, and nothing else. The primary key that they name may
    /// be one that the transaction has given up, so what was heard there says nothing about its other locks.
    async fn release(&self, locks: &[LockInfo]) -> Result<()> {
        self.at_region(&encode_bytes(&locks[0].key), |mut store, context, region| {
            let is_here = |lock: &&LockInfo| region.end_key.is_empty() || encode_bytes(&lock.key) < region.end_key;
            let request = PessimisticRollbackRequest {
                context: Some(context),
                start_version: locks[0].lock_version,
                for_update_ts: locks.iter().map(|lock| lock.lock_for_update_ts).max().unwrap_or_default(),
                keys: locks.iter().filter(is_here).map(|lock| lock.key.clone()).collect(),
            };
            async move {
                let mut response = store.kv_pessimistic_rollback(request).await?.into_inner();
                Ok(Outcome::new(response.region_error, refusal(response.errors.pop()), ()))
            }
        })
        .await
    }

    /// A timestamp later than all that is committed.
    pub(super) async fn now(&self) -> Result<u64> {
        let ts = self.scheduler.tso(1).await?;
        Ok(timestamp(ts.physical.unsigned_abs(), ts.logical.unsigned_abs()))
    }

    /// When the transaction of a lock was committed, 0 if it never was; `None` if it is open and alive at `now`.
    async fn fate(&self, lock: &LockInfo, now: u64) -> Result<Option<u64>> {
        let status = self.ask_primary(lock, now, false).await?;
        let Some(primary) = status.lock_info.filter(|primary| status.lock_ttl > 0 || primary.use_async_commit) else {
            return Ok(Some(status.commit_version));
        };
        let is_over =
            now == u64::MAX || physical(now) >= physical(primary.lock_version).saturating_add(primary.lock_ttl);
        if !primary.use_async_commit || !is_over {
            return Ok(None);
        }
        // It is committed if all its keys are locked for that.
        let mut commit_ts = primary.min_commit_ts;
        for key in &primary.secondaries {
            let found = self.ask_secondary(primary.lock_version, key).await?;
            match found.locks.first() {
                Some(lock) if lock.use_async_commit => commit_ts = commit_ts.max(lock.min_commit_ts),
                // Its client has fallen back to two phases, and the primary key alone decides.
                Some(_) => return Ok(Some(self.ask_primary(lock, now, true).await?.commit_version)),
                None => return Ok(Some(found.commit_ts)),
            }
        }
        Ok(Some(commit_ts))
    }

    async fn ask_primary(&self, lock: &LockInfo, now: u64, force_sync_commit: bool) -> Result<CheckTxnStatusResponse> {
        let primary_key = &lock.primary_lock;
        let is_pessimistic = is_pessimistic(lock);
        self.at_region(&encode_bytes(primary_key), |mut store, context, _| {
            let request = CheckTxnStatusRequest {
                context: Some(context),
                primary_key: primary_key.clone(),
                lock_ts: lock.lock_version,
                current_ts: now,
                rollback_if_not_exist: true,
                force_sync_commit,
                resolving_pessimistic_lock: is_pessimistic,
                verify_is_primary: true,
                ..Default::default()
            };
            async move {
                let mut status = store.kv_check_txn_status(request).await?.into_inner();
                // A transaction may choose another primary key while it has only taken locks. This one is left over then.
                if is_pessimistic && status.error.as_ref().is_some_and(|error| error.primary_mismatch.is_some()) {
                    status = CheckTxnStatusResponse::default();
                }
                Ok(Outcome::new(status.region_error.take(), refusal(status.error.take()), status))
            }
        })
        .await
    }

    async fn ask_secondary(&self, start_version: u64, key: &Bytes) -> Result<CheckSecondaryLocksResponse> {
        self.at_region(&encode_bytes(key), |mut store, context, _| {
            let (context, keys) = (Some(context), vec![key.clone()]);
            let request = CheckSecondaryLocksRequest { context, keys, start_version };
            async move {
                let mut found = store.kv_check_secondary_locks(request).await?.into_inner();
                Ok(Outcome::new(found.region_error.take(), refusal(found.error.take()), found))
            }
        })
        .await
    }

    /// Sends `request` to the region of `key`.
    async fn resolve(&self, key: &Bytes, request: &ResolveLockRequest) -> Result<()> {
        self.at_region(&encode_bytes(key), |mut store, context, _| {
            let request = ResolveLockRequest { context: Some(context), ..request.clone() };
            async move {
                let response = store.kv_resolve_lock(request).await?.into_inner();
                Ok(Outcome::new(response.region_error, refusal(response.error), ()))
            }
        })
        .await
    }

    /// The first locks in `[from, end)` of transactions that began up to `max_version`.
    async fn locks_from(&self, from: &Bytes, end: &[u8], max_version: u64) -> Result<Page> {
        let at = if from.is_empty() { Vec::new() } else { encode_bytes(from) };
        let (locks, region_end) = self
            .at_region(&at, |mut store, context, region| {
                let (start_key, end_key) = (from.clone(), Bytes::copy_from_slice(end));
                let context = Some(context);
                let request = ScanLockRequest { context, max_version, start_key, end_key, limit: PORTION };
                let region_end = region.end_key.clone();
                async move {
                    let response = store.kv_scan_lock(request).await?.into_inner();
                    let found = (response.locks, region_end);
                    Ok(Outcome::new(response.region_error, refusal(response.error), found))
                }
            })
            .await?;
        let next = match locks.last() {
            Some(last) if locks.len() == PORTION as usize => [&last.key[..], b"\0"].concat().into(),
            _ => user_key(&region_end)?,
        };
        let is_last = !end.is_empty() && next[..] >= *end;
        Ok(Page { locks, next: if is_last { Bytes::new() } else { next } })
    }
}

fn is_pessimistic(lock: &LockInfo) -> bool {
    lock.lock_type() == Op::PessimisticLock
}

/// A bound of a region as a user's key; "" is unbounded.
pub(super) fn user_key(bound: &[u8]) -> Result<Bytes> {
    if bound.is_empty() {
        return Ok(Bytes::new());
    }
    let decoded = decode_bytes_exact(bound).map_err(|error| Error::Refused(format!("a region's bound: {error}")))?;
    Ok(decoded.into())
}

/// What the data has against a command, in words; "" if nothing.
pub(super) fn refusal(error: Option<KeyError>) -> String {
    match error {
        Some(error) if !error.abort.is_empty() => error.abort,
        Some(error) => format!("{error:?}"),
        None => String::new(),
    }
}

fn still_lives(lock: &LockInfo) -> Error {
    let (txn, key) = (lock.lock_version, escape(&lock.key));
    Error::Refused(format!("the open transaction {txn} has the key {key}; see `txn mvcc {key}`"))
}
