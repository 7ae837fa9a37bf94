//! Routes the RPCs of `tikvpb.Tikv`: the generated server handles all except those that carry unsupported commands or
//! extra fields.

use std::convert::Infallible;
use std::future::ready;
use std::sync::Arc;
use std::task::{Context, Poll};

use proto::server::{Call, Reply};
use proto::tikvpb::tikv_server::TikvServer;
use storage::kv::AnyStorage;
use tonic::body::Body;
use tonic::codegen::{Service, http};
use tonic::server::NamedService;
use tonic::{Request, Response};

use super::TikvService;
use super::unsupported::{Unread, Unsupported};
use super::wire::Requests;

/// Serves a [`TikvService`] like the generated server, and also rejects TiKV's other commands by name.
#[derive(Clone)]
pub struct TikvRouter<S: AnyStorage> {
    service: Arc<TikvService<S>>,
    generated: TikvServer<TikvService<S>>,
    max_request_bytes: usize,
}

impl<S: AnyStorage> TikvRouter<S> {
    /// Serves `service` for request messages of up to `max_request_bytes`.
    pub fn new(service: TikvService<S>, max_request_bytes: usize) -> Self {
        let service = Arc::new(service);
        let generated = TikvServer::from_arc(service.clone()).max_decoding_message_size(max_request_bytes);
        Self { service, generated, max_request_bytes }
    }
}

impl<S: AnyStorage> NamedService for TikvRouter<S> {
    const NAME: &'static str = "tikvpb.Tikv";
}

impl<S: AnyStorage> Service<http::Request<Body>> for TikvRouter<S> {
    type Response = http::Response<Body>;
    type Error = Infallible;
    type Future = Reply;

    fn poll_ready(&mut self, _cx: &mut Context<'_>) -> Poll<Result<(), Infallible>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, request: http::Request<Body>) -> Reply {
        let rpc = request.uri().path().strip_prefix("/tikvpb.Tikv/").unwrap_or_default();
        if rpc == "BatchCommands" {
            let (service, call) = (self.service.clone(), Call::with_limit(request, self.max_request_bytes));
            return call.streaming(move |request| ready(Ok(service.batch_stream::<Requests>(request))));
        }
        if rpc == "KvScan" {
            let (service, call) = (self.service.clone(), Call::with_limit(request, self.max_request_bytes));
            return call.unary(move |request| async move { service.kv_scan_page(request).await });
        }
        if rpc == "RawScan" {
            let (service, call) = (self.service.clone(), Call::with_limit(request, self.max_request_bytes));
            return call.unary(move |request| async move { service.raw_scan_page(request).await });
        }
        if rpc == "RawCompareAndSwap" {
            let (service, call) = (self.service.clone(), Call::with_limit(request, self.max_request_bytes));
            return call.unary(move |request| async move { service.swap_once(request).await });
        }
        match Unsupported::of_rpc(rpc) {
            // On the wire, a stream of one response is the same as a unary response.
            Some(command) => Call::with_limit(request, self.max_request_bytes)
                .unary(move |_: Request<Unread>| ready(Ok(Response::new(command.reject())))),
            None => self.generated.call(request),
        }
    }
}
