//! What operators and stores do to a cluster's data: the I/O under [`client_core::maintenance`], and the requests that
//! only tools send.

use std::time::Duration;

use bytes::Bytes;
use client_core::maintenance::SafePoints;
use client_core::{Error as CallError, Unreachable};
use kv_types::codec::encode_bytes;
use proto::kvrpcpb::{MvccGetByKeyRequest, MvccInfo, SplitRegionRequest};
use proto::{metapb, pdpb};

use crate::cluster::{Client, Stores};
use crate::error::Error;

/// Lock resolution, the GC safe point, range deletion and flashback.
pub type Maintenance = client_core::Maintenance<Stores>;

impl Client {
    /// Lock resolution, the GC safe point, range deletion and flashback.
    pub fn maintenance(&self) -> Maintenance {
        Maintenance::new(self.sender().clone())
    }

    /// The same, with this time limit for each step.
    pub fn maintenance_with(&self, patience: Duration) -> Maintenance {
        Maintenance::new(self.sender().clone().with_patience(patience))
    }

    /// Everything that is stored for a transactional key: its lock, versions and rollback records.
    ///
    /// # Errors
    /// [`CallError::TimedOut`], [`CallError::Refused`].
    pub async fn mvcc_info(&self, key: Bytes) -> Result<MvccInfo, CallError> {
        let (sender, key) = (self.sender(), &key);
        let send = |store, context| async move {
            let request = MvccGetByKeyRequest { context: Some(context), key: key.clone() };
            let call = sender.cluster().unary(store, |mut rpc| async move { rpc.mvcc_get_by_key(request).await });
            call.await.map(|mut response| (response.region_error.take(), response))
        };
        let response = sender.ask_with(&encode_bytes(key), send, &mut sender.budget()).await?;
        match response.error.is_empty() {
            true => Ok(response.info.unwrap_or_default()),
            false => Err(CallError::Refused(response.error)),
        }
    }

    /// Sends `request` to the region that contains `place`, a key in the encoding of region boundaries. Returns the
    /// regions that result. With TLS this needs the operator role.
    ///
    /// # Errors
    /// [`CallError::TimedOut`], or [`CallError::Refused`] if the region cannot be split there.
    pub async fn split_region(
        &self,
        place: &[u8],
        request: &SplitRegionRequest,
    ) -> Result<Vec<metapb::Region>, CallError> {
        let sender = self.sender();
        let send = |store, context| async move {
            let request = SplitRegionRequest { context: Some(context), ..request.clone() };
            let call = sender.cluster().unary(store, |mut rpc| async move { rpc.split_region(request).await });
            call.await.map(|mut response| (response.region_error.take(), response))
        };
        let mut response = sender.ask_with(place, send, &mut sender.budget()).await?;
        response.errors.pop().map_or(Ok(response.regions), |error| Err(CallError::Refused(error.abort)))
    }
}

impl SafePoints for Stores {
    async fn gc_state(&self) -> Result<pdpb::GcState, Unreachable> {
        self.scheduler().get_gc_state().await.map_err(unanswered)
    }

    async fn advance_safe_point(&self, ts: u64) -> Result<u64, Unreachable> {
        self.scheduler().advance_gc_safe_point(ts, proto::GC_CALLER_COMPONENT).await.map_err(unanswered)
    }

    async fn update_service_safe_point(&self, service: &str, ts: u64, ttl_seconds: i64) -> Result<u64, Unreachable> {
        self.scheduler().update_service_safe_point(service, ts, ttl_seconds).await.map_err(unanswered)
    }
}

fn unanswered(error: Error) -> Unreachable {
    Unreachable { reason: error.to_string(), is_unsent: false, is_final: !error.is_retryable() }
}
