//! How the generated services answer their calls.
//!
//! tonic's machinery is generic over the messages of a call, so that a service of forty methods has it forty times. Here calls with one message
//! each way lose their types on the way in, go through one copy of it, and find their types again at the method.

use std::{convert::Infallible, future::Future};

use bytes::Bytes;
use tonic::{
    Request, Response, Status, Streaming,
    body::Body,
    codec::EnabledCompressionEncodings,
    codegen::{BoxFuture, http, tokio_stream::Stream},
    server::{ClientStreamingService, Grpc, ServerStreamingService, StreamingService, UnaryService},
};

use crate::codec::{AnyCodec, Codec, Incoming, Outgoing};

/// What the service answers a call with.
pub type Reply = BoxFuture<http::Response<Body>, Infallible>;

/// The responses of a streaming method that has a default body.
pub type ResponseStream<T> = std::pin::Pin<Box<dyn Stream<Item = Result<T, Status>> + Send>>;

type AnyAnswer = BoxFuture<Response<Box<dyn Outgoing>>, Status>;
/// A named type, because the compiler loses sight of lifetimes in a future that holds the bare trait object.
struct AnyMethod(Option<Box<dyn FnOnce(Request<Bytes>) -> AnyAnswer + Send>>);

/// A call that has come, for the method that its path names.
pub struct Call {
    request: http::Request<Body>,
    limits: Limits,
}

/// Message size limits in bytes. `None` is tonic's default: 4 MiB for a request, no limit for a response.
/// Also the compression encodings that are allowed, by default none.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Limits {
    pub(crate) request: Option<usize>,
    pub(crate) response: Option<usize>,
    pub(crate) accept_encodings: EnabledCompressionEncodings,
    pub(crate) send_encodings: EnabledCompressionEncodings,
}

impl Call {
    pub(crate) fn new(request: http::Request<Body>, limits: Limits) -> Self {
        Self { request, limits }
    }

    /// A call that a hand-written router serves, with request messages of up to `max_request_bytes`.
    pub fn with_limit(request: http::Request<Body>, max_request_bytes: usize) -> Self {
        Self::new(request, Limits { request: Some(max_request_bytes), ..Limits::default() })
    }

    pub(crate) fn path(&self) -> &str {
        self.request.uri().path()
    }

    /// One message each way.
    pub fn unary<Q, A, F>(self, method: impl FnOnce(Request<Q>) -> F + Send + 'static) -> Reply
    where
        Q: Incoming,
        A: Outgoing,
        F: Future<Output = Result<Response<A>, Status>> + Send + 'static,
    {
        self.any(AnyMethod(Some(Box::new(|request| {
            let (metadata, extensions, bytes) = request.into_parts();
            match Q::read(bytes) {
                Ok(message) => {
                    let answer = method(Request::from_parts(metadata, extensions, message));
                    Box::pin(async { Ok(answer.await?.map(|message| Box::new(message) as Box<dyn Outgoing>)) })
                }
                Err(status) => Box::pin(std::future::ready(Err(status))),
            }
        }))))
    }

    fn any(self, method: AnyMethod) -> Reply {
        Box::pin(async move { Ok(grpc(AnyCodec, self.limits).unary(method, self.request).await) })
    }

    /// A stream of messages in, one out.
    pub(crate) fn client_streaming<Q, A, F>(
        self,
        method: impl FnOnce(Request<Streaming<Q>>) -> F + Send + 'static,
    ) -> Reply
    where
        Q: Incoming,
        A: Outgoing,
        F: Future<Output = Result<Response<A>, Status>> + Send + 'static,
    {
        let codec = Codec::<A, Q>::default();
        Box::pin(async move { Ok(grpc(codec, self.limits).client_streaming(Once(Some(method)), self.request).await) })
    }

    /// One message in, a stream of them out.
    pub(crate) fn server_streaming<Q, A, S, F>(self, method: impl FnOnce(Request<Q>) -> F + Send + 'static) -> Reply
    where
        Q: Incoming,
        A: Outgoing,
        S: Stream<Item = Result<A, Status>> + Send + 'static,
        F: Future<Output = Result<Response<S>, Status>> + Send + 'static,
    {
        let codec = Codec::<A, Q>::default();
        Box::pin(async move { Ok(grpc(codec, self.limits).server_streaming(Once(Some(method)), self.request).await) })
    }

    /// A stream of messages each way.
    pub fn streaming<Q, A, S, F>(self, method: impl FnOnce(Request<Streaming<Q>>) -> F + Send + 'static) -> Reply
    where
        Q: Incoming,
        A: Outgoing,
        S: Stream<Item = Result<A, Status>> + Send + 'static,
        F: Future<Output = Result<Response<S>, Status>> + Send + 'static,
    {
        let codec = Codec::<A, Q>::default();
        Box::pin(async move { Ok(grpc(codec, self.limits).streaming(Once(Some(method)), self.request).await) })
    }

    /// The service has no such method.
    pub(crate) fn unknown(self) -> Reply {
        Box::pin(std::future::ready(Ok(unimplemented(self.path()).into_http())))
    }
}

/// The status for a method that the server does not have.
pub(crate) fn unimplemented(path: &str) -> Status {
    Status::unimplemented(format!("{path} is not supported by this server"))
}

fn grpc<C: tonic::codec::Codec>(codec: C, limits: Limits) -> Grpc<C> {
    Grpc::new(codec)
        .apply_compression_config(limits.accept_encodings, limits.send_encodings)
        .apply_max_message_size_config(limits.request, limits.response)
}

/// A method that is called at most once, as tonic wants to have it.
struct Once<M>(Option<M>);

fn once<M>(method: &mut Option<M>) -> M {
    method.take().expect("invariant: a call invokes its method only once")
}

impl UnaryService<Bytes> for AnyMethod {
    type Response = Box<dyn Outgoing>;
    type Future = AnyAnswer;

    fn call(&mut self, request: Request<Bytes>) -> AnyAnswer {
        once(&mut self.0)(request)
    }
}

impl<M, Q, A, F> ClientStreamingService<Q> for Once<M>
where
    M: FnOnce(Request<Streaming<Q>>) -> F,
    F: Future<Output = Result<Response<A>, Status>>,
{
    type Response = A;
    type Future = F;

    fn call(&mut self, request: Request<Streaming<Q>>) -> F {
        once(&mut self.0)(request)
    }
}

impl<M, Q, A, S, F> ServerStreamingService<Q> for Once<M>
where
    M: FnOnce(Request<Q>) -> F,
    S: Stream<Item = Result<A, Status>>,
    F: Future<Output = Result<Response<S>, Status>>,
{
    type Response = A;
    type ResponseStream = S;
    type Future = F;

    fn call(&mut self, request: Request<Q>) -> F {
        once(&mut self.0)(request)
    }
}

impl<M, Q, A, S, F> StreamingService<Q> for Once<M>
where
    M: FnOnce(Request<Streaming<Q>>) -> F,
    S: Stream<Item = Result<A, Status>>,
    F: Future<Output = Result<Response<S>, Status>>,
{
    type Response = A;
    type ResponseStream = S;
    type Future = F;

    fn call(&mut self, request: Request<Streaming<Q>>) -> F {
        once(&mut self.0)(request)
    }
}
