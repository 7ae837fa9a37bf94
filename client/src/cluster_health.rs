//! `healthpb.Health`: the stores' health reports, and the cluster's problems.

use proto::healthpb::health_client::HealthClient;
use proto::healthpb::{GetHealthRequest, GetHealthResponse, ReportHealthRequest, ReportHealthResponse, StoreHealth};
use proto::pdpb;

use crate::connection::Answer;
use crate::error::Result;
use crate::scheduler_client::SchedulerClient;

impl Answer for ReportHealthResponse {
    fn header(&self) -> Option<&pdpb::ResponseHeader> {
        self.header.as_ref()
    }
}

impl Answer for GetHealthResponse {
    fn header(&self) -> Option<&pdpb::ResponseHeader> {
        self.header.as_ref()
    }
}

impl SchedulerClient {
    /// Sends a store's health report.
    ///
    /// # Errors
    /// The scheduler is unreachable, does not know the store, or is of an earlier release.
    pub async fn report_health(&self, report: StoreHealth) -> Result<ReportHealthResponse> {
        let request = ReportHealthRequest { header: self.connection.header(), report: Some(report) };
        let send =
            |_, request| async move { HealthClient::new(self.connection.channel()).report_health(request).await };
        self.connection.call("ReportHealth", request, send).await
    }

    /// The cluster's problems, and the state of each store.
    ///
    /// # Errors
    /// The scheduler is unreachable or of an earlier release, or the caller's certificate is limited to keyspaces.
    pub async fn get_health(&self) -> Result<GetHealthResponse> {
        let request = GetHealthRequest { header: self.connection.header() };
        let send = |_, request| async move { HealthClient::new(self.connection.channel()).get_health(request).await };
        self.connection.call("GetHealth", request, send).await
    }
}
