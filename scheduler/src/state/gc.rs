//! Garbage collection's safe points: below the cluster's one, old versions may be removed; services can ask to keep more.
//!
//! Invariants: the cluster's safe point never goes back; a service's request is accepted only where nothing it needs can be gone;
//! the stores' own collection never passes an application that manages the safe point. All is on disk before the response leaves.

use std::collections::BTreeMap;

use bytes::Bytes;
use storage::{Cf, Durability, Engine, WriteBatch};

use super::cluster::Cluster;
use super::error::{Error, Result};
use super::limits::{MAX_SERVICE_NAME_BYTES, MAX_SERVICES};
use super::records::{GC_SAFE_POINT, Records, SERVICES, put_message};

/// The service of an application that drives garbage collection itself, such as TiDB or JuiceFS. It never expires.
const GC_WORKER: &[u8] = b"gc_worker";

/// What the stores do of their own accord.
const COLLECTOR: &[u8] = b"tinykv_gc";

/// Services that ask because they are about to have old versions removed.
const REMOVERS: [&[u8]; 2] = [GC_WORKER, COLLECTOR];

/// A service's wish to keep versions from a timestamp on.
#[derive(Clone, PartialEq, prost::Message)]
pub struct ServiceSafePoint {
    /// The service's name.
    #[prost(bytes = "bytes", tag = "1")]
    pub service_id: Bytes,
    /// Versions at and above this timestamp are needed.
    #[prost(uint64, tag = "2")]
    pub safe_point: u64,
    /// When the wish lapses, in seconds since 1970; the largest number = never.
    #[prost(uint64, tag = "3")]
    pub expires_at: u64,
}

impl ServiceSafePoint {
    /// Seconds until it lapses, as the protocol writes it.
    pub fn ttl(&self, now_seconds: u64) -> i64 {
        match self.expires_at {
            u64::MAX => i64::MAX,
            expires_at => i64::try_from(expires_at.saturating_sub(now_seconds)).unwrap_or(i64::MAX),
        }
    }
}

/// What clients ask for at their start.
#[derive(Debug, Clone, PartialEq)]
pub struct GcState {
    /// The cluster's safe point.
    pub safe_point: u64,
    /// The wishes that have not lapsed.
    pub services: Vec<ServiceSafePoint>,
}

#[derive(Debug)]
pub(crate) struct SafePoints {
    safe_point: u64,
    services: BTreeMap<Bytes, ServiceSafePoint>,
}

impl SafePoints {
    pub(crate) fn load<E: Engine>(records: &Records<E>) -> Result<Self> {
        let services: Vec<ServiceSafePoint> = records.load_all(SERVICES)?;
        Ok(Self {
            safe_point: records.load_u64(GC_SAFE_POINT)?.unwrap_or(0),
            services: services.into_iter().map(|service| (service.service_id.clone(), service)).collect(),
        })
    }

    pub(crate) fn safe_point(&self) -> u64 {
        self.safe_point
    }

    /// Moves the cluster's safe point forward, up to what a service still needs; an older one changes nothing. Returns the one that holds now.
    pub(crate) fn advance<E: Engine>(
        &mut self,
        records: &Records<E>,
        safe_point: u64,
        now_seconds: u64,
    ) -> Result<u64> {
        // Whoever moves it has asked before. But several may do so at a time, and one withdraws the wish that held for both.
        let needs = |service: &&ServiceSafePoint| service.service_id != COLLECTOR;
        let needed = self.alive(now_seconds).filter(needs).map(|service| service.safe_point).min();
        let safe_point = safe_point.min(needed.unwrap_or(u64::MAX));
        if safe_point > self.safe_point {
            records.commit_u64(GC_SAFE_POINT, safe_point)?;
            self.safe_point = safe_point;
        }
        Ok(self.safe_point)
    }

    /// Records an application's own safe point as `gc_worker`, so that the stores do not pass it.
    fn claim<E: Engine>(&mut self, records: &Records<E>, safe_point: u64, now_seconds: u64) -> Result<()> {
        // Released stores do not mark their requests. They ask for a service's safe point, while `tinykv_gc` is set.
        let is_from_a_store = self.alive(now_seconds).any(|service| service.service_id == COLLECTOR)
            && self.alive(now_seconds).any(|service| service.safe_point == safe_point);
        let claimed = self.services.get(GC_WORKER).map_or(0, |service| service.safe_point);
        if safe_point > claimed && !is_from_a_store {
            self.update_service(records, &Bytes::from_static(GC_WORKER), safe_point, i64::MAX, now_seconds)?;
        }
        Ok(())
    }

    pub(crate) fn state(&self, now_seconds: u64) -> GcState {
        GcState { safe_point: self.safe_point, services: self.alive(now_seconds).cloned().collect() }
    }

    /// The wishes that have not lapsed.
    fn alive(&self, now_seconds: u64) -> impl Iterator<Item = &ServiceSafePoint> {
        self.services.values().filter(move |service| service.expires_at > now_seconds)
    }

    /// Registers, renews or (with a `ttl` of 0 or less) withdraws a service's wish. Returns the wish with the smallest timestamp,
    /// from which the caller sees whether its own was accepted: it was not if that is larger.
    pub(crate) fn update_service<E: Engine>(
        &mut self,
        records: &Records<E>,
        service_id: &Bytes,
        safe_point: u64,
        ttl: i64,
        now_seconds: u64,
    ) -> Result<ServiceSafePoint> {
        if service_id.is_empty() {
            return Err(Error::invalid("a service safe point needs a service id"));
        }
        if service_id.len() > MAX_SERVICE_NAME_BYTES {
            let length = service_id.len();
            return Err(Error::invalid(format!(
                "the service id has {length} bytes, but the limit is {MAX_SERVICE_NAME_BYTES}"
            )));
        }
        if service_id == GC_WORKER && (1..i64::MAX).contains(&ttl) {
            return Err(Error::invalid("the safe point of gc_worker must not expire"));
        }
        let key = Bytes::from([SERVICES, service_id].concat());
        let Ok(ttl @ 1..) = u64::try_from(ttl) else {
            let mut batch = WriteBatch::new();
            batch.delete(Cf::Default, key);
            records.commit(batch, Durability::Sync)?;
            self.services.remove(service_id);
            return Ok(self.smallest(service_id, now_seconds));
        };
        let oldest = self.oldest_kept(service_id, now_seconds);
        if safe_point < oldest.safe_point && service_id != GC_WORKER {
            return Ok(oldest);
        }
        // An application that wants more history than is left stops the stores where they are, until it catches up.
        let safe_point = safe_point.max(oldest.safe_point);
        self.make_room(records, service_id, now_seconds)?;
        let expires_at = if ttl >= i64::MAX as u64 { u64::MAX } else { now_seconds.saturating_add(ttl) };
        let wish = ServiceSafePoint { service_id: service_id.clone(), safe_point, expires_at };
        let mut batch = WriteBatch::new();
        put_message(&mut batch, key, &wish);
        records.commit(batch, Durability::Sync)?;
        self.services.insert(service_id.clone(), wish);
        Ok(self.smallest(service_id, now_seconds))
    }

    /// Forgets wishes that have lapsed, once there are many. Services choose new names for each of their tasks.
    fn make_room<E: Engine>(&mut self, records: &Records<E>, service_id: &Bytes, now_seconds: u64) -> Result<()> {
        if self.services.len() < MAX_SERVICES || self.services.contains_key(service_id) {
            return Ok(());
        }
        let mut batch = WriteBatch::new();
        for lapsed in self.services.values().filter(|service| service.expires_at <= now_seconds) {
            batch.delete(Cf::Default, [SERVICES, &lapsed.service_id].concat());
        }
        records.commit(batch, Durability::Buffered)?;
        self.services.retain(|_, service| service.expires_at > now_seconds);
        if self.services.len() >= MAX_SERVICES {
            return Err(Error::invalid(format!(
                "the limit of {MAX_SERVICES} service safe points is reached; remove some"
            )));
        }
        Ok(())
    }

    /// The lowest safe point that `service` can still get: a remover has been told that it may delete what is older.
    /// The stores' collection does not limit `gc_worker`, because [`advance`](Self::advance) stops it there.
    fn oldest_kept(&self, service: &[u8], now_seconds: u64) -> ServiceSafePoint {
        let is_alive = |name: &&[u8]| self.services.get(*name).is_some_and(|service| service.expires_at > now_seconds);
        let limits = |name: &&[u8]| service != GC_WORKER || *name != COLLECTOR;
        let told = REMOVERS.into_iter().filter(is_alive).filter(limits).map(|name| self.smallest(name, now_seconds));
        told.fold(self.as_service(), |oldest, told| if told.safe_point > oldest.safe_point { told } else { oldest })
    }

    /// The minimum safe point, as `asked_by` is told.
    ///
    /// A SQL layer takes the answer for its safe point and fails if the cluster's is a later one when it is done. So it is not held back by stores that
    /// are only on their way to the same place.
    fn smallest(&self, asked_by: &[u8], now_seconds: u64) -> ServiceSafePoint {
        // PD always has a `gc_worker`. TiCDC relies on that: it wants a minimum below its own start timestamp.
        if !REMOVERS.contains(&asked_by) && !self.services.contains_key(GC_WORKER) {
            return self.as_service();
        }
        let counts = |service: &&ServiceSafePoint| asked_by != GC_WORKER || service.service_id != COLLECTOR;
        let smallest = self.alive(now_seconds).filter(counts).min_by_key(|service| service.safe_point);
        smallest.cloned().unwrap_or_else(|| self.as_service())
    }

    /// The cluster's safe point, under the name that PD gives it.
    fn as_service(&self) -> ServiceSafePoint {
        ServiceSafePoint {
            service_id: Bytes::from_static(GC_WORKER),
            safe_point: self.safe_point,
            expires_at: u64::MAX,
        }
    }
}

impl<E: Engine> Cluster<E> {
    /// Like [`advance_gc_safe_point`](Self::advance_gc_safe_point), for an application that manages the safe point. The
    /// stores' own collection does not pass its latest request, until an operator removes the service `gc_worker`.
    pub fn advance_gc_safe_point_for_application(&mut self, safe_point: u64, now_ms: u64) -> Result<u64> {
        self.safe_points.claim(&self.records, safe_point, now_ms / 1000)?;
        self.advance_gc_safe_point(safe_point, now_ms)
    }
}
