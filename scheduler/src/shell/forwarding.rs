//! Lets a client that cannot reach the leader send its PD requests through a follower.
//!
//! Invariants: a follower forwards only to the group's leader, whatever address the client names, and only methods that
//! every client may call, because the leader sees the follower's certificate.

use std::convert::Infallible;
use std::sync::Arc;
use std::task::{Context, Poll};

use proto::server::Reply;
use security::Security;
use security::roles::{Role, needed_for};
use storage::Engine;
use tonic::body::Body;
use tonic::codegen::{Service, http};
use tonic::server::NamedService;

use super::etcd::ToLeader;
use super::node::Node;

/// The metadata with which PD's clients ask for forwarding.
const FORWARDED_HOST: &str = "pd-forwarded-host";

/// A service that forwards the requests which ask for it, and serves the others itself.
pub(crate) struct Forwarding<E: Engine, S> {
    local: S,
    to_leader: ToLeader<E, S>,
}

impl<E: Engine, S: Clone> Forwarding<E, S> {
    pub(crate) fn new(node: Arc<Node<E>>, security: Security, service: S) -> Self {
        Self { local: service.clone(), to_leader: ToLeader::new(node, security, service) }
    }
}

impl<E: Engine, S: Clone> Clone for Forwarding<E, S> {
    fn clone(&self) -> Self {
        Self { local: self.local.clone(), to_leader: self.to_leader.clone() }
    }
}

impl<E: Engine, S: NamedService> NamedService for Forwarding<E, S> {
    const NAME: &'static str = S::NAME;
}

impl<E, S> Service<http::Request<Body>> for Forwarding<E, S>
where
    E: Engine,
    S: Service<http::Request<Body>, Response = http::Response<Body>, Error = Infallible, Future = Reply>,
    S: Clone + Send + 'static,
{
    type Response = http::Response<Body>;
    type Error = Infallible;
    type Future = Reply;

    fn poll_ready(&mut self, context: &mut Context<'_>) -> Poll<Result<(), Infallible>> {
        self.local.poll_ready(context)
    }

    fn call(&mut self, request: http::Request<Body>) -> Reply {
        if is_forwarded(&request) { self.to_leader.call(request) } else { self.local.call(request) }
    }
}

fn is_forwarded<B>(request: &http::Request<B>) -> bool {
    let (headers, path) = (request.headers(), request.uri().path());
    let agent = headers.get(http::header::USER_AGENT).map_or(&[][..], http::HeaderValue::as_bytes);
    let is_wanted = headers.contains_key(FORWARDED_HOST) || agent.starts_with(proto::FORWARDING_USER_AGENT.as_bytes());
    // Every member answers `GetMembers` for itself.
    is_wanted && path != "/pdpb.PD/GetMembers" && needed_for(path) == Some(Role::Client)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_clients_method_is_forwarded_and_only_on_request() {
        let request = |method: &str| http::Request::post(format!("/pdpb.PD/{method}"));
        let asked = |method| is_forwarded(&request(method).header(FORWARDED_HOST, "any").body(()).unwrap());
        assert!(asked("Tso") && asked("GetRegion"));
        assert!(!asked("GetMembers") && !asked("PutStore") && !asked("ScatterRegion") && !asked("Unknown"));
        assert!(!is_forwarded(&request("Tso").body(()).unwrap()));
    }
}
