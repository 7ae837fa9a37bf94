//! The memory of messages that are coming in, and its bound.
//!
//! A stranger may begin large messages on many streams and end none. So one that announces more than a little takes room for all of it, until the next
//! one of its stream begins or the request is over. What finds no room ends in RESOURCE_EXHAUSTED. Almost all messages of clients and stores are small.

use std::sync::Arc;
use std::task::{Context, Poll};

use listener::Counted;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tonic::Status;
use tonic::body::Body;
use tonic::codegen::{Service, http};

/// Bytes of all messages that are not small.
const ROOM: usize = 64 << 20;
/// Messages up to this size take no room.
const SMALL: usize = 8 << 10;

/// A service whose requests are counted.
#[derive(Clone)]
pub(super) struct Bounded<S> {
    service: S,
    room: Arc<Semaphore>,
}

impl<S> Bounded<S> {
    pub(super) fn new(service: S) -> Self {
        Self { service, room: Arc::new(Semaphore::new(ROOM)) }
    }
}

impl<S: Service<http::Request<Body>>> Service<http::Request<Body>> for Bounded<S> {
    type Response = S::Response;
    type Error = S::Error;
    type Future = S::Future;

    fn poll_ready(&mut self, context: &mut Context<'_>) -> Poll<Result<(), S::Error>> {
        self.service.poll_ready(context)
    }

    fn call(&mut self, request: http::Request<Body>) -> S::Future {
        let begin = taker(self.room.clone());
        self.service.call(request.map(|body| Body::new(Counted::new(body, begin))))
    }
}

/// Takes room for each message of a request that is not small, until the next one begins or this is dropped.
fn taker(room: Arc<Semaphore>) -> impl FnMut(usize) -> Result<(), Status> + Send + Unpin {
    let mut taken: Option<OwnedSemaphorePermit> = None;
    move |length| {
        drop(taken.take());
        if length > SMALL {
            let permits =
                u32::try_from(length).ok().and_then(|length| room.clone().try_acquire_many_owned(length).ok());
            let refusal = || {
                Status::resource_exhausted(
                    "the memory quota for requests is exhausted; send fewer large requests concurrently",
                )
            };
            taken = Some(permits.ok_or_else(refusal)?);
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_large_message_takes_room_until_the_next_one_begins_or_its_request_ends() {
        let room = Arc::new(Semaphore::new(100_000));
        let request = || taker(room.clone());
        let mut first = request();
        first(60_000).unwrap();
        assert_eq!(request()(60_000).unwrap_err().code(), tonic::Code::ResourceExhausted);
        request()(SMALL).unwrap();
        first(3).unwrap();
        let mut second = request();
        second(60_000).unwrap();
        drop(second);
        assert_eq!(room.available_permits(), 100_000);
    }
}
