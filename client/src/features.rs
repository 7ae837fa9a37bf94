//! `featurepb.Features`: the cluster's data format, and its setting for exact splits.

use proto::featurepb::features_client::FeaturesClient;
use proto::featurepb::{
    ExactSplits, FeaturesResponse, GetFeaturesRequest, ReportSplitLimitsRequest, ReportStoreRequest,
    SetExactSplitsRequest, SplitLimits, StoreReport,
};
use proto::{format, pdpb};

use crate::connection::Answer;
use crate::error::{Error, Result};
use crate::scheduler_client::SchedulerClient;

impl Answer for FeaturesResponse {
    fn header(&self) -> Option<&pdpb::ResponseHeader> {
        self.header.as_ref()
    }
}

impl SchedulerClient {
    /// Reports a store's format and condition, and returns the cluster's features.
    ///
    /// # Errors
    /// The scheduler is unreachable, or rejects the report.
    pub async fn report_store(&self, report: StoreReport) -> Result<FeaturesResponse> {
        let request = ReportStoreRequest { header: self.connection.header(), report: Some(report) };
        let send =
            |_, request| async move { FeaturesClient::new(self.connection.channel()).report_store(request).await };
        or_first_format(self.connection.call("ReportStore", request, send).await)
    }

    /// Reports the sizes above which a store splits regions.
    ///
    /// # Errors
    /// The scheduler is unreachable, does not know the store, or runs a version without merges.
    pub async fn report_split_limits(&self, store_id: u64, limits: SplitLimits) -> Result<()> {
        let request = ReportSplitLimitsRequest { header: self.connection.header(), store_id, limits: Some(limits) };
        let send = |_, request| async move {
            FeaturesClient::new(self.connection.channel()).report_split_limits(request).await
        };
        self.connection.call("ReportSplitLimits", request, send).await.map(drop)
    }

    /// The features that the cluster has enabled.
    ///
    /// # Errors
    /// The scheduler is unreachable.
    pub async fn get_features(&self) -> Result<FeaturesResponse> {
        let request = GetFeaturesRequest { header: self.connection.header() };
        let send =
            |_, request| async move { FeaturesClient::new(self.connection.channel()).get_features(request).await };
        or_first_format(self.connection.call("GetFeatures", request, send).await)
    }

    /// Sets when regions may be split at raw keys that are not memcomparable encodings.
    ///
    /// # Errors
    /// The scheduler is unreachable, or is of an earlier release.
    pub async fn set_exact_splits(&self, setting: ExactSplits) -> Result<FeaturesResponse> {
        let request = SetExactSplitsRequest { header: self.connection.header(), setting: setting.into() };
        let send =
            |_, request| async move { FeaturesClient::new(self.connection.channel()).set_exact_splits(request).await };
        self.connection.call("SetExactSplits", request, send).await
    }
}

/// A scheduler of an earlier release lacks the service, so its cluster has the first format.
fn or_first_format(response: Result<FeaturesResponse>) -> Result<FeaturesResponse> {
    match response {
        Err(Error::Status { code: tonic::Code::Unimplemented, .. }) => {
            Ok(FeaturesResponse { format: format::FIRST, ..Default::default() })
        }
        other => other,
    }
}
