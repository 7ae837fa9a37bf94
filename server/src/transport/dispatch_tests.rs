//! Streaming calls on a connection that loses them, and on one that merely has nothing to send.

use std::convert::Infallible;
use std::task::{Context, Poll};
use std::time::Duration;

use http_body_util::BodyExt;
use proto::tikvpb::tikv_client::TikvClient;
use tokio::time::timeout;
use tonic::Code;
use tonic::body::Body;
use tonic::codegen::{BoxFuture, Service, http};

/// Never responds.
struct Connection {
    reads_requests: bool,
}

impl Service<http::Request<Body>> for Connection {
    type Response = http::Response<Body>;
    type Error = Infallible;
    type Future = BoxFuture<Self::Response, Infallible>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), Infallible>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, request: http::Request<Body>) -> Self::Future {
        if self.reads_requests {
            tokio::spawn(request.into_body().collect());
        }
        Box::pin(std::future::pending())
    }
}

#[tokio::test(start_paused = true)]
async fn a_stream_fails_only_if_its_connection_never_sends_it() {
    let hour = Duration::from_secs(3600);
    for (reads_requests, expected) in [(false, Some(Code::Unavailable)), (true, None)] {
        let mut client = TikvClient::new(Connection { reads_requests });
        let one_way = timeout(hour, client.batch_raft(tokio_stream::pending())).await;
        assert_eq!(one_way.ok().map(|result| result.unwrap_err().code()), expected);
        let two_way = timeout(hour, client.batch_commands(tokio_stream::pending())).await;
        assert_eq!(two_way.ok().map(|result| result.unwrap_err().code()), expected);
    }
}
