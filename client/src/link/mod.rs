//! Outgoing connections that tell a slow link from a dead one. Clients, stores and schedulers all connect through this.
//!
//! A connection is dead when no byte has arrived for its [`Keepalive`] time, plus twice the delay of its [`Path`].
//! HTTP/2 pings only make an idle peer send something. They have no timeout, because they queue behind the data. While
//! a server receives an upload, it sends heartbeat frames instead (see the crate `listener`).
//!
//! Owner: each connection's task. Invariant: only bytes that arrive lengthen a timeout, so a dead peer never does.

mod path;
mod socket;
#[cfg(test)]
mod tests;

use std::io;
use std::task::{Context, Poll};
use std::time::Duration;

use hyper_util::rt::TokioIo;
use tokio::net::{TcpStream, lookup_host};
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep, timeout};
use tonic::codegen::Service;
use tonic::transport::{Channel, Endpoint, Error, Uri};

use self::path::MAX_DELAY;
pub use self::path::Path;
use self::socket::Socket;
use crate::BoxFuture;

/// The time for a TCP handshake on a path without delay.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(2);
/// The head start of each of a host's addresses over the next.
const ADDRESS_STAGGER: Duration = Duration::from_millis(100);
/// hyper's pings must have a timeout.
const NEVER: Duration = Duration::from_secs(365 * 24 * 3600);

/// How soon a connection notices that its peer is dead.
#[derive(Clone, Copy, Debug)]
pub struct Keepalive {
    interval: Duration,
    timeout: Duration,
}

impl Keepalive {
    /// A connection sends a ping after `interval` seconds of silence, and breaks after `timeout` more.
    pub const fn from_secs(interval: u64, timeout: u64) -> Self {
        Self { interval: Duration::from_secs(interval), timeout: Duration::from_secs(timeout) }
    }

    /// Connects to `endpoint`.
    pub fn connect(self, endpoint: Endpoint) -> BoxFuture<'static, Result<Channel, Error>> {
        Box::pin(async move { self.with_pings(endpoint).connect_with_connector(Connector(self)).await })
    }

    /// A channel that connects on its first call.
    pub fn connect_lazy(self, endpoint: Endpoint) -> Channel {
        self.with_pings(endpoint).connect_with_connector_lazy(Connector(self))
    }

    fn with_pings(self, endpoint: Endpoint) -> Endpoint {
        endpoint.http2_keep_alive_interval(self.interval).keep_alive_timeout(NEVER).keep_alive_while_idle(true)
    }
}

struct Connector(Keepalive);

impl Service<Uri> for Connector {
    type Response = TokioIo<Socket<TcpStream>>;
    type Error = io::Error;
    type Future = BoxFuture<'static, io::Result<Self::Response>>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, uri: Uri) -> Self::Future {
        let keepalive = self.0;
        Box::pin(async move {
            let (address, path) = (address_of(&uri), Path::of(&uri));
            let stream = dial(address, &path).await?;
            stream.set_nodelay(true)?;
            Ok(TokioIo::new(Socket::new(stream, keepalive, path)))
        })
    }
}

pub(crate) fn address_of(uri: &Uri) -> &str {
    uri.authority().map_or("", |authority| authority.as_str())
}

async fn dial(address: &str, path: &Path) -> io::Result<TcpStream> {
    let failed = |step: &str, error: io::Error| io::Error::new(error.kind(), format!("{step} error: {error}"));
    let mut attempts = JoinSet::new();
    for (rank, target) in (0_u32..).zip(lookup_host(address).await.map_err(|error| failed("dns", error))?) {
        let path = path.clone();
        attempts.spawn(async move {
            if rank > 0 {
                sleep(ADDRESS_STAGGER * rank).await;
            }
            let began = Instant::now();
            let stream = timeout(MAX_DELAY, TcpStream::connect(target)).await??;
            path.raise_delay(began.elapsed());
            io::Result::Ok(stream)
        });
    }
    let first = async {
        let mut result = Err(io::Error::other("the host has no address"));
        while result.is_err()
            && let Some(ended) = attempts.join_next().await
        {
            result = ended?;
        }
        result
    };
    let connected = timeout(CONNECT_TIMEOUT + path.slack(), first).await;
    if connected.is_err() {
        // A handshake that ends late still measures the path for the next attempt.
        attempts.detach_all();
    }
    connected.unwrap_or_else(|elapsed| Err(elapsed.into())).map_err(|error| failed("tcp connect", error))
}
