//! `healthpb.Health`: the stores' health reports, and the cluster's problems.

use proto::healthpb::health_client::HealthClient;
use proto::healthpb::{
    GetHealthRequest, GetHealthResponse, Problem, ReportHealthRequest, ReportHealthResponse, StoreHealth,
};
use proto::pdpb;
use tokio::task::JoinSet;
use tokio::time::timeout;

use crate::connection::{Answer, CALL_TIMEOUT};
use crate::discovery::{Endpoints, connect};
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

impl Endpoints {
    /// The faults that the schedulers know of each other, such as full disks. Call it if no leader can be found.
    /// Schedulers that do not respond are skipped.
    pub async fn scheduler_problems(self) -> Vec<Problem> {
        let Ok(endpoints) = self.normalised() else { return Vec::new() };
        let mut calls = JoinSet::new();
        for address in &endpoints.addresses {
            let (endpoints, address) = (endpoints.clone(), address.clone());
            let limit = endpoints.timeout().min(CALL_TIMEOUT);
            calls.spawn(timeout(limit, async move {
                let mut client = HealthClient::new(connect(&endpoints, &address).await.ok()?);
                Some(client.get_health(GetHealthRequest::default()).await.ok()?.into_inner().problems)
            }));
        }
        let lists = calls.join_all().await.into_iter().filter_map(|list| list.ok().flatten());
        let mut problems = Vec::from_iter(lists.flatten().filter(|problem| !problem.scheduler.is_empty()));
        problems.sort_by(|a, b| a.cause.cmp(&b.cause));
        problems.dedup();
        problems
    }
}
