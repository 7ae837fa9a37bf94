//! The constructors and limits that tonic's generator gave the gRPC stubs of 97be2a8.

use std::sync::Arc;

use proto::v3lockpb::lock_client::LockClient;
use proto::v3lockpb::lock_server::{Lock, LockServer, SERVICE_NAME};
use proto::v3lockpb::{LockRequest, LockResponse, UnlockRequest, UnlockResponse};
use tonic::{Code, Request, Response, Status};

struct Echo;

#[tonic::async_trait]
impl Lock for Echo {
    async fn lock(&self, request: Request<LockRequest>) -> Result<Response<LockResponse>, Status> {
        Ok(Response::new(LockResponse { key: request.into_inner().name, ..Default::default() }))
    }

    async fn unlock(&self, _: Request<UnlockRequest>) -> Result<Response<UnlockResponse>, Status> {
        Ok(Response::new(UnlockResponse::default()))
    }
}

fn request(bytes: usize) -> LockRequest {
    LockRequest { name: vec![b'x'; bytes].into(), ..Default::default() }
}

#[tokio::test]
async fn a_shared_server_limits_its_responses() {
    assert_eq!(SERVICE_NAME, "v3lockpb.Lock");
    let server = LockServer::from_arc(Arc::new(Echo)).max_encoding_message_size(100);
    let mut client = LockClient::with_origin(server, "http://localhost".parse().unwrap());
    assert_eq!(client.lock(request(10)).await.expect("a small response").into_inner().key.len(), 10);
    assert_eq!(client.lock(request(200)).await.expect_err("a large response").code(), Code::OutOfRange);
}

#[tokio::test]
async fn an_interceptor_sees_requests_before_the_server() {
    let server = LockServer::with_interceptor(Echo, |_| Err(Status::unauthenticated("no token")));
    assert_eq!(LockClient::new(server).lock(request(1)).await.expect_err("refused").code(), Code::Unauthenticated);
}
