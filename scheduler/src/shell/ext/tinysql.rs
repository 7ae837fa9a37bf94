//! TinySQL knows `pdpb.PD` by the name that it has in TinyKV. All messages that it exchanges with it are the same, byte
//! for byte.

use std::task::{Context, Poll};

use tonic::codegen::{Service, http};
use tonic::server::NamedService;

/// Serves a `pdpb.PD` under its second name.
#[derive(Clone)]
pub(crate) struct TinySql<S>(pub(crate) S);

impl<S> NamedService for TinySql<S> {
    const NAME: &'static str = "schedulerpb.Scheduler";
}

impl<S: NamedService + Service<http::Request<B>>, B> Service<http::Request<B>> for TinySql<S> {
    type Response = S::Response;
    type Error = S::Error;
    type Future = S::Future;

    fn poll_ready(&mut self, context: &mut Context<'_>) -> Poll<Result<(), S::Error>> {
        self.0.poll_ready(context)
    }

    fn call(&mut self, mut request: http::Request<B>) -> S::Future {
        let method = request.uri().path().rsplit('/').next().unwrap_or_default();
        // What is no path is no method of either name.
        if let Ok(path) = format!("/{}/{method}", S::NAME).parse() {
            *request.uri_mut() = path;
        }
        self.0.call(request)
    }
}
