//! Forwards calls and streams to the leader, byte for byte, because etcd's clients call any member. During an election,
//! calls wait for its outcome. `route.rs` names the exceptions.

use std::convert::Infallible;
use std::future::poll_fn;
use std::net::SocketAddr;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use bytes::Bytes;
use http_body::{Body as _, Frame};
use listener::Counted;
use proto::pdpb::Member;
use proto::server::Reply;
use storage::Engine;
use tokio::sync::oneshot::{self, error::TryRecvError};
use tokio::time::{Instant, sleep, timeout_at};
use tonic::Status;
use tonic::body::Body;
use tonic::codegen::{Service, http};
use tonic::server::NamedService;
use tonic::transport::Channel;
use tonic::transport::server::{TcpConnectInfo, TlsConnectInfo};

use super::answers::follow;
use super::commits::STOPPED;
use super::links::{Checkout, Links};
use super::route;
use crate::shell::node::Node;

/// A call waits this long for somebody who leads. Elections take less.
const PATIENCE: Duration = Duration::from_secs(5);
/// A new leader may not be ready yet, or a dead one may still be taken for the leader.
const PAUSE: Duration = Duration::from_millis(50);
/// Marks a forwarded call, which is never forwarded again.
const PASSED_ON: &str = "tinykv-passed-on";

/// A service that the leader answers, whoever is asked.
pub(crate) struct ToLeader<E: Engine, S> {
    node: Arc<Node<E>>,
    links: Arc<Links>,
    /// Which requests go to the leader. The member that was asked serves the others.
    applies_to: fn(&http::Request<Body>) -> bool,
    service: S,
}

impl<E: Engine, S> ToLeader<E, S> {
    /// Around a service of this node.
    pub(crate) fn new(node: Arc<Node<E>>, links: Arc<Links>, service: S) -> Self {
        Self { node, links, applies_to: |_| true, service }
    }

    /// The same for some requests only.
    pub(crate) fn only_if(self, applies_to: fn(&http::Request<Body>) -> bool) -> Self {
        Self { applies_to, ..self }
    }
}

impl<E: Engine, S: Clone> Clone for ToLeader<E, S> {
    fn clone(&self) -> Self {
        Self { node: self.node.clone(), links: self.links.clone(), service: self.service.clone(), ..*self }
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
        let (node, links, mut service) = (self.node.clone(), self.links.clone(), self.service.clone());
        Box::pin(async move {
            let request = match route::is_local(request).await {
                Ok((request, true)) => return service.call(request).await.map(follow),
                Ok((request, false)) => request,
                Err(status) => return Ok(status.into_http()),
            };
            let link = Arc::new(links.check_out(remote_address(&request)));
            let (mut stop, is_patient) = (node.stop.clone(), outlasts_outages(&request));
            let leader = loop {
                let found = tokio::select! {
                    found = find_leader(&node, &link) => found,
                    _ = stop.wait_for(|stopped| *stopped) => return Ok(Status::unavailable(STOPPED).into_http()),
                };
                match found {
                    Some(leader) => break leader,
                    None if is_patient => {}
                    None => return Ok(Status::unavailable("etcdserver: no leader").into_http()),
                }
            };
            match leader {
                Some(channel) => Ok(forward(channel, link, request).await),
                None => service.call(request).await.map(follow),
            }
        })
    }
}

/// Whether a call waits for a leader however long it takes. etcd's clients end a watch for good at `no leader`, so
/// etcd sends that only to a watch that asks for it.
fn outlasts_outages(request: &http::Request<Body>) -> bool {
    let requires_leader = request.headers().get("hasleader").is_some_and(|value| value == "true");
    request.uri().path() == "/etcdserverpb.Watch/Watch" && !requires_leader
}

pub(crate) fn remote_address<B>(request: &http::Request<B>) -> Option<SocketAddr> {
    let with_tls = request.extensions().get::<TlsConnectInfo<TcpConnectInfo>>().map(TlsConnectInfo::get_ref);
    with_tls.or(request.extensions().get())?.remote_addr()
}

/// Sends a call to the leader. The link stays checked out until both directions have ended.
async fn forward(mut channel: Channel, link: Arc<Checkout>, request: http::Request<Body>) -> http::Response<Body> {
    let (sending, request_end) = oneshot::channel();
    let held = (link.clone(), sending);
    let hold = move |_: usize| {
        let _dropped_with_the_body = &held;
        Ok::<(), Status>(())
    };
    let request = request.map(|body| Body::new(Counted::new(body, hold)));
    let response = async {
        poll_fn(|context| channel.poll_ready(context)).await?;
        channel.call(request).await
    };
    let Ok(response) = response.await else {
        link.disconnect();
        return lost().into_http();
    };
    response.map(|body| Body::new(Forwarded { body, is_over: false, request_end: Some(request_end), _link: link }))
}

/// The error if the leader fails during a call. The request may have been applied.
fn lost() -> Status {
    Status::unavailable("etcdserver: request timed out, possibly due to connection lost")
}

/// The leader's answer. If it breaks off, its end is a status that tells clients to come again, and not a broken
/// stream.
struct Forwarded {
    body: Body,
    is_over: bool,
    /// Closes when the request's body is dropped.
    request_end: Option<oneshot::Receiver<()>>,
    _link: Arc<Checkout>,
}

impl Drop for Forwarded {
    /// The leader reads no requests while its responses are unread, and a request that waits for it never notices that
    /// its client has gone. Discarding the responses lets the call end and release its link.
    fn drop(&mut self) {
        if let Some(mut request_end) = self.request_end.take()
            && request_end.try_recv() == Err(TryRecvError::Empty)
        {
            let mut body = std::mem::take(&mut self.body);
            tokio::spawn(async move {
                let discard =
                    async { while let Some(Ok(_)) = poll_fn(|cx| Pin::new(&mut body).poll_frame(cx)).await {} };
                tokio::select! {
                    () = discard => {}
                    _ = request_end => {}
                }
            });
        }
    }
}

impl http_body::Body for Forwarded {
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

    /// An error has its status in the headers, and clients accept it there only if the headers end the stream.
    fn is_end_stream(&self) -> bool {
        self.body.is_end_stream()
    }
}

/// A connection to the leader, or `Some(None)` if that is this scheduler by now. `None`: there is no leader for long.
async fn find_leader<E: Engine>(node: &Node<E>, link: &Checkout) -> Option<Option<Channel>> {
    let deadline = Instant::now() + PATIENCE;
    let mut view = node.replica.view();
    while Instant::now() < deadline {
        let is_known = view.wait_for(|view| view.leads || view.members.contains_key(&view.leader_id));
        let now = timeout_at(deadline, is_known).await.ok()?.ok()?.clone();
        if now.leads {
            return Some(None);
        }
        if let Some(address) = now.members.get(&now.leader_id).and_then(Member::address)
            && let Some(channel) = link.connect(address).await
        {
            return Some(Some(channel));
        }
        sleep(PAUSE).await;
    }
    None
}
