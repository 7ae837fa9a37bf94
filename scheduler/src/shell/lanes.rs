//! Admits requests to the code that blocks its thread while it waits for a mutex, a confirmation or a commit.
//!
//! Each kind of request has a *lane*: a FIFO queue, in which a request needs no thread, before a few permits. So a
//! request waits only for its own kind, and for the permit holders of other lanes that use the same mutex.
//!
//! Owner: the node. Invariants: no permit is held across an await, and all permits together are far fewer than the
//! runtime's 512 blocking threads. Without a free thread, the Raft messages that a commit needs would not be read.

use std::future::poll_fn;
use std::pin::pin;
use std::task::Poll;

use security::roles::{Role, needed_for};
use tokio::sync::{Semaphore, SemaphorePermit};
use tonic::Status;

use super::access::{BUSY, QUEUE_TIMEOUT};

/// A kind of request.
#[derive(Clone, Copy)]
pub(crate) enum Lane {
    /// Clients' requests that take a turn on the cluster state.
    Clients,
    /// Stores' requests that do.
    Stores,
    /// Updates of service safe points and GC barriers, which expire unless they are renewed.
    Holds,
    /// Operators' requests, and HTTP pages.
    Operators,
    /// Clients' requests that take no turn.
    Lookups,
    /// Lookups that may hold the state's mutex while they copy every region.
    RegionScans,
    /// Members' requests that take no turn.
    Reports,
    /// The views of the cluster's health, which are needed most when turns take long.
    Health,
    Timestamps,
    /// Pings, lease renewals and other requests that need at most a session.
    Liveness,
    /// All users of the etcd state. A write leaves the lane before it waits for its commit.
    Etcd,
    /// The exception: requests for the cluster's own etcd keys, and the expiry of leases.
    ReservedKeys,
    SerializableReads,
}

impl Lane {
    /// The lane of a gRPC method. `None` if it does not block, or enters a lane by itself.
    pub(super) fn of_call(path: &str) -> Option<Self> {
        Some(match path.strip_prefix('/')?.split_once('/')? {
            ("memberpb.Members", "Raft" | "Remove" | "TransferLeader")
            | ("grpc.health.v1.Health" | "resource_manager.ResourceManager", _)
            // Their messages are read first: left unread, large ones would fill their connection's window.
            | ("etcdserverpb.KV" | "etcdserverpb.Watch" | "meta_storagepb.MetaStorage", _) => return None,
            ("etcdserverpb.Cluster" | "etcdserverpb.Maintenance" | "etcdserverpb.Auth", _)
            | (_, "GetMembers" | "GetClusterInfo" | "GetTime" | "LeaseKeepAlive") => Self::Liveness,
            ("etcdserverpb.Lease" | "v3lockpb.Lock" | "v3electionpb.Election", _) => return None,
            (_, "Tso") => Self::Timestamps,
            (_, "GetHealth") => Self::Health,
            (_, "CanStop" | "CheckReady") => Self::RegionScans,
            ("healthpb.Health" | "healthpb.Clocks", _) => Self::Reports,
            (_, "UpdateServiceGCSafePoint" | "UpdateServiceSafePointV2" | "SetGCBarrier" | "SetGlobalGCBarrier") => Self::Holds,
            (_, "ScanRegions" | "BatchScanRegions") => Self::RegionScans,
            (_, "GetRegion" | "GetPrevRegion" | "GetRegionByID" | "QueryRegion")
            | (_, "GetStore" | "GetAllStores" | "IsBootstrapped" | "GetFeatures") => Self::Lookups,
            _ => match needed_for(path)? {
                Role::Client => Self::Clients,
                Role::Store | Role::Scheduler => Self::Stores,
                Role::Operator => Self::Operators,
            },
        })
    }

    /// The lane of an HTTP page.
    pub(super) fn of_page(path: &str) -> Self {
        if matches!(path, "/status" | "/load" | "/metrics" | "/health/cluster") {
            Self::Health
        } else {
            Self::Operators
        }
    }
}

/// The permits of all lanes, by [`Lane`].
pub(crate) struct Lanes([Semaphore; Lane::SerializableReads as usize + 1]);

impl Default for Lanes {
    fn default() -> Self {
        let mut permits = [32; _];
        // The cluster's own requests may wait for one commit, scan or large request per permit of these.
        for lane in [Lane::Clients, Lane::RegionScans, Lane::Operators, Lane::Etcd] {
            permits[lane as usize] = 4;
        }
        Self(permits.map(Semaphore::new))
    }
}

impl Lanes {
    /// Waits for a permit.
    ///
    /// # Errors
    /// `UNAVAILABLE` after [`QUEUE_TIMEOUT`].
    pub(crate) async fn enter(&self, lane: Lane) -> Result<SemaphorePermit<'_>, Status> {
        let permit = tokio::time::timeout(QUEUE_TIMEOUT, self.0[lane as usize].acquire()).await;
        permit.ok().and_then(Result::ok).ok_or_else(|| Status::unavailable(BUSY))
    }

    /// Waits for a permit for as long as it takes, for a caller that has its own limit, or that no client would repeat.
    pub(crate) async fn enter_without_timeout(&self, lane: Lane) -> SemaphorePermit<'_> {
        self.0[lane as usize].acquire().await.expect("invariant: a lane is never closed")
    }

    /// Runs `work` with a permit for each poll, so that it holds none while it awaits its client or an event.
    ///
    /// # Errors
    /// As [`Lanes::enter`]. `work` is cancelled then.
    pub(crate) async fn run<T>(&self, lane: Lane, work: impl Future<Output = T>) -> Result<T, Status> {
        let mut work = pin!(work);
        loop {
            let mut permit = Some(self.enter(lane).await?);
            let step = poll_fn(|context| match permit.take() {
                Some(_permit) => work.as_mut().poll(context).map(Some),
                // It was woken, and needs a new permit.
                None => Poll::Ready(None),
            });
            if let Some(output) = step.await {
                return Ok(output);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn few_writes_and_region_scans_precede_a_renewal_a_lookup_or_a_heartbeat() {
        let lanes = Lanes::default();
        let enter = |method: &str| lanes.0[Lane::of_call(&format!("/pdpb.PD/{method}"))? as usize].try_acquire().ok();
        let bulk = ["SetExternalTimestamp", "ScanRegions", "BatchScanRegions"];
        let running: Vec<_> = bulk.into_iter().cycle().take(300).filter_map(enter).collect();
        assert_eq!(running.len(), 8);
        for method in ["UpdateServiceGCSafePoint", "SetGCBarrier", "GetRegion", "StoreHeartbeat"] {
            assert!(enter(method).is_some(), "{method}");
        }
    }
}
