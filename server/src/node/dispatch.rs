//! Which of the gRPC services of a store gets a request, and what every response goes through.
//!
//! tonic's own router is made for many services: it parses and matches the path with a general routing tree and boxes bodies on
//! the way, which shows at tens of thousands of requests a second. Here one comparison decides.
//!
//! What clients and other stores send counts from here on (see [`crate::service::requests`]).

use std::convert::Infallible;
use std::future::{Future, ready};
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};

use listener::Connections;
use tonic::Status;
use tonic::body::Body;
use tonic::codegen::{BoxFuture, Service, http};

use super::forwarding::{self, Forwarder};
use crate::service::answers::Unsent;
use crate::service::requests::{MOST_PARTS, RequestMemory, RequestRoom, client};

/// Paths of the health service begin with this; all others go to the store's service, which refuses those that it does not know.
const HEALTH: &str = "/grpc.health.v1.Health/";

/// Paths of the service that only stores call.
const DEADLOCK: &str = "/deadlock.Deadlock/";

/// Paths of the change feeds.
const CHANGES: &str = "/cdcpb.ChangeData/";

/// Paths of the consistency check.
const CHECKS: &str = "/checkpb.Consistency/";

/// A second name of most of the store's service, and the methods that are others there.
const TINYSQL: &str = "/tinykvpb.TinyKv/";
const OTHERS: [&str; 2] = ["KvPrewrite", "KvCheckTxnStatus"];

/// Streams that only stores open.
const BETWEEN_STORES: [&str; 3] = ["/tikvpb.Tikv/BatchRaft", "/tikvpb.Tikv/Raft", "/tikvpb.Tikv/Snapshot"];

/// Calls whose failure makes a store or a transaction look dead.
const LIVENESS: [&str; 2] = ["/grpc.health.v1.Health/Check", "/tikvpb.Tikv/KvTxnHeartBeat"];

/// A service whose type nobody needs to know any more. The server around it is compiled once, and not for each kind of store.
#[derive(Clone)]
pub(super) struct AnyService(Arc<dyn Fn(http::Request<Body>) -> Response + Send + Sync>);

type Response = BoxFuture<http::Response<Body>, Infallible>;

impl AnyService {
    /// A generated service; these are always ready.
    pub(super) fn new<S>(service: S) -> Self
    where
        S: Service<http::Request<Body>, Response = http::Response<Body>, Error = Infallible, Future = Response>,
        S: Clone + Send + Sync + 'static,
    {
        Self(Arc::new(move |request| service.clone().call(request)))
    }

    fn call(&self, request: http::Request<Body>) -> Response {
        (self.0)(request)
    }
}

/// The store's service and the health service on one port.
#[derive(Clone)]
pub(super) struct Dispatch {
    pub tikv: AnyService,
    pub health: AnyService,
    /// What TinySQL calls in its own way.
    pub tinysql: AnyService,
    /// Of a member of a cluster.
    pub deadlock: Option<AnyService>,
    /// The same.
    pub changes: Option<AnyService>,
    /// The same.
    pub checks: Option<AnyService>,
    /// The same.
    pub forwarder: Option<Arc<Forwarder>>,
    pub requests: Arc<RequestMemory>,
    /// The same for what other stores send.
    pub stores: Arc<RequestMemory>,
    /// For [`LIVENESS`] and consistency checks, while `requests` is scarce.
    pub reserve: Arc<RequestMemory>,
    pub connections: Connections,
}

impl Dispatch {
    /// The service that takes a request which only another store makes; `None` if clients make it, too.
    fn between_stores(&self, path: &str) -> Option<&AnyService> {
        let deadlock = self.deadlock.as_ref().filter(|_| path.starts_with(DEADLOCK));
        deadlock.or_else(|| BETWEEN_STORES.contains(&path).then_some(&self.tikv))
    }

    fn forward(&self, target: String, request: http::Request<Body>) -> Reply {
        let (forwarder, memory) = (self.forwarder.clone(), self.requests.clone());
        let response = Box::pin(async move {
            let forwarded = match forwarder {
                Some(forwarder) => forwarder.forward(&target, request, &memory).await,
                None => Err(Status::unimplemented("a standalone store does not forward requests")),
            };
            Ok(forwarded.unwrap_or_else(Status::into_http))
        });
        Reply { response, room: None }
    }
}

impl Service<http::Request<Body>> for Dispatch {
    type Response = http::Response<Body>;
    type Error = Infallible;
    type Future = Reply;

    fn poll_ready(&mut self, _cx: &mut Context<'_>) -> Poll<Result<(), Infallible>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, mut request: http::Request<Body>) -> Reply {
        if let Some(target) = forwarding::take_target(&mut request) {
            return self.forward(target, request);
        }
        let uri = request.uri().clone();
        let (service, memory) = match self.between_stores(uri.path()) {
            Some(service) => {
                self.connections.keep(client(request.extensions()));
                (service, &self.stores)
            }
            None if uri.path().starts_with(HEALTH) => (&self.health, &self.requests),
            None if uri.path().starts_with(CHANGES) => (self.changes.as_ref().unwrap_or(&self.tikv), &self.requests),
            None if uri.path().starts_with(CHECKS) => (self.checks.as_ref().unwrap_or(&self.tikv), &self.requests),
            None if uri.path().starts_with(TINYSQL) => {
                let method = &uri.path()[TINYSQL.len()..];
                let is_other = OTHERS.contains(&method);
                if let (false, Ok(path)) = (is_other, format!("/tikvpb.Tikv/{method}").parse()) {
                    *request.uri_mut() = path;
                }
                (if is_other { &self.tinysql } else { &self.tikv }, &self.requests)
            }
            None => (&self.tikv, &self.requests),
        };
        let has_reserve = LIVENESS.contains(&uri.path()) || uri.path().starts_with(CHECKS);
        let memory = if has_reserve && memory.shares.excess() > 0 { &self.reserve } else { memory };
        match memory.admit(request) {
            Ok((request, room)) => Reply { response: service.call(request), room: Some(room) },
            Err(refusal) => Reply { response: Box::pin(ready(Ok(refusal.into_http()))), room: None },
        }
    }
}

/// The response to one request.
pub(super) struct Reply {
    response: Response,
    /// What the request takes until there is a response.
    room: Option<Arc<RequestRoom>>,
}

impl Reply {
    fn poll_response(&mut self, cx: &mut Context<'_>) -> Poll<Result<http::Response<Body>, Infallible>> {
        let Some(room) = &self.room else { return self.response.as_mut().poll(cx) };
        let (response, parts) = proto::codec::bounded(MOST_PARTS, || self.response.as_mut().poll(cx));
        match room.decoded(parts) {
            Ok(()) => response,
            Err(refusal) => Poll::Ready(Ok(refusal.into_http())),
        }
    }
}

impl Future for Reply {
    type Output = Result<http::Response<Body>, Infallible>;

    fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Self::Output> {
        self.poll_response(cx).map_ok(Unsent::follow)
    }
}
