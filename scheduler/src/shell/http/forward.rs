//! Lets a browser that reaches only a follower, such as through a port-forward, read the leader's pages.
//!
//! Invariants: the leader sees the follower's certificate, so only GETs are forwarded, and only of routes that every
//! caller who gets this far may read; the port has already rejected certificates that are limited to keyspaces. A
//! request goes only to the group's leader, without the caller's headers, and is never forwarded twice.

use std::future::poll_fn;
use std::sync::Arc;
use std::time::Duration;

use axum::body::{Body, to_bytes};
use axum::extract::{Request, State};
use axum::http::{Method, Uri};
use axum::middleware::Next;
use axum::response::Response;
use storage::Engine;
use tokio::sync::Semaphore;
use tonic::codegen::Service;

use super::Shared;
use crate::shell::ext::etcd::Links;

/// The query parameter that requests forwarding.
const PARAMETER: &str = "forward";
/// Shorter than the page's timeout, so that the page learns which scheduler is unreachable.
const TIMEOUT: Duration = Duration::from_secs(4);
/// Together these bound the memory of responses in transit.
const MAX_CONCURRENT: usize = 4;
const MAX_BYTES: usize = 32 << 20;

pub(super) struct Forwarder {
    links: Arc<Links>,
    permits: Semaphore,
}

impl Forwarder {
    pub(super) fn new(links: Arc<Links>) -> Self {
        Self { links, permits: Semaphore::new(MAX_CONCURRENT) }
    }

    async fn get(&self, address: &str, target: String) -> Option<Response> {
        let _permit = self.permits.acquire().await.ok()?;
        let link = self.links.check_out(None);
        let mut channel = link.connect(address).await?;
        let request = Request::get(target).body(tonic::body::Body::empty()).ok()?;
        let response = async {
            poll_fn(|context| channel.poll_ready(context)).await?;
            channel.call(request).await
        };
        let (head, body) = response.await.inspect_err(|_| link.disconnect()).ok()?.into_parts();
        let mut response = Response::new(to_bytes(Body::new(body), MAX_BYTES).await.ok()?.into());
        (*response.status_mut(), *response.headers_mut()) = (head.status, head.headers);
        Some(response)
    }
}

/// Responds with the leader's page on request. If that fails, this scheduler responds for itself.
pub(super) async fn to_leader<E: Engine>(State(site): Shared<E>, request: Request, next: Next) -> Response {
    if request.method() == Method::GET
        && let Some(target) = without_parameter(request.uri())
        && let Some(leader) = site.node.members().1.filter(|leader| leader.member_id != site.node.own.member_id)
        && let Some(address) = leader.address()
        && let Ok(Some(response)) = tokio::time::timeout(TIMEOUT, site.forwarder.get(address, target)).await
    {
        return response;
    }
    next.run(request).await
}

/// The path and query to request from the leader; `None` if the parameter is absent.
fn without_parameter(uri: &Uri) -> Option<String> {
    let (found, others): (Vec<_>, Vec<_>) = uri.query()?.split('&').partition(|part| *part == PARAMETER);
    (!found.is_empty()).then(|| format!("{}?{}", uri.path(), others.join("&")))
}
