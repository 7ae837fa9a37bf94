//! A socket that fails when its peer has been silent for too long, and measures its [`Path`].
//!
//! Owner: the connection's task. Invariant: silence is counted in ticks, so a pause of this process is not held against
//! the peer, and a read or write needs no clock.

use std::io::{self, IoSlice};
use std::mem::take;
use std::pin::Pin;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, ReadBuf};
use tokio::runtime::Handle;
use tokio::time::{Instant, Sleep, sleep, timeout};

use super::Keepalive;
use super::path::{MAX_DELAY, Path};

const TICK: Duration = Duration::from_millis(250);
/// A read or write of this size belongs to a transfer.
const BULK: usize = 1024;
/// HTTP/2 stops reading while it cannot write an acknowledgement, so a blocked write needs a limit of its own.
const BLOCKED_WRITE: Duration = Duration::from_secs(60);

pub(super) trait Stream: AsyncRead + AsyncWrite + Unpin + Send + 'static {}

impl<S: AsyncRead + AsyncWrite + Unpin + Send + 'static> Stream for S {}

pub(super) struct Socket<S: Stream> {
    stream: Option<S>,
    keepalive: Keepalive,
    path: Path,
    tick: Pin<Box<Sleep>>,
    silence: Duration,
    /// The silence at which the connection is dead, as of the last tick.
    limit: Duration,
    has_heard: bool,
    /// Bulk traffic since the last tick.
    has_downloaded: bool,
    uploaded: usize,
}

impl<S: Stream> Socket<S> {
    pub(super) fn new(stream: S, keepalive: Keepalive, path: Path) -> Self {
        Self {
            stream: Some(stream),
            keepalive,
            path,
            tick: Box::pin(sleep(TICK)),
            silence: Duration::ZERO,
            limit: Duration::MAX,
            has_heard: false,
            has_downloaded: false,
            uploaded: 0,
        }
    }

    fn stream(&mut self) -> Pin<&mut S> {
        Pin::new(self.stream.as_mut().expect("invariant: only `drop` takes the stream"))
    }

    /// How long the peer has owed a response, to the handshake or to a ping.
    fn overdue(&self) -> Duration {
        if self.has_heard { self.silence.saturating_sub(self.keepalive.interval + TICK) } else { self.silence }
    }

    /// Completes once the peer has been silent for its limit and `extra`.
    fn poll_death(&mut self, cx: &mut Context<'_>, extra: Duration) -> Poll<io::Error> {
        while self.silence < self.limit.saturating_add(extra) {
            ready!(self.tick.as_mut().poll(cx));
            self.tick.as_mut().reset(Instant::now() + TICK);
            self.silence += TICK;
            self.limit = self.keepalive.interval + self.keepalive.timeout + self.path.slack();
            self.path.on_upload(take(&mut self.uploaded));
            if take(&mut self.has_downloaded) {
                self.path.on_download();
            }
        }
        let text = format!("the peer has sent nothing for {:.0} s", self.silence.as_secs_f64());
        Poll::Ready(io::Error::new(io::ErrorKind::TimedOut, text))
    }

    fn on_write(&mut self, cx: &mut Context<'_>, written: Poll<io::Result<usize>>) -> Poll<io::Result<usize>> {
        match written {
            Poll::Pending => return self.poll_death(cx, BLOCKED_WRITE).map(Err),
            Poll::Ready(Ok(bytes @ BULK..)) => self.uploaded += bytes,
            Poll::Ready(_) => {}
        }
        written
    }
}

impl<S: Stream> AsyncRead for Socket<S> {
    fn poll_read(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        let before = buf.filled().len();
        if self.stream().poll_read(cx, buf)?.is_pending() {
            return self.poll_death(cx, Duration::ZERO).map(Err);
        }
        let bytes = buf.filled().len() - before;
        if bytes > 0 && !self.overdue().is_zero() {
            self.path.raise_delay(self.overdue());
        }
        (self.silence, self.has_heard) = (Duration::ZERO, true);
        self.has_downloaded |= bytes >= BULK;
        Poll::Ready(Ok(()))
    }
}

impl<S: Stream> AsyncWrite for Socket<S> {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &[u8]) -> Poll<io::Result<usize>> {
        let written = self.stream().poll_write(cx, buf);
        self.on_write(cx, written)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bufs: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        let written = self.stream().poll_write_vectored(cx, bufs);
        self.on_write(cx, written)
    }

    fn is_write_vectored(&self) -> bool {
        self.stream.as_ref().is_some_and(S::is_write_vectored)
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.stream().poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.stream().poll_shutdown(cx)
    }
}

/// Keeps listening for an overdue response. If one arrives, the timeout was spurious, and the next one is longer.
impl<S: Stream> Drop for Socket<S> {
    fn drop(&mut self) {
        let (overdue, path, dropped) = (self.overdue(), self.path.clone(), Instant::now());
        if !overdue.is_zero()
            && let (Some(mut stream), Ok(runtime)) = (self.stream.take(), Handle::try_current())
        {
            runtime.spawn(async move {
                if let Ok(Ok(_)) = timeout(MAX_DELAY.saturating_sub(overdue), stream.read_u8()).await {
                    path.raise_delay(overdue + dropped.elapsed());
                }
            });
        }
    }
}
