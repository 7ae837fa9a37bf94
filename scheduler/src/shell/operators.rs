//! `operatorpb.Operators`: people order changes of regions and stores.

use std::cmp::Reverse;
use std::sync::Arc;

use proto::metapb::Leadership;
use proto::operatorpb::operators_server::Operators;
use proto::operatorpb::*;
use proto::pdpb::OperatorStatus;
use slog::info;
use storage::Engine;
use tonic::{Request, Response, Status};

use super::node::Node;
use crate::ext::merge::Merge;
use crate::state::{Error, Operator, OperatorKind};

type Answer<T> = Result<Response<T>, Status>;

/// Implements the service.
pub(crate) struct OperatorService<E: Engine>(pub(crate) Arc<Node<E>>);

#[tonic::async_trait]
impl<E: Engine> Operators for OperatorService<E> {
    async fn add_operator(&self, request: Request<AddOperatorRequest>) -> Answer<AddOperatorResponse> {
        let request = request.into_inner();
        let now_ms = self.0.now_ms();
        let kind = OperatorKind::from_wire(request.kind(), request.store_id, request.to_store_id);
        self.0.answer(request.header.as_ref(), |cluster| {
            let operator = cluster.add_operator(request.region_id, kind, now_ms)?;
            info!(self.0.logger, "operator started"; "region" => request.region_id, "operator" => %operator.kind);
            self.0.push_step(cluster, request.region_id, now_ms);
            Ok(AddOperatorResponse { description: operator.kind.to_string(), ..Default::default() })
        })
    }

    async fn remove_store(&self, request: Request<RemoveStoreRequest>) -> Answer<RemoveStoreResponse> {
        let RemoveStoreRequest { header, store_id, force, accept_loss } = request.into_inner();
        let now_ms = self.0.now_ms();
        self.0.check_cluster(header.as_ref())?;
        let is_too_early = || self.0.look_up(|cluster| Ok(cluster.is_too_early_to_remove(store_id)));
        if force && !accept_loss && matches!(is_too_early(), Ok(true)) {
            // The client retries. A rejection would advise `--accept-loss`, and the released `Error` cannot grow.
            return Err(Status::unavailable(
                "the scheduler has just become the leader, and awaits the stores' reports",
            ));
        }
        self.0.answer(header.as_ref(), |cluster| {
            let regions = match accept_loss {
                true => cluster.declare_store_lost(store_id, now_ms)?,
                false => cluster.remove_store(store_id, force, now_ms)?,
            } as u64;
            let what = if regions > 0 && !force { "store removal started" } else { "store removed" };
            info!(self.0.logger, "{}", what; "store" => store_id, "replicas" => regions);
            self.0.schedule_round(cluster, now_ms);
            Ok(RemoveStoreResponse { regions, ..Default::default() })
        })
    }

    async fn keep_store(&self, request: Request<KeepStoreRequest>) -> Answer<KeepStoreResponse> {
        let KeepStoreRequest { header, store_id } = request.into_inner();
        self.0.answer(header.as_ref(), |cluster| {
            cluster.cancel_store_removal(store_id)?;
            info!(self.0.logger, "store removal cancelled"; "store" => store_id);
            Ok(KeepStoreResponse::default())
        })
    }

    async fn change_store(&self, request: Request<ChangeStoreRequest>) -> Answer<ChangeStoreResponse> {
        let ChangeStoreRequest { header, store_id, labels, leadership } = request.into_inner();
        let now_ms = self.0.now_ms();
        self.0.answer(header.as_ref(), |cluster| {
            let unknown = |_| Error::invalid("this release does not support the requested leadership mode");
            let leadership = leadership.map(Leadership::try_from).transpose().map_err(unknown)?;
            let store = cluster.change_store(store_id, &labels, leadership)?;
            let labels: Vec<String> = store.labels.iter().map(|it| format!("{}={}", it.key, it.value)).collect();
            info!(self.0.logger, "store changed"; "store" => store_id, "labels" => labels.join(","),
                "leadership" => store.leadership().as_str_name());
            self.0.schedule_round(cluster, now_ms);
            Ok(ChangeStoreResponse { store: Some(store), ..Default::default() })
        })
    }

    async fn list_operators(&self, request: Request<ListOperatorsRequest>) -> Answer<ListOperatorsResponse> {
        let now_ms = self.0.now_ms();
        self.0.answer(request.get_ref().header.as_ref(), |cluster| {
            let info = |(region_id, operator): (u64, &Operator)| OperatorInfo {
                region_id,
                description: operator.kind.to_string(),
                author: operator.author.name().to_owned(),
                reason: operator.why.clone(),
                status: operator.status as i32,
                milliseconds: operator.duration_ms(now_ms),
            };
            let merge_info = |merge: &Merge| OperatorInfo {
                region_id: merge.source_id,
                description: merge.description(),
                author: merge.origin().to_owned(),
                reason: merge.reason().to_owned(),
                status: merge.status as i32,
                milliseconds: merge.duration_ms(now_ms),
            };
            let operators = cluster.operators().map(|entry| (entry.1.ended_ms, info(entry)));
            let mut all: Vec<_> = operators.chain(cluster.merges().map(|it| (it.ended_ms, merge_info(it)))).collect();
            all.sort_by_key(|(ended_ms, info)| (info.status() != OperatorStatus::Running, Reverse(*ended_ms)));
            let operators = all.into_iter().map(|(_, info)| info).collect();
            Ok(ListOperatorsResponse { operators, ..Default::default() })
        })
    }

    async fn get_schedule(&self, request: Request<GetScheduleRequest>) -> Answer<GetScheduleResponse> {
        self.0.answer(request.get_ref().header.as_ref(), |cluster| {
            Ok(GetScheduleResponse { schedule: Some(*cluster.schedule()), ..Default::default() })
        })
    }

    async fn put_schedule(&self, request: Request<PutScheduleRequest>) -> Answer<PutScheduleResponse> {
        let PutScheduleRequest { header, schedule } = request.into_inner();
        self.0.answer(header.as_ref(), |cluster| {
            let schedule = schedule.ok_or_else(|| Error::invalid("the field schedule is missing"))?;
            cluster.put_schedule(schedule)?;
            info!(self.0.logger, "scheduling settings changed";
                "repair" => schedule.repair,
                "balance_leaders" => schedule.balance_leaders,
                "balance_regions" => schedule.balance_regions,
                "max_store_down_seconds" => schedule.max_store_down_seconds,
                "max_concurrent_replica_moves" => schedule.replicas_at_a_time,
                "max_concurrent_leader_transfers" => schedule.leaders_at_a_time,
                "spread_replicas" => schedule.spread_replicas,
                "hot_region_keys" => schedule.hot_region_keys,
                "split_hot_regions" => schedule.split_hot_regions);
            Ok(PutScheduleResponse::default())
        })
    }

    async fn merge_regions(&self, request: Request<MergeRegionsRequest>) -> Answer<AddOperatorResponse> {
        let MergeRegionsRequest { header, source_id, target_id } = request.into_inner();
        let now_ms = self.0.now_ms();
        self.0.answer(header.as_ref(), |cluster| {
            cluster.request_merge(source_id, target_id, now_ms)?;
            let merge = cluster.merges().find(|merge| merge.source_id == source_id);
            let description = merge.map(Merge::description).unwrap_or_default();
            info!(self.0.logger, "operator started"; "region" => source_id, "operator" => &description);
            self.0.push_step(cluster, source_id, now_ms);
            Ok(AddOperatorResponse { description, ..Default::default() })
        })
    }

    async fn get_merge_settings(&self, request: Request<GetScheduleRequest>) -> Answer<GetMergeSettingsResponse> {
        self.0.answer(request.get_ref().header.as_ref(), |cluster| {
            Ok(GetMergeSettingsResponse { settings: Some(cluster.merge_settings()), ..Default::default() })
        })
    }

    async fn put_merge_settings(&self, request: Request<PutMergeSettingsRequest>) -> Answer<PutScheduleResponse> {
        let PutMergeSettingsRequest { header, settings } = request.into_inner();
        self.0.answer(header.as_ref(), |cluster| {
            let settings = settings.ok_or_else(|| Error::invalid("the field settings is missing"))?;
            cluster.put_merge_settings(settings)?;
            info!(self.0.logger, "scheduling settings changed";
                "merge" => settings.enabled,
                "max_merge_region_size" => settings.max_region_mib,
                "max_merge_region_keys" => settings.max_region_keys,
                "split_merge_interval_seconds" => settings.split_merge_interval_seconds);
            Ok(PutScheduleResponse::default())
        })
    }

    async fn explain(&self, request: Request<ExplainRequest>) -> Answer<ExplainResponse> {
        let ExplainRequest { header, region_id, store_id } = request.into_inner();
        // The `status` of earlier releases asks for the cluster's problems in this way.
        if (region_id, store_id) == (0, 0) {
            return self.0.answer_with_health(header.as_ref(), |_, problems| {
                let lines = Vec::from_iter(problems.iter().map(|it| format!("{} {}", it.cause, it.remedy)));
                ExplainResponse { text: lines.join("\n"), ..Default::default() }
            });
        }
        let now_ms = self.0.now_ms();
        self.0.answer(header.as_ref(), |cluster| {
            let text = match store_id {
                0 => cluster.explain_region(region_id, now_ms)?,
                store_id => cluster.explain_store(store_id)?,
            };
            Ok(ExplainResponse { text, ..Default::default() })
        })
    }
}
