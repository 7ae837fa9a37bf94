//! A quota for incoming messages, for a service that does not count its requests itself.
//!
//! A client can begin large messages on many streams and finish none. So a message reserves the length that it
//! announces, until the next one of its stream begins or the request ends.

use std::sync::Arc;
use std::task::{Context, Poll};

use tonic::Status;
use tonic::body::Body;
use tonic::codegen::{Service, http};

use crate::Counted;
use crate::shares::Shares;

/// Messages up to this size are not counted.
const SMALL: usize = 8 << 10;

/// A service that rejects messages beyond a quota with RESOURCE_EXHAUSTED.
#[derive(Clone)]
pub struct Bounded<S> {
    service: S,
    quota: Arc<Shares>,
}

impl<S> Bounded<S> {
    /// Limits the large messages of all requests to `bytes` in total.
    pub fn new(service: S, bytes: usize) -> Self {
        Self { service, quota: Arc::new(Shares::with_largest(bytes)) }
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
        let mut reservation = Reservation { quota: self.quota.clone(), bytes: 0 };
        let begin = move |length| reservation.begin(length);
        self.service.call(request.map(|body| Body::new(Counted::new(body, begin))))
    }
}

/// What the current message of a request holds. All requests count as one connection.
struct Reservation {
    quota: Arc<Shares>,
    bytes: usize,
}

impl Reservation {
    fn begin(&mut self, length: usize) -> Result<(), Status> {
        self.release();
        if length > SMALL {
            if !self.quota.take(None, length) {
                let reason = "the memory quota for requests is exhausted; send fewer large requests concurrently";
                return Err(Status::resource_exhausted(reason));
            }
            self.bytes = length;
        }
        Ok(())
    }

    fn release(&mut self) {
        if self.bytes > 0 {
            self.quota.give_back(None, std::mem::take(&mut self.bytes));
        }
    }
}

impl Drop for Reservation {
    fn drop(&mut self) {
        self.release();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_large_message_takes_room_until_the_next_one_begins_or_its_request_ends() {
        let quota = Arc::new(Shares::with_largest(100_000));
        let request = || Reservation { quota: quota.clone(), bytes: 0 };
        let mut first = request();
        first.begin(60_000).unwrap();
        assert_eq!(request().begin(60_000).unwrap_err().code(), tonic::Code::ResourceExhausted);
        request().begin(SMALL).unwrap();
        first.begin(3).unwrap();
        let mut second = request();
        second.begin(60_000).unwrap();
        drop(second);
        request().begin(100_000).unwrap();
        request().begin(100_001).unwrap_err();
    }
}
