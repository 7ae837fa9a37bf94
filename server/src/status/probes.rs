//! `/health` and `/ready`, and the state that the status port reports from the start of a store to its end.
//!
//! The port is served before the engines are open, so that a liveness probe does not end a long start. Other routes
//! wait for the end of the start. Invariant: a store that is stopping never becomes ready again.

use std::sync::Arc;

use axum::extract::State;
use axum::http::StatusCode;
use axum::response::{IntoResponse, Response};
use tokio::sync::watch;

use super::{Shared, StatusSource};
use crate::metrics::Metrics;

const STOPPING: &str = "stopping";
const DISK_HUNG: &str = "disk is hung: a read or write in the data directory does not finish; check the device";

/// What a store that has started reports from.
#[derive(Clone)]
pub(super) struct Sources {
    pub(super) status: Arc<dyn StatusSource>,
    pub(super) metrics: Arc<Metrics>,
}

struct Progress {
    /// Why the store is not ready; `None` if it is.
    obstacle: Option<String>,
    is_stopping: bool,
    sources: Option<Sources>,
}

/// How far a store has come. Clones share the state.
#[derive(Clone)]
pub(crate) struct Readiness(watch::Sender<Progress>);

impl Readiness {
    pub(crate) fn starting() -> Self {
        Self(watch::Sender::new(Progress { obstacle: Some("starting".to_owned()), is_stopping: false, sources: None }))
    }

    pub(crate) fn set_not_ready(&self, reason: impl Into<String>) {
        self.0.send_modify(|progress| progress.obstacle = Some(reason.into()));
    }

    pub(crate) fn set_ready(&self) {
        self.0.send_modify(|progress| progress.obstacle = None);
    }

    pub(crate) fn set_stopping(&self) {
        self.0.send_modify(|progress| progress.is_stopping = true);
    }

    /// Ends the start: the routes that report on the store respond from now on.
    pub(crate) fn set_sources(&self, status: Arc<dyn StatusSource>, metrics: Arc<Metrics>) {
        self.0.send_modify(|progress| progress.sources = Some(Sources { status, metrics }));
    }

    /// Releases the sources, which hold the engines open, and the requests that wait for them.
    pub(crate) fn close(&self) {
        self.0.send_modify(|progress| (progress.is_stopping, progress.sources) = (true, None));
    }

    fn obstacle(&self) -> Option<String> {
        let progress = self.0.borrow();
        match &progress.sources {
            _ if progress.is_stopping => Some(STOPPING.to_owned()),
            Some(sources) if sources.status.is_disk_hung() => Some(DISK_HUNG.to_owned()),
            _ => progress.obstacle.clone(),
        }
    }

    /// Waits for the end of the start.
    pub(super) async fn sources(&self) -> Result<Sources, Unavailable> {
        let mut changes = self.0.subscribe();
        let progress = changes.wait_for(|progress| progress.sources.is_some() || progress.is_stopping).await;
        progress.ok().and_then(|progress| progress.sources.clone()).ok_or_else(|| Unavailable(STOPPING.to_owned()))
    }
}

/// Status 503, with its reason.
pub(super) struct Unavailable(String);

impl IntoResponse for Unavailable {
    fn into_response(self) -> Response {
        (StatusCode::SERVICE_UNAVAILABLE, self.0 + "\n").into_response()
    }
}

pub(super) async fn health() -> &'static str {
    "ok\n"
}

pub(super) async fn ready(State(shared): State<Shared>) -> Result<&'static str, Unavailable> {
    shared.readiness.obstacle().map_or(Ok("ready\n"), |reason| Err(Unavailable(reason)))
}

#[cfg(test)]
mod tests {
    use futures_util::FutureExt;

    use super::*;

    struct Disk {
        is_hung: bool,
    }

    impl StatusSource for Disk {
        fn report(&self) -> crate::status::StatusReport {
            Default::default()
        }

        fn refresh(&self, _: &Metrics) {}

        fn is_disk_hung(&self) -> bool {
            self.is_hung
        }
    }

    #[test]
    fn a_store_is_not_ready_while_its_disk_hangs() {
        let readiness = Readiness::starting();
        readiness.set_ready();
        for is_hung in [true, false] {
            readiness.set_sources(Arc::new(Disk { is_hung }), Arc::new(Metrics::new()));
            assert_eq!(readiness.obstacle().as_deref(), is_hung.then_some(DISK_HUNG));
        }
    }

    #[test]
    fn a_store_that_is_stopping_does_not_become_ready() {
        let readiness = Readiness::starting();
        assert_eq!(readiness.obstacle().as_deref(), Some("starting"));
        readiness.set_stopping();
        readiness.set_ready();
        assert_eq!(readiness.obstacle().as_deref(), Some("stopping"));
    }

    #[test]
    fn a_request_that_waits_for_the_start_ends_when_the_start_fails() {
        let readiness = Readiness::starting();
        let mut waiting = Box::pin(readiness.sources());
        assert!(waiting.as_mut().now_or_never().is_none());
        readiness.close();
        assert!(matches!(waiting.now_or_never(), Some(Err(_))));
    }
}
