//! Recognises the success of an administrative request whose response was lost, from the state that it has left.
//!
//! Stateless, so it also works across a scheduler failover. Invariant: each function returns a response only if the
//! request's goal is reached or in progress.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::{Duration, Instant};

use bytes::Bytes;
use proto::keyspacepb::{KeyspaceState, LoadKeyspaceResponse};
use proto::memberpb::RemoveResponse;
use proto::metapb::{Region, StoreState};
use proto::operatorpb::{
    AddOperatorRequest, AddOperatorResponse, KeepStoreResponse, OperatorKind, RemoveStoreResponse,
};
use proto::pdpb::{OperatorStatus, pd_client::PdClient};
use tonic::{Response, Status, transport::Channel};

use crate::BoxFuture;
use crate::connection::{Answer, CALL_TIMEOUT, Connection};
use crate::error::{Error, Result};
use crate::scheduler_client::SchedulerClient;

const REGIONS_PER_PAGE: u32 = 256;
/// The longest wait for work that continues at the scheduler. It outlasts a region's failover.
const GOAL_WAIT: Duration = Duration::from_secs(20);

fn has_peer_on(region: &Region, store_id: u64) -> bool {
    region.peers.iter().any(|peer| peer.store_id == store_id)
}

impl Connection {
    /// Like [`call`](Self::call), for a request that the scheduler rejects once it has taken effect. If a resent request
    /// is rejected, `reached` reads the state, and returns the response if that is the request's goal.
    pub(crate) async fn call_for_goal<Req, Resp, F, Fut>(
        self: &Arc<Self>,
        method: &'static str,
        request: Req,
        send: F,
        reached: BoxFuture<'_, Result<Option<Resp>>>,
    ) -> Result<Resp>
    where
        Req: Clone + Send + Sync,
        Resp: Answer,
        F: Fn(PdClient<Channel>, Req) -> Fut + Send + Sync,
        Fut: Future<Output = std::result::Result<Response<Resp>, Status>> + Send,
    {
        let attempts = AtomicU32::new(0);
        let counted = |leader, request| {
            attempts.fetch_add(1, Ordering::Relaxed);
            send(leader, request)
        };
        let began = Instant::now();
        let rejection = loop {
            match self.call(method, request.clone(), &counted).await {
                // The scheduler has waited already, so this needs no backoff.
                Err(error)
                    if error.is_in_progress() && began.elapsed() + CALL_TIMEOUT < self.timeout().min(GOAL_WAIT) => {}
                Err(error) if !error.is_transport() && attempts.load(Ordering::Relaxed) > 1 => break error,
                result => return result.map_err(Error::in_doubt),
            }
        };
        match reached.await {
            Ok(Some(response)) => Ok(response),
            Err(error) if error.is_transport() => Err(error.in_doubt()),
            Ok(None) | Err(_) => Err(rejection),
        }
    }
}

impl SchedulerClient {
    pub(crate) async fn operator_added(&self, request: &AddOperatorRequest) -> Result<Option<AddOperatorResponse>> {
        let (from, to) = (request.store_id, request.to_store_id);
        let description = match request.kind() {
            OperatorKind::RemovePeer => format!("remove the peer on store {from}"),
            OperatorKind::MovePeer => format!("move the peer on store {from} to store {to}"),
            _ => return Ok(None),
        };
        let Some(region) = self.region_by_id(request.region_id).await? else {
            return Ok(None);
        };
        let is_done =
            !has_peer_on(&region, from) && (request.kind() == OperatorKind::RemovePeer || has_peer_on(&region, to));
        let is_added = is_done || self.has_operator(region.id, &description).await?;
        Ok(is_added.then_some(AddOperatorResponse { header: None, description }))
    }

    /// For a split or a replacement, which the scheduler would run again. `before` is the region before the request.
    pub(crate) async fn operator_ran(
        &self,
        request: &AddOperatorRequest,
        before: &Region,
    ) -> Result<Option<AddOperatorResponse>> {
        // In this order, so that an operator that ends in between shows in the region.
        let (operators, now) = (self.list_operators().await?, self.region_by_id(before.id).await?);
        let Some(now) = now else { return Ok(None) };
        let peer = |region: &Region| region.peers.iter().find(|it| it.store_id == request.store_id).map(|it| it.id);
        let (description, is_done) = match request.kind() {
            OperatorKind::Split => {
                let ends_sooner =
                    !now.end_key.is_empty() && (before.end_key.is_empty() || now.end_key < before.end_key);
                ("split the region".to_owned(), now.start_key > before.start_key || ends_sooner)
            }
            _ => {
                let is_replaced = peer(&now).is_some() && peer(&now) != peer(before);
                (format!("replace the peer on store {}", request.store_id), is_replaced)
            }
        };
        let is_running = operators.iter().any(|it| {
            it.region_id == now.id && it.description == description && it.status() == OperatorStatus::Running
        });
        Ok((is_done || is_running).then_some(AddOperatorResponse { header: Some(Default::default()), description }))
    }

    /// `source` is that region before the request.
    pub(crate) async fn merged(&self, source: Option<Region>, target_id: u64) -> Result<Option<AddOperatorResponse>> {
        let Some(source) = source.filter(|source| source.id != target_id) else { return Ok(None) };
        let description = format!("merge into region {target_id}");
        let owner = self.get_region(&source.start_key).await?.and_then(|known| known.region);
        let is_merged =
            owner.is_some_and(|it| it.id == target_id) || self.has_operator(source.id, &description).await?;
        Ok(is_merged.then_some(AddOperatorResponse { header: None, description }))
    }

    pub(crate) async fn region_by_id(&self, id: u64) -> Result<Option<Region>> {
        Ok(self.get_region_by_id(id).await?.and_then(|known| known.region))
    }

    /// Whether the region's latest operator with this description runs or has succeeded.
    async fn has_operator(&self, region_id: u64, description: &str) -> Result<bool> {
        let operators = self.list_operators().await?;
        let latest = operators.iter().find(|it| it.region_id == region_id && it.description == description);
        Ok(latest.is_some_and(|it| matches!(it.status(), OperatorStatus::Running | OperatorStatus::Success)))
    }

    pub(crate) async fn store_removed(&self, store_id: u64) -> Result<Option<RemoveStoreResponse>> {
        if self.get_store(store_id).await?.state() != StoreState::Tombstone {
            return Ok(None);
        }
        let (mut response, mut start) = (RemoveStoreResponse::default(), Bytes::new());
        loop {
            let page = self.scan_regions(&std::mem::take(&mut start), b"", REGIONS_PER_PAGE).await?;
            for region in page.into_iter().filter_map(|known| known.region) {
                response.regions += u64::from(has_peer_on(&region, store_id));
                start = region.end_key;
            }
            if start.is_empty() {
                return Ok(Some(response));
            }
        }
    }

    pub(crate) async fn store_kept(&self, store_id: u64) -> Result<Option<KeepStoreResponse>> {
        Ok((self.get_store(store_id).await?.state() == StoreState::Up).then(Default::default))
    }

    pub(crate) async fn scheduler_removed(&self, member_id: u64) -> Result<Option<RemoveResponse>> {
        Ok(self.get_members().await?.0.iter().all(|member| member.member_id != member_id).then(Default::default))
    }

    /// It lists the keyspaces, because loading `DEFAULT` would create it.
    pub(crate) async fn keyspace_exists(
        &self,
        name: &str,
        config: BTreeMap<String, String>,
        id: Option<u32>,
    ) -> Result<Option<LoadKeyspaceResponse>> {
        let found = self.keyspaces().await?.into_iter().find(|keyspace| {
            keyspace.name == name
                && id.is_none_or(|id| id == keyspace.id)
                && keyspace.state() == KeyspaceState::Enabled
                && keyspace.config == config
        });
        Ok(found.map(|keyspace| LoadKeyspaceResponse { header: None, keyspace: Some(keyspace) }))
    }
}
