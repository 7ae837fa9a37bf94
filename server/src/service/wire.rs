//! The messages of `BatchCommands`, including the commands that the generated messages lack.
//!
//! prost drops a `oneof` member that it does not know, so a store could neither name such a command nor respond with
//! its number. The generated enums are released and exhaustive, and cannot gain members. These messages wrap them, and
//! have the same encoding.

use bytes::{Buf, BufMut, Bytes};
use prost::encoding::{self, DecodeContext, WireType};
use prost::{DecodeError, Message};
use proto::codec::{Incoming, Outgoing};
use proto::kvrpcpb::{BufferBatchGetRequest, FlushRequest, HealthFeedback};
use proto::tikvpb::batch_commands_request::Request;
use proto::tikvpb::batch_commands_response::Response;
use proto::tikvpb::{BatchCommandsRequest, BatchCommandsResponse};
use tonic::Status;
use tonic::codec::EncodeBuf;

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
    pub(super) requests: Vec<Entry<Request>>,
    #[prost(uint64, repeated, tag = "2")]
    pub(super) request_ids: Vec<u64>,
}

/// `BatchCommandsResponse`.
#[derive(Message)]
pub struct Responses {
    #[prost(message, repeated, tag = "1")]
    pub(super) responses: Vec<Entry<Response>>,
    #[prost(uint64, repeated, tag = "2")]
    pub(super) request_ids: Vec<u64>,
    #[prost(message, optional, tag = "4")]
    pub(super) health_feedback: Option<HealthFeedback>,
}

/// One command or its response. `M` is the generated message with the `oneof`.
#[derive(Debug, Default)]
pub(super) struct Entry<M> {
    pub known: M,
    pub other: Option<Box<Other>>,
}

/// The field numbers of the commands of pipelined transactions.
pub(super) const FLUSH: u32 = 37;
pub(super) const BUFFER_BATCH_GET: u32 = 38;
pub(super) const BROADCAST_TXN_STATUS: u32 = 40;

/// A member that the generated `oneof` lacks.
#[derive(Debug)]
pub(super) enum Other {
    Flush(FlushRequest),
    BufferBatchGet(BufferBatchGetRequest),
    /// Its field number and its encoding. The body of a request is dropped.
    Encoded(u32, Bytes),
}

/// A generated message that consists of one `oneof`.
trait OneOf: Message {
    fn is_set(&self) -> bool;
}

impl OneOf for Request {
    fn is_set(&self) -> bool {
        self.cmd.is_some()
    }
}

impl OneOf for Response {
    fn is_set(&self) -> bool {
        self.cmd.is_some()
    }
}

impl<M: OneOf> Message for Entry<M> {
    fn encode_raw(&self, buf: &mut impl BufMut) {
        match self.other.as_deref() {
            Some(Other::Flush(request)) => encoding::message::encode(FLUSH, request, buf),
            Some(Other::BufferBatchGet(request)) => encoding::message::encode(BUFFER_BATCH_GET, request, buf),
            Some(Other::Encoded(number, body)) => encoding::bytes::encode(*number, body, buf),
            None => self.known.encode_raw(buf),
        }
    }

    /// Decodes a member of a request.
    fn merge_field(
        &mut self,
        tag: u32,
        wire_type: WireType,
        buf: &mut impl Buf,
        ctx: DecodeContext,
    ) -> Result<(), DecodeError> {
        let other = match tag {
            FLUSH => Other::Flush(member(wire_type, buf, ctx)?),
            BUFFER_BATCH_GET => Other::BufferBatchGet(member(wire_type, buf, ctx)?),
            _ => {
                self.known.merge_field(tag, wire_type, buf, ctx)?;
                self.other = (!self.known.is_set()).then(|| Box::new(Other::Encoded(tag, Bytes::new())));
                return Ok(());
            }
        };
        self.known.clear();
        self.other = Some(Box::new(other));
        Ok(())
    }

    fn encoded_len(&self) -> usize {
        match self.other.as_deref() {
            Some(Other::Flush(request)) => encoding::message::encoded_len(FLUSH, request),
            Some(Other::BufferBatchGet(request)) => encoding::message::encoded_len(BUFFER_BATCH_GET, request),
            Some(Other::Encoded(number, body)) => encoding::bytes::encoded_len(*number, body),
            None => self.known.encoded_len(),
        }
    }

    fn clear(&mut self) {
        self.known.clear();
        self.other = None;
    }
}

fn member<M: Message + Default>(wire_type: WireType, buf: &mut impl Buf, ctx: DecodeContext) -> Result<M, DecodeError> {
    let mut message = M::default();
    encoding::message::merge(wire_type, &mut message, buf, ctx)?;
    Ok(message)
}

impl From<BatchCommandsRequest> for Requests {
    fn from(batch: BatchCommandsRequest) -> Self {
        let requests = batch.requests.into_iter().map(|known| Entry { known, other: None }).collect();
        Self { requests, request_ids: batch.request_ids }
    }
}

impl From<Responses> for BatchCommandsResponse {
    fn from(Responses { responses, request_ids, health_feedback }: Responses) -> Self {
        let responses = responses.into_iter().map(|entry| entry.known).collect();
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
