//! Reservations keep new holders away from a shared lock until a waiting writer has had its turn.
//!
//! A writer's wait consists of several requests: each times out, or is woken with a write conflict, and the client
//! sends the next. Its place in the [queue](super::lock_waits) ends with each request; its reservation bridges the gap.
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

use super::lock_waits::{Patience, Sleep, Timer};

/// Milliseconds after a request's timeout in which its client can check the holders and send the next one.
const RETRY_GRACE: u64 = 500;

/// The expiry of each reservation, by user key and the writer's `start_ts`.
type Expiries = BTreeMap<(Bytes, u64), Sleep>;

/// The reservations of one store. Clones share them.
#[derive(Clone, Default)]
pub(super) struct Reservations(Arc<Mutex<Expiries>>);

impl Reservations {
    fn expiries(&self) -> MutexGuard<'_, Expiries> {
        self.0.lock().expect("invariant: the lock is not poisoned")
    }

    /// Reserves a key for a writer whose request begins to wait, or renews its reservation.
    pub fn reserve(&self, key: &[u8], writer: Patience, timer: &dyn Timer) {
        let mut expiries = self.expiries();
        expiries.insert((Bytes::copy_from_slice(key), writer.txn), timer.sleep(writer.millis + RETRY_GRACE));
        expiries.retain(|_, expiry| !has_expired(expiry));
    }

    /// Ends a writer's reservations of these keys.
    pub fn cancel(&self, start_ts: u64, keys: Vec<Bytes>) {
        let mut expiries = self.expiries();
        for key in keys {
            expiries.remove(&(key, start_ts));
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
