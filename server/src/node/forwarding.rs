//! Forwards a client's request to a store that the client cannot reach, as TiKV does for `tikv-forwarded-host`.
//!
//! Bodies pass through unread, so HTTP/2 flow control bounds their memory. Owner: shared by all connections of the store.
//!
//! The calls on a connection share its windows, and its quotas at the target. So each client has a link of its own, up
//! to [`MAX_LINKS`].
//!
//! Invariants: the target is a store of this cluster, whatever address the client names; only methods that every client
//! may call are forwarded, because the target sees this store's certificate; a request is forwarded at most once.
//! The limit of a caller's certificate to keyspaces has been enforced before, at this store's port.

use std::collections::BTreeMap;
use std::future::{poll_fn, ready};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use client::link::Keepalive;
use futures_util::StreamExt;
use http_body_util::{BodyExt, StreamBody};
use security::Security;
use security::roles::{Role, needed_for};
use tokio::sync::{OnceCell, oneshot};
use tonic::Status;
use tonic::body::Body;
use tonic::codegen::{Service, http};
use tonic::transport::Channel;

use super::addresses::StoreAddresses;
use crate::service::requests::{RequestMemory, RequestRoom, client};
use crate::service::shares::Client;
use crate::stop::StopSignal;
use crate::transport::store_endpoint;

/// Unread response bytes of one request, and of all requests on one link.
const STREAM_WINDOW: u32 = 512 << 10;
const CONNECTION_WINDOW: u32 = 4 << 20;
/// The most links to one target.
const MAX_LINKS: usize = 16;
/// The client cannot notice by itself that the target has failed.
const KEEPALIVE: Keepalive = Keepalive::from_secs(1, 2);

/// See the module.
pub(super) struct Forwarder {
    addresses: StoreAddresses,
    security: Security,
    stop: StopSignal,
    links: Mutex<BTreeMap<String, Links>>,
}

/// A connection to a target, which its first call opens. Each call holds a reference.
type Link = Arc<OnceCell<Channel>>;

/// The links to one target, each with its latest client.
#[derive(Default)]
struct Links(Vec<(Client, Link)>);

impl Links {
    /// The client's own link, an idle one, a new one, or else the one with the fewest calls.
    fn check_out(&mut self, client: Client) -> Link {
        let is_full = self.0.len() >= MAX_LINKS;
        match self.0.iter_mut().min_by_key(|(user, link)| (*user != client, Arc::strong_count(link))) {
            Some((user, link)) if *user == client || Arc::strong_count(link) == 1 || is_full => {
                *user = client;
                link.clone()
            }
            _ => {
                let link = Link::default();
                self.0.push((client, link.clone()));
                link
            }
        }
    }
}

/// A forwarded call whose response has begun.
struct Call {
    response: Body,
    /// Closes when the request's body is dropped.
    request_end: Option<oneshot::Receiver<()>>,
    link: Link,
}

impl Drop for Call {
    /// The target reads no requests while its responses are unread, and a request that waits for it never notices that
    /// its client has gone. Discarding the responses ends the call, so that the link's next client gets its whole window.
    fn drop(&mut self) {
        if let Some(mut request_end) = self.request_end.take()
            && request_end.try_recv() == Err(oneshot::error::TryRecvError::Empty)
            && let Ok(runtime) = tokio::runtime::Handle::try_current()
        {
            let (mut response, link) = (std::mem::take(&mut self.response), self.link.clone());
            runtime.spawn(async move {
                tokio::select! {
                    () = async { while let Some(Ok(_)) = response.frame().await {} } => {}
                    _ = request_end => {}
                }
                drop(link);
            });
        }
    }
}

/// Removes the address that a request is to be forwarded to, and returns it.
pub(super) fn take_target(request: &mut http::Request<Body>) -> Option<String> {
    let target = request.headers_mut().remove(proto::FORWARDED_HOST).filter(|target| !target.is_empty())?;
    Some(String::from_utf8_lossy(target.as_bytes()).into_owned())
}

impl Forwarder {
    pub(super) fn new(addresses: StoreAddresses, security: Security, stop: StopSignal) -> Arc<Self> {
        Arc::new(Self { addresses, security, stop, links: Mutex::default() })
    }

    /// The response of the store at `target`, or why there is none.
    pub(super) async fn forward(
        &self,
        target: &str,
        request: http::Request<Body>,
        memory: &Arc<RequestMemory>,
    ) -> Result<http::Response<Body>, Status> {
        let (head, body) = request.into_parts();
        if needed_for(head.uri.path()) != Some(Role::Client) {
            let method = head.uri.path();
            return Err(Status::unimplemented(format!("{method} is not forwarded; send it to {target} directly")));
        }
        if !self.addresses.contains(target) {
            return Err(Status::unavailable(format!("cannot forward to {target}: no known store has that address")));
        }
        // Only the open request counts against the client's quota: its messages are never buffered whole.
        let (request, quota) = memory.admit(http::Request::from_parts(head, Body::empty()))?;
        let link = self.links().entry(target.to_owned()).or_default().check_out(client(request.extensions()));
        let (sending, request_end) = oneshot::channel();
        let body = Body::new(body.map_frame(move |frame| {
            let _dropped_with_the_body = &sending;
            frame
        }));
        let response = self.send(target, &link, request.map(|_| body)).await.map_err(|error| {
            // If the target is gone, each idle link would fail another call. One that is in use reconnects by itself.
            if let Some(links) = self.links().get_mut(target) {
                links.0.retain(|(_, other)| Arc::strong_count(other) > 1 + usize::from(Arc::ptr_eq(other, &link)));
            }
            Status::unavailable(format!("forwarding to {target} failed: {error}"))
        })?;
        let mut response =
            response.map(|response| self.until_stop(Call { response, request_end: Some(request_end), link }, quota));
        response.headers_mut().insert(proto::WAS_FORWARDED, http::HeaderValue::from_static("1"));
        Ok(response)
    }

    async fn send(
        &self,
        target: &str,
        link: &Link,
        request: http::Request<Body>,
    ) -> Result<http::Response<Body>, tonic::transport::Error> {
        let mut channel = match link.get() {
            Some(channel) => channel.clone(),
            None => {
                let endpoint = store_endpoint(&self.security, target)?
                    .initial_stream_window_size(STREAM_WINDOW)
                    .initial_connection_window_size(CONNECTION_WINDOW);
                // Outside the cell, where calls to a dead target would time out one after another.
                let channel = KEEPALIVE.connect(endpoint).await?;
                link.get_or_init(|| ready(channel)).await.clone()
            }
        };
        poll_fn(|context| channel.poll_ready(context)).await?;
        channel.call(request).await
    }

    /// Holds `quota` for as long as the body lasts. Ends it when the store stops, which a stream would otherwise delay.
    fn until_stop(&self, call: Call, quota: Arc<RequestRoom>) -> Body {
        if http_body::Body::is_end_stream(&call.response) {
            return Body::empty();
        }
        let stop = self.stop.clone();
        let stopped = futures_util::stream::once(async move {
            drop(quota);
            stop.is_stopped().then(|| Err(Status::unavailable("the forwarding store is shutting down")))
        });
        let frames =
            futures_util::stream::unfold(call, |mut call| async move { Some((call.response.frame().await?, call)) });
        let frames = frames.take_until(self.stop.clone().stopped());
        Body::new(StreamBody::new(frames.chain(stopped.filter_map(ready))))
    }

    fn links(&self) -> MutexGuard<'_, BTreeMap<String, Links>> {
        self.links.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn clients_share_a_link_only_at_the_limit_and_reuse_idle_ones() {
        let mut links = Links::default();
        let mut call = |port: usize| links.check_out(Some(([127, 0, 0, 1], port as u16).into()));
        let idle = Arc::as_ptr(&call(99));
        let calls: Vec<_> = (0..MAX_LINKS).map(&mut call).collect();
        assert!(Arc::as_ptr(&calls[0]) == idle && calls.iter().all(|link| Arc::strong_count(link) == 2));
        let [again, excess] = [0, MAX_LINKS].map(call);
        assert!(Arc::ptr_eq(&again, &calls[0]) && Arc::ptr_eq(&excess, &calls[1]));
    }
}
