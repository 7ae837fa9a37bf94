//! The memory quotas of incoming messages, each of which reserves the length that it announces.
//!
//! Owner: shared by all connections. Invariants: clients' methods never use the quota of stores and schedulers, and a
//! client's request stays charged while it waits in a lane.

use std::convert::Infallible;
use std::sync::Arc;
use std::task::{Context, Poll};

use listener::{Bounded, Connections, Counted};
use parking_lot::Mutex;
use security::roles::{Role, needed_for};
use tonic::Status;
use tonic::body::Body;
use tonic::codegen::{BoxFuture, Service, http};

use super::gate::Gate;
use crate::ext::etcd::Refusal;
use crate::shell::ext::etcd::{self, remote_address};
use crate::shell::quota::Quota;

const MEMBER_BYTES: usize = 64 << 20;
const CLIENT_BYTES: usize = 128 << 20;
/// Messages up to this size are not charged.
const SMALL: usize = 8 << 10;
const EXHAUSTED: &str = "the memory quota for requests is exhausted; send fewer large requests concurrently";

/// Rejects messages beyond their quota with `RESOURCE_EXHAUSTED`.
#[derive(Clone)]
pub(super) struct RequestQuotas {
    members: Bounded<Gate>,
    clients: Gate,
    client_quota: Quota,
    connections: Connections,
}

impl RequestQuotas {
    pub(super) fn new(gate: Gate, connections: Connections) -> Self {
        Self {
            members: Bounded::new(gate.clone(), MEMBER_BYTES),
            clients: gate,
            client_quota: Quota::new(CLIENT_BYTES),
            connections,
        }
    }
}

impl Service<http::Request<Body>> for RequestQuotas {
    type Response = http::Response<Body>;
    type Error = Infallible;
    type Future = BoxFuture<Self::Response, Infallible>;

    fn poll_ready(&mut self, context: &mut Context<'_>) -> Poll<Result<(), Infallible>> {
        self.clients.poll_ready(context)
    }

    fn call(&mut self, request: http::Request<Body>) -> Self::Future {
        if matches!(needed_for(request.uri().path()), Some(Role::Store | Role::Scheduler)) {
            self.connections.keep(remote_address(&request));
            return self.members.call(request);
        }
        let (quota, client) = (self.client_quota.clone(), remote_address(&request));
        let reserved = Arc::new(Mutex::new(None));
        let until_response = reserved.clone();
        let is_etcd = request.uri().path().starts_with("/etcdserverpb.KV/");
        let exhausted = if is_etcd { etcd::too_many_requests } else { |cause: &str| Status::resource_exhausted(cause) };
        let begin = move |length: usize| {
            let mut reserved = reserved.lock();
            *reserved = None;
            if is_etcd && length > etcd::MAX_MESSAGE_BYTES {
                return Err(etcd::refuse(Refusal::TooLarge));
            }
            // A connection gets at most half of the quota.
            if length > CLIENT_BYTES / 2 {
                return Err(Status::out_of_range(format!("the request is too large: it has {length} bytes")));
            }
            if length > SMALL {
                *reserved = Some(quota.reserve(client, length).ok_or_else(|| exhausted(EXHAUSTED))?);
            }
            Ok::<(), Status>(())
        };
        let response = self.clients.call(request.map(|body| Body::new(Counted::new(body, begin))));
        Box::pin(async move {
            let _reserved = until_response;
            response.await
        })
    }
}
