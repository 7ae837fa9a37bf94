//! Raw RPCs to the scheduler and the stores through the generated clients, for what the official client cannot ask.
//!
//! [`store_client`] and [`scheduler_client`] use a [`strict_bound`]. The other functions are probes: they give up sooner,
//! because the process may be stopped or cut off, so call them through [`retry`](crate::wait::retry).

use std::time::Duration;

use bytes::Bytes;
use proto::kvrpcpb::{self, Context};
use proto::pdpb::pd_client::PdClient;
use proto::tikvpb::tikv_client::TikvClient;
use proto::{metapb, pdpb};
use tonic::transport::{Channel, Endpoint};

use crate::limits::strict_bound;

const PROBE_TIMEOUT: Duration = Duration::from_secs(5);
/// More than the largest message that a test sends or receives.
const MESSAGE_LIMIT: usize = 64 << 20;
/// Regions that the scheduler is asked for at a time.
const PAGE: i32 = 10_000;

/// Where a key lives: its region, the leader, and the leader's address.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Located {
    pub region: metapb::Region,
    pub leader: metapb::Peer,
    /// `host:port` of the leader's store.
    pub address: String,
}

impl Located {
    pub fn new(region: metapb::Region, leader: metapb::Peer, address: String) -> Self {
        Self { region, leader, address }
    }

    /// The request context that a well-behaved client would send.
    pub fn context(&self) -> Context {
        Context {
            region_id: self.region.id,
            region_epoch: self.region.region_epoch,
            peer: Some(self.leader),
            ..Context::default()
        }
    }
}

async fn connect(addr: &str, timeout: Duration) -> Result<Channel, String> {
    let endpoint = Endpoint::from_shared(format!("http://{addr}")).map_err(|error| error.to_string())?;
    let endpoint = endpoint.connect_timeout(timeout).timeout(timeout).tcp_nodelay(true);
    proto::client::connect(endpoint).await.map_err(|error| format!("connect to {addr}: {error}"))
}

/// A client of a store's key-value service.
pub type StoreClient = TikvClient<Channel>;

/// Connects one.
pub async fn store_client(addr: &str) -> Result<StoreClient, String> {
    let client = TikvClient::new(connect(addr, strict_bound(5)).await?);
    Ok(client.max_decoding_message_size(MESSAGE_LIMIT).max_encoding_message_size(MESSAGE_LIMIT))
}

/// A client of the scheduler.
pub async fn scheduler_client(addr: &str) -> Result<PdClient<Channel>, String> {
    Ok(PdClient::new(connect(addr, strict_bound(5)).await?))
}

async fn store_probe(addr: &str) -> Result<StoreClient, String> {
    Ok(TikvClient::new(connect(addr, PROBE_TIMEOUT).await?).max_decoding_message_size(MESSAGE_LIMIT))
}

async fn scheduler_probe(addr: &str) -> Result<PdClient<Channel>, String> {
    Ok(PdClient::new(connect(addr, PROBE_TIMEOUT).await?))
}

/// The id of the scheduler's cluster.
pub async fn cluster_id(addr: &str) -> Result<u64, String> {
    let mut client = scheduler_probe(addr).await?;
    let answer = client.get_members(pdpb::GetMembersRequest::default()).await.map_err(|status| status.to_string())?;
    answer.into_inner().header.map(|header| header.cluster_id).ok_or_else(|| "an answer without a header".to_owned())
}

/// The scheduler that leads. A single one does.
pub async fn leading(addrs: Vec<String>) -> Result<String, String> {
    if let [addr] = &addrs[..] {
        return Ok(addr.clone());
    }
    for addr in &addrs {
        let Ok(mut client) = scheduler_probe(addr).await else { continue };
        let answer = client.get_members(pdpb::GetMembersRequest::default()).await;
        let leader = answer.ok().and_then(|answer| answer.into_inner().leader);
        let urls = leader.map(|leader| leader.client_urls).unwrap_or_default();
        if let Some(addr) = addrs.iter().find(|addr| urls.iter().any(|url| url.ends_with(*addr))) {
            return Ok(addr.clone());
        }
    }
    Err(format!("none of {addrs:?} names a leader"))
}

/// The header that the scheduler wants on everything but GetMembers.
pub fn header(cluster_id: u64) -> Option<pdpb::RequestHeader> {
    Some(pdpb::RequestHeader { cluster_id, ..Default::default() })
}

/// All regions, in key order, with the leaders that the scheduler knows.
pub async fn scan_regions(addr: &str) -> Result<Vec<(metapb::Region, Option<metapb::Peer>)>, String> {
    let header = header(cluster_id(addr).await?);
    let (mut scheduler, mut start_key, mut all) = (scheduler_probe(addr).await?, Bytes::new(), Vec::new());
    loop {
        let request = pdpb::ScanRegionsRequest { header: header.clone(), start_key, limit: PAGE, ..Default::default() };
        let page = scheduler.scan_regions(request).await.map_err(|status| status.to_string())?.into_inner().regions;
        let is_full = page.len() == PAGE as usize;
        all.extend(page.into_iter().filter_map(|entry| Some((entry.region?, entry.leader))));
        start_key = all.last().map(|(region, _)| region.end_key.clone()).unwrap_or_default();
        if !is_full || start_key.is_empty() {
            return Ok(all);
        }
    }
}

/// Has regions begin at these bounds. `Ok` when all of them do.
pub async fn split_regions(addr: &str, bounds: &[Vec<u8>]) -> Result<(), String> {
    let header = header(cluster_id(addr).await?);
    let split_keys = bounds.iter().map(|bound| Bytes::copy_from_slice(bound)).collect();
    let request = pdpb::SplitRegionsRequest { header, split_keys, ..Default::default() };
    let answer = scheduler_probe(addr).await?.split_regions(request).await.map_err(|status| status.to_string())?;
    match answer.into_inner() {
        answer if answer.finished_percentage == 100 => Ok(()),
        answer => Err(format!("{} % are done, {:?}", answer.finished_percentage, answer.header)),
    }
}

/// The region of `key` and its leader.
pub async fn locate(addr: &str, key: &[u8]) -> Result<Located, String> {
    let cluster_id = cluster_id(addr).await?;
    let mut client = scheduler_probe(addr).await?;
    let request = pdpb::GetRegionRequest {
        header: header(cluster_id),
        region_key: Bytes::copy_from_slice(key),
        ..Default::default()
    };
    let answer = client.get_region(request).await.map_err(|status| status.to_string())?.into_inner();
    let region = answer.region.ok_or("the scheduler knows no region for the key")?;
    let leader = answer.leader.filter(|leader| leader.store_id != 0).ok_or("the region has no leader")?;
    let request = pdpb::GetStoreRequest { header: header(cluster_id), store_id: leader.store_id };
    let answer = client.get_store(request).await.map_err(|status| status.to_string())?.into_inner();
    let store = answer.store.ok_or_else(|| format!("the scheduler does not know store {}", leader.store_id))?;
    Ok(Located { region, leader, address: store.address })
}

/// Every peer of the region of `key`: the address of its store, and the context of a client that takes it for the leader.
pub async fn peers_of(addr: &str, key: &[u8]) -> Result<Vec<(String, Context)>, String> {
    let located = locate(addr, key).await?;
    let header = header(cluster_id(addr).await?);
    let mut client = scheduler_probe(addr).await?;
    let mut peers = Vec::new();
    for peer in &located.region.peers {
        let request = pdpb::GetStoreRequest { header: header.clone(), store_id: peer.store_id };
        let answer = client.get_store(request).await.map_err(|status| status.to_string())?.into_inner();
        let address =
            answer.store.ok_or_else(|| format!("the scheduler does not know store {}", peer.store_id))?.address;
        peers.push((address, Context { peer: Some(*peer), ..located.context() }));
    }
    Ok(peers)
}

/// Writes through whichever of these peers leads, without asking the scheduler.
pub async fn put_at_any(peers: &[(String, Context)], key: &[u8], value: &[u8]) -> Result<(), String> {
    let mut refusals = Vec::new();
    for (address, context) in peers {
        let request = kvrpcpb::RawPutRequest {
            context: Some(context.clone()),
            key: Bytes::copy_from_slice(key),
            value: Bytes::copy_from_slice(value),
            ..Default::default()
        };
        let answer = match store_probe(address).await {
            Ok(mut client) => client.raw_put(request).await.map_err(|status| status.to_string()),
            Err(error) => Err(error),
        };
        match answer.map(tonic::Response::into_inner) {
            Ok(answer) if answer.region_error.is_none() && answer.error.is_empty() => return Ok(()),
            Ok(answer) => refusals.push(format!("{address}: {:?} {}", answer.region_error, answer.error)),
            Err(error) => refusals.push(error),
        }
    }
    Err(refusals.join("; "))
}

/// `Ok` when the regions cover the key space without a gap, with `peers` peers each, and every leader answers a read.
pub async fn all_regions_serve(addr: &str, peers: usize) -> Result<(), String> {
    let regions = scan_regions(addr).await?;
    let mut next = Bytes::new();
    for (position, (region, leader)) in regions.iter().enumerate() {
        if region.start_key != next || (position > 0 && next.is_empty()) {
            return Err(format!("region {} starts at {:?}, expected {next:?}", region.id, region.start_key));
        }
        if region.peers.len() < peers || leader.is_none() {
            return Err(format!("region {}: {} peers, leader {leader:?}", region.id, region.peers.len()));
        }
        next = region.end_key.clone();
    }
    if regions.is_empty() || !next.is_empty() {
        return Err(format!("{} regions, the last ends at {next:?}", regions.len()));
    }
    for (region, _) in &regions {
        read_from_leader(addr, &region.start_key).await?;
    }
    Ok(())
}

async fn read_from_leader(addr: &str, start_key: &[u8]) -> Result<(), String> {
    let key = Bytes::copy_from_slice(start_key);
    let located = locate(addr, &key).await?;
    let request = kvrpcpb::RawGetRequest { context: Some(located.context()), key, ..Default::default() };
    let mut client = store_probe(&located.address).await?;
    let answer = client.raw_get(request).await.map_err(|status| status.to_string())?.into_inner();
    match answer.region_error {
        Some(error) => Err(format!("region {}: {error:?}", located.region.id)),
        None if answer.error.is_empty() => Ok(()),
        None => Err(format!("region {}: {}", located.region.id, answer.error)),
    }
}
