//! TiKV's raw API, for its official clients.
//!
//! Invariant: clients resend a request after a timeout, a gRPC error or most region errors. So a request is answered
//! before the client's deadline, and gets such an error only if it has had no effect.

mod pd;
mod raw;

use std::future::ready;
use std::time::{Duration, Instant};

use futures_util::{FutureExt, StreamExt, TryStreamExt, stream};
use proto::errorpb;
use proto::kvrpcpb::{
    RawBatchDeleteRequest, RawBatchGetRequest, RawBatchPutRequest, RawCasRequest, RawChecksumRequest,
    RawDeleteRangeRequest, RawDeleteRequest, RawGetKeyTtlRequest, RawGetRequest, RawPutRequest, RawScanRequest,
};
use proto::tikvpb::batch_commands_request::request::Cmd as BatchRequest;
use proto::tikvpb::batch_commands_response::{Response, response::Cmd as BatchResponse};
use proto::tikvpb::{BatchCommandsRequest, BatchCommandsResponse};
use tonic::{Request, Status, Streaming};

use self::raw::{Call, RawRequest};
use crate::directory::Manifest;
use crate::gateway::api::Error;
use crate::gateway::{CALL_LIMIT, Handle};
use crate::net::grpc::{self, Methods};

/// The requests of one `BatchCommands` stream that run at once.
const STREAM_CONCURRENCY: usize = 1024;
/// `HealthCheckResponse.status` of a healthy server. prost encodes a number as a message with that one field.
const SERVING: i32 = 1;

pub fn register(methods: &mut Methods, manifest: &Manifest, gateway: Handle) {
    pd::register(methods, manifest);
    // After a restart of the gateway, the Go client waits for this.
    methods.unary("/grpc.health.v1.Health/Check", |_: Request<()>| ready(Ok(SERVING)));
    add::<RawGetRequest>(methods, &gateway, "/tikvpb.Tikv/RawGet");
    add::<RawBatchGetRequest>(methods, &gateway, "/tikvpb.Tikv/RawBatchGet");
    add::<RawPutRequest>(methods, &gateway, "/tikvpb.Tikv/RawPut");
    add::<RawBatchPutRequest>(methods, &gateway, "/tikvpb.Tikv/RawBatchPut");
    add::<RawDeleteRequest>(methods, &gateway, "/tikvpb.Tikv/RawDelete");
    add::<RawBatchDeleteRequest>(methods, &gateway, "/tikvpb.Tikv/RawBatchDelete");
    add::<RawDeleteRangeRequest>(methods, &gateway, "/tikvpb.Tikv/RawDeleteRange");
    add::<RawCasRequest>(methods, &gateway, "/tikvpb.Tikv/RawCompareAndSwap");
    // The Go client would retry gRPC's UNIMPLEMENTED, and then hide it.
    add::<RawGetKeyTtlRequest>(methods, &gateway, "/tikvpb.Tikv/RawGetKeyTTL");
    add::<RawChecksumRequest>(methods, &gateway, "/tikvpb.Tikv/RawChecksum");

    let for_scans = gateway.clone();
    methods.unary("/tikvpb.Tikv/RawScan", move |request: Request<RawScanRequest>| {
        // The Python client ignores a scan's region error, and would report an empty range.
        respond_alone(for_scans.clone(), request).map(|response| match response.region_error {
            Some(error) => Err(Status::failed_precondition(error.message)),
            None => Ok(response),
        })
    });
    methods.streaming("/tikvpb.Tikv/BatchCommands", move |request: Request<Streaming<BatchCommandsRequest>>| {
        let gateway = gateway.clone();
        let unpack =
            |batch: BatchCommandsRequest| stream::iter(batch.request_ids.into_iter().zip(batch.requests).map(Ok));
        let requests = request.into_inner().map_ok(unpack).try_flatten();
        let responses = requests.map_ok(move |(id, request)| respond_in_batch(gateway.clone(), id, request.cmd));
        responses.try_buffer_unordered(STREAM_CONCURRENCY).boxed()
    });
}

fn add<R: RawRequest>(methods: &mut Methods, gateway: &Handle, path: &'static str) {
    let gateway = gateway.clone();
    methods.unary(path, move |request: Request<R>| respond_alone(gateway.clone(), request).map(Ok));
}

async fn respond_alone<R: RawRequest>(gateway: Handle, request: Request<R>) -> R::Response {
    let timeout = request.metadata().get("grpc-timeout").and_then(|text| parse_timeout(text.to_str().ok()?));
    respond(gateway, request.into_inner(), timeout).await
}

async fn respond_in_batch(
    gateway: Handle,
    id: u64,
    request: Option<BatchRequest>,
) -> Result<BatchCommandsResponse, Status> {
    let response = match request {
        Some(BatchRequest::RawGet(request)) => BatchResponse::RawGet(respond(gateway, request, None).await),
        Some(BatchRequest::RawBatchGet(request)) => BatchResponse::RawBatchGet(respond(gateway, request, None).await),
        Some(BatchRequest::RawPut(request)) => BatchResponse::RawPut(respond(gateway, request, None).await),
        Some(BatchRequest::RawBatchPut(request)) => BatchResponse::RawBatchPut(respond(gateway, request, None).await),
        Some(BatchRequest::RawDelete(request)) => BatchResponse::RawDelete(respond(gateway, request, None).await),
        Some(BatchRequest::RawBatchDelete(request)) => {
            BatchResponse::RawBatchDelete(respond(gateway, request, None).await)
        }
        Some(BatchRequest::RawDeleteRange(request)) => {
            BatchResponse::RawDeleteRange(respond(gateway, request, None).await)
        }
        Some(BatchRequest::RawScan(request)) => BatchResponse::RawScan(respond(gateway, request, None).await),
        Some(BatchRequest::GetHealthFeedback(_)) => BatchResponse::GetHealthFeedback(Default::default()),
        _ => return Err(grpc::unimplemented("this request of BatchCommands")),
    };
    let responses = vec![Response { cmd: Some(response) }];
    Ok(BatchCommandsResponse { request_ids: vec![id], responses, ..Default::default() })
}

async fn respond<R: RawRequest>(gateway: Handle, request: R, timeout: Option<Duration>) -> R::Response {
    let limit = timeout.map_or(CALL_LIMIT, |timeout| timeout.mul_f64(0.9).min(CALL_LIMIT));
    match request.execute(&Call { gateway, deadline: Instant::now() + limit }).await {
        Ok(response) => response,
        // The client's own timeout cut the wait short, so let it try again.
        Err(Error::Failed(message)) if limit < CALL_LIMIT => {
            R::region_error(errorpb::Error { message, stale_command: Some(Default::default()), ..Default::default() })
        }
        Err(error) => R::final_error(error.to_string()),
    }
}

/// Parses the header `grpc-timeout`: a number and a unit.
fn parse_timeout(text: &str) -> Option<Duration> {
    let (number, unit) = text.split_at_checked(text.len().checked_sub(1)?)?;
    let unit = match unit {
        "H" => Duration::from_secs(3600),
        "M" => Duration::from_secs(60),
        "S" => Duration::from_secs(1),
        "m" => Duration::from_millis(1),
        "u" => Duration::from_micros(1),
        "n" => Duration::from_nanos(1),
        _ => return None,
    };
    unit.checked_mul(number.parse().ok()?)
}
