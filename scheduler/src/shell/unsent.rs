//! The memory quota of large responses that their clients have not read: watch events, region scans and pages.
//!
//! Owner: shared by all connections. Invariants: a response is charged until its last byte is written to the socket,
//! and a connection gets more only while it holds nothing or less than is free, so stalled clients block no others.

use std::collections::BTreeMap;
use std::pin::Pin;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::task::{Context, Poll, ready};

use bytes::Bytes;
use http_body::Frame;
use tokio::sync::{Notify, futures::OwnedNotified};
use tonic::Status;
use tonic::body::Body;
use tonic::codegen::http;

use super::quota::Client;

const QUOTA_BYTES: usize = 128 << 20;
/// Smaller frames are not charged. That includes the pieces of forwarded responses, which flow control bounds.
const SMALL: usize = 64 << 10;
pub(super) const EXHAUSTED: &str =
    "the memory quota for responses is exhausted; read pending responses, or request less data at once";

/// Marks a response that has its own reservation. It must not fail, because its request may have changed data.
#[derive(Clone)]
pub(super) struct Reserved;

/// The quota.
#[derive(Clone, Default)]
pub(super) struct Unsent {
    held: Arc<Mutex<BTreeMap<Client, Share>>>,
}

/// What one connection holds.
#[derive(Default)]
struct Share {
    bytes: usize,
    admitted: Arc<Notify>,
}

fn free_bytes(held: &BTreeMap<Client, Share>) -> usize {
    QUOTA_BYTES.saturating_sub(held.values().map(|share| share.bytes).sum())
}

impl Unsent {
    fn held(&self) -> MutexGuard<'_, BTreeMap<Client, Share>> {
        self.held.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// If `client` has used its share, a future that is ready when it may take more.
    fn blocked(&self, client: Client) -> Option<OwnedNotified> {
        let held = self.held();
        held.get(&client).filter(|own| own.bytes >= free_bytes(&held)).map(|own| own.admitted.clone().notified_owned())
    }

    fn charge(&self, client: Client, data: Bytes) -> Bytes {
        if data.len() <= SMALL {
            return data;
        }
        self.held().entry(client).or_default().bytes += data.len();
        Bytes::from_owner(Charged { data, client, quota: self.clone() })
    }

    /// Charges `data` until the result is dropped. `None` if the client has used its share.
    pub(super) fn try_charge(&self, client: Client, data: Bytes) -> Option<Bytes> {
        (data.len() <= SMALL || self.blocked(client).is_none()).then(|| self.charge(client, data))
    }

    /// Charges the messages of a gRPC response. Beyond the quota a watch waits, because its events share the history's
    /// memory until they are encoded. Any other response ends as `UNAVAILABLE`.
    pub(super) fn limit(self, client: Client, is_watch: bool, response: http::Response<Body>) -> http::Response<Body> {
        match response.extensions().get() {
            Some(Reserved) => response,
            None => response.map(|body| Body::new(Limited { body, client, is_watch, freed: None, quota: self })),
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
        let mut held = self.quota.held();
        held.entry(self.client).and_modify(|own| own.bytes -= self.data.len());
        let free = free_bytes(&held);
        held.retain(|_, share| {
            if share.bytes == 0 || share.bytes < free {
                share.admitted.notify_waiters();
            }
            share.bytes > 0
        });
    }
}

struct Limited {
    body: Body,
    is_watch: bool,
    freed: Option<Pin<Box<OwnedNotified>>>,
    client: Client,
    quota: Unsent,
}

impl http_body::Body for Limited {
    type Data = Bytes;
    type Error = Status;

    fn poll_frame(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Result<Frame<Bytes>, Status>>> {
        while self.is_watch
            && let Some(freed) = self.quota.blocked(self.client)
        {
            ready!(self.freed.insert(Box::pin(freed)).as_mut().poll(context));
        }
        self.freed = None;
        Pin::new(&mut self.body).poll_frame(context).map_ok(|frame| {
            if self.is_watch {
                return frame.map_data(|data| self.quota.charge(self.client, data));
            }
            match frame.into_data().map(|data| self.quota.try_charge(self.client, data)) {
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
            Vec::from_iter((0..200).map_while(|_| quota.try_charge(Some(([127, 0, 0, 1], port).into()), data.clone())))
        };
        let held = [1, 2, 1, 3, 4, 5, 6, 7, 8, 9].map(fill);
        assert_eq!(held.map(|held| held.len()), [64, 32, 0, 16, 8, 4, 2, 1, 1, 1]);
        assert!(quota.held().is_empty());
    }

    #[test]
    fn beyond_the_quota_a_watch_waits_and_another_response_ends() {
        let (quota, data) = (Unsent::default(), Bytes::from(vec![0; QUOTA_BYTES]));
        let response = || http::Response::new(Body::new(axum::body::Body::from(data.clone())));
        let [mut watch, mut other] = [true, false].map(|is_watch| quota.clone().limit(None, is_watch, response()));
        let has_data = |response: &mut http::Response<Body>| {
            let mut context = Context::from_waker(std::task::Waker::noop());
            http_body::Body::poll_frame(Pin::new(response), &mut context).map(|it| it.unwrap().unwrap().is_data())
        };
        let held = quota.charge(None, data.clone());
        assert_eq!([&mut watch, &mut other].map(has_data), [Poll::Pending, Poll::Ready(false)]);
        drop(held);
        assert_eq!(has_data(&mut watch), Poll::Ready(true));
    }

    #[test]
    fn a_release_wakes_only_the_connections_that_it_admits() {
        let (quota, other) = (Unsent::default(), Some(([127, 0, 0, 1], 1).into()));
        let charge = |client, mib: usize| quota.charge(client, vec![0; mib << 20].into());
        let (_own, small, large) = (charge(None, 60), charge(other, 1), charge(other, 10));
        let mut admitted = Box::pin(quota.blocked(None).unwrap());
        drop(small);
        assert!(!admitted.as_mut().enable());
        drop(large);
        assert!(admitted.as_mut().enable());
    }
}
