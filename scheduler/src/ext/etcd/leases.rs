//! Leases: keys that are deleted unless a client renews them in time.
//!
//! A lease is persisted, but its deadline is not: a new leader restarts every TTL. So a lease may expire late, but
//! never early.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use proto::etcdserverpb::KeyValue;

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
    /// Seconds.
    pub ttl: i64,
    pub ends_at_ms: u64,
    /// The keys that go with it.
    pub keys: BTreeSet<Bytes>,
}

impl Lease {
    fn renew(&mut self, now_ms: u64) {
        self.ends_at_ms = now_ms.saturating_add(self.ttl.unsigned_abs().saturating_mul(1000));
    }
}

/// All of them by id.
#[derive(Debug, Default)]
pub(super) struct Leases(BTreeMap<i64, Lease>);

impl Leases {
    pub(super) fn add(&mut self, Grant { id, ttl }: Grant, now_ms: u64) {
        let mut lease = Lease { ttl, ..Lease::default() };
        lease.renew(now_ms);
        self.0.insert(id, lease);
    }

    pub(super) fn remove(&mut self, id: i64) {
        self.0.remove(&id);
    }

    pub(super) fn get(&self, id: i64) -> Option<&Lease> {
        self.0.get(&id)
    }

    /// Restarts a lease's TTL, and returns it in seconds.
    pub(super) fn renew(&mut self, id: i64, now_ms: u64) -> Option<i64> {
        let lease = self.0.get_mut(&id)?;
        lease.renew(now_ms);
        Some(lease.ttl)
    }

    pub(super) fn ids(&self) -> impl ExactSizeIterator<Item = i64> {
        self.0.keys().copied()
    }

    pub(super) fn overdue(&self, now_ms: u64) -> Vec<i64> {
        self.0.iter().filter(|(_, lease)| lease.ends_at_ms <= now_ms).map(|(id, _)| *id).collect()
    }

    /// A key has changed, and goes with another lease now, or with none.
    pub(super) fn follow(&mut self, before: Option<&KeyValue>, now: &KeyValue) {
        if let Some(lease) = before.and_then(|before| self.0.get_mut(&before.lease)) {
            lease.keys.remove(&now.key);
        }
        if let Some(lease) = self.0.get_mut(&now.lease) {
            lease.keys.insert(now.key.clone());
        }
    }
}
