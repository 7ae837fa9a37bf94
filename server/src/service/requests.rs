//! The memory of requests that are under way, and its bound.
//!
//! A client may begin large messages on thousands of streams and end none, or send commands whose answers it does not read. So what a request
//! holds counts from its first byte on:
//!
//! ```text
//! HTTP/2 ── headers, then frame by frame ──► message ── decoded: its parts, too ──► commands ── the last one is done: the room is free again
//! ```
//!
//! The memory is divided among the connections (see [`super::shares`]). What finds no room is refused with
//! RESOURCE_EXHAUSTED, or with OUT_OF_RANGE if it would never fit.
//!
//! Streams between stores have as much again for themselves, because they must not wait for clients (see [`super::incoming`]).

use std::collections::{BTreeMap, VecDeque};
use std::pin::Pin;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::task::{Context, Poll};

use bytes::Bytes;
use http_body::Frame;
use listener::Counted;
use prometheus::{IntCounter, IntGauge};
use tonic::Status;
use tonic::body::Body;
use tonic::codegen::http::{Extensions, HeaderMap, Request};
use tonic::transport::server::{TcpConnectInfo, TlsConnectInfo};

use super::shares::{Client, Shares};
use crate::metrics::Metrics;

/// A message has to have fewer parts (see [`proto::codec`]): enough for tens of thousands of pairs.
pub const MOST_PARTS: usize = 1 << 18;
/// What a request takes beside its headers and its message: a stream of HTTP/2, a task, buffers. So many bytes of the message are free.
const BASE: usize = 8 << 10;
/// What a header takes beside its text.
const HEADER: usize = 128;
/// What a part of a message takes when it is decoded, at most, but for the commands of a batch.
const PART: usize = 64;

/// The memory that all requests share.
pub struct RequestMemory {
    pub(crate) shares: Shares,
    /// For each connection, the number of requests that wait for the rest of a large message.
    uploads: Mutex<BTreeMap<Client, usize>>,
    refused: IntCounter,
    /// Held by whoever decodes a message that another store has sent.
    turn: Mutex<()>,
}

impl RequestMemory {
    /// Memory of `limit` bytes for clients.
    pub fn new(limit: usize, metrics: &Metrics) -> Arc<Self> {
        let shares = Shares::new(limit, metrics.request_bytes.clone());
        Self::with(shares, &metrics.requests_refused)
    }

    /// Memory of `limit` bytes for what other stores send.
    pub fn between_stores(limit: usize, metrics: &Metrics) -> Arc<Self> {
        let shares = Shares::new(limit, metrics.store_stream_bytes.clone());
        Self::with(shares, &metrics.store_streams_refused)
    }

    /// Memory of `limit` bytes for health checks and heartbeats, while that for clients is scarce.
    pub(crate) fn reserve(limit: usize, metrics: &Metrics) -> Arc<Self> {
        let unexported = IntGauge::new("reserve", "bytes").expect("invariant: the name is valid");
        Self::with(Shares::new(limit, unexported), &metrics.requests_refused)
    }

    fn with(shares: Shares, refused: &IntCounter) -> Arc<Self> {
        Arc::new(Self { shares, uploads: Mutex::default(), refused: refused.clone(), turn: Mutex::default() })
    }

    fn uploads(&self) -> MutexGuard<'_, BTreeMap<Client, usize>> {
        self.uploads.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Whether the store waits for `client` to send the rest of a large message.
    pub(super) fn awaits_upload(&self, client: Client) -> bool {
        self.uploads().contains_key(&client)
    }

    /// Counts a request from now on. Its body takes room as it comes, and its handler finds the room among the extensions.
    ///
    /// # Errors
    /// RESOURCE_EXHAUSTED or OUT_OF_RANGE.
    pub fn admit(self: &Arc<Self>, request: Request<Body>) -> Result<(Request<Body>, Arc<RequestRoom>), Status> {
        let mut taken = self.nothing(client(request.extensions()));
        taken.add(2 * BASE + size(request.headers())).map_err(unexecuted)?;
        let room = Arc::new(RequestRoom { request: taken, messages: Mutex::default() });
        let counted = room.clone();
        // So many bytes are set aside for a message at once.
        let request = request.map(|body| Counted::new(body, move |length| counted.begin(length)));
        let mut request = request.map(|body| Body::new(Upload { body, room: room.clone(), is_awaited: false }));
        request.extensions_mut().insert(room.clone());
        Ok((request, room))
    }

    fn nothing(self: &Arc<Self>, client: Client) -> Taken {
        Taken { memory: self.clone(), client, used: 0, held: 0 }
    }

    /// Takes `bytes` more for a message that then holds `total`.
    fn take(&self, client: Client, bytes: usize, total: usize) -> Result<(), Status> {
        if self.shares.take(client, bytes) {
            return Ok(());
        }
        self.refused.inc();
        Err(if total.saturating_add(2 * BASE) <= self.shares.largest() {
            let reason = "the request memory quota is exhausted; read pending responses, or send less data at once";
            marked(Status::resource_exhausted(reason), proto::IS_TRANSIENT)
        } else {
            Status::out_of_range(
                "the request exceeds the request memory quota; send less, or raise server.request-memory",
            )
        })
    }
}

/// A request's body, which records whether its memory waits for the client. Memory that waits for the store is no stall.
struct Upload<B> {
    body: B,
    room: Arc<RequestRoom>,
    is_awaited: bool,
}

impl<B> Upload<B> {
    fn set_awaited(&mut self, is_awaited: bool) {
        if std::mem::replace(&mut self.is_awaited, is_awaited) != is_awaited {
            let (mut uploads, client) = (self.room.request.memory.uploads(), self.room.request.client);
            let before = uploads.remove(&client).unwrap_or(0);
            let count = if is_awaited { before + 1 } else { before - 1 };
            uploads.extend((count > 0).then_some((client, count)));
        }
    }
}

impl<B> Drop for Upload<B> {
    fn drop(&mut self) {
        self.set_awaited(false);
    }
}

impl<B: http_body::Body<Data = Bytes, Error = Status> + Unpin> http_body::Body for Upload<B> {
    type Data = Bytes;
    type Error = Status;

    fn poll_frame(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Result<Frame<Bytes>, Status>>> {
        let frame = Pin::new(&mut self.body).poll_frame(context);
        let is_awaited = frame.is_pending() && self.room.messages().back().is_some_and(|message| message.held > 0);
        self.set_awaited(is_awaited);
        frame
    }

    fn is_end_stream(&self) -> bool {
        self.body.is_end_stream()
    }
}

fn marked(mut status: Status, key: &'static str) -> Status {
    status.metadata_mut().insert(key, 1.into());
    status
}

/// Tells the client that no request of this call or stream has an unknown outcome.
pub(super) fn unexecuted(status: Status) -> Status {
    marked(status, proto::WAS_DRAINED)
}

pub(crate) fn client(extensions: &Extensions) -> Client {
    let plain = extensions.get::<TcpConnectInfo>();
    let info = plain.or_else(|| extensions.get::<TlsConnectInfo<TcpConnectInfo>>().map(TlsConnectInfo::get_ref));
    info.and_then(TcpConnectInfo::remote_addr)
}

fn size(headers: &HeaderMap) -> usize {
    headers.iter().map(|(name, value)| HEADER + name.as_str().len() + value.len()).sum()
}

/// Memory that is free again when this is dropped. The first `BASE` bytes of a message cost nothing: its request has paid for them.
pub struct Taken {
    memory: Arc<RequestMemory>,
    client: Client,
    used: usize,
    held: usize,
}

impl Taken {
    fn add(&mut self, bytes: usize) -> Result<(), Status> {
        self.used = self.used.saturating_add(bytes);
        let needed = self.used.saturating_sub(BASE);
        if needed > self.held {
            self.memory.take(self.client, needed - self.held, needed)?;
            self.held = needed;
        }
        Ok(())
    }
}

impl Drop for Taken {
    fn drop(&mut self) {
        if self.held > 0 {
            self.memory.shares.give_back(self.client, self.held);
        }
    }
}

/// What a request takes: itself, and the messages that have begun and were not taken out.
pub struct RequestRoom {
    request: Taken,
    messages: Mutex<VecDeque<Taken>>,
}

impl RequestRoom {
    fn messages(&self) -> MutexGuard<'_, VecDeque<Taken>> {
        // Nothing in here panics half way through a change.
        self.messages.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// A message of `length` bytes begins.
    fn begin(&self, length: usize) -> Result<(), Status> {
        let mut message = self.request.memory.nothing(self.request.client);
        message.add(length).map_err(unexecuted)?;
        self.messages().push_back(message);
        Ok(())
    }

    /// The only message of the request was decoded, and had so many parts.
    ///
    /// # Errors
    /// RESOURCE_EXHAUSTED or OUT_OF_RANGE: the request has to be dropped.
    pub fn decoded(&self, parts: usize) -> Result<(), Status> {
        self.messages().front_mut().map_or(Ok(()), |message| message.add(parts * PART))
    }

    /// The right to decode a message while nobody else does.
    pub fn turn(&self) -> MutexGuard<'_, ()> {
        self.request.memory.turn.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// The next message of a stream was decoded, and had so many parts. What it takes is the caller's from now on.
    ///
    /// # Errors
    /// RESOURCE_EXHAUSTED or OUT_OF_RANGE: the message has to be dropped.
    pub fn next_message(&self, parts: usize) -> Result<Taken, Status> {
        let message = self.messages().pop_front();
        let mut message = message.unwrap_or_else(|| self.request.memory.nothing(self.request.client));
        message.add(parts * PART)?;
        Ok(message)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MIB: usize = 1 << 20;

    fn room(memory: &Arc<RequestMemory>) -> Arc<RequestRoom> {
        let (request, _) = memory.admit(Request::new(Body::empty())).unwrap();
        request.extensions().get::<Arc<RequestRoom>>().unwrap().clone()
    }

    #[test]
    fn a_message_takes_what_it_announces_until_the_request_is_dropped() {
        let metrics = Metrics::new();
        let memory = RequestMemory::new(4 * MIB, &metrics);
        let request = room(&memory);
        request.begin(MIB).unwrap();
        assert_eq!(metrics.request_bytes.get(), (BASE + MIB - BASE) as i64);
        assert_eq!(room(&memory).begin(3 * MIB / 2).unwrap_err().code(), tonic::Code::ResourceExhausted);
        assert_eq!(room(&memory).begin(2 * MIB).unwrap_err().code(), tonic::Code::OutOfRange);
        assert_eq!(metrics.requests_refused.get(), 2);
        drop(request);
        assert_eq!(metrics.request_bytes.get(), 0);
    }

    #[test]
    fn messages_of_a_stream_count_one_by_one() {
        let metrics = Metrics::new();
        let memory = RequestMemory::new(4 * MIB, &metrics);
        let request = room(&memory);
        [3, 2 * BASE, 3 * BASE].into_iter().for_each(|length| request.begin(length).unwrap());
        let small = request.next_message(10).unwrap();
        assert_eq!(small.held, 0, "a small one takes nothing");
        let large = request.next_message(10).unwrap();
        assert_eq!(large.held, BASE + 10 * PART);
        let before = metrics.request_bytes.get();
        drop(large);
        assert_eq!(before - metrics.request_bytes.get(), (BASE + 10 * PART) as i64);
        assert_eq!(metrics.request_bytes.get(), 3 * BASE as i64, "the request, and the message that has begun");
    }
}
