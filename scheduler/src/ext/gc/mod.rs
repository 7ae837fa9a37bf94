//! The GC safe points and barriers of the cluster and of each keyspace.
//!
//! A *scope* is one keyspace, or the cluster's API V1 data. Each has three timestamps, in ascending order:
//!
//! | timestamp | meaning | raised by |
//! |---|---|---|
//! | resolved safe point | stores delete older versions | a caller that resolved the locks |
//! | GC safe point | stores reject older reads | also an application |
//! | txn safe point | no barrier may be older | an application, as the service `gc_worker` |
//!
//! Invariants: the first two never decrease, and none passes a barrier. The resolved safe point reaches a timestamp
//! only after the scope's locks below it are resolved. The stores' collector never passes an application that manages
//! GC. Every change is durable before the response is sent.
//!
//! - `barriers.rs`: a set of barriers, which are also called service safe points;
//! - `scope.rs`: the timestamps of one scope;
//! - `calls.rs`: which scope a request changes, and PD's rules for each call;
//! - `recovery.rs`: the records of a scheduler that is rebuilt from the stores;
//! - `views.rs`: the state of a scope as a caller sees it.

mod barriers;
mod calls;
mod recovery;
mod scope;
#[cfg(test)]
mod tests;
mod views;

use std::collections::BTreeMap;

use bytes::Bytes;
use storage::Engine;

pub use self::barriers::ServiceSafePoint;
use self::barriers::{Barriers, Owner};
pub use self::calls::{GcCaller, TxnSafePointAdvance};
pub(crate) use self::recovery::put_recovered;
use self::scope::{Limits, Locks, Scope};
use crate::state::records::Records;
use crate::state::{Cluster, Result};

/// The service of an application that drives garbage collection itself, such as TiDB or JuiceFS. It never expires.
const GC_WORKER: &[u8] = b"gc_worker";

/// The service under which the stores' collector announces its target.
const COLLECTOR: &[u8] = b"tinykv_gc";

/// Services that register because they are about to have old versions removed.
pub(crate) const REMOVERS: [&[u8]; 2] = [GC_WORKER, COLLECTOR];

/// The safe point and the service safe points of the cluster's API V1 data.
#[derive(Debug, Clone, PartialEq)]
pub struct GcState {
    /// The resolved safe point.
    pub safe_point: u64,
    /// The service safe points that have not expired.
    pub services: Vec<ServiceSafePoint>,
}

#[derive(Debug)]
pub(crate) struct SafePoints {
    cluster: Scope,
    /// A keyspace without an entry has no barriers, and all its safe points are 0.
    keyspaces: BTreeMap<u32, Scope>,
    global: Barriers,
}

impl SafePoints {
    pub(crate) fn load<E: Engine>(records: &Records<E>) -> Result<Self> {
        let (cluster, keyspaces) = Scope::load_all(records)?;
        Ok(Self { cluster, keyspaces, global: Barriers::load_global(records)? })
    }

    /// The cluster's resolved safe point.
    pub(crate) fn safe_point(&self) -> u64 {
        self.cluster.resolved_safe_point()
    }

    /// Advances the cluster's resolved safe point as far as the barriers allow, and returns it.
    pub(crate) fn advance<E: Engine>(
        &mut self,
        records: &Records<E>,
        safe_point: u64,
        now_seconds: u64,
    ) -> Result<u64> {
        let limits = self.global_limits(now_seconds);
        self.cluster.advance(records, safe_point, Locks::Resolved, &limits)
    }

    pub(crate) fn state(&self, now_seconds: u64) -> GcState {
        GcState { safe_point: self.safe_point(), services: self.cluster.barriers.alive(now_seconds).cloned().collect() }
    }

    /// [`Scope::update_service`] for the cluster.
    pub(crate) fn update_service<E: Engine>(
        &mut self,
        records: &Records<E>,
        service_id: &Bytes,
        safe_point: u64,
        ttl: i64,
        now_seconds: u64,
    ) -> Result<ServiceSafePoint> {
        let limits = self.global_limits(now_seconds);
        self.cluster.update_service(records, service_id, safe_point, ttl, &limits)
    }

    /// The limits of a scope that does not follow another one.
    fn global_limits(&self, now_seconds: u64) -> Limits {
        let named = |barrier: &ServiceSafePoint| ServiceSafePoint {
            service_id: [&barrier.service_id[..], b" (global)"].concat().into(),
            ..barrier.clone()
        };
        let lowest = self.global.alive(now_seconds).min_by_key(|barrier| barrier.safe_point);
        Limits { now_seconds, ceiling: lowest.map(named) }
    }

    /// The limits of a keyspace with unified GC. The cluster's GC safe point already respects the global barriers.
    fn unified_limits(&self, now_seconds: u64) -> Limits {
        let ceiling = ServiceSafePoint::forever(b"the cluster (unified GC)", self.cluster.gc_safe_point());
        Limits { now_seconds, ceiling: Some(ceiling) }
    }

    fn scope(&self, keyspace: Option<u32>) -> &Scope {
        static UNTOUCHED: Scope = Scope::new(Owner::Cluster);
        keyspace.map_or(&self.cluster, |id| self.keyspaces.get(&id).unwrap_or(&UNTOUCHED))
    }

    fn scope_mut(&mut self, keyspace: Option<u32>) -> &mut Scope {
        match keyspace {
            None => &mut self.cluster,
            Some(id) => self.keyspaces.entry(id).or_insert_with(|| Scope::new(Owner::Keyspace(id))),
        }
    }
}

impl<E: Engine> Cluster<E> {
    /// The timestamp below which old versions may be removed.
    pub fn gc_safe_point(&self) -> u64 {
        self.ext.safe_points.safe_point()
    }

    /// Advances the GC safe point durably, and returns its current value.
    pub fn advance_gc_safe_point(&mut self, safe_point: u64, now_ms: u64) -> Result<u64> {
        self.ext.safe_points.advance(&self.records, safe_point, now_ms / 1000)
    }

    /// The GC safe point and the service safe points.
    pub fn gc_state(&self, now_ms: u64) -> GcState {
        self.ext.safe_points.state(now_ms / 1000)
    }

    /// Registers, renews or (`ttl` in seconds <= 0) removes a service safe point, which keeps later versions.
    /// Returns the smallest service safe point; one below it is not accepted.
    pub fn update_service_safe_point(
        &mut self,
        service_id: &Bytes,
        safe_point: u64,
        ttl: i64,
        now_ms: u64,
    ) -> Result<ServiceSafePoint> {
        self.ext.safe_points.update_service(&self.records, service_id, safe_point, ttl, now_ms / 1000)
    }
}
