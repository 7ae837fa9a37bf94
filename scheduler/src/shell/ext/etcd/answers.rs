//! The memory quota of responses in flight.
//!
//! A small request can read all keys, and the response stays in memory if the client does not read it. So a large
//! response holds quota until its last byte is written to the socket. A request that exceeds its connection's share is
//! rejected before it changes anything.

use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};

use bytes::Bytes;
use http_body::Frame;
use tonic::Status;
use tonic::body::Body;
use tonic::codegen::http;

use crate::ext::etcd::Refusal;
use crate::shell::quota::{Client, Quota, Reservation};
use crate::state::Error;

/// Responses up to this size need no quota, and are never rejected.
const SMALL: usize = 64 << 10;

/// The quota that all responses share.
pub(super) struct AnswerMemory {
    quota: Quota,
    /// What a connection gets while no other holds anything.
    most: usize,
}

impl AnswerMemory {
    /// If one connection holds its half, another can still read all keys.
    pub(super) fn new(key_quota: usize) -> Self {
        let most = 2 * key_quota.max(crate::ext::etcd::MAX_BYTES);
        Self { quota: Quota::new(2 * most), most }
    }

    /// How large an answer may be now.
    pub(super) fn largest(&self, client: Client) -> usize {
        self.quota.available(client).max(SMALL)
    }

    /// Makes the error final if the response has exceeded a `room` that is as large as it gets.
    pub(super) fn finalize(&self, error: Error, room: usize) -> Error {
        match error {
            Error::Etcd(Refusal::TooManyAnswers) if room >= self.most => {
                Error::invalid(format!("the response would exceed {} MiB; request fewer keys", self.most >> 20))
            }
            error => error,
        }
    }

    /// Room for an answer that was no larger than that.
    /// A serializable read may be built at the same time, and then the two share what is left.
    pub(super) fn take(&self, client: Client, bytes: usize) -> Option<Taken> {
        let bytes = Some(bytes.min(self.quota.available(client))).filter(|bytes| *bytes > SMALL)?;
        self.quota.reserve(client, bytes).map(|reservation| Taken { _reservation: Arc::new(reservation) })
    }
}

/// One response's reservation, released with its last clone. It travels in the response's extensions.
#[derive(Clone)]
pub(super) struct Taken {
    _reservation: Arc<Reservation>,
}

/// Ties a response's reservation, if any, to its bytes.
pub(super) fn follow(mut response: http::Response<Body>) -> http::Response<Body> {
    match response.extensions_mut().remove::<Taken>() {
        Some(taken) => {
            response.extensions_mut().insert(crate::shell::unsent::Reserved);
            response.map(|body| Body::new(Held { body, taken }))
        }
        None => response,
    }
}

struct Held {
    body: Body,
    taken: Taken,
}

impl http_body::Body for Held {
    type Data = Bytes;
    type Error = Status;

    fn poll_frame(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Result<Frame<Bytes>, Status>>> {
        let frame = Pin::new(&mut self.body).poll_frame(context);
        let tied = |data| Bytes::from_owner(Unsent { data, _taken: self.taken.clone() });
        frame.map_ok(|frame| frame.map_data(tied))
    }

    fn is_end_stream(&self) -> bool {
        self.body.is_end_stream()
    }
}

/// Bytes on their way to the socket.
struct Unsent {
    data: Bytes,
    _taken: Taken,
}

impl AsRef<[u8]> for Unsent {
    fn as_ref(&self) -> &[u8] {
        &self.data
    }
}
