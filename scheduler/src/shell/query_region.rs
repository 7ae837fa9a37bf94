//! `QueryRegion`: a stream of batched region lookups, which PD's Go client uses instead of the three unary calls.
//!
//! Invariants: each request gets one response, in order. A response without an error has one id for each key, because
//! the client indexes these lists without a check. A batch is answered from one state of the region tree.

use std::collections::BTreeMap;

use proto::pdpb::{QueryRegionRequest, QueryRegionResponse, Region, RegionResponse};
use storage::Engine;
use tokio::sync::mpsc;
use tonic::{Response, Status};

use super::node::Node;
use crate::state::{Error, RegionInfo, RegionTree, Result};

/// The largest batch of PD's client. It bounds how long a request holds the state's mutex.
const MAX_LOOKUPS: usize = 10_000;

/// Answers one batch. A rejection is in the header, and leaves the stream open.
pub(super) fn on_query<E: Engine>(
    node: &Node<E>,
    request: QueryRegionRequest,
    _: &mpsc::Sender<std::result::Result<QueryRegionResponse, Status>>,
) -> std::result::Result<QueryRegionResponse, Status> {
    let response = node.answer_lookup(request.header.as_ref(), |cluster| {
        cluster.require_bootstrapped()?;
        look_up(cluster.regions(), &request)
    });
    response.map(Response::into_inner)
}

fn look_up(tree: &RegionTree, request: &QueryRegionRequest) -> Result<QueryRegionResponse> {
    let lookups = request.keys.len() + request.prev_keys.len() + request.ids.len();
    if lookups > MAX_LOOKUPS {
        return Err(Error::invalid(format!(
            "the request has {lookups} lookups, but the limit is {MAX_LOOKUPS}: send smaller batches"
        )));
    }
    let mut regions_by_id = BTreeMap::new();
    let mut add = |region: Option<&RegionInfo>| {
        let Some(region) = region else { return 0 };
        regions_by_id.entry(region.id()).or_insert_with(|| to_response(region));
        region.id()
    };
    let key_id_map = request.keys.iter().map(|key| add(tree.find(key))).collect();
    let prev_key_id_map = request.prev_keys.iter().map(|key| add(tree.find_previous(key))).collect();
    for id in &request.ids {
        add(tree.get(*id));
    }
    Ok(QueryRegionResponse { header: None, key_id_map, prev_key_id_map, regions_by_id })
}

fn to_response(info: &RegionInfo) -> RegionResponse {
    let Region { region, leader, down_peers, pending_peers, .. } = info.to_wire();
    RegionResponse { region, leader, down_peers, pending_peers }
}
