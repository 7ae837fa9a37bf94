//! [`SchedulerClient`], and its calls of the service `pdpb.PD`.
//!
//! All of them are safe to repeat: lost ids and timestamps are never issued again, and a bootstrap whose response was
//! lost fails with [`Error::AlreadyBootstrapped`].

use std::ops::RangeInclusive;
use std::sync::Arc;
use std::time::{Duration, Instant};

use proto::{memberpb, metapb, pdpb};
use slog::{Logger, info};
use tokio::sync::mpsc;

use crate::backoff::Backoff;
use crate::connection::Connection;
use crate::discovery::Endpoints;
use crate::error::{Error, Result};
use crate::region_heartbeats::{self, RegionHeartbeatSender};
use crate::timestamps::Timestamps;

/// A client of the scheduler (PD in TiKV), for stores and administration tools. Clones share one connection.
///
/// It follows the schedulers' leader. An attempt ends after three seconds of silence, or more on a slow link, and
/// transport failures are retried for about five seconds, so a request may be executed twice.
/// Any call can fail with such an [`Error`], besides those
/// that it lists. Region keys are in the [encoding of region boundaries](client_core::Layout::place).
#[derive(Clone)]
pub struct SchedulerClient {
    pub(crate) connection: Arc<Connection>,
    pub(crate) timestamps: Timestamps,
}

impl SchedulerClient {
    /// Connects to the schedulers' leader, and waits up to five seconds for an election. Must be called on a tokio
    /// runtime.
    ///
    /// If the endpoints belong to different clusters, it prefers a complete group of schedulers, and then a cluster
    /// with data.
    ///
    /// # Errors
    /// [`Error::NoEndpoint`], [`Error::BadEndpoint`] or [`Error::NotAScheduler`] for a missing or wrong address.
    /// [`Error::Unreachable`] and [`Error::NoLeader`] are retryable.
    pub async fn connect(endpoints: impl Into<Endpoints>, logger: Logger) -> Result<Self> {
        Ok(Self::over(Connection::open(endpoints.into(), logger).await?))
    }

    fn over(connection: Arc<Connection>) -> Self {
        Self { timestamps: Timestamps::new(connection.clone()), connection }
    }

    /// An independent client of the same schedulers, as with [`Endpoints::with_forwarding`]. Must be called on a tokio
    /// runtime.
    pub fn with_forwarding(&self) -> Self {
        Self::over(self.connection.with_forwarding())
    }

    /// Like [`connect`](Self::connect), but retries for up to `patience`, for a cluster that is still starting.
    pub async fn connect_within(endpoints: impl Into<Endpoints>, patience: Duration, logger: Logger) -> Result<Self> {
        let endpoints = endpoints.into();
        let deadline = Instant::now() + patience;
        let mut backoff = Backoff::new(Duration::from_millis(50), Duration::from_millis(500));
        loop {
            match Self::connect(endpoints.clone(), logger.clone()).await {
                Err(error) if error.is_retryable() && Instant::now() < deadline => {
                    info!(logger, "waiting for the scheduler"; "error" => %error);
                    tokio::time::sleep(backoff.step()).await;
                }
                result => return result,
            }
        }
    }

    /// Creates a client for a known cluster, which connects on its first call. Must be called on a tokio runtime.
    ///
    /// # Errors
    /// [`Error::BadEndpoint`] for a wrong address.
    pub fn unconnected(endpoints: impl Into<Endpoints>, cluster_id: u64, logger: Logger) -> Result<Self> {
        Ok(Self::over(Connection::unopened(endpoints.into(), cluster_id, logger)?))
    }

    /// The id of the cluster; it never changes.
    pub fn cluster_id(&self) -> u64 {
        self.connection.cluster_id()
    }

    /// The `host:port` addresses of the schedulers, both configured and discovered.
    pub fn addresses(&self) -> Vec<String> {
        self.connection.addresses()
    }

    /// Those of the [`addresses`](Self::addresses) at which a scheduler of another cluster responds, each with that
    /// cluster's id. It takes up to a second.
    pub async fn foreign_endpoints(&self) -> Vec<(String, u64)> {
        self.connection.foreign_endpoints().await
    }

    /// Looks up the leader now, instead of after the next failed call. If it has changed, the client's streams move to
    /// it.
    pub async fn find_leader(&self) {
        self.connection.refresh().await;
    }

    /// Allocates a cluster-wide unique id for a store, a region or a peer.
    pub async fn alloc_id(&self) -> Result<u64> {
        Ok(*self.alloc_ids(1).await?.end())
    }

    /// Allocates `count` consecutive ids, and at least one.
    pub async fn alloc_ids(&self, count: u32) -> Result<RangeInclusive<u64>> {
        let count = count.max(1);
        let request = pdpb::AllocIdRequest { header: self.connection.header(), count };
        let send = |mut client: Client, request| async move { client.alloc_id(request).await };
        let response = self.connection.call("AllocID", request, send).await?;
        // On the wire `id` is the largest one.
        match response.id.checked_sub(u64::from(count) - 1) {
            Some(first @ 1..) => Ok(first..=response.id),
            _ => Err(Error::MissingField { method: "AllocID", field: "id" }),
        }
    }

    /// Whether a store has bootstrapped the cluster.
    pub async fn is_bootstrapped(&self) -> Result<bool> {
        let request = pdpb::IsBootstrappedRequest { header: self.connection.header() };
        let send = |mut client: Client, request| async move { client.is_bootstrapped(request).await };
        Ok(self.connection.call("IsBootstrapped", request, send).await?.bootstrapped)
    }

    /// Registers the cluster's first store and regions, which must cover all keys. Only one store succeeds.
    ///
    /// # Errors
    /// [`Error::AlreadyBootstrapped`] if another store, or an earlier attempt of this call, has succeeded.
    pub async fn bootstrap(&self, store: metapb::Store, regions: Vec<metapb::Region>) -> Result<()> {
        let request = pdpb::BootstrapRequest {
            header: self.connection.header(),
            store: Some(store),
            region: regions.first().cloned(),
            regions,
        };
        let send = |mut client: Client, request| async move { client.bootstrap(request).await };
        self.connection.call("Bootstrap", request, send).await.map(drop)
    }

    /// Registers a store, or updates its address, labels and version.
    ///
    /// # Errors
    /// [`Error::StoreRunsElsewhere`] if another process uses its id, or [`Error::StoreTombstone`] if it was removed.
    pub async fn put_store(&self, store: metapb::Store) -> Result<()> {
        let request = pdpb::PutStoreRequest { header: self.connection.header(), store: Some(store) };
        let send = |mut client: Client, request| async move { client.put_store(request).await };
        self.connection.call("PutStore", request, send).await.map(drop)
    }

    /// A store's metadata, such as its address. A removed store has the state `Tombstone`.
    ///
    /// # Errors
    /// [`Error::StoreNotFound`] for an id that was never registered.
    pub async fn get_store(&self, store_id: u64) -> Result<metapb::Store> {
        let store = self.find_store(store_id).await?.store;
        store.ok_or(Error::MissingField { method: "GetStore", field: "store" })
    }

    /// The statistics of a store's last heartbeat; `None` if it has sent none since the scheduler started.
    ///
    /// # Errors
    /// See [`SchedulerClient::get_store`].
    pub async fn get_store_stats(&self, store_id: u64) -> Result<Option<pdpb::StoreStats>> {
        Ok(self.find_store(store_id).await?.stats)
    }

    async fn find_store(&self, store_id: u64) -> Result<pdpb::GetStoreResponse> {
        let request = pdpb::GetStoreRequest { header: self.connection.header(), store_id };
        let send = |mut client: Client, request| async move { client.get_store(request).await };
        let response = self.connection.call("GetStore", request, send).await;
        response.map_err(|error| error.or_not_found(store_id))
    }

    /// All stores that have not been removed, ordered by id.
    pub async fn get_all_stores(&self) -> Result<Vec<metapb::Store>> {
        self.get_stores(true).await
    }

    /// All stores, including the removed ones, whose state is `Tombstone`.
    pub async fn get_stores_of_all_times(&self) -> Result<Vec<metapb::Store>> {
        self.get_stores(false).await
    }

    async fn get_stores(&self, exclude_tombstone_stores: bool) -> Result<Vec<metapb::Store>> {
        let request = pdpb::GetAllStoresRequest { header: self.connection.header(), exclude_tombstone_stores };
        let send = |mut client: Client, request| async move { client.get_all_stores(request).await };
        Ok(self.connection.call("GetAllStores", request, send).await?.stores)
    }

    /// The cluster's settings, of which `max_peer_count` is the number of replicas of a region.
    pub async fn get_cluster_config(&self) -> Result<metapb::Cluster> {
        let request = pdpb::GetClusterConfigRequest { header: self.connection.header() };
        let send = |mut client: Client, request| async move { client.get_cluster_config(request).await };
        let response = self.connection.call("GetClusterConfig", request, send).await?;
        response.cluster.ok_or(Error::MissingField { method: "GetClusterConfig", field: "cluster" })
    }

    /// Stores the cluster's settings, which override the schedulers' configuration from then on.
    ///
    /// # Errors
    /// [`Error::Refused`] for a replica count that is out of range.
    pub async fn put_cluster_config(&self, config: metapb::Cluster) -> Result<()> {
        let request = pdpb::PutClusterConfigRequest { header: self.connection.header(), cluster: Some(config) };
        let send = |mut client: Client, request| async move { client.put_cluster_config(request).await };
        self.connection.call("PutClusterConfig", request, send).await.map(drop)
    }

    /// Up to `limit` regions that overlap `[start_key, end_key)`, in key order. An empty `end_key` and a `limit` of 0
    /// are unbounded.
    pub async fn scan_regions(&self, start_key: &[u8], end_key: &[u8], limit: u32) -> Result<Vec<pdpb::Region>> {
        let request = pdpb::ScanRegionsRequest {
            header: self.connection.header(),
            start_key: start_key.to_vec().into(),
            end_key: end_key.to_vec().into(),
            limit: limit.try_into().unwrap_or(i32::MAX),
        };
        let send = |mut client: Client, request| async move { client.scan_regions(request).await };
        Ok(self.connection.call("ScanRegions", request, send).await?.regions)
    }

    /// The region that contains `key`, with its leader if that is known. `None` if the scheduler knows no such region.
    pub async fn get_region(&self, key: &[u8]) -> Result<Option<pdpb::Region>> {
        let request = pdpb::GetRegionRequest {
            header: self.connection.header(),
            region_key: key.to_vec().into(),
            ..Default::default()
        };
        let send = |mut client: Client, request| async move { client.get_region(request).await };
        Ok(region_of(self.connection.call("GetRegion", request, send).await?))
    }

    /// The region with this id; `None` if the scheduler does not know it.
    pub async fn get_region_by_id(&self, region_id: u64) -> Result<Option<pdpb::Region>> {
        let request = pdpb::GetRegionByIdRequest { header: self.connection.header(), region_id, ..Default::default() };
        let send = |mut client: Client, request| async move { client.get_region_by_id(request).await };
        Ok(region_of(self.connection.call("GetRegionByID", request, send).await?))
    }

    /// Sends a store heartbeat. The response carries the scheduler's instructions for the store.
    ///
    /// # Errors
    /// [`Error::StoreNotFound`] and [`Error::StoreRunsElsewhere`]: the store has to register again.
    pub async fn store_heartbeat(&self, stats: pdpb::StoreStats) -> Result<pdpb::StoreHeartbeatResponse> {
        let store_id = stats.store_id;
        let request = pdpb::StoreHeartbeatRequest { header: self.connection.header(), stats: Some(stats) };
        let send = |mut client: Client, request| async move { client.store_heartbeat(request).await };
        self.connection.call("StoreHeartbeat", request, send).await.map_err(|error| error.or_not_found(store_id))
    }

    /// Allocates the region and peer ids for the `split_count` new regions of a split of `region`.
    pub async fn ask_batch_split(&self, region: metapb::Region, split_count: u32) -> Result<Vec<pdpb::SplitId>> {
        let request = pdpb::AskBatchSplitRequest {
            header: self.connection.header(),
            region: Some(region),
            split_count,
            ..Default::default()
        };
        let send = |mut client: Client, request| async move { client.ask_batch_split(request).await };
        Ok(self.connection.call("AskBatchSplit", request, send).await?.ids)
    }

    /// Reports the regions that result from a split, so that clients can find them before their first heartbeats.
    pub async fn report_batch_split(&self, regions: Vec<metapb::Region>) -> Result<()> {
        let request = pdpb::ReportBatchSplitRequest { header: self.connection.header(), regions };
        let send = |mut client: Client, request| async move { client.report_batch_split(request).await };
        self.connection.call("ReportBatchSplit", request, send).await.map(drop)
    }

    /// All schedulers, and their leader.
    pub async fn get_members(&self) -> Result<(Vec<pdpb::Member>, Option<pdpb::Member>)> {
        let request = pdpb::GetMembersRequest { header: self.connection.header() };
        let send = |mut client: Client, request| async move { client.get_members(request).await };
        let response = self.connection.call("GetMembers", request, send).await?;
        Ok((response.members, response.leader))
    }

    /// Adds a scheduler to the group or updates its address, and returns all members. Set `is_new` if its data
    /// directory is empty.
    ///
    /// # Errors
    /// [`Error::Status`] with `FailedPrecondition` if it was removed.
    pub async fn join_schedulers(&self, member: pdpb::Member, is_new: bool) -> Result<Vec<pdpb::Member>> {
        let request = memberpb::JoinRequest { header: self.connection.header(), member: Some(member), is_new };
        let send = |_: Client, request| {
            let mut members = self.connection.members();
            async move { members.join(request).await }
        };
        Ok(self.connection.call("Join", request, send).await?.members)
    }

    /// Removes a scheduler from the group permanently.
    ///
    /// # Errors
    /// [`Error::Status`] with `FailedPrecondition` names the obstacle.
    pub async fn remove_scheduler(&self, member_id: u64) -> Result<()> {
        let request = memberpb::RemoveRequest { header: self.connection.header(), member_id };
        let send = |_: Client, request| {
            let mut members = self.connection.members();
            async move { members.remove(request).await }
        };
        self.connection
            .call_for_goal("Remove", request, send, Box::pin(self.scheduler_removed(member_id)))
            .await
            .map(drop)
    }

    /// The description and status of a region's latest operator.
    ///
    /// # Errors
    /// [`Error::Refused`] if the scheduler has no record of one.
    pub async fn get_operator(&self, region_id: u64) -> Result<(String, pdpb::OperatorStatus)> {
        let request = pdpb::GetOperatorRequest { header: self.connection.header(), region_id };
        let send = |mut client: Client, request| async move { client.get_operator(request).await };
        let response = self.connection.call("GetOperator", request, send).await?;
        Ok((String::from_utf8_lossy(&response.desc).into_owned(), response.status()))
    }

    /// Opens the stream of region heartbeats, and returns its two halves.
    ///
    /// A background task fills in the headers, and reconnects with backoff until all senders or the receiver are
    /// dropped.
    pub fn region_heartbeats(&self) -> (RegionHeartbeatSender, mpsc::Receiver<pdpb::RegionHeartbeatResponse>) {
        region_heartbeats::start(self.connection.clone())
    }

    /// Allocates `count` consecutive timestamps, and returns the greatest. `count` is clamped to 1 to 1,000.
    ///
    /// They are greater than all that were issued before. Concurrent calls are batched into one request.
    pub async fn tso(&self, count: u32) -> Result<pdpb::Timestamp> {
        let after = self.connection.timeout();
        tokio::time::timeout(after, self.timestamps.get(count))
            .await
            .map_err(|_| Error::Timeout { method: "Tso", after })?
    }

    /// The GC safe point, below which stores may delete old versions.
    pub async fn get_gc_safe_point(&self) -> Result<u64> {
        let request = pdpb::GetGcSafePointRequest { header: self.connection.header() };
        let send = |mut client: Client, request| async move { client.get_gc_safe_point(request).await };
        Ok(self.connection.call("GetGCSafePoint", request, send).await?.safe_point)
    }

    /// Advances the GC safe point, and returns its new value, which never decreases. The caller must have resolved the
    /// locks of all transactions that began by `safe_point`.
    ///
    /// The caller manages the safe point from then on: the stores' own collection does not pass it.
    pub async fn update_gc_safe_point(&self, safe_point: u64) -> Result<u64> {
        self.advance_gc_safe_point(safe_point, "").await
    }

    pub(crate) async fn advance_gc_safe_point(&self, safe_point: u64, caller_component: &str) -> Result<u64> {
        let caller_component = caller_component.to_owned();
        let header = self.connection.header().map(|header| pdpb::RequestHeader { caller_component, ..header });
        let request = pdpb::UpdateGcSafePointRequest { header, safe_point };
        let send = |mut client: Client, request| async move { client.update_gc_safe_point(request).await };
        Ok(self.connection.call("UpdateGCSafePoint", request, send).await?.new_safe_point)
    }

    /// Sets a service safe point, which keeps the data at `safe_point` readable for `seconds`.
    ///
    /// Returns the minimum safe point. If that is greater than `safe_point`, the request came too late and has no
    /// effect; [`Maintenance::hold`](client_core::Maintenance::hold) turns that into an error.
    ///
    /// # Errors
    /// [`Error::Refused`] for a timestamp in the future, or a name that is empty or too long.
    pub async fn update_service_safe_point(&self, service: &str, safe_point: u64, seconds: i64) -> Result<u64> {
        let request = pdpb::UpdateServiceGcSafePointRequest {
            header: self.connection.header(),
            service_id: service.to_owned().into(),
            ttl: seconds,
            safe_point,
        };
        let send = |mut client: Client, request| async move { client.update_service_gc_safe_point(request).await };
        Ok(self.connection.call("UpdateServiceGCSafePoint", request, send).await?.min_safe_point)
    }

    /// The GC safe point and the service safe points.
    pub async fn get_gc_state(&self) -> Result<pdpb::GcState> {
        let request = pdpb::GetGcStateRequest { header: self.connection.header(), ..Default::default() };
        let send = |mut client: Client, request| async move { client.get_gc_state(request).await };
        let response = self.connection.call("GetGCState", request, send).await?;
        response.gc_state.ok_or(Error::MissingField { method: "GetGCState", field: "gc_state" })
    }
}

type Client = pdpb::pd_client::PdClient<tonic::transport::Channel>;

fn region_of(response: pdpb::GetRegionResponse) -> Option<pdpb::Region> {
    Some(pdpb::Region {
        region: Some(response.region?),
        leader: response.leader,
        down_peers: response.down_peers,
        pending_peers: response.pending_peers,
        ..Default::default()
    })
}
