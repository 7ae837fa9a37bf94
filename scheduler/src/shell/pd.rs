//! `pdpb.PD`, method by method. What a call does is decided in [`crate::state`]; here requests are taken apart and answers put
//! together.

use std::sync::Arc;

use proto::metapb::Store;
use proto::pdpb::pd_server::Pd;
use proto::pdpb::*;
use proto::server::ResponseStream;
use slog::{error, info, warn};
use storage::Engine;
use tonic::{Request, Response, Status, Streaming};

use super::ext::gc::redaction::redacted;
use super::ext::scatter::split_and_scatter;
use super::ext::split_at::split_regions_in_time;
use super::http::Load;
use super::lanes::Lane;
use super::node::{Cluster, Node};
use super::query_region;
use super::streams::{self, Answers};
use crate::ext::corruption::Replacement;
use crate::state::{Author, Error, RegionInfo, RegionTree};

/// What official clients are told to find: the version of TiKV whose protocol this is.
pub(crate) const CLUSTER_VERSION: &str = "7.5.0";

type Answer<T> = Result<Response<T>, Status>;

/// Implements the service.
pub(crate) struct PdService<E: Engine>(pub(crate) Arc<Node<E>>);

#[tonic::async_trait]
impl<E: Engine> Pd for PdService<E> {
    type TsoStream = Answers<TsoResponse>;
    type RegionHeartbeatStream = Answers<RegionHeartbeatResponse>;

    async fn get_cluster_info(&self, _: Request<GetClusterInfoRequest>) -> Answer<GetClusterInfoResponse> {
        let service_modes = vec![ServiceMode::PdSvcMode as i32];
        Ok(Response::new(GetClusterInfoResponse { header: self.0.header(None), service_modes, ..Default::default() }))
    }

    /// The one call that every cluster's clients may make, and that every scheduler answers: it is how they learn the cluster's id, and who leads.
    async fn get_members(&self, request: Request<GetMembersRequest>) -> Answer<GetMembersResponse> {
        self.0.note_ping(request.get_ref().header.as_ref());
        self.0.await_leader().await;
        // A scheduler that has just joined would list only itself.
        let provisional = self.0.replica.provisional_members();
        let (members, leader) = self.0.members();
        let members = provisional.unwrap_or(members);
        let header = self.0.header(None);
        Ok(Response::new(GetMembersResponse {
            header,
            members,
            etcd_leader: leader.clone(),
            leader,
            ..Default::default()
        }))
    }

    async fn tso(&self, request: Request<Streaming<TsoRequest>>) -> Answer<Self::TsoStream> {
        Ok(Response::new(streams::serve(self.0.clone(), request.into_inner(), Lane::Timestamps, streams::on_tso)))
    }

    async fn get_min_ts(&self, request: Request<GetMinTsRequest>) -> Answer<GetMinTsResponse> {
        self.0.answer(request.get_ref().header.as_ref(), |cluster| {
            self.0.check_clock_reports(cluster)?;
            Ok(GetMinTsResponse { timestamp: Some(self.0.timestamp(1)?), ..Default::default() })
        })
    }

    async fn get_external_timestamp(
        &self,
        request: Request<GetExternalTimestampRequest>,
    ) -> Answer<GetExternalTimestampResponse> {
        self.0.answer(request.get_ref().header.as_ref(), |cluster| {
            Ok(GetExternalTimestampResponse { header: None, timestamp: cluster.external_timestamp()? })
        })
    }

    async fn set_external_timestamp(
        &self,
        request: Request<SetExternalTimestampRequest>,
    ) -> Answer<SetExternalTimestampResponse> {
        let SetExternalTimestampRequest { header, timestamp } = request.into_inner();
        self.0.answer_deferred(header.as_ref(), |cluster| {
            self.0.check_clock_reports(cluster)?;
            let now = self.0.timestamp(1)?;
            let newest = storage::mvcc::timestamp(now.physical as u64, now.logical as u64);
            cluster.set_external_timestamp(timestamp, newest)?;
            Ok(SetExternalTimestampResponse::default())
        })
    }

    async fn bootstrap(&self, request: Request<BootstrapRequest>) -> Answer<BootstrapResponse> {
        let BootstrapRequest { header, store, region, regions } = request.into_inner();
        self.0.answer(header.as_ref(), |cluster| {
            let store = store.ok_or_else(|| missing("store"))?;
            check_engine(&store)?;
            // TiKV's stores bring one region; ours bring several in a field of their own.
            let regions = if regions.is_empty() { Vec::from_iter(region) } else { regions };
            cluster.bootstrap(&store, regions)?;
            info!(self.0.logger, "cluster bootstrapped"; "regions" => cluster.regions().len());
            Ok(BootstrapResponse::default())
        })
    }

    async fn is_bootstrapped(&self, request: Request<IsBootstrappedRequest>) -> Answer<IsBootstrappedResponse> {
        self.0.answer_lookup(request.get_ref().header.as_ref(), |cluster| {
            Ok(IsBootstrappedResponse { bootstrapped: cluster.is_bootstrapped(), ..Default::default() })
        })
    }

    async fn alloc_id(&self, request: Request<AllocIdRequest>) -> Answer<AllocIdResponse> {
        let AllocIdRequest { header, count } = request.into_inner();
        self.0.answer_deferred(header.as_ref(), |cluster| {
            let id = cluster.alloc_ids(count)?;
            Ok(AllocIdResponse { id, count: count.max(1), ..Default::default() })
        })
    }

    async fn get_store(&self, request: Request<GetStoreRequest>) -> Answer<GetStoreResponse> {
        let GetStoreRequest { header, store_id } = request.into_inner();
        self.0.answer_lookup(header.as_ref(), |cluster| {
            let store = cluster.stores().get(store_id)?;
            Ok(GetStoreResponse { store: Some(store.to_wire()), stats: store.stats.clone(), ..Default::default() })
        })
    }

    async fn put_store(&self, request: Request<PutStoreRequest>) -> Answer<PutStoreResponse> {
        let PutStoreRequest { header, store } = request.into_inner();
        let now_ms = self.0.now_ms();
        self.0.answer(header.as_ref(), |cluster| {
            let store = store.ok_or_else(|| missing("store"))?;
            check_engine(&store)?;
            let is_known = cluster.stores().get(store.id).is_ok_and(|known| known.is_start_of(&store));
            cluster.start_store(&store, now_ms)?;
            if !is_known {
                info!(self.0.logger, "store registered"; "store" => store.id, "address" => &store.address);
            }
            Ok(PutStoreResponse::default())
        })
    }

    async fn get_all_stores(&self, request: Request<GetAllStoresRequest>) -> Answer<GetAllStoresResponse> {
        // Some clients accept only 8 KiB of headers.
        const MAX_DOWN_STORES: usize = 200;
        let GetAllStoresRequest { header, exclude_tombstone_stores } = request.into_inner();
        let mut down_ids = Vec::new();
        let mut response = self.0.answer_lookup(header.as_ref(), |cluster| {
            let down = cluster.stores().iter().filter(|store| store.is_disconnected() && !store.is_tombstone());
            down_ids.extend(down.take(MAX_DOWN_STORES).map(|store| store.meta.id.to_string()));
            let stores = cluster.stores().iter().filter(|store| !exclude_tombstone_stores || !store.is_tombstone());
            Ok(GetAllStoresResponse { stores: stores.map(|store| store.to_wire()).collect(), ..Default::default() })
        })?;
        let down_ids = down_ids.join(",").parse().expect("invariant: digits and commas are valid metadata");
        response.metadata_mut().insert(proto::DOWN_STORES, down_ids);
        Ok(response)
    }

    async fn store_heartbeat(&self, request: Request<StoreHeartbeatRequest>) -> Answer<StoreHeartbeatResponse> {
        let StoreHeartbeatRequest { header, stats } = request.into_inner();
        let now_ms = self.0.now_ms();
        self.0.check_cluster(header.as_ref())?;
        // Not under the state's mutex, because the oracle may be waiting for a commit.
        if let Some(Err(error)) = stats.as_ref().map(|stats| self.0.note_timestamp(stats.newest_timestamp)) {
            return self.0.reply(Err(error));
        }
        self.0.answer(header.as_ref(), |cluster| {
            let stats = stats.ok_or_else(|| missing("stats"))?;
            let store_id = stats.store_id;
            let load = Load::of(&stats, now_ms);
            let state = cluster.store_heartbeat(stats, now_ms)?;
            self.0.on_store_report(cluster);
            self.0.counters.store_heartbeats.inc();
            self.0.history.note(store_id, load);
            self.replace_corrupted(cluster, store_id, now_ms);
            self.0.send_changed_steps(cluster, store_id, now_ms);
            self.0.schedule_round(cluster, now_ms);
            self.split_at_label_bounds(cluster, now_ms);
            let cluster_version = CLUSTER_VERSION.to_owned();
            Ok(StoreHeartbeatResponse { cluster_version, state: state as i32, ..Default::default() })
        })
    }

    async fn region_heartbeat(
        &self,
        request: Request<Streaming<RegionHeartbeatRequest>>,
    ) -> Answer<Self::RegionHeartbeatStream> {
        Ok(Response::new(streams::serve(
            self.0.clone(),
            request.into_inner(),
            Lane::Stores,
            streams::on_region_heartbeat,
        )))
    }

    async fn get_region(&self, request: Request<GetRegionRequest>) -> Answer<GetRegionResponse> {
        let GetRegionRequest { header, region_key, .. } = request.into_inner();
        self.region(header, |regions| regions.find(&region_key))
    }

    async fn get_prev_region(&self, request: Request<GetRegionRequest>) -> Answer<GetRegionResponse> {
        let GetRegionRequest { header, region_key, .. } = request.into_inner();
        self.region(header, |regions| regions.find_previous(&region_key))
    }

    async fn get_region_by_id(&self, request: Request<GetRegionByIdRequest>) -> Answer<GetRegionResponse> {
        let GetRegionByIdRequest { header, region_id, .. } = request.into_inner();
        self.region(header, |regions| regions.get(region_id))
    }

    async fn query_region(
        &self,
        request: Request<Streaming<QueryRegionRequest>>,
    ) -> Answer<ResponseStream<QueryRegionResponse>> {
        let responses = streams::serve(self.0.clone(), request.into_inner(), Lane::Lookups, query_region::on_query);
        Ok(Response::new(Box::pin(responses)))
    }

    async fn scan_regions(&self, request: Request<ScanRegionsRequest>) -> Answer<ScanRegionsResponse> {
        let ScanRegionsRequest { header, start_key, limit, end_key } = request.into_inner();
        self.0.answer_lookup(header.as_ref(), |cluster| {
            cluster.require_bootstrapped()?;
            check_range(&start_key, &end_key)?;
            let found = cluster.regions().scan(&start_key, &end_key).take(limit_of(limit));
            let regions: Vec<Region> = found.map(RegionInfo::to_wire).collect();
            Ok(ScanRegionsResponse {
                // Older clients read the two parallel lists, in which an unknown leader is an empty peer.
                region_metas: regions.iter().filter_map(|region| region.region.clone()).collect(),
                leaders: regions.iter().map(|region| region.leader.unwrap_or_default()).collect(),
                regions,
                ..Default::default()
            })
        })
    }

    async fn batch_scan_regions(&self, request: Request<BatchScanRegionsRequest>) -> Answer<BatchScanRegionsResponse> {
        let request = request.into_inner();
        self.0.answer_lookup(request.header.as_ref(), |cluster| {
            cluster.require_bootstrapped()?;
            let regions = scan_ranges(cluster.regions(), &request)?;
            Ok(BatchScanRegionsResponse { regions, ..Default::default() })
        })
    }

    async fn ask_batch_split(&self, request: Request<AskBatchSplitRequest>) -> Answer<AskBatchSplitResponse> {
        let AskBatchSplitRequest { header, region, split_count, .. } = request.into_inner();
        self.0.answer_deferred(header.as_ref(), |cluster| {
            let ids = cluster.ask_split(&region.ok_or_else(|| missing("region"))?, split_count)?;
            Ok(AskBatchSplitResponse { ids, ..Default::default() })
        })
    }

    async fn report_batch_split(&self, request: Request<ReportBatchSplitRequest>) -> Answer<ReportBatchSplitResponse> {
        let ReportBatchSplitRequest { header, regions } = request.into_inner();
        self.0.answer(header.as_ref(), |cluster| {
            cluster.report_split(regions.clone())?;
            // Read after the wait for the turn: the history takes an old time for a clock that was set back.
            let now_ms = self.0.now_ms();
            self.0.counters.splits.inc_by(self.0.load.lock().add_split(&regions, now_ms));
            Ok(ReportBatchSplitResponse::default())
        })
    }

    async fn get_cluster_config(&self, request: Request<GetClusterConfigRequest>) -> Answer<GetClusterConfigResponse> {
        self.0.answer(request.get_ref().header.as_ref(), |cluster| {
            Ok(GetClusterConfigResponse { cluster: Some(cluster.config()), ..Default::default() })
        })
    }

    async fn put_cluster_config(&self, request: Request<PutClusterConfigRequest>) -> Answer<PutClusterConfigResponse> {
        let PutClusterConfigRequest { header, cluster: config } = request.into_inner();
        self.0.answer(header.as_ref(), |cluster| {
            cluster.put_config(config.ok_or_else(|| missing("cluster"))?)?;
            info!(self.0.logger, "setting changed"; "max-replicas" => cluster.config().max_peer_count);
            Ok(PutClusterConfigResponse::default())
        })
    }

    async fn get_gc_safe_point(&self, request: Request<GetGcSafePointRequest>) -> Answer<GetGcSafePointResponse> {
        self.0.get_gc_safe_point(request.into_inner())
    }

    async fn update_gc_safe_point(
        &self,
        request: Request<UpdateGcSafePointRequest>,
    ) -> Answer<UpdateGcSafePointResponse> {
        self.0.update_gc_safe_point(request.into_inner())
    }

    async fn update_gc_safe_point_v2(
        &self,
        request: Request<UpdateGcSafePointV2Request>,
    ) -> Answer<UpdateGcSafePointV2Response> {
        self.0.update_gc_safe_point_v2(request.into_inner())
    }

    async fn update_service_gc_safe_point(
        &self,
        request: Request<UpdateServiceGcSafePointRequest>,
    ) -> Answer<UpdateServiceGcSafePointResponse> {
        self.0.update_service_gc_safe_point(request.into_inner())
    }

    async fn update_service_safe_point_v2(
        &self,
        request: Request<UpdateServiceSafePointV2Request>,
    ) -> Answer<UpdateServiceSafePointV2Response> {
        redacted(request, |request| self.0.update_service_safe_point_v2(request))
    }

    async fn advance_txn_safe_point(
        &self,
        request: Request<AdvanceTxnSafePointRequest>,
    ) -> Answer<AdvanceTxnSafePointResponse> {
        redacted(request, |request| self.0.advance_txn_safe_point(request))
    }

    async fn advance_gc_safe_point(
        &self,
        request: Request<AdvanceGcSafePointRequest>,
    ) -> Answer<AdvanceGcSafePointResponse> {
        self.0.advance_gc_safe_point(request.into_inner())
    }

    async fn set_gc_barrier(&self, request: Request<SetGcBarrierRequest>) -> Answer<SetGcBarrierResponse> {
        self.0.set_gc_barrier(request.into_inner())
    }

    async fn delete_gc_barrier(&self, request: Request<DeleteGcBarrierRequest>) -> Answer<DeleteGcBarrierResponse> {
        self.0.delete_gc_barrier(request.into_inner())
    }

    async fn set_global_gc_barrier(
        &self,
        request: Request<SetGlobalGcBarrierRequest>,
    ) -> Answer<SetGlobalGcBarrierResponse> {
        self.0.set_global_gc_barrier(request.into_inner())
    }

    async fn delete_global_gc_barrier(
        &self,
        request: Request<DeleteGlobalGcBarrierRequest>,
    ) -> Answer<DeleteGlobalGcBarrierResponse> {
        self.0.delete_global_gc_barrier(request.into_inner())
    }

    async fn get_gc_state(&self, request: Request<GetGcStateRequest>) -> Answer<GetGcStateResponse> {
        redacted(request, |request| self.0.get_gc_state(request))
    }

    async fn get_all_keyspaces_gc_states(
        &self,
        request: Request<GetAllKeyspacesGcStatesRequest>,
    ) -> Answer<GetAllKeyspacesGcStatesResponse> {
        self.0.get_all_keyspaces_gc_states(request.into_inner())
    }

    async fn scatter_region(&self, request: Request<ScatterRegionRequest>) -> Answer<ScatterRegionResponse> {
        let ScatterRegionRequest { header, region_id, region, group, regions_id, .. } = request.into_inner();
        let region_id = region.filter(|_| region_id == 0).map_or(region_id, |region| region.id);
        let now_ms = self.0.now_ms();
        self.0.answer(header.as_ref(), |cluster| {
            let regions = if regions_id.is_empty() { vec![region_id] } else { regions_id };
            let failed_regions_id = cluster.scatter(&group, &regions, now_ms)?;
            if failed_regions_id == [region_id] {
                return Err(Error::UnknownRegion { region_id });
            }
            self.0.schedule_round(cluster, now_ms);
            let known = regions.len() - failed_regions_id.len();
            let finished_percentage = (100 * known / regions.len()) as u64;
            Ok(ScatterRegionResponse { finished_percentage, failed_regions_id, ..Default::default() })
        })
    }

    async fn get_operator(&self, request: Request<GetOperatorRequest>) -> Answer<GetOperatorResponse> {
        let GetOperatorRequest { header, region_id } = request.into_inner();
        self.0.answer(header.as_ref(), |cluster| {
            let scatter = Author::Scatter.name();
            let (desc, status, kind) = match (cluster.latest_merge(region_id), cluster.operator(region_id)) {
                // Clients wait until this is over, however many operators it takes.
                _ if cluster.is_scattering(region_id) => (scatter.to_owned(), OperatorStatus::Running, scatter),
                (Some(merge), _) => (merge.description(), merge.status, merge.origin()),
                (_, Some(operator)) if operator.author == Author::Scatter => {
                    (scatter.to_owned(), operator.status, scatter)
                }
                (_, Some(operator)) => (operator.kind.to_string(), operator.status, operator.author.name()),
                (None, None) => return Err(Error::NoOperator { region_id }),
            };
            let (desc, kind) = (desc.into(), kind.into());
            Ok(GetOperatorResponse { region_id, desc, status: status as i32, kind, ..Default::default() })
        })
    }

    async fn split_regions(&self, request: Request<SplitRegionsRequest>) -> Answer<SplitRegionsResponse> {
        split_regions_in_time(self.0.clone(), request).await
    }

    async fn split_and_scatter_regions(
        &self,
        request: Request<SplitAndScatterRegionsRequest>,
    ) -> Answer<SplitAndScatterRegionsResponse> {
        split_and_scatter(self.0.clone(), request.into_inner()).await
    }
}

impl<E: Engine> PdService<E> {
    /// Sees to the damaged replicas of a store that has just reported. What cannot be done now is tried again with the next report.
    fn replace_corrupted(&self, cluster: &mut Cluster<E>, store_id: u64, now_ms: u64) {
        let replacements = match cluster.replace_corrupted(store_id, now_ms) {
            Ok(replacements) => replacements,
            Err(error) => {
                return warn!(self.0.logger, "cannot replace corrupted replicas yet";
                    "store" => store_id, "error" => %error);
            }
        };
        for Replacement { region_id, ordered } in replacements {
            let Some(kind) = ordered else {
                error!(self.0.logger, "cannot replace a corrupted replica: too few other replicas are healthy";
                    "region" => region_id, "store" => store_id);
                continue;
            };
            warn!(self.0.logger, "replacing a corrupted replica";
                "region" => region_id, "store" => store_id, "operator" => %kind);
            self.0.push_step(cluster, region_id, now_ms);
        }
    }

    /// Orders the splits that region label rules need. It runs after placement, so that a repair goes first.
    fn split_at_label_bounds(&self, cluster: &mut Cluster<E>, now_ms: u64) {
        match cluster.split_at_label_bounds(now_ms) {
            Ok(regions) => regions.into_iter().for_each(|id| self.0.push_step(cluster, id, now_ms)),
            Err(error) => warn!(self.0.logger, "cannot split at the bounds of region label rules"; "error" => %error),
        }
    }

    /// A lookup of one region; a region that is not known is an answer without one.
    fn region(
        &self,
        header: Option<RequestHeader>,
        find: impl FnOnce(&RegionTree) -> Option<&RegionInfo>,
    ) -> Answer<GetRegionResponse> {
        self.0.answer_lookup(header.as_ref(), |cluster| {
            cluster.require_bootstrapped()?;
            let region = find(cluster.regions()).map(RegionInfo::to_wire).unwrap_or_default();
            Ok(GetRegionResponse {
                region: region.region,
                leader: region.leader,
                down_peers: region.down_peers,
                pending_peers: region.pending_peers,
                ..Default::default()
            })
        })
    }
}

/// The regions of several ranges in order, each once, `limit` of them at most.
fn scan_ranges(tree: &RegionTree, request: &BatchScanRegionsRequest) -> Result<Vec<Region>, Error> {
    if request.ranges.windows(2).any(|pair| pair[1].start_key < pair[0].end_key) {
        return Err(Error::invalid("the ranges overlap or are out of order: sort and merge them"));
    }
    let limit = limit_of(request.limit);
    let mut regions: Vec<Region> = Vec::new();
    let mut last_id = 0;
    for range in &request.ranges {
        check_range(&range.start_key, &range.end_key)?;
        let mut covered_to = range.start_key.clone();
        let mut reached_end = false;
        for region in tree.scan(&range.start_key, &range.end_key) {
            if regions.len() >= limit {
                return Ok(regions);
            }
            if request.contain_all_key_range && region.meta.start_key > covered_to {
                return Err(hole(&covered_to));
            }
            covered_to = region.meta.end_key.clone();
            // Neighbouring ranges often share a region.
            if region.id() != last_id {
                last_id = region.id();
                regions.push(region.to_wire());
            }
            reached_end = covered_to.is_empty();
        }
        let covered = reached_end || (!range.end_key.is_empty() && covered_to >= range.end_key);
        if request.contain_all_key_range && !covered {
            return Err(hole(&covered_to));
        }
    }
    Ok(regions)
}

/// TiFlash holds learners only, and the scheduler would give it voters. PD without placement rules refuses it too.
fn check_engine(store: &Store) -> Result<(), Error> {
    match store.labels.iter().find(|label| label.key == "engine" && label.value.starts_with("tiflash")) {
        Some(label) => Err(Error::invalid(format!(
            "a store with the label engine={} is not supported: there are no placement rules",
            label.value
        ))),
        None => Ok(()),
    }
}

fn hole(at: &[u8]) -> Error {
    Error::RangeNotCovered { reason: format!("no region is known for key \"{}\"", at.escape_ascii()) }
}

fn check_range(start: &[u8], end: &[u8]) -> Result<(), Error> {
    if !end.is_empty() && start > end {
        let reason = format!(
            "reversed range: start key \"{}\" is greater than end key \"{}\"",
            start.escape_ascii(),
            end.escape_ascii()
        );
        return Err(Error::InvalidRequest { reason });
    }
    Ok(())
}

/// 0 and less mean all.
fn limit_of(limit: i32) -> usize {
    usize::try_from(limit).ok().filter(|limit| *limit > 0).unwrap_or(usize::MAX)
}

fn missing(field: &str) -> Error {
    Error::InvalidRequest { reason: format!("the field {field} is missing") }
}
