//! Whether a store that has failed is back, by gRPC's standard health check.
//!
//! A store that is frozen or cut off accepts or swallows a connection and says nothing. A call that went there would wait for seconds, and a write would
//! not know what became of it. So the check waits in their place, and calls go elsewhere until it has passed.
//!
//! Owner: shared by the calls for a store; the task of its stream checks.

use std::time::Duration;

use tokio::sync::SetOnce;
use tokio::time::{Instant, timeout_at};
use tonic::Code;
use tonic_health::pb::HealthCheckRequest;
use tonic_health::pb::health_check_response::ServingStatus;
use tonic_health::pb::health_client::HealthClient;

use crate::store_links::{Route, StoreChannel};

/// So long after the start of a check calls wait for it: a store that is back, and near, has answered by then. One that is far costs a retry.
const GRACE: Duration = Duration::from_millis(100);
/// A check that has no answer by then has failed, and the next call begins another one.
const PATIENCE: Duration = Duration::from_secs(5);

/// One check of one store.
pub(crate) struct Health {
    verdict: SetOnce<Result<(), String>>,
    end_of_grace: Instant,
}

impl Health {
    /// A check that begins now.
    pub(crate) fn unknown() -> Self {
        Self { verdict: SetOnce::new(), end_of_grace: Instant::now() + GRACE }
    }

    /// The connection, if the store says on it that it serves.
    pub(crate) async fn check(
        &self,
        connected: Result<StoreChannel, String>,
        route: &Route,
    ) -> Result<StoreChannel, String> {
        let checked = async { ask(connected?, route).await }.await;
        // The first verdict stands.
        let _ = self.verdict.set(checked.clone().map(drop));
        checked
    }

    /// Waits for the end of the check.
    pub(crate) async fn ended(&self) {
        self.verdict.wait().await;
    }

    pub(crate) fn has_passed(&self) -> bool {
        self.verdict.get().is_some_and(Result::is_ok)
    }

    /// Why the store should not be asked, if so.
    pub(crate) async fn verdict(&self) -> Result<(), String> {
        let verdict = timeout_at(self.end_of_grace, self.verdict.wait()).await;
        verdict.map_err(|_| "the store failed and has not passed a health check since".to_owned())?.clone()
    }
}

async fn ask(channel: StoreChannel, route: &Route) -> Result<StoreChannel, String> {
    let mut client = HealthClient::new(channel.clone());
    let is_forwarded = route.is_forwarded();
    let answer = route.path().timeout(PATIENCE, client.check(HealthCheckRequest::default())).await;
    match answer.ok_or_else(|| "the health check timed out".to_owned())? {
        Ok(answer) if is_forwarded && !answer.metadata().contains_key(proto::WAS_FORWARDED) => {
            Err("the proxy store does not forward requests".to_owned())
        }
        Ok(answer) if answer.get_ref().status() == ServingStatus::Serving => Ok(channel),
        Ok(_) => Err("the store reports that it is not serving".to_owned()),
        // Who has no health service has answered all the same.
        Err(status) if status.code() == Code::Unimplemented && !is_forwarded => Ok(channel),
        Err(status) => Err(format!("health check: {}", status.message())),
    }
}

#[cfg(test)]
mod tests {
    use tokio::net::TcpListener;
    use tokio_stream::wrappers::TcpListenerStream;
    use tonic::transport::{Endpoint, Server};

    use super::*;
    use crate::store_stream::StoreStream;

    async fn listen() -> (TcpListener, Endpoint) {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let endpoint = Endpoint::from_shared(format!("http://{}", listener.local_addr().unwrap())).unwrap();
        (listener, endpoint)
    }

    #[tokio::test]
    async fn no_call_leaves_for_a_store_that_has_failed_and_says_nothing() {
        let (_frozen, endpoint) = listen().await;
        assert!(StoreStream::open(Route::direct(endpoint.clone()), false).health().await.is_ok());
        let refused = StoreStream::open(Route::direct(endpoint), true).health().await.unwrap_err();
        assert!(refused.is_unsent && refused.reason.contains("health check"), "{refused:?}");
    }

    #[tokio::test]
    async fn a_store_is_back_when_it_says_that_it_serves() {
        let (listener, endpoint) = listen().await;
        let (reporter, service) = tonic_health::server::health_reporter();
        tokio::spawn(Server::builder().serve_with_incoming(service, TcpListenerStream::new(listener)));
        for (status, is_back) in
            [(tonic_health::ServingStatus::NotServing, false), (tonic_health::ServingStatus::Serving, true)]
        {
            reporter.set_service_status("", status).await;
            let health = Health::unknown();
            let route = Route::direct(endpoint.clone());
            let checked = health.check(route.connect().await, &route).await;
            assert_eq!((checked.is_ok(), health.verdict().await.is_ok()), (is_back, is_back));
        }
    }

    #[tokio::test]
    async fn a_store_that_responds_in_place_of_the_target_is_no_route_to_it() {
        let (listener, endpoint) = listen().await;
        let (_reporter, service) = tonic_health::server::health_reporter();
        tokio::spawn(Server::builder().serve_with_incoming(service, TcpListenerStream::new(listener)));
        assert!(StoreStream::open(Route::direct(endpoint.clone()), true).passes_check().await);
        assert!(!StoreStream::open(Route::through(endpoint, "target:1").unwrap(), true).passes_check().await);
    }
}
