//! Calls of any method, with messages that are only bytes.

use std::time::Duration;

use http_body_util::{BodyExt, Full};
use prost::bytes::Bytes;
use tonic::Status;
use tonic::body::Body;
use tonic::codegen::{Service, http};
use tonic::transport::Channel;

/// How long an answer may take. Generous: test machines are busy.
const PATIENCE: Duration = Duration::from_secs(60);

/// Sends one message to a method, as `/package.Service/Method`, and waits for the end of the answer.
///
/// # Errors
/// The status that the server answers with.
///
/// # Panics
/// If there is no answer, or no status at its end: then the connection or the server has broken.
pub async fn call(channel: &mut Channel, path: &str, message: &[u8]) -> Result<Bytes, Status> {
    let length = u32::try_from(message.len()).expect("a message that fits into a frame");
    let frame = Bytes::from([&[0][..], &length.to_be_bytes(), message].concat());
    let request = http::Request::post(path).header("content-type", "application/grpc").header("te", "trailers");
    let request = request.body(Body::new(Full::new(frame))).expect("invariant: a method's path is a valid URI");
    let answer = async {
        std::future::poll_fn(|cx| channel.poll_ready(cx)).await?;
        channel.call(request).await
    };
    let answer = tokio::time::timeout(PATIENCE, answer)
        .await
        .unwrap_or_else(|_| panic!("{path}: timed out waiting for a response"));
    let answer = answer.unwrap_or_else(|error| panic!("{path}: the connection failed: {error:?}"));
    if let Some(status) = Status::from_header_map(answer.headers()) {
        return Err(status);
    }
    let body = tokio::time::timeout(PATIENCE, answer.into_body().collect()).await;
    let body = body.unwrap_or_else(|_| panic!("{path}: timed out reading the response body"))?;
    let status = body.trailers().and_then(Status::from_header_map);
    match status.unwrap_or_else(|| panic!("{path}: the response has no gRPC status")) {
        status if status.code() == tonic::Code::Ok => Ok(body.to_bytes()),
        status => Err(status),
    }
}
