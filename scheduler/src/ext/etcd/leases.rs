//! Leases: keys that are deleted unless a client renews them in time.
//!
//! A lease is persisted, but its deadline is not: a new leader restarts every TTL. So a lease may expire late, but
//! never early.
//!
//! Writes see [`Leases`], which includes the grants and revocations that are not committed. Reads and renewals see
//! [`Deadlines`], which does not.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use bytes::Bytes;
use proto::etcdserverpb::KeyValue;

use super::commits::Ticket;

/// A lease as it is on disk.
#[derive(Clone, Copy, PartialEq, prost::Message)]
pub(super) struct Grant {
    #[prost(int64, tag = "1")]
    pub id: i64,
    /// Seconds.
    #[prost(int64, tag = "2")]
    pub ttl: i64,
}

/// A lease with what is known of it while this scheduler leads.
#[derive(Debug, Default)]
pub(super) struct Lease {
    /// The write of its grant.
    pub granted_by: Ticket,
    /// The keys that go with it.
    pub keys: BTreeSet<Bytes>,
}

#[derive(Debug)]
struct Deadline {
    ttl: i64,
    ends_at_ms: u64,
    /// Its expiry is being committed, so a renewal must not succeed.
    is_expiring: bool,
}

fn end_of(ttl: i64, now_ms: u64) -> u64 {
    now_ms.saturating_add(ttl.unsigned_abs().saturating_mul(1000))
}

/// A handle to the committed leases' deadlines, through which they can be renewed while a large request runs.
#[derive(Clone, Debug, Default)]
pub(crate) struct Deadlines(Arc<Mutex<BTreeMap<i64, Deadline>>>);

impl Deadlines {
    fn lock(&self) -> MutexGuard<'_, BTreeMap<i64, Deadline>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Restarts a lease's TTL, and returns it in seconds.
    pub(crate) fn renew(&self, id: i64, now_ms: u64) -> Option<i64> {
        let mut deadlines = self.lock();
        let deadline = deadlines.get_mut(&id).filter(|deadline| !deadline.is_expiring)?;
        // Concurrent renewals may arrive out of order.
        deadline.ends_at_ms = deadline.ends_at_ms.max(end_of(deadline.ttl, now_ms));
        Some(deadline.ttl)
    }

    pub(super) fn start(&self, Grant { id, ttl }: Grant, now_ms: u64) {
        self.lock().insert(id, Deadline { ttl, ends_at_ms: end_of(ttl, now_ms), is_expiring: false });
    }

    pub(super) fn remove(&self, id: i64) {
        self.lock().remove(&id);
    }

    pub(super) fn ids(&self) -> Vec<i64> {
        self.lock().keys().copied().collect()
    }

    /// The remaining and the granted seconds.
    pub(super) fn time_to_live(&self, id: i64, now_ms: u64) -> Option<(i64, i64)> {
        self.lock().get(&id).map(|deadline| ((deadline.ends_at_ms.saturating_sub(now_ms) / 1000) as i64, deadline.ttl))
    }

    pub(super) fn overdue(&self, now_ms: u64) -> Vec<i64> {
        self.lock().iter().filter(|(_, deadline)| deadline.ends_at_ms <= now_ms).map(|(id, _)| *id).collect()
    }

    /// Returns whether the lease is overdue, and rejects its renewals if so.
    pub(super) fn begin_expiry(&self, id: i64, now_ms: u64) -> bool {
        self.lock().get_mut(&id).is_some_and(|deadline| {
            deadline.is_expiring = deadline.ends_at_ms <= now_ms;
            deadline.is_expiring
        })
    }

    pub(super) fn cancel_expiry(&self, id: i64) {
        self.lock().entry(id).and_modify(|deadline| deadline.is_expiring = false);
    }
}

/// All of them by id.
#[derive(Debug, Default)]
pub(super) struct Leases {
    by_id: BTreeMap<i64, Lease>,
    pub deadlines: Deadlines,
}

impl Leases {
    pub(super) fn add(&mut self, id: i64, granted_by: Ticket) {
        self.by_id.insert(id, Lease { granted_by, ..Lease::default() });
    }

    pub(super) fn remove(&mut self, id: i64) {
        self.by_id.remove(&id);
    }

    pub(super) fn get(&self, id: i64) -> Option<&Lease> {
        self.by_id.get(&id)
    }

    pub(super) fn len(&self) -> usize {
        self.by_id.len()
    }

    /// A key has changed, and goes with another lease now, or with none.
    pub(super) fn follow(&mut self, before: Option<&KeyValue>, now: &KeyValue) {
        if let Some(lease) = before.and_then(|before| self.by_id.get_mut(&before.lease)) {
            lease.keys.remove(&now.key);
        }
        if let Some(lease) = self.by_id.get_mut(&now.lease) {
            lease.keys.insert(now.key.clone());
        }
    }
}
