//! A set of GC barriers: named timestamps that GC must not pass until they expire.
//!
//! Invariant: a set has at most [`MAX_SERVICES`] entries, and each is on disk before it is in memory.

use std::collections::BTreeMap;

use bytes::Bytes;
use proto::pdpb::{GcBarrierInfo, GlobalGcBarrierInfo};
use storage::{Cf, Durability, Engine, WriteBatch};

use crate::state::limits::{MAX_SERVICE_NAME_BYTES, MAX_SERVICES};
use crate::state::records::{GC_GLOBAL_BARRIERS, GC_KEYSPACE_BARRIERS, Records, SERVICES, key_of, put_message};
use crate::state::{Error, Result};

/// A service safe point, which PD's newer calls name a GC barrier.
#[derive(Clone, PartialEq, prost::Message)]
pub struct ServiceSafePoint {
    /// The service's name.
    #[prost(bytes = "bytes", tag = "1")]
    pub service_id: Bytes,
    /// Versions at and above this timestamp are needed.
    #[prost(uint64, tag = "2")]
    pub safe_point: u64,
    /// When it expires, in seconds since 1970; the largest number = never.
    #[prost(uint64, tag = "3")]
    pub expires_at: u64,
}

impl ServiceSafePoint {
    /// Seconds until it expires, as the protocol writes it.
    pub fn ttl(&self, now_seconds: u64) -> i64 {
        match self.expires_at {
            u64::MAX => i64::MAX,
            expires_at => i64::try_from(expires_at.saturating_sub(now_seconds)).unwrap_or(i64::MAX),
        }
    }

    /// One that expires after a positive `ttl`, or never if that is `i64::MAX`.
    pub(super) fn new(service_id: Bytes, safe_point: u64, ttl: i64, now_seconds: u64) -> Self {
        let expires_at = if ttl == i64::MAX { u64::MAX } else { now_seconds.saturating_add(ttl.unsigned_abs()) };
        Self { service_id, safe_point, expires_at }
    }

    pub(super) fn forever(service_id: &'static [u8], safe_point: u64) -> Self {
        Self { service_id: Bytes::from_static(service_id), safe_point, expires_at: u64::MAX }
    }

    /// As in PD, the remaining time is rounded down, so it never exceeds the TTL that was requested.
    pub(super) fn to_wire(&self, now_ms: u64) -> GcBarrierInfo {
        let barrier_id = String::from_utf8_lossy(&self.service_id).into_owned();
        GcBarrierInfo { barrier_id, barrier_ts: self.safe_point, ttl_seconds: self.ttl(now_ms.div_ceil(1000)) }
    }

    pub(super) fn to_global_wire(&self, now_ms: u64) -> GlobalGcBarrierInfo {
        let GcBarrierInfo { barrier_id, barrier_ts, ttl_seconds } = self.to_wire(now_ms);
        GlobalGcBarrierInfo { barrier_id, barrier_ts, ttl_seconds }
    }
}

/// The record of a keyspace's barrier.
#[derive(Clone, PartialEq, prost::Message)]
pub(super) struct KeyspaceBarrier {
    #[prost(uint32, tag = "1")]
    pub(super) keyspace_id: u32,
    #[prost(message, required, tag = "2")]
    pub(super) barrier: ServiceSafePoint,
}

/// What a set of barriers protects.
#[derive(Clone, Copy, Debug)]
pub(super) enum Owner {
    Cluster,
    Keyspace(u32),
    /// The cluster and every keyspace.
    Global,
}

#[derive(Debug)]
pub(super) struct Barriers {
    pub(super) owner: Owner,
    by_name: BTreeMap<Bytes, ServiceSafePoint>,
}

impl Barriers {
    pub(super) const fn new(owner: Owner) -> Self {
        Self { owner, by_name: BTreeMap::new() }
    }

    pub(super) fn load_global<E: Engine>(records: &Records<E>) -> Result<Self> {
        let mut barriers = Self::new(Owner::Global);
        records.load_all(GC_GLOBAL_BARRIERS)?.into_iter().for_each(|barrier| barriers.restore(barrier));
        Ok(barriers)
    }

    /// Adds a barrier that is already on disk.
    pub(super) fn restore(&mut self, barrier: ServiceSafePoint) {
        self.by_name.insert(barrier.service_id.clone(), barrier);
    }

    /// The barriers that have not expired.
    pub(super) fn alive(&self, now_seconds: u64) -> impl Iterator<Item = &ServiceSafePoint> {
        self.by_name.values().filter(move |barrier| barrier.expires_at > now_seconds)
    }

    /// The barrier with this name, unless it has expired.
    pub(super) fn get(&self, name: &[u8], now_seconds: u64) -> Option<&ServiceSafePoint> {
        self.by_name.get(name).filter(|barrier| barrier.expires_at > now_seconds)
    }

    /// Adds a barrier, or replaces the one with its name.
    pub(super) fn put<E: Engine>(
        &mut self,
        records: &Records<E>,
        barrier: ServiceSafePoint,
        now_seconds: u64,
    ) -> Result<()> {
        self.make_room(records, &barrier.service_id, now_seconds)?;
        let mut batch = WriteBatch::new();
        self.put_record(&mut batch, &barrier);
        records.commit(batch, Durability::Sync)?;
        self.restore(barrier);
        Ok(())
    }

    /// Adds a barrier's record to a batch.
    pub(super) fn put_record(&self, batch: &mut WriteBatch, barrier: &ServiceSafePoint) {
        let key = self.key(&barrier.service_id);
        match self.owner {
            Owner::Keyspace(keyspace_id) => {
                put_message(batch, key, &KeyspaceBarrier { keyspace_id, barrier: barrier.clone() });
            }
            Owner::Cluster | Owner::Global => put_message(batch, key, barrier),
        }
    }

    /// Removes a barrier, and returns it if it existed.
    pub(super) fn remove<E: Engine>(&mut self, records: &Records<E>, name: &[u8]) -> Result<Option<ServiceSafePoint>> {
        if self.by_name.contains_key(name) {
            let mut batch = WriteBatch::new();
            batch.delete(Cf::Default, self.key(name));
            records.commit(batch, Durability::Sync)?;
        }
        Ok(self.by_name.remove(name))
    }

    /// Deletes expired barriers once the set is full. Services choose a new name for each of their tasks.
    fn make_room<E: Engine>(&mut self, records: &Records<E>, name: &[u8], now_seconds: u64) -> Result<()> {
        if self.by_name.len() < MAX_SERVICES || self.by_name.contains_key(name) {
            return Ok(());
        }
        let mut batch = WriteBatch::new();
        for expired in self.by_name.values().filter(|barrier| barrier.expires_at <= now_seconds) {
            batch.delete(Cf::Default, self.key(&expired.service_id));
        }
        records.commit(batch, Durability::Buffered)?;
        self.by_name.retain(|_, barrier| barrier.expires_at > now_seconds);
        if self.by_name.len() >= MAX_SERVICES {
            return Err(Error::invalid(format!(
                "the limit of {MAX_SERVICES} service safe points is reached; remove some"
            )));
        }
        Ok(())
    }

    fn key(&self, name: &[u8]) -> Bytes {
        let prefix = match self.owner {
            Owner::Cluster => Bytes::from_static(SERVICES),
            Owner::Keyspace(id) => key_of(GC_KEYSPACE_BARRIERS, id.into()),
            Owner::Global => Bytes::from_static(GC_GLOBAL_BARRIERS),
        };
        [&prefix[..], name].concat().into()
    }
}

/// Rejects a name that is empty or too long.
pub(super) fn check_name(name: &[u8]) -> Result<()> {
    match name.len() {
        0 => Err(Error::invalid("a service safe point needs a service id, and a GC barrier a barrier id")),
        length if length > MAX_SERVICE_NAME_BYTES => {
            Err(Error::invalid(format!("the service id has {length} bytes, but the limit is {MAX_SERVICE_NAME_BYTES}")))
        }
        _ => Ok(()),
    }
}
