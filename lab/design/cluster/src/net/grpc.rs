//! gRPC methods by path, on tonic. Without generated stubs, the build needs no protobuf compiler.

use std::collections::BTreeMap;
use std::convert::Infallible;
use std::net::SocketAddr;
use std::sync::Arc;

use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use futures_util::stream::BoxStream;
use tokio::net::TcpListener;
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use tonic::body::Body;
use tonic::codegen::http;
use tonic::transport::server::TcpIncoming;
use tonic::transport::{Channel, Endpoint, Server};
use tonic::{Request, Response, Status, Streaming};
use tonic_prost::ProstCodec;
use tower::service_fn;

/// A snapshot is one message, so gRPC's usual limit of 4 MiB is too low.
const MAX_MESSAGE_BYTES: usize = 1 << 30;

pub trait Message: prost::Message + Default + 'static {}

impl<T: prost::Message + Default + 'static> Message for T {}

pub type Responses<T> = BoxStream<'static, Result<T, Status>>;
type Handler = Box<dyn Fn(http::Request<Body>) -> BoxFuture<'static, http::Response<Body>> + Send + Sync>;

/// The methods of a server.
#[derive(Default)]
pub struct Methods(BTreeMap<&'static str, Handler>);

impl Methods {
    pub fn streaming<In: Message, Out: Message>(
        &mut self,
        path: &'static str,
        handle: impl Fn(Request<Streaming<In>>) -> Responses<Out> + Clone + Send + Sync + 'static,
    ) {
        let service = service_fn(move |request| std::future::ready(Ok(Response::new(handle(request)))));
        let handler = move |request| {
            let service = service.clone();
            async move { server::<In, Out>().streaming(service, request).await }.boxed()
        };
        self.0.insert(path, Box::new(handler));
    }

    pub fn unary<In: Message, Out: Message, F: Future<Output = Result<Out, Status>> + Send + 'static>(
        &mut self,
        path: &'static str,
        handle: impl Fn(Request<In>) -> F + Clone + Send + Sync + 'static,
    ) {
        let service = service_fn(move |request| handle(request).map(|result| result.map(Response::new)));
        let handler = move |request| {
            let service = service.clone();
            async move { server::<In, Out>().unary(service, request).await }.boxed()
        };
        self.0.insert(path, Box::new(handler));
    }

    pub async fn serve(self, listener: TcpListener) -> anyhow::Result<()> {
        let methods = Arc::new(self.0);
        let route = service_fn(move |request: http::Request<Body>| {
            let response = match methods.get(request.uri().path()) {
                Some(handler) => handler(request),
                None => std::future::ready(unimplemented(request.uri().path()).into_http()).boxed(),
            };
            response.map(Ok::<_, Infallible>)
        });
        let connections = TcpIncoming::from(listener).with_nodelay(Some(true));
        Ok(Server::builder().serve_with_incoming(route, connections).await?)
    }
}

pub fn unimplemented(what: &str) -> Status {
    Status::unimplemented(format!(
        "my-cluster does not support {what}: its gateway serves TiKV's raw API, without transactions or TTL"
    ))
}

fn server<In: Message, Out: Message>() -> tonic::server::Grpc<ProstCodec<Out, In>> {
    tonic::server::Grpc::new(ProstCodec::default()).max_decoding_message_size(MAX_MESSAGE_BYTES)
}

/// A channel that connects when it is used, and again after a failure.
pub fn channel(address: SocketAddr) -> Channel {
    Endpoint::from_shared(format!("http://{address}")).expect("an address is a valid URI").connect_lazy()
}

/// Opens a stream in both directions. Once it returns, the server has accepted the stream.
pub async fn open<In: Message, Out: Message>(
    channel: Channel,
    path: &'static str,
) -> Result<(mpsc::Sender<In>, Streaming<Out>), Status> {
    let (sender, receiver) = mpsc::channel(1);
    let mut client = tonic::client::Grpc::new(channel).max_decoding_message_size(MAX_MESSAGE_BYTES);
    client.ready().await.map_err(|error| Status::unavailable(error.to_string()))?;
    let (requests, path) = (Request::new(ReceiverStream::new(receiver)), http::uri::PathAndQuery::from_static(path));
    Ok((sender, client.streaming(requests, path, ProstCodec::default()).await?.into_inner()))
}

/// Calls a unary method.
pub async fn call<Out: Message>(channel: Channel, path: &'static str, request: impl Message) -> Result<Out, Status> {
    let mut client = tonic::client::Grpc::new(channel);
    client.ready().await.map_err(|error| Status::unavailable(error.to_string()))?;
    let path = http::uri::PathAndQuery::from_static(path);
    Ok(client.unary(Request::new(request), path, ProstCodec::default()).await?.into_inner())
}
