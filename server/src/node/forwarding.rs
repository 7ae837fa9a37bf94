//! Forwards a client's request to a store that the client cannot reach, as TiKV does for `tikv-forwarded-host`.
//!
//! Bodies pass through unread, so HTTP/2 flow control bounds their memory. Owner: shared by all connections of the store.
//!
//! Invariants: the target is a store of this cluster, whatever address the client names; only methods that every client
//! may call are forwarded, because the target sees this store's certificate; a request is forwarded at most once.
//! The limit of a caller's certificate to keyspaces has been enforced before, at this store's port.

use std::collections::BTreeMap;
use std::future::{poll_fn, ready};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use client::link::Keepalive;
use futures_util::StreamExt;
use http_body_util::{BodyStream, StreamBody};
use security::Security;
use security::roles::{Role, needed_for};
use tonic::Status;
use tonic::body::Body;
use tonic::codegen::{Service, http};
use tonic::transport::Channel;

use super::addresses::StoreAddresses;
use crate::service::requests::{RequestMemory, RequestRoom};
use crate::stop::StopSignal;
use crate::transport::store_endpoint;

/// Unread response bytes of one request, and of all requests for one target. A client that stops reading blocks only itself.
const STREAM_WINDOW: u32 = 512 << 10;
const CONNECTION_WINDOW: u32 = 64 << 20;
/// The client cannot notice by itself that the target has failed.
const KEEPALIVE: Keepalive = Keepalive::from_secs(1, 2);

/// See the module.
pub(super) struct Forwarder {
    addresses: StoreAddresses,
    security: Security,
    stop: StopSignal,
    channels: Mutex<BTreeMap<String, Channel>>,
}

/// Removes the address that a request is to be forwarded to, and returns it.
pub(super) fn take_target(request: &mut http::Request<Body>) -> Option<String> {
    let target = request.headers_mut().remove(proto::FORWARDED_HOST).filter(|target| !target.is_empty())?;
    Some(String::from_utf8_lossy(target.as_bytes()).into_owned())
}

impl Forwarder {
    pub(super) fn new(addresses: StoreAddresses, security: Security, stop: StopSignal) -> Arc<Self> {
        Arc::new(Self { addresses, security, stop, channels: Mutex::default() })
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
        let response = self.send(target, request.map(|_| body)).await.map_err(|error| {
            self.channels().remove(target);
            Status::unavailable(format!("forwarding to {target} failed: {error}"))
        })?;
        let mut response = response.map(|body| self.until_stop(body, quota));
        response.headers_mut().insert(proto::WAS_FORWARDED, http::HeaderValue::from_static("1"));
        Ok(response)
    }

    async fn send(
        &self,
        target: &str,
        request: http::Request<Body>,
    ) -> Result<http::Response<Body>, tonic::transport::Error> {
        let cached = self.channels().get(target).cloned();
        let mut channel = match cached {
            Some(channel) => channel,
            None => {
                let endpoint = store_endpoint(&self.security, target)?
                    .initial_stream_window_size(STREAM_WINDOW)
                    .initial_connection_window_size(CONNECTION_WINDOW);
                let channel = KEEPALIVE.connect(endpoint).await?;
                self.channels().entry(target.to_owned()).or_insert(channel).clone()
            }
        };
        poll_fn(|context| channel.poll_ready(context)).await?;
        channel.call(request).await
    }

    /// Holds `quota` for as long as the body lasts. Ends it when the store stops, which a stream would otherwise delay.
    fn until_stop(&self, body: Body, quota: Arc<RequestRoom>) -> Body {
        if http_body::Body::is_end_stream(&body) {
            return body;
        }
        let stop = self.stop.clone();
        let stopped = futures_util::stream::once(async move {
            drop(quota);
            stop.is_stopped().then(|| Err(Status::unavailable("the forwarding store is shutting down")))
        });
        let frames = BodyStream::new(body).take_until(self.stop.clone().stopped());
        Body::new(StreamBody::new(frames.chain(stopped.filter_map(ready))))
    }

    fn channels(&self) -> MutexGuard<'_, BTreeMap<String, Channel>> {
        self.channels.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
