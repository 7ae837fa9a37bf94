//! A connection that has a place, and loses it when it is silent for too long.
//!
//! The clock is looked at only while nothing comes, and with gRPC only until the client has said its first words: on a busy connection this
//! costs nothing.

use std::io::{self, IoSlice};
use std::pin::Pin;
use std::task::{Context, Poll, ready};

use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::net::TcpStream;
use tokio::sync::{OwnedSemaphorePermit, oneshot};
use tokio::time::{Instant, Sleep, sleep};
use tonic::transport::server::{Connected, TcpConnectInfo};

use super::{FIRST_WORDS, Protocol};

/// An accepted connection.
pub struct Connection {
    stream: TcpStream,
    protocol: Protocol,
    /// Bytes that have come, until there were enough of them.
    heard: usize,
    /// When it has been silent for too long; `None` = it may be.
    deadline: Option<Pin<Box<Sleep>>>,
    /// Tells it to go, because others need the place. Gone once the client has spoken.
    hurried: Option<oneshot::Receiver<()>>,
    _place: OwnedSemaphorePermit,
}

impl Connection {
    pub(super) fn new(
        stream: TcpStream,
        protocol: Protocol,
        hurried: oneshot::Receiver<()>,
        place: OwnedSemaphorePermit,
    ) -> Self {
        let deadline = Some(Box::pin(sleep(FIRST_WORDS)));
        Self { stream, protocol, heard: 0, deadline, hurried: Some(hurried), _place: place }
    }

    fn on_bytes(&mut self, count: usize) {
        if self.hurried.is_some() {
            self.heard += count;
            if self.heard < self.protocol.first_words {
                return;
            }
            self.hurried = None;
        }
        match (self.protocol.silence, &mut self.deadline) {
            (Some(silence), Some(deadline)) => deadline.as_mut().reset(Instant::now() + silence),
            _ => self.deadline = None,
        }
    }

    /// Nothing has come. Is it time to give up?
    fn poll_patience(&mut self, cx: &mut Context<'_>) -> Poll<io::Error> {
        if let Some(hurried) = &mut self.hurried
            && let Poll::Ready(Ok(())) = Pin::new(hurried).poll(cx)
        {
            return Poll::Ready(io::Error::new(
                io::ErrorKind::TimedOut,
                "idle connection closed at the connection limit",
            ));
        }
        let Some(deadline) = &mut self.deadline else { return Poll::Pending };
        ready!(deadline.as_mut().poll(cx));
        Poll::Ready(io::Error::new(io::ErrorKind::TimedOut, "the connection was idle for too long"))
    }
}

impl AsyncRead for Connection {
    fn poll_read(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        let before = buf.filled().len();
        if let Poll::Ready(result) = Pin::new(&mut self.stream).poll_read(cx, buf) {
            if self.deadline.is_some() {
                self.on_bytes(buf.filled().len() - before);
            }
            return Poll::Ready(result);
        }
        if self.deadline.is_none() { Poll::Pending } else { self.poll_patience(cx).map(Err) }
    }
}

impl AsyncWrite for Connection {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &[u8]) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.stream).poll_write(cx, buf)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bufs: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.stream).poll_write_vectored(cx, bufs)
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
