//! The GC records of a scheduler that is rebuilt from the stores.
//!
//! Invariant: no timestamp whose versions may be missing becomes readable. If the stores cannot tell which those are,
//! that means every timestamp before the recovery. Its locks are not resolved, so that bound is only *requested*.

use std::collections::BTreeMap;

use proto::keyspace::NULL_ID;
use proto::recoverypb::{Barrier, GcState, SafePoint};
use storage::WriteBatch;
use storage::mvcc::timestamp;

use super::barriers::{Barriers, Owner, ServiceSafePoint};
use super::scope::KeyspaceSafePoints;
use crate::state::records::{GC_KEYSPACES, GC_REQUESTED, GC_SAFE_POINT, key_of, put_message, put_u64};

/// Adds the records to `batch`. `keyspaces` are those that have regions, and new timestamps start at `now_ms`.
pub(crate) fn put_recovered(batch: &mut WriteBatch, state: GcState, keyspaces: impl Iterator<Item = u32>, now_ms: u64) {
    let mut scopes: BTreeMap<_, _> = state.safe_points.into_iter().map(|scope| (scope.keyspace_id, scope)).collect();
    if !state.is_complete {
        for id in keyspaces.chain([NULL_ID]) {
            scopes.entry(id).or_default().requested = timestamp(now_ms, 0);
        }
    }
    for (&keyspace_id, &SafePoint { resolved, requested, .. }) in &scopes {
        if keyspace_id == NULL_ID {
            put_u64(batch, GC_SAFE_POINT, resolved);
            put_u64(batch, GC_REQUESTED, requested);
        } else {
            let record = KeyspaceSafePoints { keyspace_id, resolved, requested };
            put_message(batch, key_of(GC_KEYSPACES, keyspace_id.into()), &record);
        }
    }
    for Barrier { keyspace_id, is_global, name, ts, ttl_seconds } in state.barriers {
        // The copy may be older than the safe point, and a barrier must not claim versions that are gone.
        let oldest = scopes.get(&keyspace_id).map_or(0, |scope| scope.resolved.max(scope.requested));
        let (owner, ts) = match (is_global, keyspace_id) {
            (true, _) => (Owner::Global, ts),
            (false, NULL_ID) => (Owner::Cluster, ts.max(oldest)),
            (false, id) => (Owner::Keyspace(id), ts.max(oldest)),
        };
        // The outage does not count towards the TTL, because the service could not renew it.
        Barriers::new(owner).put_record(batch, &ServiceSafePoint::new(name.into(), ts, ttl_seconds, now_ms / 1000));
    }
}
