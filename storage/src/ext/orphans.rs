//! Decides when a transaction that has left nothing at its primary key is abandoned.
//!
//! In TiKV the client decides: it receives `TxnNotFound`, and sets `rollback_if_not_exist` once the lock that it met
//! has expired. The official Rust client (0.4) fails on `TxnNotFound` and never sets the flag, so an orphan lock would
//! block its key forever. For a transaction older than `LONGEST_TTL` the store therefore draws the same conclusion:
//!
//! | the transaction's locks on this store | verdict |
//! |---|---|
//! | one is alive | not abandoned |
//! | none is alive, and one of the kind that the caller met has expired | abandoned |
//! | none found | abandoned `LONGEST_TTL` after the first `TxnNotFound` |
//!
//! Owner: `TxnStore`. Either verdict is safe, because a rollback record stops a late prewrite. A wrong one only costs
//! a transaction or delays a reader, so the state may be lost at any time.

use std::{
    collections::BTreeMap,
    sync::{Arc, Mutex, PoisonError},
};

use proto::kvrpcpb::CheckTxnStatusRequest;

use crate::mvcc::{Key, LockRecord, physical};
use crate::txn::command::{Input, real_ts};
use crate::txn::commands::own_lock;
use crate::txn::decide;
use crate::{Cf, Cursor, Reader, Result};

/// Milliseconds that a secondary lock of an official client lives after it was written, at most.
const LONGEST_TTL: u64 = 20_000;
/// Locks that one status check looks at.
const SEARCHED_LOCKS: usize = 4096;
/// Transactions that a store remembers.
const REMEMBERED: usize = 1024;

/// The transactions that this store has not found at their primary keys. Clones share them.
#[derive(Clone, Default)]
pub struct Orphans(Arc<Mutex<BTreeMap<u64, Missed>>>);

/// When callers asked for a transaction, in milliseconds of their timestamps.
struct Missed {
    first: u64,
    last: u64,
}

/// Makes a status check roll back its transaction, if that is abandoned.
pub(crate) fn before_status_check<R: Reader>(request: &mut CheckTxnStatusRequest, input: &Input<'_, R>) -> Result<()> {
    let Some(orphans) = input.orphans.filter(|_| !request.rollback_if_not_exist) else { return Ok(()) };
    let (key, txn) = (Key::new(&request.primary_key), input.txn(request.lock_ts));
    if own_lock(request, &txn, &key)?.is_none() && decide::outcome(&txn, &key)?.is_none() {
        request.rollback_if_not_exist = orphans.is_abandoned(&input.region.reader, request);
    }
    Ok(())
}

impl Orphans {
    /// Whether the transaction of `request`, which has neither a lock nor a record at its primary key, is abandoned.
    fn is_abandoned(&self, reader: &impl Reader, request: &CheckTxnStatusRequest) -> bool {
        let (now, start) = (physical(real_ts(request.current_ts)), physical(request.lock_ts));
        if now < start {
            return false;
        }
        let missing_for = self.miss(request.lock_ts, now);
        now - start > LONGEST_TTL && judge_by_locks(reader, request).unwrap_or(missing_for > LONGEST_TTL)
    }

    /// Records a status check. Returns the milliseconds since the first one.
    fn miss(&self, start_ts: u64, now: u64) -> u64 {
        let mut missed = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        if missed.len() == REMEMBERED
            && !missed.contains_key(&start_ts)
            && let Some((&stalest, _)) = missed.iter().min_by_key(|(_, missed)| missed.last)
        {
            missed.remove(&stalest);
        }
        let entry = missed.entry(start_ts).or_insert(Missed { first: now, last: now });
        entry.last = now;
        now.saturating_sub(entry.first)
    }
}

/// Whether the transaction's other locks show that it is abandoned, or `None` if they show nothing.
///
/// The search covers all replicas on the store, because a lock tells its TTL however stale the replica is. It ignores
/// errors, which may concern other regions than the request's.
fn judge_by_locks(reader: &impl Reader, request: &CheckTxnStatusRequest) -> Option<bool> {
    let (mut cursor, mut verdict) = (reader.passing_cursor(Cf::Lock, None, None).ok()?, None);
    cursor.seek_to_first();
    for _ in 0..SEARCHED_LOCKS {
        if !cursor.valid() {
            break;
        }
        if let Ok(record) = LockRecord::parse(cursor.value())
            && let Some(lock) = record.holder(request.lock_ts)
        {
            if !lock.is_expired(request.current_ts) {
                return Some(false);
            }
            // The pessimistic locks of a long transaction expire while it is alive; its prewrite renews them.
            if lock.is_pessimistic() == request.resolving_pessimistic_lock {
                verdict = Some(true);
            }
        }
        cursor.next();
    }
    verdict
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_full_table_forgets_the_transaction_that_nobody_asks_for() {
        let orphans = Orphans::default();
        for start_ts in 1..=2 * REMEMBERED as u64 {
            orphans.miss(start_ts, start_ts);
            assert_eq!(orphans.miss(1, start_ts), start_ts - 1);
        }
        assert_eq!(orphans.0.lock().unwrap().len(), REMEMBERED);
        assert_eq!(orphans.miss(2, 9000), 0);
    }
}
