//! Reservations keep new holders away from a shared lock until a waiting writer has had its turn.
//!
//! A writer's wait consists of several requests: each times out, or is woken with a write conflict, and the client
//! sends the next. Its place in the [queue](crate::ext::lock_wait) ends with each request; its reservation bridges the
//! gap.
//!
//! Owner: the store's `LockWaits`. Reservations affect only fairness, so they are not replicated.
//!
//! Invariant: a reservation expires unless a shared lock blocks the writer again. A free key, for which the deadlock
//! detector sees no wait, is therefore never reserved for long.

use std::{
    collections::BTreeMap,
    sync::{Arc, Mutex, MutexGuard},
    task::{Context, Waker},
};

use bytes::Bytes;

use super::blocked;
use crate::ext::WaitPolicy;
use crate::ext::lock_wait::{LockWaits, Sleep, Timer, Written, retry_conflict};
use crate::mvcc::{Key, MvccTxn};
use crate::{Error, Reader, Result};

/// Milliseconds after a request's timeout in which its client can check the holders and send the next one.
const RETRY_GRACE: u64 = 500;

/// The expiry of each reservation, by user key and the writer's `start_ts`.
type Expiries = BTreeMap<(Bytes, u64), Sleep>;

/// The reservations of one store. Clones share them.
#[derive(Clone, Default)]
pub(crate) struct Reservations(Arc<Mutex<Expiries>>);

impl Reservations {
    fn expiries(&self) -> MutexGuard<'_, Expiries> {
        self.0.lock().expect("invariant: the lock is not poisoned")
    }

    /// Reserves a key for a writer whose request begins to wait, or renews its reservation.
    pub fn reserve(&self, key: &[u8], writer: WaitPolicy, timer: &dyn Timer) {
        let mut expiries = self.expiries();
        expiries.insert((Bytes::copy_from_slice(key), writer.start_ts), timer.sleep(writer.timeout_ms + RETRY_GRACE));
        expiries.retain(|_, expiry| !has_expired(expiry));
    }

    /// Ends a writer's reservations of these keys.
    pub fn cancel(&self, start_ts: u64, keys: &[Bytes]) {
        let mut expiries = self.expiries();
        for key in keys {
            expiries.remove(&(key.clone(), start_ts));
        }
    }

    /// The `start_ts` of the oldest writer for which the key is reserved.
    pub fn oldest_writer(&self, key: &Bytes) -> Option<u64> {
        let mut expiries = self.expiries();
        loop {
            let (&(_, start_ts), expiry) = expiries.range_mut((key.clone(), 0)..=(key.clone(), u64::MAX)).next()?;
            if !has_expired(expiry) {
                return Some(start_ts);
            }
            expiries.remove(&(key.clone(), start_ts));
        }
    }
}

/// An expiry wakes no task: shared requests poll while only a reservation blocks them.
fn has_expired(expiry: &mut Sleep) -> bool {
    expiry.as_mut().poll(&mut Context::from_waker(Waker::noop())).is_ready()
}

/// Keeps new holders away from keys that a writer waits for, so that the holders drain. The free key then goes to the
/// older transaction, so that writers do not starve shared requests either.
pub(crate) fn yield_to_writers<R: Reader>(txn: &MvccTxn<'_, R>, user_keys: &[Bytes], waits: &LockWaits) -> Result<()> {
    for user_key in user_keys {
        let (key, writer) = (Key::new(user_key), waits.reservations.oldest_writer(user_key));
        if let Some(record) = txn.shared_lock(&key)? {
            if (writer.is_some() || waits.has_exclusive_waiter(&key)) && record.holder(txn.start_ts()).is_none() {
                return Err(blocked(&record, user_key));
            }
        } else if let Some(start_ts) = writer.filter(|writer| *writer < txn.start_ts())
            && txn.lock(&key)?.is_none()
        {
            // There is no lock to report. A conflict makes a client retry.
            let pending = Written { start_ts, commit_ts: 0 };
            return Err(retry_conflict(txn.start_ts(), user_key.clone(), pending));
        }
    }
    Ok(())
}

/// Whether an attempt failed because [`yield_to_writers`] left a free key to a writer.
pub(crate) fn has_yielded(error: &Error) -> bool {
    matches!(error, Error::Key(error) if error.conflict.as_ref().is_some_and(|it| it.conflict_commit_ts == 0))
}

/// Whether the client repeats a lock request after this error, and so still needs its reservations.
pub(crate) fn is_retried(error: &Error) -> bool {
    !matches!(error, Error::Key(error) if error.locked.is_none() && error.conflict.is_none())
}
