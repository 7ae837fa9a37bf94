//! Which member answers a call: the leader, or the member that was asked.
//!
//! For three methods a field of the request decides, so a follower reads the request's message before it forwards it.
//! The request keeps its body, and with it the memory that `requests.rs` has reserved for it.

use std::pin::Pin;
use std::task::{Context, Poll};

use bytes::{Bytes, BytesMut};
use http_body::{Body as _, Frame};
use prost::Message;
use proto::etcdserverpb::{MemberListRequest, RangeRequest, TxnRequest};
use tonic::Status;
use tonic::body::Body;
use tonic::codegen::http;

use super::MAX_MESSAGE_BYTES;
use crate::ext::etcd::SerializableReader;

/// What gRPC puts before a message: a flag, and the message's length.
const PREFIX_BYTES: usize = 5;

/// Returns the request unchanged, and whether the member that was asked answers it.
///
/// # Errors
/// The request's body broke off.
pub(super) async fn is_local(request: http::Request<Body>) -> Result<(http::Request<Body>, bool), Status> {
    let decide: fn(Bytes) -> bool = match request.uri().path() {
        "/etcdserverpb.KV/Range" => |message| RangeRequest::decode(message).is_ok_and(|range| range.serializable),
        "/etcdserverpb.KV/Txn" => {
            |message| TxnRequest::decode(message).is_ok_and(|txn| SerializableReader::serves(&txn))
        }
        "/etcdserverpb.Cluster/MemberList" => {
            |message| MemberListRequest::decode(message).is_ok_and(|list| !list.linearizable)
        }
        // A quota's rejection in the middle of a forwarded request would look like a lost connection.
        "/etcdserverpb.KV/Put" | "/etcdserverpb.KV/DeleteRange" => |_| false,
        _ => return Ok((request, false)),
    };
    let (head, mut rest) = request.into_parts();
    let mut read = BytesMut::new();
    while message_end(&read).is_none_or(|end| read.len() < end && end <= PREFIX_BYTES + MAX_MESSAGE_BYTES) {
        let Some(frame) = std::future::poll_fn(|context| Pin::new(&mut rest).poll_frame(context)).await else { break };
        read.extend_from_slice(&frame?.into_data().unwrap_or_default());
    }
    let read = read.freeze();
    // The local service refuses a message that is incomplete or too large.
    let end = message_end(&read).filter(|end| *end <= read.len());
    let is_local = end.is_none_or(|end| decide(read.slice(PREFIX_BYTES..end)));
    Ok((http::Request::from_parts(head, Body::new(Replayed { read: Some(read), rest })), is_local))
}

fn message_end(read: &[u8]) -> Option<usize> {
    let [_, length @ ..] = read.first_chunk::<PREFIX_BYTES>()?;
    Some(PREFIX_BYTES.saturating_add(u32::from_be_bytes(*length) as usize))
}

/// A body whose beginning has been read already.
struct Replayed {
    read: Option<Bytes>,
    rest: Body,
}

impl http_body::Body for Replayed {
    type Data = Bytes;
    type Error = Status;

    fn poll_frame(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Result<Frame<Bytes>, Status>>> {
        match self.read.take() {
            Some(read) => Poll::Ready(Some(Ok(Frame::data(read)))),
            None => Pin::new(&mut self.rest).poll_frame(context),
        }
    }
}
