//! The memory of answers that are under way, and its bound.
//!
//! A few bytes of request ask for all keys, and a client that reads nothing leaves them here. So a large answer takes
//! room from the moment that it is put together until its last byte has been written to the socket. A request that asks
//! for more than is free is refused before it has changed anything.

use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};

use bytes::Bytes;
use http_body::Frame;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tonic::Status;
use tonic::body::Body;
use tonic::codegen::http;

/// Bytes of all large answers: three times everything that there is to read.
const ROOM: usize = 3 * crate::ext::etcd::MAX_BYTES;
/// Answers up to this size take no room, so they always find some.
const SMALL: usize = 64 << 10;

/// See the module.
pub(super) struct AnswerMemory(Arc<Semaphore>);

impl Default for AnswerMemory {
    fn default() -> Self {
        Self(Arc::new(Semaphore::new(ROOM)))
    }
}

impl AnswerMemory {
    /// How large an answer may be now.
    pub(super) fn largest(&self) -> usize {
        self.0.available_permits().max(SMALL)
    }

    /// Room for an answer that was no larger than that.
    /// A serializable read may be built at the same time, and then the two share what is left.
    pub(super) fn take(&self, bytes: usize) -> Option<Taken> {
        let bytes =
            u32::try_from(bytes.min(self.0.available_permits())).ok().filter(|bytes| *bytes as usize > SMALL)?;
        self.0.clone().try_acquire_many_owned(bytes).ok().map(|permit| Taken { _permit: Arc::new(permit) })
    }
}

/// The room of one answer, free again when the last clone is dropped. Travels in the extensions of the response.
#[derive(Clone)]
pub(super) struct Taken {
    _permit: Arc<OwnedSemaphorePermit>,
}

/// Ties the room of an answer, if it has any, to its bytes.
pub(super) fn follow(mut response: http::Response<Body>) -> http::Response<Body> {
    match response.extensions_mut().remove::<Taken>() {
        Some(taken) => response.map(|body| Body::new(Held { body, taken })),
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
