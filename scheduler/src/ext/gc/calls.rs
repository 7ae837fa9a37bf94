//! The calls that change GC state. `keyspace` is `None` for the cluster's API V1 data, PD's "null keyspace".
//!
//! A keyspace with *unified* GC never passes the cluster's GC safe point, and applications set their barriers in the
//! cluster's scope, as in PD. It still has a resolved safe point of its own, because V1 requests cannot see its locks.
//!
//! The rejections contain PD's error codes, because its clients look for them in the message.

use bytes::Bytes;
use proto::keyspacepb::KeyspaceMeta;
use proto::pdpb::{GcBarrierInfo, GlobalGcBarrierInfo};
use storage::Engine;
use storage::mvcc::physical;

use super::barriers::{ServiceSafePoint, check_name};
use super::scope::{Limits, Locks};
use super::{COLLECTOR, GC_WORKER, REMOVERS};
use crate::ext::keyspaces::has_own_gc;
use crate::state::{Cluster, Error, Result};

/// Who sends a GC request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum GcCaller {
    /// A client of PD's protocol.
    Application,
    /// The stores, `tinykv-ctl` and the crate `client`. They always address a keyspace's own scope, and resolve its
    /// locks before they advance its safe point.
    Maintenance,
}

/// The result of [`Cluster::advance_txn_safe_point`].
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct TxnSafePointAdvance {
    /// The txn safe point before the call.
    pub old: u64,
    /// The txn safe point now.
    pub new: u64,
    /// The barrier that kept it below the target.
    pub blocker: Option<GcBarrierInfo>,
}

impl<E: Engine> Cluster<E> {
    /// Like [`advance_gc_safe_point`](Self::advance_gc_safe_point), for an application that manages the safe point. The
    /// stores' own collection does not pass its latest request, until an operator removes the service `gc_worker`.
    pub fn advance_gc_safe_point_for_application(&mut self, safe_point: u64, now_ms: u64) -> Result<u64> {
        self.update_gc_safe_point_in(None, GcCaller::Application, safe_point, now_ms)
    }

    /// `UpdateGCSafePoint` and its V2: advances a scope as far as its barriers allow, and returns the safe point that
    /// the caller [sees](Self::gc_state_in). An older one changes nothing.
    ///
    /// # Errors
    /// The keyspace does not exist, or an application addresses one with unified GC.
    pub fn update_gc_safe_point_in(
        &mut self,
        keyspace: Option<u32>,
        caller: GcCaller,
        safe_point: u64,
        now_ms: u64,
    ) -> Result<u64> {
        let limits = self.gc_limits(keyspace, now_ms)?;
        let locks = match caller {
            GcCaller::Maintenance => Locks::Resolved,
            GcCaller::Application => self.locks_after_application(keyspace)?,
        };
        let scope = self.ext.safe_points.scope_mut(keyspace);
        let may_be_released_store = keyspace.is_none() && scope.is_collector_target(safe_point, limits.now_seconds);
        if caller == GcCaller::Application && !may_be_released_store {
            scope.claim(&self.records, safe_point, &limits)?;
        }
        scope.advance(&self.records, safe_point, locks, &limits)
    }

    /// `AdvanceTxnSafePoint`: no barrier can be set below the result. The caller manages the scope's GC from now on.
    ///
    /// # Errors
    /// The keyspace does not exist, or has unified GC. Or `target` is below the txn safe point; the stores' collector
    /// then stops where it is all the same, because the application wants more history than is left.
    pub fn advance_txn_safe_point(
        &mut self,
        keyspace: Option<u32>,
        target: u64,
        now_ms: u64,
    ) -> Result<TxnSafePointAdvance> {
        self.require_own_gc(keyspace)?;
        let limits = self.gc_limits(keyspace, now_ms)?;
        let scope = self.ext.safe_points.scope_mut(keyspace);
        let old = scope.txn_safe_point(&limits);
        let blocker = scope.lowest(&REMOVERS, &limits).filter(|barrier| barrier.safe_point < target).cloned();
        let new = blocker.as_ref().map_or(target, |barrier| barrier.safe_point).max(old);
        let worker = ServiceSafePoint::forever(GC_WORKER, new);
        if scope.barriers.get(GC_WORKER, limits.now_seconds) != Some(&worker) {
            scope.barriers.put(&self.records, worker, limits.now_seconds)?;
        }
        if target < old {
            let reason = format!("the txn safe point is {old} and cannot go back to {target}; use a later timestamp");
            return Err(rejection("ErrDecreasingTxnSafePoint", &reason));
        }
        Ok(TxnSafePointAdvance { old, new, blocker: blocker.map(|barrier| barrier.to_wire(now_ms)) })
    }

    /// `AdvanceGCSafePoint`. Returns the old and the new GC safe point.
    ///
    /// # Errors
    /// The keyspace does not exist, or has unified GC. Or `target` is not between the GC and the txn safe point.
    pub fn advance_gc_safe_point_in(&mut self, keyspace: Option<u32>, target: u64, now_ms: u64) -> Result<(u64, u64)> {
        let (locks, limits) = (self.locks_after_application(keyspace)?, self.gc_limits(keyspace, now_ms)?);
        let scope = self.ext.safe_points.scope_mut(keyspace);
        let (old, txn_safe_point) = (scope.gc_safe_point(), scope.txn_safe_point(&limits));
        if target < old {
            let reason = format!("the GC safe point is {old} and cannot go back to {target}; use a later timestamp");
            return Err(rejection("ErrDecreasingGCSafePoint", &reason));
        }
        if target > txn_safe_point {
            let reason = format!("{target} is above the txn safe point {txn_safe_point}; advance that first");
            return Err(rejection("ErrGCSafePointExceedsTxnSafePoint", &reason));
        }
        Ok((old, scope.advance(&self.records, target, locks, &limits)?))
    }

    /// `UpdateServiceGCSafePoint` and its V2: [`update_service_safe_point`](Self::update_service_safe_point) in a
    /// scope.
    ///
    /// # Errors
    /// The keyspace does not exist, or the name or the TTL is invalid.
    pub fn update_service_safe_point_in(
        &mut self,
        keyspace: Option<u32>,
        caller: GcCaller,
        service_id: &Bytes,
        safe_point: u64,
        ttl: i64,
        now_ms: u64,
    ) -> Result<ServiceSafePoint> {
        let keyspace = self.barrier_scope(keyspace, caller)?;
        if let Some(meta) = self.gc_keyspace(keyspace)?.filter(|_| ttl > 0) {
            let state = self.safe_points_in(keyspace, GcCaller::Application, now_ms)?;
            let minimum = match (service_id == COLLECTOR, has_own_gc(meta)) {
                // Such a safe point would delete nothing, but reject the first one that an application sets.
                (true, true) if is_before_creation(safe_point, meta) => Some(state.gc_safe_point),
                // Official clients have seen this txn safe point, which must not go back.
                (false, false) if safe_point < state.txn_safe_point => Some(state.txn_safe_point),
                _ => None,
            };
            if let Some(minimum) = minimum {
                return Ok(ServiceSafePoint::forever(GC_WORKER, minimum));
            }
        }
        let limits = self.gc_limits(keyspace, now_ms)?;
        self.ext.safe_points.scope_mut(keyspace).update_service(&self.records, service_id, safe_point, ttl, &limits)
    }

    /// `SetGCBarrier`: sets, moves or renews a barrier. Its `ttl_seconds` of `i64::MAX` means never.
    ///
    /// # Errors
    /// The keyspace does not exist, the name or the TTL is invalid, or the txn safe point has passed the barrier.
    pub fn set_gc_barrier(
        &mut self,
        keyspace: Option<u32>,
        caller: GcCaller,
        barrier: GcBarrierInfo,
        now_ms: u64,
    ) -> Result<GcBarrierInfo> {
        let keyspace = self.barrier_scope(keyspace, caller)?;
        check_not_reserved(&barrier.barrier_id)?;
        let record = new_barrier(&barrier.barrier_id, barrier.barrier_ts, barrier.ttl_seconds, now_ms)?;
        let txn_safe_point = self.txn_safe_point(keyspace, now_ms)?;
        if barrier.barrier_ts < txn_safe_point {
            return Err(too_old("ErrGCBarrierTSBehindTxnSafePoint", barrier.barrier_ts, txn_safe_point, keyspace));
        }
        self.ext.safe_points.scope_mut(keyspace).barriers.put(&self.records, record, now_ms / 1000)?;
        Ok(barrier)
    }

    /// `DeleteGCBarrier`. Returns the barrier, if it existed.
    ///
    /// # Errors
    /// The keyspace does not exist, or the name is invalid.
    pub fn delete_gc_barrier(
        &mut self,
        keyspace: Option<u32>,
        caller: GcCaller,
        barrier_id: &str,
        now_ms: u64,
    ) -> Result<Option<GcBarrierInfo>> {
        let keyspace = self.barrier_scope(keyspace, caller)?;
        check_not_reserved(barrier_id)?;
        check_name(barrier_id.as_bytes())?;
        let removed = self.ext.safe_points.scope_mut(keyspace).barriers.remove(&self.records, barrier_id.as_bytes())?;
        Ok(removed.map(|barrier| barrier.to_wire(now_ms)))
    }

    /// `SetGlobalGCBarrier`: a barrier for the cluster and all keyspaces, including future ones.
    ///
    /// # Errors
    /// The name or the TTL is invalid, or any txn safe point has passed the barrier. Or the cluster's format is 1: a
    /// released scheduler would ignore the barrier.
    pub fn set_global_gc_barrier(&mut self, barrier: GlobalGcBarrierInfo, now_ms: u64) -> Result<GlobalGcBarrierInfo> {
        let record = new_barrier(&barrier.barrier_id, barrier.barrier_ts, barrier.ttl_seconds, now_ms)?;
        self.require_format(proto::format::SECOND, "global GC barriers")?;
        for keyspace in [None].into_iter().chain(self.keyspaces().map(|meta| Some(meta.id))) {
            let txn_safe_point = self.txn_safe_point(keyspace, now_ms)?;
            if barrier.barrier_ts < txn_safe_point {
                let code = "ErrGlobalGCBarrierTSBehindTxnSafePoint";
                return Err(too_old(code, barrier.barrier_ts, txn_safe_point, keyspace));
            }
        }
        self.ext.safe_points.global.put(&self.records, record, now_ms / 1000)?;
        Ok(barrier)
    }

    /// `DeleteGlobalGCBarrier`. Returns the barrier, if it existed.
    ///
    /// # Errors
    /// The name is invalid.
    pub fn delete_global_gc_barrier(&mut self, barrier_id: &str, now_ms: u64) -> Result<Option<GlobalGcBarrierInfo>> {
        check_name(barrier_id.as_bytes())?;
        let removed = self.ext.safe_points.global.remove(&self.records, barrier_id.as_bytes())?;
        Ok(removed.map(|barrier| barrier.to_global_wire(now_ms)))
    }

    /// The metadata of a scope's keyspace.
    pub(super) fn gc_keyspace(&self, keyspace: Option<u32>) -> Result<Option<&KeyspaceMeta>> {
        let unknown = |id| Error::invalid(format!("keyspace {id} does not exist; see `tinykv-ctl keyspace list`"));
        keyspace.map(|id| self.keyspace_by_id(id).ok_or_else(|| unknown(id))).transpose()
    }

    pub(super) fn has_unified_gc(&self, keyspace: Option<u32>) -> Result<bool> {
        Ok(self.gc_keyspace(keyspace)?.is_some_and(|meta| !has_own_gc(meta)))
    }

    pub(super) fn gc_limits(&self, keyspace: Option<u32>, now_ms: u64) -> Result<Limits> {
        if keyspace.is_some_and(|id| self.keyspace_awaits_restore(id)) {
            // Its lost config decided who may advance it.
            let safe_point = self.ext.safe_points.scope(keyspace).resolved_safe_point();
            let ceiling = ServiceSafePoint::forever(b"the keyspace (not restored)", safe_point);
            return Ok(Limits { now_seconds: now_ms / 1000, ceiling: Some(ceiling) });
        }
        Ok(match self.has_unified_gc(keyspace)? {
            true => self.ext.safe_points.unified_limits(now_ms / 1000),
            false => self.ext.safe_points.global_limits(now_ms / 1000),
        })
    }

    /// The scope in which this caller's barriers for `keyspace` are kept.
    fn barrier_scope(&self, keyspace: Option<u32>, caller: GcCaller) -> Result<Option<u32>> {
        let is_redirected = self.has_unified_gc(keyspace)? && caller == GcCaller::Application;
        Ok(keyspace.filter(|_| !is_redirected))
    }

    /// The official clients resolve the locks of their keyspace only, and then advance the *cluster's* safe point. Such
    /// a request does not say where it comes from, so it proves nothing once a keyspace exists.
    fn locks_after_application(&self, keyspace: Option<u32>) -> Result<Locks> {
        self.require_own_gc(keyspace)?;
        Ok(if self.keyspaces().next().is_none() { Locks::Resolved } else { Locks::Unknown })
    }

    fn require_own_gc(&self, keyspace: Option<u32>) -> Result<()> {
        let Some(meta) = self.gc_keyspace(keyspace)?.filter(|meta| !has_own_gc(meta)) else { return Ok(()) };
        let reason = format!(
            "keyspace {} has unified GC; advance the cluster's safe point, or create a keyspace with \
             gc_management_type=keyspace_level",
            meta.name
        );
        Err(rejection("ErrGCOnInvalidKeyspace", &reason))
    }
}

fn is_before_creation(ts: u64, keyspace: &KeyspaceMeta) -> bool {
    u64::try_from(keyspace.created_at).is_ok_and(|created_at| physical(ts) / 1000 < created_at)
}

/// A barrier that lasts for at least `ttl` seconds.
fn new_barrier(name: &str, ts: u64, ttl: i64, now_ms: u64) -> Result<ServiceSafePoint> {
    check_name(name.as_bytes())?;
    if ttl <= 0 {
        return Err(Error::invalid(format!("the TTL of a GC barrier must be positive, but is {ttl} seconds")));
    }
    Ok(ServiceSafePoint::new(name.to_owned().into(), ts, ttl, now_ms.div_ceil(1000)))
}

fn check_not_reserved(name: &str) -> Result<()> {
    match REMOVERS.contains(&name.as_bytes()) {
        true => Err(rejection("ErrReservedGCBarrierID", &format!("the barrier id {name} is reserved; use another"))),
        false => Ok(()),
    }
}

fn too_old(code: &str, ts: u64, txn_safe_point: u64, keyspace: Option<u32>) -> Error {
    let scope = keyspace.map_or("the cluster".to_owned(), |id| format!("keyspace {id}"));
    rejection(code, &format!("{ts} is below the txn safe point {txn_safe_point} of {scope}; use a later timestamp"))
}

fn rejection(code: &str, reason: &str) -> Error {
    Error::invalid(format!("[PD:gc:{code}] {reason}"))
}
