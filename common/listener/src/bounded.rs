//! A quota for incoming messages, for a service that does not count its requests itself.
//!
//! A client can begin large messages on many streams and finish none. So a message reserves the length that it
//! announces, until the next one of its stream begins or the request ends.

use std::sync::Arc;
use std::task::{Context, Poll};

use tokio::sync::Semaphore;
use tonic::Status;
use tonic::body::Body;
use tonic::codegen::{Service, http};

use crate::Counted;

/// Messages up to this size are not counted.
const SMALL: usize = 8 << 10;

/// A service that rejects messages beyond a quota with RESOURCE_EXHAUSTED, or with OUT_OF_RANGE if they never fit.
#[derive(Clone)]
pub struct Bounded<S> {
    service: S,
    quota: Arc<Semaphore>,
    bytes: usize,
}

impl<S> Bounded<S> {
    /// Limits the large messages of all requests to `bytes` in total.
    pub fn new(service: S, bytes: usize) -> Self {
        Self { service, quota: Arc::new(Semaphore::new(bytes)), bytes }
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
        let begin = reserver(self.quota.clone(), self.bytes);
        self.service.call(request.map(|body| Body::new(Counted::new(body, begin))))
    }
}

/// Reserves the length of each large message of one request, until it is called again or dropped.
fn reserver(quota: Arc<Semaphore>, limit: usize) -> impl FnMut(usize) -> Result<(), Status> + Send + Unpin {
    let mut reserved = None;
    move |length| {
        drop(reserved.take());
        if length > limit {
            return Err(Status::out_of_range(format!("the message has {length} bytes, but the limit is {limit}")));
        }
        if length > SMALL {
            let permit = u32::try_from(length).ok().and_then(|bytes| quota.clone().try_acquire_many_owned(bytes).ok());
            let reason = "the memory quota for requests is exhausted; send fewer large requests concurrently";
            reserved = Some(permit.ok_or_else(|| Status::resource_exhausted(reason))?);
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_large_message_takes_room_until_the_next_one_begins_or_its_request_ends() {
        let quota = Arc::new(Semaphore::new(100_000));
        let request = || reserver(quota.clone(), 100_000);
        assert_eq!(request()(100_001).unwrap_err().code(), tonic::Code::OutOfRange);
        let mut first = request();
        first(60_000).unwrap();
        assert_eq!(request()(60_000).unwrap_err().code(), tonic::Code::ResourceExhausted);
        request()(SMALL).unwrap();
        first(3).unwrap();
        let mut second = request();
        second(60_000).unwrap();
        drop(second);
        request()(100_000).unwrap();
        request()(100_001).unwrap_err();
    }
}
