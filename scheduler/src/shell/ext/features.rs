//! `featurepb.Features`: stores report their format, and learn which features the cluster has enabled.

use std::sync::Arc;

use proto::featurepb::features_server::Features;
use proto::featurepb::{
    ExactSplits, FeaturesResponse, GetFeaturesRequest, ReportSplitLimitsRequest, ReportStoreRequest,
    SetExactSplitsRequest,
};
use slog::info;
use storage::Engine;
use tonic::{Request, Response, Status};

use crate::shell::node::Node;

type Answer = Result<Response<FeaturesResponse>, Status>;

/// Implements the service.
pub(crate) struct FeatureService<E: Engine>(pub(crate) Arc<Node<E>>);

#[tonic::async_trait]
impl<E: Engine> Features for FeatureService<E> {
    async fn report_store(&self, request: Request<ReportStoreRequest>) -> Answer {
        let ReportStoreRequest { header, report } = request.into_inner();
        self.0.answer(header.as_ref(), |cluster| {
            let before = cluster.cluster_format();
            cluster.report_store(report.unwrap_or_default())?;
            if cluster.cluster_format() != before {
                info!(self.0.logger, "cluster format raised"; "format" => cluster.cluster_format());
            }
            cluster.features(self.0.now_ms())
        })
    }

    async fn report_split_limits(&self, request: Request<ReportSplitLimitsRequest>) -> Answer {
        let ReportSplitLimitsRequest { header, store_id, limits } = request.into_inner();
        self.0.answer(header.as_ref(), |cluster| {
            cluster.report_split_limits(store_id, limits.unwrap_or_default())?;
            cluster.features(self.0.now_ms())
        })
    }

    async fn get_features(&self, request: Request<GetFeaturesRequest>) -> Answer {
        self.0.answer_lookup(request.get_ref().header.as_ref(), |cluster| cluster.features(self.0.now_ms()))
    }

    async fn set_exact_splits(&self, request: Request<SetExactSplitsRequest>) -> Answer {
        let SetExactSplitsRequest { header, setting } = request.into_inner();
        let setting = ExactSplits::try_from(setting).map_err(|error| Status::invalid_argument(error.to_string()))?;
        self.0.answer(header.as_ref(), |cluster| {
            cluster.set_exact_splits(setting)?;
            info!(self.0.logger, "setting changed"; "exact-raw-splits" => setting.as_str_name());
            cluster.features(self.0.now_ms())
        })
    }
}
