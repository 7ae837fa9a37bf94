//! The scheduler's calls for GC barriers and for the safe points of keyspaces.
//!
//! Requests with [`proto::GC_CALLER_COMPONENT`] reach a keyspace's own barriers even if it has unified GC, and get the
//! safe point that stores apply. `keyspace` is `None` for the cluster's API V1 data.

use std::time::Duration;

use client_core::maintenance::ScopeSafePoint;
use proto::pdpb::{self, KeyspaceScope, RequestHeader};

use crate::connection::Answer;
use crate::error::{Error, Result};
use crate::scheduler_client::SchedulerClient;

type Rpc = pdpb::pd_client::PdClient<tonic::transport::Channel>;

macro_rules! answers {
    ($($response:ident),* $(,)?) => {
        $(impl Answer for pdpb::$response {
            fn header(&self) -> Option<&pdpb::ResponseHeader> {
                self.header.as_ref()
            }
        })*
    };
}

answers!(
    DeleteGlobalGcBarrierResponse,
    GetAllKeyspacesGcStatesResponse,
    SetGcBarrierResponse,
    SetGlobalGcBarrierResponse,
    UpdateGcSafePointV2Response,
    UpdateServiceSafePointV2Response,
);

impl SchedulerClient {
    /// The safe points of the cluster's API V1 data and of every keyspace, in that order and by id.
    pub async fn list_safe_points(&self) -> Result<Vec<ScopeSafePoint>> {
        Ok(self.all_gc_states(false).await?.gc_states.iter().map(ScopeSafePoint::of).collect())
    }

    /// The GC states of the cluster and of every keyspace, in the form of
    /// [`Maintenance::gc_state`](client_core::Maintenance::gc_state), and the global barriers. Barriers are left out
    /// unless `with_barriers`.
    pub async fn all_gc_states(&self, with_barriers: bool) -> Result<pdpb::GetAllKeyspacesGcStatesResponse> {
        let request = pdpb::GetAllKeyspacesGcStatesRequest {
            header: self.maintenance_header(),
            exclude_gc_barriers: !with_barriers,
            exclude_global_gc_barriers: !with_barriers,
        };
        let send = |rpc: Rpc, request| async move {
            rpc.max_decoding_message_size(usize::MAX).get_all_keyspaces_gc_states(request).await
        };
        match self.connection.call("GetAllKeyspacesGCStates", request, send).await {
            // A released scheduler, whose cluster has no keyspaces.
            Err(Error::Status { code: tonic::Code::Unimplemented, .. }) => {
                let gc_states = vec![self.maintenance_gc_state(None).await?];
                Ok(pdpb::GetAllKeyspacesGcStatesResponse { gc_states, ..Default::default() })
            }
            response => response,
        }
    }

    /// The oldest timestamp at which a barrier can still be set.
    ///
    /// # Errors
    /// [`Error::Refused`] if the keyspace does not exist.
    pub async fn txn_safe_point(&self, keyspace: Option<u32>) -> Result<u64> {
        Ok(self.gc_state_for(self.connection.header(), keyspace).await?.txn_safe_point)
    }

    /// Keeps GC in one keyspace from passing `ts`, for `ttl`. [`Duration::MAX`] never expires.
    /// [`Maintenance::release`](client_core::Maintenance::release) removes the barrier.
    ///
    /// # Errors
    /// [`Error::Refused`] if `ts` is below the [txn safe point](Self::txn_safe_point), or the name or TTL is invalid.
    pub async fn set_gc_barrier(&self, keyspace: Option<u32>, name: &str, ts: u64, ttl: Duration) -> Result<()> {
        let request = pdpb::SetGcBarrierRequest {
            header: self.maintenance_header(),
            keyspace_scope: scope(keyspace),
            barrier_id: name.to_owned(),
            barrier_ts: ts,
            ttl_seconds: whole_seconds(ttl),
        };
        let send = |mut rpc: Rpc, request| async move { rpc.set_gc_barrier(request).await };
        self.connection.call("SetGCBarrier", request, send).await.map(drop)
    }

    /// Like [`set_gc_barrier`](Self::set_gc_barrier), for API V1 data and all keyspaces.
    ///
    /// # Errors
    /// [`Error::Refused`] if `ts` is below any txn safe point, or the name or TTL is invalid.
    pub async fn set_global_gc_barrier(&self, name: &str, ts: u64, ttl: Duration) -> Result<()> {
        let (header, barrier_id, ttl_seconds) = (self.connection.header(), name.to_owned(), whole_seconds(ttl));
        let request = pdpb::SetGlobalGcBarrierRequest { header, barrier_id, barrier_ts: ts, ttl_seconds };
        let send = |mut rpc: Rpc, request| async move { rpc.set_global_gc_barrier(request).await };
        self.connection.call("SetGlobalGCBarrier", request, send).await.map(drop)
    }

    /// Removes a global barrier, if it exists.
    pub async fn delete_global_gc_barrier(&self, name: &str) -> Result<()> {
        let request = pdpb::DeleteGlobalGcBarrierRequest { header: self.connection.header(), barrier_id: name.into() };
        let send = |mut rpc: Rpc, request| async move { rpc.delete_global_gc_barrier(request).await };
        self.connection.call("DeleteGlobalGCBarrier", request, send).await.map(drop)
    }

    pub(crate) async fn maintenance_gc_state(&self, keyspace: Option<u32>) -> Result<pdpb::GcState> {
        self.gc_state_for(self.maintenance_header(), keyspace).await
    }

    /// The caller has resolved the keyspace's locks up to `safe_point`.
    pub(crate) async fn advance_keyspace_safe_point(&self, keyspace_id: u32, safe_point: u64) -> Result<u64> {
        let header = self.maintenance_header();
        let request = pdpb::UpdateGcSafePointV2Request { header, keyspace_id, safe_point, ..Default::default() };
        let send = |mut rpc: Rpc, request| async move { rpc.update_gc_safe_point_v2(request).await };
        Ok(self.connection.call("UpdateGCSafePointV2", request, send).await?.new_safe_point)
    }

    pub(crate) async fn update_keyspace_service_safe_point(
        &self,
        keyspace_id: u32,
        service: &str,
        safe_point: u64,
        ttl: i64,
    ) -> Result<u64> {
        let (header, service_id) = (self.maintenance_header(), service.to_owned().into());
        let request = pdpb::UpdateServiceSafePointV2Request {
            header,
            keyspace_id,
            service_id,
            safe_point,
            ttl,
            ..Default::default()
        };
        let send = |mut rpc: Rpc, request| async move { rpc.update_service_safe_point_v2(request).await };
        Ok(self.connection.call("UpdateServiceSafePointV2", request, send).await?.min_safe_point)
    }

    async fn gc_state_for(&self, header: Option<RequestHeader>, keyspace: Option<u32>) -> Result<pdpb::GcState> {
        let request = pdpb::GetGcStateRequest { header, keyspace_scope: scope(keyspace), ..Default::default() };
        let send = |mut rpc: Rpc, request| async move { rpc.get_gc_state(request).await };
        let response = self.connection.call("GetGCState", request, send).await?;
        response.gc_state.ok_or(Error::MissingField { method: "GetGCState", field: "gc_state" })
    }

    fn maintenance_header(&self) -> Option<RequestHeader> {
        let caller_component = proto::GC_CALLER_COMPONENT.to_owned();
        self.connection.header().map(|header| RequestHeader { caller_component, ..header })
    }
}

fn scope(keyspace: Option<u32>) -> Option<KeyspaceScope> {
    keyspace.map(|keyspace_id| KeyspaceScope { keyspace_id })
}

fn whole_seconds(ttl: Duration) -> i64 {
    i64::try_from(ttl.as_nanos().div_ceil(1_000_000_000)).unwrap_or(i64::MAX)
}
