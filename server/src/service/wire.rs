//! The messages of `BatchCommands`, with [`Extended`] commands in place of the generated ones.
//!
//! They have the same encoding as the generated messages, which drop the commands of `extpb.proto` and unknown ones.

use bytes::Bytes;
use prost::Message;
use proto::codec::{Incoming, Outgoing};
use proto::extpb::{BatchRequestExt, BatchResponseExt, CommandFields};
use proto::kvrpcpb::HealthFeedback;
use proto::tikvpb::batch_commands_request::Request;
use proto::tikvpb::batch_commands_response::Response;
use proto::tikvpb::{BatchCommandsRequest, BatchCommandsResponse};
use proto::{Added, Extended};
use tonic::Status;
use tonic::codec::EncodeBuf;

pub(super) type AnyRequest = Extended<Extended<Request, Added<BatchRequestExt>>, CommandFields>;
pub(super) type AnyResponse = Extended<Response, Added<BatchResponseExt>>;

/// A request message of `BatchCommands`.
pub trait Batch: Into<Requests> + Send + 'static {
    /// The message that carries the responses.
    type Responses: From<Responses>;
}

impl Batch for BatchCommandsRequest {
    type Responses = BatchCommandsResponse;
}

impl Batch for Requests {
    type Responses = Responses;
}

/// `BatchCommandsRequest`.
#[derive(Message)]
pub struct Requests {
    #[prost(message, repeated, tag = "1")]
    #[expect(clippy::vec_box, reason = "a command is large, and moves several times before it runs")]
    pub(super) requests: Vec<Box<AnyRequest>>,
    #[prost(uint64, repeated, tag = "2")]
    pub(super) request_ids: Vec<u64>,
}

/// `BatchCommandsResponse`.
#[derive(Message)]
pub struct Responses {
    #[prost(message, repeated, tag = "1")]
    pub(super) responses: Vec<AnyResponse>,
    #[prost(uint64, repeated, tag = "2")]
    pub(super) request_ids: Vec<u64>,
    #[prost(message, optional, tag = "4")]
    pub(super) health_feedback: Option<HealthFeedback>,
}

impl From<BatchCommandsRequest> for Requests {
    fn from(batch: BatchCommandsRequest) -> Self {
        let requests = batch
            .requests
            .into_iter()
            .map(|request| Box::new(AnyRequest { base: request.into(), extra: CommandFields::default() }))
            .collect();
        Self { requests, request_ids: batch.request_ids }
    }
}

impl From<Responses> for BatchCommandsResponse {
    fn from(Responses { responses, request_ids, health_feedback }: Responses) -> Self {
        let responses = responses.into_iter().map(|entry| entry.base).collect();
        Self { responses, request_ids, health_feedback, ..Default::default() }
    }
}

impl Incoming for Requests {
    fn read(bytes: Bytes) -> Result<Self, Status> {
        proto::codec::decode(bytes)
    }
}

impl Outgoing for Responses {
    fn write(&self, buffer: &mut EncodeBuf<'_>) {
        self.encode_raw(buffer);
    }
}
