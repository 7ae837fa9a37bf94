//! Lets the port respond to `/health` and `/ready` before the scheduler has started, which takes long if it has to wait
//! for the group that it joins. It also responds to the probes of other empty schedulers. Every other request waits
//! here for the end of the start, and then in its lane.
//!
//! A connection that begins with an etcd call moves to the etcd runtime. A runtime serves its tasks in turn, so a
//! timestamp would otherwise wait behind every etcd request, once for each of its tasks.

use std::convert::Infallible;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::{Context, Poll};
use std::time::Duration;

use axum::Router;
use axum::extract::{Request, State};
use axum::http::StatusCode;
use axum::response::{IntoResponse, Response};
use axum::routing::get;
use listener::FirstRequest;
use security::limited::{Admission, Guard};
use tokio::runtime::Handle;
use tokio::sync::watch;
use tonic::Status;
use tonic::body::Body;
use tonic::codegen::{BoxFuture, Service, http};
use tonic::service::Routes;

use crate::shell::ext::etcd::remote_address;
use crate::shell::first_start::Progress;
use crate::shell::lanes::{Lane, Lanes};
use crate::shell::unsent::{EXHAUSTED, Unsent};

const NOT_STARTED: &str = "the scheduler has not finished starting: retry, or see its /ready and its log";
/// How long a request waits for the end of the start.
const START_WAIT: Duration = Duration::from_secs(5);

/// What a scheduler serves once it has started.
pub(super) struct Started {
    pub(super) calls: Routes,
    pub(super) pages: Routes,
    pub(super) guard: Arc<dyn Guard>,
    pub(super) lanes: Arc<Lanes>,
    pub(super) etcd_runtime: Handle,
    /// Why the scheduler is not ready; `None` if it is.
    pub(super) obstacle: Box<dyn Fn() -> Option<String> + Send + Sync>,
}

/// See the module. As a [`Service`] it handles the gRPC calls.
#[derive(Clone)]
pub(super) struct Gate {
    started: watch::Receiver<Option<Arc<Started>>>,
    is_stopping: Arc<AtomicBool>,
    unsent: Unsent,
    pub(super) progress: Progress,
}

impl Gate {
    /// A closed gate, and the sender that opens it. Dropping the sender first fails the requests that wait.
    pub(super) fn closed() -> (watch::Sender<Option<Arc<Started>>>, Self) {
        let (opener, started) = watch::channel(None);
        (
            opener,
            Self { started, is_stopping: Arc::default(), unsent: Unsent::default(), progress: Progress::default() },
        )
    }

    pub(super) fn set_stopping(&self) {
        self.is_stopping.store(true, Ordering::Relaxed);
    }

    /// All HTTP routes.
    pub(super) fn pages(&self) -> Routes {
        let probes = Router::new().route("/health", get(|| async { "ok\n" })).route("/ready", get(ready));
        probes.fallback(other_page).with_state(self.clone()).into()
    }

    async fn wait(mut self) -> Option<Arc<Started>> {
        tokio::time::timeout(START_WAIT, self.started.wait_for(Option::is_some)).await.ok()?.ok()?.clone()
    }
}

async fn ready(State(gate): State<Gate>) -> Response {
    let started = gate.started.borrow().clone();
    let obstacle = match started {
        _ if gate.is_stopping.load(Ordering::Relaxed) => Some("stopping".to_owned()),
        None => Some(gate.progress.obstacle()),
        Some(started) => match started.lanes.enter(Lane::Liveness).await {
            Ok(_permit) => (started.obstacle)(),
            Err(busy) => Some(busy.message().to_owned()),
        },
    };
    obstacle.map_or_else(|| "ready\n".into_response(), |reason| unavailable(&reason))
}

async fn other_page(State(gate): State<Gate>, request: Request) -> Response {
    let (unsent, client) = (gate.unsent.clone(), remote_address(&request));
    let Some(started) = gate.wait().await else {
        return unavailable(NOT_STARTED);
    };
    let (lane, page) = (Lane::of_page(request.uri().path()), started.pages.clone().call(request));
    let (head, body) = match started.lanes.run(lane, page).await {
        Ok(page) => page.into_response().into_parts(),
        Err(busy) => return unavailable(busy.message()),
    };
    match axum::body::to_bytes(body, usize::MAX).await.map(|page| unsent.try_charge(client, page)) {
        Ok(Some(page)) => Response::from_parts(head, page.into()),
        Ok(None) => unavailable(EXHAUSTED),
        Err(error) => unavailable(&error.to_string()),
    }
}

fn unavailable(reason: &str) -> Response {
    (StatusCode::SERVICE_UNAVAILABLE, format!("{reason}\n")).into_response()
}

impl Service<http::Request<Body>> for Gate {
    type Response = http::Response<Body>;
    type Error = Infallible;
    type Future = BoxFuture<Self::Response, Infallible>;

    fn poll_ready(&mut self, _context: &mut Context<'_>) -> Poll<Result<(), Infallible>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, mut request: http::Request<Body>) -> Self::Future {
        let (gate, unsent, client) = (self.clone(), self.unsent.clone(), remote_address(&request));
        let is_watch = request.uri().path() == "/etcdserverpb.Watch/Watch";
        Box::pin(async move {
            if let Some(empty) = gate.progress.respond_to_probe(request.headers()) {
                return Ok(empty.into_http());
            }
            let Some(started) = gate.wait().await else { return Ok(Status::unavailable(NOT_STARTED).into_http()) };
            if let Some(first) = request.extensions_mut().remove::<FirstRequest>()
                && request.uri().path().starts_with("/etcdserverpb.")
            {
                first.move_connection_to(&started.etcd_runtime);
            }
            let (lane, call) = (Lane::of_call(request.uri().path()), started.calls.clone().call(request));
            let response = match lane {
                Some(lane) => started.lanes.run(lane, call).await.unwrap_or_else(|busy| Ok(busy.into_http())),
                None => call.await,
            };
            response.map(|response| unsent.limit(client, is_watch, response))
        })
    }
}

impl Guard for Gate {
    fn admit(&self, keyspaces: Vec<String>, path: &str) -> Admission<'_> {
        let path = path.to_owned();
        Box::pin(async move {
            let started = self.clone().wait().await.ok_or_else(|| Status::unavailable(NOT_STARTED))?;
            started.guard.admit(keyspaces, &path).await
        })
    }
}
