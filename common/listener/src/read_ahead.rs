//! Takes small request frames out of h2 before its flood guard would close their connection.
//!
//! h2 charges each unread frame of under 256 bytes to a budget of half the connection window. A few thousand small
//! messages use that up long before flow control holds their client back, and hyper has no setting for it. So after
//! every [`ROUND_BYTES`] from the socket, the connection moves its requests' unread frames into compact buffers.
//!
//! Owner: the connection's task, and each request for its own body. Invariants: a body's bytes keep their order, and a
//! connection's buffers hold at most [`LIMIT`] and one frame. A client that goes on beyond that meets h2's guard.

use std::collections::VecDeque;
use std::io::{self, IoSlice};
use std::pin::Pin;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, Weak};
use std::task::{Context, Poll, Waker};

use bytes::{Bytes, BytesMut};
use http_body::{Body, Frame, SizeHint};
use hyper::body::Incoming;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, ReadBuf, Take};

/// So many bytes of the smallest real messages take less than the budget of the default window.
const ROUND_BYTES: u64 = 32 << 10;
const LIMIT: usize = 1 << 20;
const SMALL_FRAME: usize = 256;
/// A larger frame counts this many times, because it is only taken to reach the small ones behind it.
const LARGE_FRAME_WEIGHT: usize = 4;
/// The most that small frames are merged into, and the bytes of large ones after which a body is left alone.
const FRAME_BYTES: usize = 16 << 10;
/// The new requests for which a round waits. Further ones queue in h2, whose guard ends a flood of cancelled ones.
const REQUESTS_PER_ROUND: usize = 64;

type Item = Result<Frame<Bytes>, hyper::Error>;

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

/// The rest of a request's body: `items`, then `small`, then `incoming`.
struct Unread {
    /// Each says whether it is a large frame.
    items: VecDeque<(Item, bool)>,
    small: BytesMut,
    incoming: Incoming,
    has_ended: bool,
    small_bytes: usize,
    large_bytes: usize,
    reader: Waker,
}

fn data_of(item: &Item) -> Option<&Bytes> {
    item.as_ref().ok()?.data_ref()
}

impl Unread {
    /// What counts towards [`LIMIT`].
    fn weight(&self) -> usize {
        self.small_bytes + self.large_bytes * LARGE_FRAME_WEIGHT
    }

    /// Takes the frames that h2 holds, until their weight reaches `room`. Returns that weight.
    fn take_frames(&mut self, room: usize) -> usize {
        let before = self.weight();
        while self.weight() - before < room && self.large_bytes < FRAME_BYTES && !self.has_ended {
            let Poll::Ready(item) = Pin::new(&mut self.incoming).poll_frame(&mut Context::from_waker(&self.reader))
            else {
                break;
            };
            let data = item.as_ref().and_then(data_of);
            if let Some(data) = data.filter(|data| data.len() < SMALL_FRAME) {
                if self.small.len() + data.len() > FRAME_BYTES {
                    self.finish_small();
                }
                self.small_bytes += data.len();
                self.small.extend_from_slice(data);
            } else {
                self.finish_small();
                self.large_bytes += data.map_or(0, Bytes::len);
                self.has_ended = data.is_none();
                self.items.extend(item.map(|item| (item, true)));
            }
        }
        self.weight() - before
    }

    fn finish_small(&mut self) {
        if !self.small.is_empty() {
            self.items.push_back((Ok(Frame::data(std::mem::take(&mut self.small).freeze())), false));
        }
    }

    fn pop(&mut self) -> Option<Item> {
        self.finish_small();
        let (item, is_large) = self.items.pop_front()?;
        *if is_large { &mut self.large_bytes } else { &mut self.small_bytes } -= data_of(&item).map_or(0, Bytes::len);
        Some(item)
    }

    fn is_buffered(&self) -> bool {
        !self.items.is_empty() || !self.small.is_empty()
    }
}

/// A request's body.
pub(crate) struct RequestBody(Arc<Mutex<Unread>>);

impl Body for RequestBody {
    type Data = Bytes;
    type Error = hyper::Error;

    fn poll_frame(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Item>> {
        let mut unread = lock(&self.0);
        let item = unread.pop();
        if item.is_some() || unread.has_ended {
            return Poll::Ready(item);
        }
        // h2 wakes the reader as each frame arrives, so also before the connection takes one.
        unread.reader.clone_from(cx.waker());
        Pin::new(&mut unread.incoming).poll_frame(cx)
    }

    fn is_end_stream(&self) -> bool {
        let unread = lock(&self.0);
        !unread.is_buffered() && unread.incoming.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        let unread = lock(&self.0);
        if unread.is_buffered() { SizeHint::new() } else { unread.incoming.size_hint() }
    }
}

/// The bodies of a connection's requests.
#[derive(Clone, Default)]
pub(crate) struct Bodies(Arc<Mutex<Vec<Weak<Mutex<Unread>>>>>);

impl Bodies {
    pub(crate) fn add(&self, incoming: Incoming) -> RequestBody {
        let (items, small, reader) = (VecDeque::new(), BytesMut::new(), Waker::noop().clone());
        let unread = Arc::new(Mutex::new(Unread {
            items,
            small,
            incoming,
            has_ended: false,
            small_bytes: 0,
            large_bytes: 0,
            reader,
        }));
        lock(&self.0).push(Arc::downgrade(&unread));
        RequestBody(unread)
    }

    /// It grows with each request, until [`Self::read_ahead`].
    fn count(&self) -> usize {
        lock(&self.0).len()
    }

    fn read_ahead(&self) {
        let mut all = lock(&self.0);
        all.retain(|body| body.strong_count() > 0);
        let bodies = Vec::from_iter(all.iter().filter_map(Weak::upgrade));
        let mut room = LIMIT.saturating_sub(bodies.iter().map(|body| lock(body).weight()).sum());
        for body in bodies {
            room = room.saturating_sub(lock(&body).take_frames(room));
        }
    }
}

/// A connection that h2 reads in rounds.
pub(crate) struct InRounds<C> {
    inner: Take<C>,
    bodies: Bodies,
    /// The count of bodies when the round was full, and when it last yielded.
    yielded: Option<(usize, usize)>,
}

impl<C: AsyncRead + Unpin> InRounds<C> {
    pub(crate) fn new(inner: C, bodies: Bodies) -> Self {
        Self { inner: inner.take(ROUND_BYTES), bodies, yielded: None }
    }
}

impl<C: AsyncRead + Unpin> AsyncRead for InRounds<C> {
    fn poll_read(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buffer: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        if self.inner.limit() == 0 {
            // h2 hands over a new request, and so its body, only when it cannot read on, and one at a time.
            let count = self.bodies.count();
            self.yielded = match self.yielded {
                None => Some((count, count)),
                Some((first, last)) => (count > last && count < first + REQUESTS_PER_ROUND).then_some((first, count)),
            };
            if self.yielded.is_some() {
                cx.waker().wake_by_ref();
                return Poll::Pending;
            }
            self.bodies.read_ahead();
            self.inner.set_limit(ROUND_BYTES);
        }
        Pin::new(&mut self.inner).poll_read(cx, buffer)
    }
}

impl<C: AsyncRead + AsyncWrite + Unpin> AsyncWrite for InRounds<C> {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, data: &[u8]) -> Poll<io::Result<usize>> {
        Pin::new(self.inner.get_mut()).poll_write(cx, data)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        slices: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        Pin::new(self.inner.get_mut()).poll_write_vectored(cx, slices)
    }

    fn is_write_vectored(&self) -> bool {
        self.inner.get_ref().is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(self.inner.get_mut()).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(self.inner.get_mut()).poll_shutdown(cx)
    }
}
