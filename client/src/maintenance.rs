//! What operators and stores do to a cluster's data: the I/O under [`client_core::maintenance`], and the requests that
//! only tools send.

use std::time::Duration;

use bytes::Bytes;
use client_core::maintenance::SafePoints;
use client_core::{Error as CallError, Unreachable};
use proto::kvrpcpb::{MvccGetByKeyRequest, MvccInfo};
use proto::pdpb;

use crate::cluster::Client;
use crate::error::Error;
use crate::stores::Stores;

/// Lock resolution, garbage collection, range deletion and flashback. Get one from [`Client::maintenance`].
///
/// **[`client_core::Maintenance`] documents all methods.** They cover the transactional data of the client's keyspace,
/// and the timeout applies to each of their steps.
///
/// ```no_run
/// # async fn example(client: client::Client) -> Result<(), client::CallError> {
/// for lock in client.maintenance().locks(.., 100).await? {
///     println!("{:?} is locked by transaction {}", lock.key, lock.lock_version);
/// }
/// # Ok(())
/// # }
/// ```
pub type Maintenance = client_core::Maintenance<Stores>;

impl Client {
    /// The maintenance API: lock resolution, garbage collection, range deletion and flashback.
    pub fn maintenance(&self) -> Maintenance {
        Maintenance::new(self.sender().clone())
    }

    /// Like [`maintenance`](Self::maintenance), with `patience` as the timeout of each step.
    pub fn maintenance_with(&self, patience: Duration) -> Maintenance {
        Maintenance::new(self.sender().clone().with_patience(patience))
    }

    /// Everything that is stored for a transactional key: its lock, versions and rollback records.
    ///
    /// # Errors
    /// [`CallError::TimedOut`], [`CallError::Refused`].
    pub async fn mvcc_info(&self, key: Bytes) -> Result<MvccInfo, CallError> {
        let (sender, layout) = (self.sender(), self.sender().txn_layout());
        let (place, key) = (layout.place(&key), &layout.wire_key(&key));
        let send = |store, context| async move {
            let request = MvccGetByKeyRequest { context: Some(context), key: key.clone() };
            let call = sender.cluster().unary(store, |mut rpc| async move { rpc.mvcc_get_by_key(request).await });
            call.await.map(|mut response| (response.region_error.take(), response))
        };
        let response = sender.ask_with(&place, send, &mut sender.budget()).await?;
        if !response.error.is_empty() {
            return Err(CallError::Refused(response.error));
        }
        let mut info = response.info.unwrap_or_default();
        for key in info.lock.iter_mut().flat_map(|lock| lock.secondaries.iter_mut().chain([&mut lock.primary])) {
            *key = layout.user_key(key)?;
        }
        Ok(info)
    }
}

impl SafePoints for Stores {
    async fn gc_state(&self) -> Result<pdpb::GcState, Unreachable> {
        self.scheduler().maintenance_gc_state(None).await.map_err(unanswered)
    }

    async fn advance_safe_point(&self, ts: u64) -> Result<u64, Unreachable> {
        self.scheduler().advance_gc_safe_point(ts, proto::GC_CALLER_COMPONENT).await.map_err(unanswered)
    }

    async fn update_service_safe_point(&self, service: &str, ts: u64, ttl_seconds: i64) -> Result<u64, Unreachable> {
        self.scheduler().update_service_safe_point(service, ts, ttl_seconds).await.map_err(unanswered)
    }

    async fn keyspace_gc_state(&self, keyspace: u32) -> Result<pdpb::GcState, Unreachable> {
        self.scheduler().maintenance_gc_state(Some(keyspace)).await.map_err(unanswered)
    }

    async fn advance_keyspace_safe_point(&self, keyspace: u32, ts: u64) -> Result<u64, Unreachable> {
        self.scheduler().advance_keyspace_safe_point(keyspace, ts).await.map_err(unanswered)
    }

    async fn update_keyspace_service_safe_point(
        &self,
        keyspace: u32,
        service: &str,
        ts: u64,
        ttl_seconds: i64,
    ) -> Result<u64, Unreachable> {
        let update = self.scheduler().update_keyspace_service_safe_point(keyspace, service, ts, ttl_seconds);
        update.await.map_err(unanswered)
    }
}

fn unanswered(error: Error) -> Unreachable {
    Unreachable { reason: error.to_string(), is_unsent: false, is_final: !error.is_retryable() }
}
