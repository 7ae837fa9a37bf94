//! How the generated clients call: as in [`crate::server`], all calls with one message each way share one copy of tonic's machinery.

use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use bytes::Bytes;
use tonic::{
    IntoStreamingRequest, Request, Response, Status, Streaming,
    body::Body,
    client::{Grpc, GrpcService},
    codegen::{
        Body as HttpBody, StdError,
        http::uri::PathAndQuery,
        tokio_stream::{self, Stream, StreamExt},
    },
    transport::{Channel, Endpoint, Error},
};

use crate::codec::{AnyCodec, Codec, Incoming, Outgoing};

/// How long a streaming call may wait until its connection starts to send it.
const DISPATCH_TIMEOUT: Duration = Duration::from_secs(5);

/// Connects to an address. Whoever waits for `endpoint.connect()` itself compiles all of HTTP/2 anew; behind this pointer it is compiled once.
pub fn connect(endpoint: Endpoint) -> Pin<Box<dyn Future<Output = Result<Channel, Error>> + Send>> {
    Box::pin(async move { endpoint.connect().await })
}

/// What carries calls: a channel, or one that adds something to them.
pub trait Carrier:
    GrpcService<
        Body,
        Error: Into<StdError>,
        ResponseBody: HttpBody<Data = Bytes, Error: Into<StdError> + Send> + Send + 'static,
    >
{
}

impl<T> Carrier for T where
    T: GrpcService<
            Body,
            Error: Into<StdError>,
            ResponseBody: HttpBody<Data = Bytes, Error: Into<StdError> + Send> + Send + 'static,
        >
{
}

/// One message each way.
pub(crate) async fn unary<Q: Outgoing, A: Incoming>(
    grpc: &mut Grpc<impl Carrier>,
    path: &'static str,
    request: Request<Q>,
) -> Result<Response<A>, Status> {
    let answer = any(grpc, path, request.map(|message| Box::new(message) as Box<dyn Outgoing>)).await?;
    let (metadata, bytes, extensions) = answer.into_parts();
    Ok(Response::from_parts(metadata, A::read(bytes)?, extensions))
}

async fn any(
    grpc: &mut Grpc<impl Carrier>,
    path: &'static str,
    request: Request<Box<dyn Outgoing>>,
) -> Result<Response<Bytes>, Status> {
    ready(grpc).await?;
    grpc.unary(request, PathAndQuery::from_static(path), AnyCodec).await
}

/// A stream of messages out, one in.
pub(crate) async fn client_streaming<Q: Outgoing, A: Incoming>(
    grpc: &mut Grpc<impl Carrier>,
    path: &'static str,
    request: impl IntoStreamingRequest<Message = Q>,
) -> Result<Response<A>, Status> {
    ready(grpc).await?;
    let path = PathAndQuery::from_static(path);
    let dispatch = Dispatch::default();
    let request = request.into_streaming_request().map(|messages| dispatch.clone().observe(messages));
    dispatch.guard(grpc.client_streaming(request, path, Codec::<Q, A>::default())).await
}

/// One message out, a stream of them in.
pub(crate) async fn server_streaming<Q: Outgoing, A: Incoming>(
    grpc: &mut Grpc<impl Carrier>,
    path: &'static str,
    request: Request<Q>,
) -> Result<Response<Streaming<A>>, Status> {
    ready(grpc).await?;
    grpc.server_streaming(request, PathAndQuery::from_static(path), Codec::<Q, A>::default()).await
}

/// A stream of messages each way.
#[doc(hidden)]
pub async fn streaming<Q: Outgoing, A: Incoming>(
    grpc: &mut Grpc<impl Carrier>,
    path: &'static str,
    request: impl IntoStreamingRequest<Message = Q>,
) -> Result<Response<Streaming<A>>, Status> {
    ready(grpc).await?;
    let path = PathAndQuery::from_static(path);
    let dispatch = Dispatch::default();
    let request = request.into_streaming_request().map(|messages| dispatch.clone().observe(messages));
    dispatch.guard(grpc.streaming(request, path, Codec::<Q, A>::default())).await
}

/// Whether a connection has started to read a call's stream of requests.
///
/// If a connection closes just as a call is queued, hyper neither sends nor fails it until the channel's next call. A
/// stream has no deadline, and is often its channel's only call, so it would wait forever.
#[derive(Clone, Default)]
struct Dispatch(Arc<AtomicBool>);

impl Dispatch {
    fn observe<S: Stream>(self, messages: S) -> impl Stream<Item = S::Item> {
        let on_first_poll = std::iter::from_fn(move || {
            self.0.store(true, Ordering::Relaxed);
            None
        });
        tokio_stream::iter(on_first_poll).chain(messages)
    }

    async fn guard<T>(self, call: impl Future<Output = Result<T, Status>>) -> Result<T, Status> {
        let mut call = std::pin::pin!(call);
        match tokio::time::timeout(DISPATCH_TIMEOUT, &mut call).await {
            Ok(result) => result,
            Err(_) if self.0.load(Ordering::Relaxed) => call.await,
            Err(_) => Err(Status::unavailable(format!("the connection did not send the call in {DISPATCH_TIMEOUT:?}"))),
        }
    }
}

/// Waits until a call can be carried.
async fn ready(grpc: &mut Grpc<impl Carrier>) -> Result<(), Status> {
    grpc.ready().await.map_err(|error| Status::unknown(format!("the connection is not ready: {}", error.into())))
}
