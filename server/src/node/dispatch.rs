//! Dispatches each request to one of the store's gRPC services, and charges it to a memory quota.
//!
//! tonic's router is built for many services: it matches the path against a general routing tree and boxes the bodies,
//! which is measurable at tens of thousands of requests per second. Here a few string comparisons decide.
//!
//! The memory of a request from a client or another store is charged from here on (see [`crate::service::requests`]).
//! The memory of a response stays charged until HTTP/2 has written it (see [`Unsent`]).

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

/// Path prefix of the health service. A path without a known prefix goes to the store's service, which rejects unknown
/// methods.
const HEALTH: &str = "/grpc.health.v1.Health/";

/// Path prefix of the deadlock detector, which only stores call.
const DEADLOCK: &str = "/deadlock.Deadlock/";

/// Path prefix of the change feeds.
const CHANGES: &str = "/cdcpb.ChangeData/";

/// Path prefix of the consistency check.
const CHECKS: &str = "/checkpb.Consistency/";

/// TinySQL's alias for the store's service, and the methods that differ under that alias.
const TINYSQL: &str = "/tinykvpb.TinyKv/";
const TINYSQL_METHODS: [&str; 2] = ["KvPrewrite", "KvCheckTxnStatus"];

/// Streams that only stores open.
const BETWEEN_STORES: [&str; 3] = ["/tikvpb.Tikv/BatchRaft", "/tikvpb.Tikv/Raft", "/tikvpb.Tikv/Snapshot"];

/// Calls whose failure makes a store or a transaction look dead.
const LIVENESS: [&str; 2] = ["/grpc.health.v1.Health/Check", "/tikvpb.Tikv/KvTxnHeartBeat"];

/// A type-erased service, so that the server around it is compiled once instead of once per kind of store.
#[derive(Clone)]
pub(super) struct AnyService(Arc<dyn Fn(http::Request<Body>) -> Response + Send + Sync>);

type Response = BoxFuture<http::Response<Body>, Infallible>;

impl AnyService {
    /// Wraps a generated service. Those are always ready, so `poll_ready` is never called.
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

/// All gRPC services of a store, on one port.
#[derive(Clone)]
pub(super) struct Dispatch {
    /// A [`TikvRouter`](crate::service::router::TikvRouter).
    pub tikv: AnyService,
    pub health: AnyService,
    /// Serves [`TINYSQL_METHODS`].
    pub tinysql: AnyService,
    /// `None` in a standalone store, as are `changes`, `checks` and `forwarder`.
    pub deadlock: Option<AnyService>,
    pub changes: Option<AnyService>,
    pub checks: Option<AnyService>,
    pub forwarder: Option<Arc<Forwarder>>,
    /// The memory quota for requests from clients.
    pub requests: Arc<RequestMemory>,
    /// The memory quota for requests from other stores.
    pub stores: Arc<RequestMemory>,
    /// The memory quota for [`LIVENESS`] calls and consistency checks while `requests` is nearly exhausted.
    pub reserve: Arc<RequestMemory>,
    pub connections: Connections,
}

impl Dispatch {
    /// The service for a request that only stores send; `None` if clients send it too.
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
        Reply { response, quota: None }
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
                let is_tinysql_method = TINYSQL_METHODS.contains(&method);
                if let (false, Ok(path)) = (is_tinysql_method, format!("/tikvpb.Tikv/{method}").parse()) {
                    *request.uri_mut() = path;
                }
                (if is_tinysql_method { &self.tinysql } else { &self.tikv }, &self.requests)
            }
            None => (&self.tikv, &self.requests),
        };
        let has_reserve = LIVENESS.contains(&uri.path()) || uri.path().starts_with(CHECKS);
        let memory = if has_reserve && memory.shares.excess() > 0 { &self.reserve } else { memory };
        match memory.admit(request) {
            Ok((request, quota)) => Reply { response: service.call(request), quota: Some(quota) },
            Err(rejection) => Reply { response: Box::pin(ready(Ok(rejection.into_http()))), quota: None },
        }
    }
}

/// The future of the response to one request.
pub(super) struct Reply {
    response: Response,
    /// The request's share of the memory quota, held until the response is ready.
    quota: Option<Arc<RequestRoom>>,
}

impl Reply {
    fn poll_response(&mut self, cx: &mut Context<'_>) -> Poll<Result<http::Response<Body>, Infallible>> {
        let Some(quota) = &self.quota else { return self.response.as_mut().poll(cx) };
        let (response, parts) = proto::codec::bounded(MOST_PARTS, || self.response.as_mut().poll(cx));
        match quota.decoded(parts) {
            Ok(()) => response,
            Err(rejection) => Poll::Ready(Ok(rejection.into_http())),
        }
    }
}

impl Future for Reply {
    type Output = Result<http::Response<Body>, Infallible>;

    fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Self::Output> {
        self.poll_response(cx).map_ok(Unsent::follow)
    }
}
