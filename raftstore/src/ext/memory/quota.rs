//! A limit in bytes, and the charges against it.
//!
//! Owner: shared. A check and its charge are separate steps, so each thread can exceed the limit by one item. In return,
//! no item is too large for an empty quota.

use std::sync::{
    Arc,
    atomic::{AtomicU64, Ordering::Relaxed},
};

/// The largest write of [`Priority::Small`].
pub(super) const SMALL_WRITE: u64 = 8 << 10;

/// How many eighths of a limit an item may use on top of it.
#[derive(Clone, Copy)]
pub(super) enum Priority {
    Bulk = 0,
    /// Includes the heartbeats of transactions, which look like any other write here.
    Small = 1,
    Cluster = 2,
}

impl Priority {
    pub(super) fn of_write(bytes: u64) -> Self {
        if bytes <= SMALL_WRITE { Self::Small } else { Self::Bulk }
    }
}

#[derive(Debug)]
pub(super) struct Quota {
    pub(super) limit: AtomicU64,
    used: AtomicU64,
}

impl Quota {
    pub(super) fn new(limit: u64) -> Arc<Self> {
        Arc::new(Self { limit: limit.into(), used: 0.into() })
    }

    pub(super) fn used(&self) -> u64 {
        self.used.load(Relaxed)
    }

    /// Whether a user that holds `held` bytes may take more. One user gets half of the quota and two get a third each,
    /// which leaves memory for the next.
    pub(super) fn admits(&self, held: u64) -> bool {
        self.admits_as(Priority::Bulk, held)
    }

    /// Like [`Quota::admits`], with the reserve of `priority`. A reserve holds a whole number of small writes.
    pub(super) fn admits_as(&self, priority: Priority, held: u64) -> bool {
        let limit = self.limit.load(Relaxed);
        self.used() + held < limit.saturating_add(limit / 8 / SMALL_WRITE * SMALL_WRITE * priority as u64)
    }

    pub(super) fn add(&self, bytes: u64) {
        self.used.fetch_add(bytes, Relaxed);
    }

    /// Saturates, because a driver may give the apply worker tasks that no peer has charged.
    pub(super) fn release(&self, bytes: u64) {
        self.used.update(Relaxed, Relaxed, |used| used.saturating_sub(bytes));
    }
}

/// A part of one quota, which is released on drop.
#[derive(Default)]
pub(crate) struct Charge {
    quota: Option<Arc<Quota>>,
    bytes: u64,
}

impl Charge {
    pub(super) fn set(&mut self, quota: &Arc<Quota>, bytes: u64) {
        self.quota.get_or_insert_with(|| quota.clone());
        if bytes > self.bytes {
            quota.add(bytes - self.bytes);
        } else if bytes < self.bytes {
            quota.release(self.bytes - bytes);
        }
        self.bytes = bytes;
    }

    /// Adds `bytes` if the quota admits this user, and returns whether it has. Adding nothing always succeeds.
    pub(super) fn try_add(&mut self, quota: &Arc<Quota>, bytes: u64, priority: Priority) -> bool {
        bytes == 0 || quota.admits_as(priority, self.bytes).then(|| self.set(quota, self.bytes + bytes)).is_some()
    }
}

impl Drop for Charge {
    fn drop(&mut self) {
        if let Some(quota) = &self.quota {
            quota.release(self.bytes);
        }
    }
}
