//! The memory quota of large responses that their clients have not read: watch events, region scans and pages.
//!
//! Owner: shared by all connections. Invariants: a response is charged until its last byte is written to the socket,
//! and a connection gets more only while it holds less than is free, so a stalled client does not block the others.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::pin::Pin;
use std::sync::{Arc, Mutex, PoisonError};
use std::task::{Context, Poll};

use bytes::Bytes;
use http_body::Frame;
use tonic::Status;
use tonic::body::Body;
use tonic::codegen::http;

const QUOTA_BYTES: usize = 128 << 20;
/// Smaller frames are not charged. That includes the pieces of forwarded responses, which flow control bounds.
const SMALL: usize = 64 << 10;
pub(super) const EXHAUSTED: &str =
    "the memory quota for responses is exhausted; read pending responses, or request less data at once";

/// A connection, by its remote address.
type Client = Option<SocketAddr>;

/// Marks a response that has its own reservation. It must not fail, because its request may have changed data.
#[derive(Clone)]
pub(super) struct Reserved;

/// The bytes that each connection holds.
#[derive(Clone, Default)]
pub(super) struct Unsent(Arc<Mutex<BTreeMap<Client, usize>>>);

impl Unsent {
    /// Charges `data` until the result is dropped. `None` if the client has used its share.
    pub(super) fn charge(&self, client: Client, data: Bytes) -> Option<Bytes> {
        if data.len() <= SMALL {
            return Some(data);
        }
        let mut held = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        if held.values().chain(held.get(&client)).sum::<usize>() >= QUOTA_BYTES {
            return None;
        }
        *held.entry(client).or_default() += data.len();
        Some(Bytes::from_owner(Charged { data, client, quota: self.clone() }))
    }

    /// Charges the messages of a gRPC response. Beyond the quota it ends as `UNAVAILABLE`, after which etcd's clients
    /// resume their watches.
    pub(super) fn limit(self, client: Client, response: http::Response<Body>) -> http::Response<Body> {
        match response.extensions().get() {
            Some(Reserved) => response,
            None => response.map(|body| Body::new(Limited { body, client, quota: self })),
        }
    }
}

struct Charged {
    data: Bytes,
    client: Client,
    quota: Unsent,
}

impl AsRef<[u8]> for Charged {
    fn as_ref(&self) -> &[u8] {
        &self.data
    }
}

impl Drop for Charged {
    fn drop(&mut self) {
        let mut held = self.quota.0.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some(rest @ 1..) = held.remove(&self.client).map(|bytes| bytes - self.data.len()) {
            held.insert(self.client, rest);
        }
    }
}

struct Limited {
    body: Body,
    client: Client,
    quota: Unsent,
}

impl http_body::Body for Limited {
    type Data = Bytes;
    type Error = Status;

    fn poll_frame(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Result<Frame<Bytes>, Status>>> {
        Pin::new(&mut self.body).poll_frame(context).map_ok(|frame| {
            match frame.into_data().map(|data| self.quota.charge(self.client, data)) {
                Ok(Some(data)) => Frame::data(data),
                Ok(None) => {
                    self.body = Body::empty();
                    Frame::trailers(Status::unavailable(EXHAUSTED).into_http::<()>().into_parts().0.headers)
                }
                Err(trailers) => trailers,
            }
        })
    }

    fn is_end_stream(&self) -> bool {
        self.body.is_end_stream()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_connection_gets_half_of_what_is_free_until_its_responses_are_sent() {
        let (quota, data) = (Unsent::default(), Bytes::from(vec![0; 1 << 20]));
        let fill = |port: u16| {
            Vec::from_iter((0..200).map_while(|_| quota.charge(Some(([127, 0, 0, 1], port).into()), data.clone())))
        };
        assert_eq!([1, 2, 1].map(fill).map(|held| held.len()), [64, 32, 0]);
        assert!(quota.0.lock().unwrap().is_empty());
    }
}
