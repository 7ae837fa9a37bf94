//! `SplitAndScatterRegions`: `SplitRegions`, and then `ScatterRegion` for the regions that start at the keys.

use std::sync::Arc;

use proto::pdpb::{ResponseHeader, SplitAndScatterRegionsRequest, SplitAndScatterRegionsResponse, SplitRegionsRequest};
use storage::Engine;
use tonic::{Response, Status};

use super::split_at::split_regions;
use crate::shell::node::Node;

pub(crate) async fn split_and_scatter<E: Engine>(
    node: Arc<Node<E>>,
    request: SplitAndScatterRegionsRequest,
) -> Result<Response<SplitAndScatterRegionsResponse>, Status> {
    let SplitAndScatterRegionsRequest { header, split_keys, group, retry_limit } = request;
    let is_rejected = |header: &Option<ResponseHeader>| header.iter().any(|it| it.error.is_some());
    // Scattering nothing checks the group's name, so that a rejected request splits nothing.
    let checked: Response<SplitAndScatterRegionsResponse> = node.answer(header.as_ref(), |cluster| {
        cluster.scatter(&group, &[], node.now_ms())?;
        Ok(SplitAndScatterRegionsResponse::default())
    })?;
    if is_rejected(&checked.get_ref().header) {
        return Ok(checked);
    }
    let split = SplitRegionsRequest { header: header.clone(), split_keys, retry_limit };
    let split = split_regions(node.clone(), split).await?.into_inner();
    if is_rejected(&split.header) {
        return Ok(Response::new(SplitAndScatterRegionsResponse { header: split.header, ..Default::default() }));
    }
    let now_ms = node.now_ms();
    node.answer(header.as_ref(), |cluster| {
        let regions = split.regions_id.len();
        let started = regions - cluster.scatter(&group, &split.regions_id, now_ms)?.len();
        node.schedule_round(cluster, now_ms);
        Ok(SplitAndScatterRegionsResponse {
            header: None,
            split_finished_percentage: split.finished_percentage,
            scatter_finished_percentage: (100 * started).checked_div(regions).unwrap_or(100) as u64,
            regions_id: split.regions_id,
        })
    })
}
