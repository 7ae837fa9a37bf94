//! A TCP listener with a connection limit and idle timeouts, so that untrusted clients cannot exhaust file descriptors.
//!
//! Every connection uses a file descriptor, and a process that has none left can neither write its log nor open its SST
//! files. Connections therefore get a share of the open file limit ([`FileBudget`]), and the rest is reserved for the
//! engines. When a port reaches its connection limit, the oldest connection that has not sent its first bytes is
//! closed. If there is none, a client's connection in the [reserve](Listener::with_reserve) is, or the new one waits.
//!
//! A connection that sends nothing is closed after a few seconds, even below the limit. After that, gRPC's keepalive
//! pings detect dead clients. HTTP/1 has no pings, so its connections also have a longer idle timeout.
//!
//! [`Bounded`] limits the memory that the connections' messages take.

mod bounded;
mod connection;
mod connections;
mod files;
mod keepalive;
mod messages;
mod read_ahead;
mod serve;
#[cfg(test)]
mod tests;

use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use futures_util::{Stream, stream};
use slog::{Logger, warn};
use tokio::net::TcpListener;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

pub use bounded::Bounded;
pub use connection::Connection;
pub use connections::Connections;
pub use files::{FileBudget, raise_file_limit};
pub use messages::Counted;
pub use serve::{FirstRequest, Http2, serve};

/// A client speaks as soon as it is connected; so much time is for slow networks and lost packets.
const FIRST_WORDS: Duration = Duration::from_secs(5);
/// After a failure to accept (no files are left in the whole system, say) it is tried again so much later.
const PAUSE: Duration = Duration::from_millis(100);

/// What is spoken on a port, as far as it matters here.
#[derive(Clone, Copy, Debug)]
pub struct Protocol {
    /// Bytes that have to come before a connection counts as one of a client.
    first_words: usize,
    /// How long a client may be silent afterwards.
    silence: Option<Duration>,
}

impl Protocol {
    /// HTTP/2 with pings: its preface has 24 bytes.
    pub const GRPC: Protocol = Protocol { first_words: 24, silence: None };
    /// HTTP/1: connections are kept for the next request, but not for ever.
    pub const HTTP: Protocol = Protocol { first_words: 1, silence: Some(Duration::from_secs(120)) };
    /// Either. The shortest request with HTTP/1 is no longer than this, and pings have to come more often than that.
    pub const GRPC_OR_HTTP: Protocol = Protocol { first_words: 18, silence: Self::HTTP.silence };
}

/// A port with a number of places.
pub struct Listener {
    socket: TcpListener,
    protocol: Protocol,
    places: Arc<Semaphore>,
    connections: Connections,
    log: Logger,
}

impl Listener {
    /// Accepts up to `places` connections at a time.
    pub fn new(socket: TcpListener, protocol: Protocol, places: usize, log: &Logger) -> Self {
        let limit = places.clamp(1, Semaphore::MAX_PERMITS / 2);
        let (places, connections) = (Arc::new(Semaphore::new(limit)), Connections::new(limit, log));
        Self { socket, protocol, places, connections, log: log.clone() }
    }

    /// Accepts `slots` more connections, which give way to new ones unless the service [keeps](Connections::keep) them.
    pub fn with_reserve(self, slots: usize) -> Self {
        self.places.add_permits(slots);
        self
    }

    /// The open connections.
    pub fn connections(&self) -> Connections {
        self.connections.clone()
    }

    /// The address that is listened on.
    ///
    /// # Errors
    /// The system's.
    pub fn local_addr(&self) -> io::Result<SocketAddr> {
        self.socket.local_addr()
    }

    /// The next connection.
    pub async fn accept(&mut self) -> (Connection, SocketAddr) {
        loop {
            match self.socket.accept().await {
                Ok((stream, from)) => {
                    // Without it small answers wait for acknowledgements; a socket that refuses is about to fail anyway.
                    let _ = stream.set_nodelay(true);
                    let place = self.place().await;
                    let entry = self.connections.add(from);
                    return (Connection::new(stream, self.protocol, entry, self.connections(), place), from);
                }
                Err(error) => {
                    warn!(self.log, "cannot accept a connection"; "error" => %error);
                    tokio::time::sleep(PAUSE).await;
                }
            }
        }
    }

    /// A slot for a new connection, for which another may be closed.
    async fn place(&self) -> OwnedSemaphorePermit {
        while self.places.available_permits() == 0 {
            if !self.connections.evict() {
                warn!(
                    self.log,
                    "connection limit reached, new connections are queued; raise `ulimit -n` to allow more"
                );
                break;
            }
            drop(tokio::time::timeout(PAUSE, self.places.acquire()).await);
        }
        self.places.clone().acquire_owned().await.expect("invariant: the connection semaphore is never closed")
    }

    /// All connections.
    pub fn incoming(self) -> impl Stream<Item = Connection> {
        stream::unfold(self, |mut listener| async move {
            let (connection, _) = listener.accept().await;
            Some((connection, listener))
        })
    }
}
