//! The server's side of telling a slow link from a dead one.
//!
//! A ping queues behind the data of its connection, so its acknowledgement has no deadline. Instead:
//!
//! - A client is dead when it has sent nothing for the timeout, plus the time that the responses in flight would take
//!   on the slowest supported link.
//! - While requests arrive, the server sends a heartbeat every second, in place of the pings that it cannot see yet.
//!
//! Owner: the connection's task. Invariant: a heartbeat is written only between two frames, which is where the HTTP/2
//! library flushes. HTTP/1 passes unchanged.

use std::io::{self, IoSlice};
use std::mem::take;
use std::pin::Pin;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::time::{Instant, Sleep, sleep};

const TICK: Duration = Duration::from_secs(1);
/// The bytes per tick of the slowest supported link.
const SLOWEST_RATE: usize = 8 << 10;
/// Bounds the extra time of a client that dies during a download.
const MAX_BACKLOG: usize = 300 * SLOWEST_RATE;
/// Fewer bytes in a tick are only pings or small requests, and delay nothing.
const MIN_UPLOAD: usize = 1024;
/// A relay may deliver an upload in bursts, so heartbeats continue for up to this many ticks after one.
const MAX_HEARTBEATS: usize = 16;
/// An empty frame of an unassigned type, which every HTTP/2 implementation must ignore.
const HEARTBEAT: &[u8] = &[0, 0, 0, 0xf7, 0, 0, 0, 0, 0];

/// A connection above its TLS layer.
pub(crate) struct Watched<C> {
    inner: C,
    timeout: Duration,
    tick: Pin<Box<Sleep>>,
    /// Counted in ticks, so that a pause of this process is not held against the client.
    silence: Duration,
    /// Bytes read since the last tick.
    received: usize,
    /// Written bytes that the slowest link would not have delivered yet.
    backlog: usize,
    heartbeats_left: usize,
    /// The rest of a heartbeat, which precedes any other write.
    unsent: &'static [u8],
    needs_flush: bool,
    is_between_frames: bool,
    /// Known from the first write.
    is_http2: Option<bool>,
}

impl<C: AsyncWrite + Unpin> Watched<C> {
    pub(crate) fn new(inner: C, timeout: Duration) -> Self {
        Self {
            inner,
            timeout,
            tick: Box::pin(sleep(TICK)),
            silence: Duration::ZERO,
            received: 0,
            backlog: 0,
            heartbeats_left: 0,
            unsent: &[],
            needs_flush: false,
            is_between_frames: false,
            is_http2: None,
        }
    }

    /// Runs whenever the connection waits. Fails if the client is dead.
    fn watch(&mut self, cx: &mut Context<'_>) -> io::Result<()> {
        while self.is_http2 == Some(true) && self.tick.as_mut().poll(cx).is_ready() {
            self.tick.as_mut().reset(Instant::now() + TICK);
            self.on_tick();
        }
        if self.silence > self.timeout {
            return Err(io::Error::new(io::ErrorKind::TimedOut, "the client has not responded to a ping"));
        }
        if self.needs_flush && self.poll_heartbeat(cx)?.is_ready() {
            self.needs_flush = Pin::new(&mut self.inner).poll_flush(cx)?.is_pending();
        }
        Ok(())
    }

    fn on_tick(&mut self) {
        let received = take(&mut self.received);
        self.backlog = self.backlog.min(MAX_BACKLOG).saturating_sub(SLOWEST_RATE);
        if received > 0 {
            self.silence = Duration::ZERO;
        } else if self.backlog == 0 {
            self.silence += TICK;
        }
        if received >= MIN_UPLOAD {
            self.heartbeats_left = received.div_ceil(SLOWEST_RATE).clamp(self.heartbeats_left, MAX_HEARTBEATS);
        }
        if self.heartbeats_left > 0 {
            self.heartbeats_left -= 1;
            if self.is_between_frames && !self.needs_flush {
                (self.unsent, self.needs_flush) = (HEARTBEAT, true);
            }
        }
    }

    fn poll_heartbeat(&mut self, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        while !self.unsent.is_empty() {
            match ready!(Pin::new(&mut self.inner).poll_write(cx, self.unsent))? {
                0 => return Poll::Ready(Err(io::ErrorKind::WriteZero.into())),
                bytes => self.unsent = &self.unsent[bytes..],
            }
        }
        Poll::Ready(Ok(()))
    }

    /// Runs an `operation` on the sending side, after any heartbeat that has begun.
    fn poll_send<T>(
        &mut self,
        cx: &mut Context<'_>,
        operation: impl FnOnce(Pin<&mut C>, &mut Context<'_>) -> Poll<io::Result<T>>,
    ) -> Poll<io::Result<T>> {
        // The caller flushes what it writes.
        (self.is_between_frames, self.needs_flush) = (false, false);
        if self.poll_heartbeat(cx)?.is_ready()
            && let Poll::Ready(result) = operation(Pin::new(&mut self.inner), cx)
        {
            return Poll::Ready(result);
        }
        self.watch(cx)?;
        Poll::Pending
    }

    fn on_written(&mut self, cx: &mut Context<'_>, start: &[u8], bytes: usize) -> io::Result<usize> {
        self.backlog = self.backlog.saturating_add(bytes);
        if self.is_http2.is_none() {
            // HTTP/2 begins with the length of a short frame, and HTTP/1 with a letter.
            self.is_http2 = start.first().map(|byte| *byte == 0);
            self.watch(cx)?;
        }
        Ok(bytes)
    }
}

impl<C: AsyncRead + AsyncWrite + Unpin> AsyncRead for Watched<C> {
    fn poll_read(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        let before = buf.filled().len();
        let read = Pin::new(&mut self.inner).poll_read(cx, buf);
        self.received = self.received.saturating_add(buf.filled().len() - before);
        if read.is_pending() {
            self.watch(cx)?;
        }
        read
    }
}

impl<C: AsyncWrite + Unpin> AsyncWrite for Watched<C> {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &[u8]) -> Poll<io::Result<usize>> {
        let bytes = ready!(self.poll_send(cx, |inner, cx| inner.poll_write(cx, buf)))?;
        Poll::Ready(self.on_written(cx, buf, bytes))
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bufs: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        let bytes = ready!(self.poll_send(cx, |inner, cx| inner.poll_write_vectored(cx, bufs)))?;
        let start = bufs.iter().map(|buf| &**buf).find(|buf| !buf.is_empty()).unwrap_or_default();
        Poll::Ready(self.on_written(cx, start, bytes))
    }

    fn is_write_vectored(&self) -> bool {
        self.inner.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        ready!(self.poll_send(cx, C::poll_flush))?;
        self.is_between_frames = true;
        Poll::Ready(Ok(()))
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.poll_send(cx, C::poll_shutdown)
    }
}

#[cfg(test)]
mod tests {
    use tokio::io::{AsyncReadExt, AsyncWriteExt, duplex};
    use tokio::time::timeout;

    use super::*;

    /// After the server has written `response`, the client sends `upload` bytes and dies. Returns the seconds until the
    /// server notices, and the number of heartbeats.
    async fn run(response: &[u8], is_flushed: bool, upload: usize) -> (u64, usize) {
        let ((near, mut client), began) = (duplex(16 << 20), Instant::now());
        let mut server = Watched::new(near, 20 * TICK);
        server.write_all(response).await.unwrap();
        if is_flushed {
            server.flush().await.unwrap();
        }
        client.write_all(&vec![0; upload]).await.unwrap();
        assert!(!matches!(timeout(1000 * TICK, server.read_to_end(&mut Vec::new())).await, Ok(Ok(_))));
        drop(server);
        let mut received = Vec::new();
        client.read_to_end(&mut received).await.unwrap();
        (began.elapsed().as_secs(), (received.len() - response.len()) / HEARTBEAT.len())
    }

    #[tokio::test(start_paused = true)]
    async fn a_silent_client_gets_extra_time_only_for_a_download() {
        assert_eq!(run(&[0; 100], true, 0).await, (21, 0));
        assert_eq!(run(&vec![0; 1 << 20], true, 0).await, (148, 0));
        assert_eq!(run(&vec![0; 8 << 20], true, 0).await, (320, 0));
    }

    #[tokio::test(start_paused = true)]
    async fn heartbeats_follow_an_upload_and_never_enter_a_frame_or_http1() {
        assert_eq!(run(&[0; 9], true, 17).await.1, 0);
        assert_eq!(run(&[0; 9], true, 3 * SLOWEST_RATE).await.1, 3);
        assert_eq!(run(&[0; 9], true, 1 << 20).await.1, MAX_HEARTBEATS);
        assert_eq!(run(&[0; 4], false, 1 << 20).await.1, 0);
        assert_eq!(run(b"HTTP/1.1", true, 1 << 20).await, (1000, 0));
    }
}
