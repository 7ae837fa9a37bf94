//! An accepted connection, which holds its slot until it is dropped.
//!
//! Owner: the connection's task. Invariant: after an idle timeout its reads fail, and after [`Connections`] has closed it
//! its writes do too.

use std::io::{self, IoSlice};
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::net::TcpStream;
use tokio::sync::OwnedSemaphorePermit;
use tokio::time::{Instant, Sleep, sleep};
use tonic::transport::server::{Connected, TcpConnectInfo};

use super::connections::{Connections, Entry};
use super::{FIRST_WORDS, Protocol};

/// Longer than a store's ping interval, and shorter than the silence after which it drops a connection.
const UNRESPONSIVE: Duration = Duration::from_secs(15);

/// An accepted connection.
pub struct Connection {
    stream: TcpStream,
    protocol: Protocol,
    /// When a read last returned. `None` until the client's first bytes have arrived.
    last_read: Option<Instant>,
    /// When it has been silent for too long; `None` = it may be.
    deadline: Option<Pin<Box<Sleep>>>,
    entry: Arc<Entry>,
    connections: Connections,
    _place: OwnedSemaphorePermit,
}

impl Drop for Connection {
    fn drop(&mut self) {
        // The pings time out above TLS, where neither the address nor the log is known.
        if self.protocol.silence.is_none() && self.last_read.is_some_and(|at| at.elapsed() >= UNRESPONSIVE) {
            self.connections.close_and_report(&self.entry, "the peer does not respond to pings");
        }
        self.connections.remove(&self.entry);
    }
}

impl Connection {
    pub(super) fn new(
        stream: TcpStream,
        protocol: Protocol,
        entry: Arc<Entry>,
        connections: Connections,
        place: OwnedSemaphorePermit,
    ) -> Self {
        let deadline = Some(Box::pin(sleep(FIRST_WORDS)));
        Self { stream, protocol, last_read: None, deadline, entry, connections, _place: place }
    }

    fn on_bytes(&mut self, count: u64) {
        let received = self.entry.received.fetch_add(count, Relaxed) + count;
        if received < self.protocol.first_words as u64 {
            return;
        }
        let now = Instant::now();
        if self.last_read.replace(now).is_none() {
            self.connections.on_first_bytes(&self.entry);
        }
        match (self.protocol.silence, &mut self.deadline) {
            (Some(silence), Some(deadline)) => deadline.as_mut().reset(now + silence),
            _ => self.deadline = None,
        }
    }

    /// Fails if the connection was closed. Otherwise a task that `waits` is woken when it is.
    fn check_open(&self, waits: bool, cx: &Context<'_>) -> io::Result<()> {
        if waits {
            self.entry.task.register(cx.waker());
        }
        self.entry.close_reason.get().map_or(Ok(()), |reason| Err(io::Error::new(io::ErrorKind::TimedOut, *reason)))
    }

    fn on_write(&self, written: Poll<io::Result<usize>>, cx: &Context<'_>) -> Poll<io::Result<usize>> {
        self.check_open(written.is_pending(), cx)?;
        if let Poll::Ready(Ok(bytes)) = written {
            self.entry.sent.fetch_add(bytes as u64, Relaxed);
        }
        written
    }

    /// Nothing has come. Is it time to give up?
    fn poll_patience(&mut self, cx: &mut Context<'_>) -> Poll<io::Error> {
        let Some(deadline) = &mut self.deadline else { return Poll::Pending };
        ready!(deadline.as_mut().poll(cx));
        Poll::Ready(io::Error::new(io::ErrorKind::TimedOut, "the connection was idle for too long"))
    }
}

impl AsyncRead for Connection {
    fn poll_read(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        let before = buf.filled().len();
        let read = Pin::new(&mut self.stream).poll_read(cx, buf);
        self.check_open(read.is_pending(), cx).inspect_err(|_| buf.set_filled(before))?;
        if read.is_pending() {
            return self.poll_patience(cx).map(Err);
        }
        self.on_bytes((buf.filled().len() - before) as u64);
        read
    }
}

impl AsyncWrite for Connection {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &[u8]) -> Poll<io::Result<usize>> {
        let written = Pin::new(&mut self.stream).poll_write(cx, buf);
        self.on_write(written, cx)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bufs: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        let written = Pin::new(&mut self.stream).poll_write_vectored(cx, bufs);
        self.on_write(written, cx)
    }

    fn is_write_vectored(&self) -> bool {
        self.stream.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_shutdown(cx)
    }
}

impl Connected for Connection {
    type ConnectInfo = TcpConnectInfo;

    fn connect_info(&self) -> TcpConnectInfo {
        self.stream.connect_info()
    }
}
