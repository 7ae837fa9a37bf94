//! The GC calls of `pdpb.PD`. [`crate::ext::gc`] decides what they do; this module finds their scope and caller, and
//! rejects timestamps that the cluster has not reached.

pub(crate) mod redaction;

use proto::pdpb::*;
use storage::Engine;
use tonic::{Response, Status};

use crate::ext::gc::{GcCaller, REMOVERS};
use crate::shell::node::Node;
use crate::state::{self, Error};

type Answer<T> = Result<Response<T>, Status>;

/// PD takes every id above this one for the null keyspace.
const MAX_KEYSPACE_ID: u32 = (1 << 24) - 1;

impl<E: Engine> Node<E> {
    /// A service that announces a collection passes the barriers that have expired, which cannot be taken back.
    fn time_for(&self, service_id: &[u8]) -> u64 {
        if REMOVERS.contains(&service_id) { self.time.earliest_ms() } else { self.now_ms() }
    }

    /// A collector's announcement protects no versions, so it need not wait for a disputed time.
    fn ttl_for(&self, service_id: &[u8], ttl: i64) -> crate::state::Result<i64> {
        if REMOVERS.contains(&service_id) { Ok(ttl) } else { self.time.hold_ttl(ttl) }
    }

    pub(crate) fn get_gc_safe_point(&self, request: GetGcSafePointRequest) -> Answer<GetGcSafePointResponse> {
        self.answer(request.header.as_ref(), |cluster| {
            let safe_point = cluster.gc_state_in(None, caller(&request.header), self.now_ms())?.gc_safe_point;
            Ok(GetGcSafePointResponse { safe_point, ..Default::default() })
        })
    }

    pub(crate) fn update_gc_safe_point(&self, request: UpdateGcSafePointRequest) -> Answer<UpdateGcSafePointResponse> {
        let UpdateGcSafePointRequest { header, safe_point } = request;
        self.answer_deferred(header.as_ref(), |cluster| {
            self.check_safe_point(cluster, safe_point)?;
            let new_safe_point =
                cluster.update_gc_safe_point_in(None, caller(&header), safe_point, self.time.earliest_ms())?;
            Ok(UpdateGcSafePointResponse { new_safe_point, ..Default::default() })
        })
    }

    pub(crate) fn update_gc_safe_point_v2(
        &self,
        request: UpdateGcSafePointV2Request,
    ) -> Answer<UpdateGcSafePointV2Response> {
        let UpdateGcSafePointV2Request { header, keyspace_id, safe_point, keyspace_identity } = request;
        self.answer_deferred(header.as_ref(), |cluster| {
            let keyspace = keyspace_v2(keyspace_id, &keyspace_identity)?;
            self.check_safe_point(cluster, safe_point)?;
            let new_safe_point =
                cluster.update_gc_safe_point_in(keyspace, caller(&header), safe_point, self.time.earliest_ms())?;
            Ok(UpdateGcSafePointV2Response { new_safe_point, ..Default::default() })
        })
    }

    pub(crate) fn update_service_gc_safe_point(
        &self,
        request: UpdateServiceGcSafePointRequest,
    ) -> Answer<UpdateServiceGcSafePointResponse> {
        let UpdateServiceGcSafePointRequest { header, service_id, ttl, safe_point } = request;
        self.answer_deferred(header.as_ref(), |cluster| {
            self.check_safe_point(cluster, if ttl > 0 { safe_point } else { 0 })?;
            let (ttl, now_ms) = (self.ttl_for(&service_id, ttl)?, self.time_for(&service_id));
            let minimum = cluster.update_service_safe_point(&service_id, safe_point, ttl, now_ms)?;
            Ok(UpdateServiceGcSafePointResponse {
                ttl: minimum.ttl(now_ms / 1000),
                min_safe_point: minimum.safe_point,
                service_id: minimum.service_id,
                ..Default::default()
            })
        })
    }

    pub(crate) fn update_service_safe_point_v2(
        &self,
        request: UpdateServiceSafePointV2Request,
    ) -> Answer<UpdateServiceSafePointV2Response> {
        let UpdateServiceSafePointV2Request { header, keyspace_id, service_id, safe_point, ttl, keyspace_identity } =
            request;
        let caller = caller(&header);
        self.answer_deferred(header.as_ref(), |cluster| {
            let keyspace = keyspace_v2(keyspace_id, &keyspace_identity)?;
            self.check_safe_point(cluster, if ttl > 0 { safe_point } else { 0 })?;
            let (ttl, now_ms) = (self.ttl_for(&service_id, ttl)?, self.time_for(&service_id));
            let minimum =
                cluster.update_service_safe_point_in(keyspace, caller, &service_id, safe_point, ttl, now_ms)?;
            Ok(UpdateServiceSafePointV2Response {
                ttl: minimum.ttl(now_ms / 1000),
                min_safe_point: minimum.safe_point,
                service_id: minimum.service_id,
                ..Default::default()
            })
        })
    }

    pub(crate) fn advance_txn_safe_point(
        &self,
        request: AdvanceTxnSafePointRequest,
    ) -> Answer<AdvanceTxnSafePointResponse> {
        let AdvanceTxnSafePointRequest { header, keyspace_scope, target } = request;
        self.answer_deferred(header.as_ref(), |cluster| {
            self.check_safe_point(cluster, target)?;
            let advance = cluster.advance_txn_safe_point(keyspace(keyspace_scope), target, self.time.earliest_ms())?;
            let describe = |it: GcBarrierInfo| format!("GC barrier {} at timestamp {}", it.barrier_id, it.barrier_ts);
            Ok(AdvanceTxnSafePointResponse {
                old_txn_safe_point: advance.old,
                new_txn_safe_point: advance.new,
                blocker_description: advance.blocker.map(describe).unwrap_or_default(),
                ..Default::default()
            })
        })
    }

    pub(crate) fn advance_gc_safe_point(
        &self,
        request: AdvanceGcSafePointRequest,
    ) -> Answer<AdvanceGcSafePointResponse> {
        let AdvanceGcSafePointRequest { header, keyspace_scope, target } = request;
        self.answer_deferred(header.as_ref(), |cluster| {
            self.check_clock_reports(cluster)?;
            let (old_gc_safe_point, new_gc_safe_point) =
                cluster.advance_gc_safe_point_in(keyspace(keyspace_scope), target, self.time.earliest_ms())?;
            Ok(AdvanceGcSafePointResponse { old_gc_safe_point, new_gc_safe_point, ..Default::default() })
        })
    }

    pub(crate) fn set_gc_barrier(&self, request: SetGcBarrierRequest) -> Answer<SetGcBarrierResponse> {
        let SetGcBarrierRequest { header, keyspace_scope, barrier_id, barrier_ts, ttl_seconds } = request;
        self.answer_deferred(header.as_ref(), |cluster| {
            self.check_clock_reports(cluster)?;
            let barrier = GcBarrierInfo { barrier_id, barrier_ts, ttl_seconds: self.time.hold_ttl(ttl_seconds)? };
            let set = cluster.set_gc_barrier(keyspace(keyspace_scope), caller(&header), barrier, self.now_ms())?;
            Ok(SetGcBarrierResponse { new_barrier_info: Some(set), ..Default::default() })
        })
    }

    pub(crate) fn delete_gc_barrier(&self, request: DeleteGcBarrierRequest) -> Answer<DeleteGcBarrierResponse> {
        let DeleteGcBarrierRequest { header, keyspace_scope, barrier_id } = request;
        self.answer_deferred(header.as_ref(), |cluster| {
            let deleted_barrier_info =
                cluster.delete_gc_barrier(keyspace(keyspace_scope), caller(&header), &barrier_id, self.now_ms())?;
            Ok(DeleteGcBarrierResponse { deleted_barrier_info, ..Default::default() })
        })
    }

    pub(crate) fn set_global_gc_barrier(
        &self,
        request: SetGlobalGcBarrierRequest,
    ) -> Answer<SetGlobalGcBarrierResponse> {
        let SetGlobalGcBarrierRequest { header, barrier_id, barrier_ts, ttl_seconds } = request;
        self.answer_deferred(header.as_ref(), |cluster| {
            self.check_clock_reports(cluster)?;
            let barrier = GlobalGcBarrierInfo { barrier_id, barrier_ts, ttl_seconds: self.time.hold_ttl(ttl_seconds)? };
            let set = cluster.set_global_gc_barrier(barrier, self.now_ms())?;
            Ok(SetGlobalGcBarrierResponse { new_barrier_info: Some(set), ..Default::default() })
        })
    }

    pub(crate) fn delete_global_gc_barrier(
        &self,
        request: DeleteGlobalGcBarrierRequest,
    ) -> Answer<DeleteGlobalGcBarrierResponse> {
        self.answer_deferred(request.header.as_ref(), |cluster| {
            let deleted_barrier_info = cluster.delete_global_gc_barrier(&request.barrier_id, self.now_ms())?;
            Ok(DeleteGlobalGcBarrierResponse { deleted_barrier_info, ..Default::default() })
        })
    }

    pub(crate) fn get_gc_state(&self, request: GetGcStateRequest) -> Answer<GetGcStateResponse> {
        let GetGcStateRequest { header, keyspace_scope, exclude_gc_barriers, include_global_gc_barriers } = request;
        let (caller, now_ms) = (caller(&header), self.now_ms());
        self.answer(header.as_ref(), |cluster| {
            let mut state = cluster.gc_state_in(keyspace(keyspace_scope), caller, now_ms)?;
            if exclude_gc_barriers {
                state.gc_barriers.clear();
            }
            // PD's clients always name a scope. The released `tinykv-ctl` does not, and has to list `gc_worker`.
            if keyspace_scope.is_some() {
                hide_removers(&mut state, caller);
            }
            let global = || GlobalGcBarriersInfo { barriers: cluster.global_gc_barriers(now_ms) };
            let global_gc_barriers = include_global_gc_barriers.then(global);
            Ok(GetGcStateResponse { gc_state: Some(state), global_gc_barriers, ..Default::default() })
        })
    }

    pub(crate) fn get_all_keyspaces_gc_states(
        &self,
        request: GetAllKeyspacesGcStatesRequest,
    ) -> Answer<GetAllKeyspacesGcStatesResponse> {
        let GetAllKeyspacesGcStatesRequest { header, exclude_gc_barriers, exclude_global_gc_barriers } = request;
        let (caller, now_ms) = (caller(&header), self.now_ms());
        self.answer(header.as_ref(), |cluster| {
            let mut gc_states = cluster.all_gc_states(caller, !exclude_gc_barriers, now_ms)?;
            gc_states.iter_mut().for_each(|state| hide_removers(state, caller));
            let global_gc_barriers =
                if exclude_global_gc_barriers { Vec::new() } else { cluster.global_gc_barriers(now_ms) };
            Ok(GetAllKeyspacesGcStatesResponse { gc_states, global_gc_barriers, ..Default::default() })
        })
    }
}

fn caller(header: &Option<RequestHeader>) -> GcCaller {
    match header.as_ref().is_some_and(|header| header.caller_component == proto::GC_CALLER_COMPONENT) {
        true => GcCaller::Maintenance,
        false => GcCaller::Application,
    }
}

fn keyspace(scope: Option<KeyspaceScope>) -> Option<u32> {
    scope.map(|scope| scope.keyspace_id).filter(|id| *id <= MAX_KEYSPACE_ID)
}

fn keyspace_v2(keyspace_id: u32, identity: &[u8]) -> state::Result<Option<u32>> {
    match identity.is_empty() {
        true => Ok(keyspace(Some(KeyspaceScope { keyspace_id }))),
        false => Err(Error::invalid("keyspace_identity (API V3) is not supported; send keyspace_id")),
    }
}

/// In PD's newer calls `gc_worker` is the txn safe point, not a barrier.
fn hide_removers(state: &mut GcState, caller: GcCaller) {
    if caller == GcCaller::Application {
        state.gc_barriers.retain(|barrier| !REMOVERS.contains(&barrier.barrier_id.as_bytes()));
    }
}
