//! The safe points and barriers of one scope: a keyspace, or the cluster's API V1 data.
//!
//! The txn safe point has no record. It is the service safe point `gc_worker`, as far as the other barriers allow, so
//! both generations of PD's calls agree, and a released scheduler reads the same state.

use std::collections::BTreeMap;

use bytes::Bytes;
use storage::{Durability, Engine, WriteBatch};

use super::barriers::{Barriers, KeyspaceBarrier, Owner, ServiceSafePoint, check_name};
use super::{COLLECTOR, GC_WORKER, REMOVERS};
use crate::state::records::{
    GC_KEYSPACE_BARRIERS, GC_KEYSPACES, GC_REQUESTED, GC_SAFE_POINT, Records, SERVICES, key_of, put_message, put_u64,
};
use crate::state::{Error, Result};

/// What restricts a scope from outside, at one moment.
pub(super) struct Limits {
    pub(super) now_seconds: u64,
    /// Counts as one more barrier of the scope.
    pub(super) ceiling: Option<ServiceSafePoint>,
}

/// What is known about a scope's locks up to a new safe point.
#[derive(Clone, Copy, PartialEq)]
pub(super) enum Locks {
    Resolved,
    Unknown,
}

/// The record of a keyspace's safe points.
#[derive(Clone, PartialEq, prost::Message)]
pub(super) struct KeyspaceSafePoints {
    #[prost(uint32, tag = "1")]
    pub(super) keyspace_id: u32,
    #[prost(uint64, tag = "2")]
    pub(super) resolved: u64,
    #[prost(uint64, tag = "3")]
    pub(super) requested: u64,
}

#[derive(Debug)]
pub(super) struct Scope {
    resolved: u64,
    /// The highest GC safe point that was set with [`Locks::Unknown`].
    requested: u64,
    pub(super) barriers: Barriers,
}

impl Scope {
    pub(super) const fn new(owner: Owner) -> Self {
        Self { resolved: 0, requested: 0, barriers: Barriers::new(owner) }
    }

    /// The cluster's scope, and those of the keyspaces that have records.
    pub(super) fn load_all<E: Engine>(records: &Records<E>) -> Result<(Self, BTreeMap<u32, Self>)> {
        let mut cluster = Self::new(Owner::Cluster);
        cluster.resolved = records.load_u64(GC_SAFE_POINT)?.unwrap_or(0);
        cluster.requested = records.load_u64(GC_REQUESTED)?.unwrap_or(0);
        records.load_all(SERVICES)?.into_iter().for_each(|service| cluster.barriers.restore(service));
        let mut keyspaces = BTreeMap::new();
        for KeyspaceSafePoints { keyspace_id, resolved, requested } in records.load_all(GC_KEYSPACES)? {
            keyspaces.insert(keyspace_id, Self { resolved, requested, ..Self::new(Owner::Keyspace(keyspace_id)) });
        }
        for KeyspaceBarrier { keyspace_id, barrier } in records.load_all(GC_KEYSPACE_BARRIERS)? {
            let scope = keyspaces.entry(keyspace_id).or_insert_with(|| Self::new(Owner::Keyspace(keyspace_id)));
            scope.barriers.restore(barrier);
        }
        Ok((cluster, keyspaces))
    }

    pub(super) fn resolved_safe_point(&self) -> u64 {
        self.resolved
    }

    pub(super) fn gc_safe_point(&self) -> u64 {
        self.resolved.max(self.requested)
    }

    pub(super) fn txn_safe_point(&self, limits: &Limits) -> u64 {
        let claimed = self.barriers.get(GC_WORKER, limits.now_seconds).map_or(0, |worker| worker.safe_point);
        self.allowed(claimed, limits).max(self.gc_safe_point())
    }

    /// The lowest barrier, apart from those of the services `except`.
    pub(super) fn lowest<'a>(&'a self, except: &[&[u8]], limits: &'a Limits) -> Option<&'a ServiceSafePoint> {
        let own = self.barriers.alive(limits.now_seconds).filter(|barrier| !except.contains(&&barrier.service_id[..]));
        own.chain(&limits.ceiling).min_by_key(|barrier| barrier.safe_point)
    }

    /// `target`, or the lowest barrier below it. Several collectors may run at once, so their announcement is none.
    pub(super) fn allowed(&self, target: u64, limits: &Limits) -> u64 {
        let needed = self.lowest(&[COLLECTOR], limits).map_or(u64::MAX, |barrier| barrier.safe_point);
        target.min(needed)
    }

    /// Advances the GC safe point as far as the barriers allow, and the resolved safe point too if the locks are
    /// resolved. An older `target` changes nothing. Returns the lower of the safe points that it may change.
    pub(super) fn advance<E: Engine>(
        &mut self,
        records: &Records<E>,
        target: u64,
        locks: Locks,
        limits: &Limits,
    ) -> Result<u64> {
        let target = self.allowed(target, limits);
        let (resolved, requested) = match locks {
            Locks::Resolved => (self.resolved.max(target), self.requested),
            Locks::Unknown => (self.resolved, self.requested.max(target)),
        };
        if (resolved, requested) != (self.resolved, self.requested) {
            let mut batch = WriteBatch::new();
            match (self.barriers.owner, locks) {
                (Owner::Keyspace(keyspace_id), _) => {
                    let record = KeyspaceSafePoints { keyspace_id, resolved, requested };
                    put_message(&mut batch, key_of(GC_KEYSPACES, keyspace_id.into()), &record);
                }
                (_, Locks::Resolved) => put_u64(&mut batch, GC_SAFE_POINT, resolved),
                (_, Locks::Unknown) => put_u64(&mut batch, GC_REQUESTED, requested),
            }
            records.commit(batch, Durability::Sync)?;
            (self.resolved, self.requested) = (resolved, requested);
        }
        Ok(if locks == Locks::Resolved { self.resolved } else { self.gc_safe_point() })
    }

    /// Records an application's own safe point as `gc_worker`, so that the stores do not pass it.
    pub(super) fn claim<E: Engine>(&mut self, records: &Records<E>, safe_point: u64, limits: &Limits) -> Result<()> {
        let claimed = self.barriers.get(GC_WORKER, limits.now_seconds).map_or(0, |worker| worker.safe_point);
        if safe_point > claimed {
            self.update_service(records, &Bytes::from_static(GC_WORKER), safe_point, i64::MAX, limits)?;
        }
        Ok(())
    }

    /// Whether a released store may have sent this safe point. Those do not mark their requests, but they ask for a
    /// service's safe point while `tinykv_gc` is set.
    pub(super) fn is_collector_target(&self, safe_point: u64, now_seconds: u64) -> bool {
        self.barriers.get(COLLECTOR, now_seconds).is_some()
            && self.barriers.alive(now_seconds).any(|service| service.safe_point == safe_point)
    }

    /// Registers, renews or (with a `ttl` of 0 or less) removes a service safe point. Returns the minimum; if that is
    /// above `safe_point`, the request came too late and was not recorded.
    pub(super) fn update_service<E: Engine>(
        &mut self,
        records: &Records<E>,
        service_id: &Bytes,
        safe_point: u64,
        ttl: i64,
        limits: &Limits,
    ) -> Result<ServiceSafePoint> {
        check_name(service_id)?;
        if service_id == GC_WORKER && (1..i64::MAX).contains(&ttl) {
            return Err(Error::invalid("the safe point of gc_worker must not expire"));
        }
        if ttl <= 0 {
            self.barriers.remove(records, service_id)?;
            return Ok(self.minimum(service_id, limits));
        }
        let oldest = self.oldest_kept(service_id, limits);
        if safe_point < oldest.safe_point && service_id != GC_WORKER {
            return Ok(oldest);
        }
        // An application that wants more history than is left stops the stores where they are, until it catches up.
        let service =
            ServiceSafePoint::new(service_id.clone(), safe_point.max(oldest.safe_point), ttl, limits.now_seconds);
        self.barriers.put(records, service, limits.now_seconds)?;
        Ok(self.minimum(service_id, limits))
    }

    /// The lowest safe point that `service` can still get: a remover has been told that it may delete what is older.
    /// The stores' collection does not limit `gc_worker`, because [`advance`](Self::advance) stops it there.
    fn oldest_kept(&self, service: &[u8], limits: &Limits) -> ServiceSafePoint {
        let is_alive = |name: &&[u8]| self.barriers.get(name, limits.now_seconds).is_some();
        let applies = |name: &&[u8]| service != GC_WORKER || *name != COLLECTOR;
        let told = REMOVERS.into_iter().filter(is_alive).filter(applies).map(|name| self.minimum(name, limits));
        told.fold(self.as_service(), |oldest, told| if told.safe_point > oldest.safe_point { told } else { oldest })
    }

    /// The minimum safe point in a response to `asked_by`.
    ///
    /// A SQL layer takes it for its safe point, and fails if the cluster's is later when it is done. So the stores'
    /// collector, which is only on its way to the same place, does not hold it back.
    fn minimum(&self, asked_by: &[u8], limits: &Limits) -> ServiceSafePoint {
        // PD always has a `gc_worker`. TiCDC relies on that: it wants a minimum below its own start timestamp.
        if !REMOVERS.contains(&asked_by) && self.barriers.get(GC_WORKER, limits.now_seconds).is_none() {
            return self.as_service();
        }
        let except: &[&[u8]] = if asked_by == GC_WORKER { &[COLLECTOR] } else { &[] };
        self.lowest(except, limits).cloned().unwrap_or_else(|| self.as_service())
    }

    /// The GC safe point, under the name that PD gives it.
    fn as_service(&self) -> ServiceSafePoint {
        ServiceSafePoint::forever(GC_WORKER, self.gc_safe_point())
    }
}
