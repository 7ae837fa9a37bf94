//! Etcd's clients ask any member, and never look for the one that leads. So a scheduler that does not lead passes their calls and streams on, byte for
//! byte, and those that come during an election wait for its outcome. `route.rs` names the exceptions.

use std::convert::Infallible;
use std::pin::Pin;
use std::sync::{Arc, Mutex, PoisonError};
use std::task::{Context, Poll};
use std::time::Duration;

use bytes::Bytes;
use http_body::Frame;
use proto::pdpb::Member;
use proto::server::Reply;
use security::Security;
use storage::Engine;
use tokio::time::{Instant, sleep, timeout_at};
use tonic::Status;
use tonic::body::Body;
use tonic::codegen::{Service, http};
use tonic::server::NamedService;
use tonic::transport::{Channel, Error};

use super::answers::follow;
use super::route;
use crate::shell::node::Node;

/// A call waits this long for somebody who leads. Elections take less.
const PATIENCE: Duration = Duration::from_secs(5);
/// Who was elected may not have heard of it, or who was killed is still taken for the leader.
const PAUSE: Duration = Duration::from_millis(50);
const CONNECT_TIMEOUT: Duration = Duration::from_secs(1);
/// A leader whose machine has gone without a word is noticed by unanswered pings.
const KEEP_ALIVE: Duration = Duration::from_secs(2);
/// Marks what was passed on: that is answered here, or not at all.
const PASSED_ON: &str = "tinykv-passed-on";

/// A service that the leader answers, whoever is asked.
pub(crate) struct ToLeader<E: Engine, S> {
    node: Arc<Node<E>>,
    link: Arc<Link>,
    /// Which requests go to the leader. The member that was asked serves the others.
    applies_to: fn(&http::Request<Body>) -> bool,
    service: S,
}

/// The connection to the leader, for all calls.
struct Link {
    security: Security,
    /// Its address, too.
    open: Mutex<Option<(String, Channel)>>,
}

impl Link {
    async fn to(&self, address: &str) -> Result<Channel, Error> {
        let open = |link: &Self| link.open.lock().unwrap_or_else(PoisonError::into_inner).clone();
        if let Some((_, channel)) = open(self).filter(|(to, _)| to == address) {
            return Ok(channel);
        }
        let endpoint = self.security.endpoint(address)?;
        let endpoint = endpoint
            .connect_timeout(CONNECT_TIMEOUT)
            .tcp_nodelay(true)
            .http2_keep_alive_interval(KEEP_ALIVE)
            .keep_alive_timeout(KEEP_ALIVE);
        let channel = proto::client::connect(endpoint).await?;
        *self.open.lock().unwrap_or_else(PoisonError::into_inner) = Some((address.to_owned(), channel.clone()));
        Ok(channel)
    }

    fn forget(&self) {
        *self.open.lock().unwrap_or_else(PoisonError::into_inner) = None;
    }
}

impl<E: Engine, S> ToLeader<E, S> {
    /// Around a service of this node.
    pub(crate) fn new(node: Arc<Node<E>>, security: Security, service: S) -> Self {
        Self { node, link: Arc::new(Link { security, open: Mutex::default() }), applies_to: |_| true, service }
    }

    /// The same for some requests only.
    pub(crate) fn only_if(self, applies_to: fn(&http::Request<Body>) -> bool) -> Self {
        Self { applies_to, ..self }
    }
}

impl<E: Engine, S: Clone> Clone for ToLeader<E, S> {
    fn clone(&self) -> Self {
        Self { node: self.node.clone(), link: self.link.clone(), service: self.service.clone(), ..*self }
    }
}

impl<E: Engine, S: NamedService> NamedService for ToLeader<E, S> {
    const NAME: &'static str = S::NAME;
}

impl<E, S> Service<http::Request<Body>> for ToLeader<E, S>
where
    E: Engine,
    S: Service<http::Request<Body>, Response = http::Response<Body>, Error = Infallible, Future = Reply>,
    S: Clone + Send + 'static,
{
    type Response = http::Response<Body>;
    type Error = Infallible;
    type Future = Reply;

    fn poll_ready(&mut self, context: &mut Context<'_>) -> Poll<Result<(), Infallible>> {
        self.service.poll_ready(context)
    }

    fn call(&mut self, mut request: http::Request<Body>) -> Reply {
        if !(self.applies_to)(&request) {
            return self.service.call(request);
        }
        let mark = http::HeaderValue::from_static("1");
        let is_passed_on = request.headers_mut().insert(PASSED_ON, mark).is_some();
        if is_passed_on || self.node.replica.view().borrow().leads {
            let answer = self.service.call(request);
            return Box::pin(async move { answer.await.map(follow) });
        }
        let (node, link, mut service) = (self.node.clone(), self.link.clone(), self.service.clone());
        Box::pin(async move {
            let request = match route::is_local(request).await {
                Ok((request, true)) => return service.call(request).await.map(follow),
                Ok((request, false)) => request,
                Err(status) => return Ok(status.into_http()),
            };
            let Some(leader) = find_leader(&node, &link).await else {
                return Ok(Status::unavailable("etcdserver: no leader").into_http());
            };
            let Some(mut channel) = leader else { return service.call(request).await.map(follow) };
            let answer = async {
                std::future::poll_fn(|context| channel.poll_ready(context)).await?;
                channel.call(request).await
            };
            Ok(match answer.await {
                Ok(answer) => answer.map(|body| Body::new(Passed { body, is_over: false })),
                Err(_) => {
                    link.forget();
                    lost().into_http()
                }
            })
        })
    }
}

/// For clients whose leader has gone in the middle. What they have asked for may have been carried out.
fn lost() -> Status {
    Status::unavailable("etcdserver: request timed out, possibly due to connection lost")
}

/// The leader's answer. If it breaks off, its end is a status that tells clients to come again, and not a broken stream.
struct Passed {
    body: Body,
    is_over: bool,
}

impl http_body::Body for Passed {
    type Data = Bytes;
    type Error = Status;

    fn poll_frame(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Result<Frame<Bytes>, Status>>> {
        if self.is_over {
            return Poll::Ready(None);
        }
        Pin::new(&mut self.body).poll_frame(context).map(|frame| {
            let Some(Err(_)) = frame else { return frame };
            self.is_over = true;
            let mut trailers = http::HeaderMap::new();
            Some(lost().add_header(&mut trailers).map(|()| Frame::trailers(trailers)))
        })
    }
}

/// A connection to the leader, or `Some(None)` if that is this scheduler by now. `None`: there is no leader for long.
async fn find_leader<E: Engine>(node: &Node<E>, link: &Link) -> Option<Option<Channel>> {
    let deadline = Instant::now() + PATIENCE;
    let mut view = node.replica.view();
    while Instant::now() < deadline {
        let is_known = view.wait_for(|view| view.leads || view.members.contains_key(&view.leader_id));
        let now = timeout_at(deadline, is_known).await.ok()?.ok()?.clone();
        if now.leads {
            return Some(None);
        }
        if let Some(address) = now.members.get(&now.leader_id).and_then(Member::address)
            && let Ok(channel) = link.to(address).await
        {
            return Some(Some(channel));
        }
        sleep(PAUSE).await;
    }
    None
}
