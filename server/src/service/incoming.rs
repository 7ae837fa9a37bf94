//! The messages of a stream that another store has opened, with the memory that each of them takes.
//!
//! Streams between stores have memory of their own ([`RequestMemory::between_stores`]), so that they never wait for clients. A message that finds
//! no room ends its stream; the sender opens another one, and sends again what is still needed.
//!
//! Two bytes may become an empty raft message of some hundred, and that can only be counted when it has happened. So one message is decoded at a time,
//! whatever store has sent it.
//!
//! [`RequestMemory::between_stores`]: super::requests::RequestMemory::between_stores

use std::future::poll_fn;
use std::pin::Pin;
use std::sync::Arc;

use tokio_stream::Stream;
use tonic::{Request, Status, Streaming};

use super::requests::{RequestRoom, Taken};

/// Parts that a message may have. A mebibyte of the smallest entries has a little less than 1 << 18; that is a frame of raft messages.
const MOST_PARTS: usize = 5 << 16;

/// See the module.
pub struct Incoming<T> {
    stream: Streaming<T>,
    /// `None` if nobody counts, as in tests.
    room: Option<Arc<RequestRoom>>,
}

impl<T> Incoming<T> {
    /// The messages of a request.
    pub fn of(request: Request<Streaming<T>>) -> Self {
        Self { room: request.extensions().get().cloned(), stream: request.into_inner() }
    }

    /// The next message, and what it takes until that is dropped; `None` at the end of the stream.
    ///
    /// # Errors
    /// Those of the stream; RESOURCE_EXHAUSTED or OUT_OF_RANGE if there is no room.
    pub async fn next(&mut self) -> Result<Option<(T, Option<Taken>)>, Status> {
        let next = poll_fn(|cx| {
            let _turn = self.room.as_ref().map(|room| room.turn());
            let (item, parts) = proto::codec::bounded(MOST_PARTS, || Pin::new(&mut self.stream).poll_next(cx));
            item.map(|item| (item, parts))
        });
        let (item, parts) = next.await;
        let Some(message) = item.transpose()? else { return Ok(None) };
        let taken = self.room.as_ref().map(|room| room.next_message(parts)).transpose()?;
        Ok(Some((message, taken)))
    }
}
