//! A link of limited bandwidth towards one process, which all connections of its [`Proxy`](crate::proxy::Proxy) share.
//!
//! Unlike a slowed connection, it reads no faster than it sends, so the senders feel backpressure.

use std::sync::Mutex;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;

const CHUNK_BYTES: usize = 64 << 10;
/// The idle time that the link makes up for, so that late timers do not lower its rate.
const BURST: Duration = Duration::from_millis(20);

/// See [`Cluster::limit_link`](crate::Cluster::limit_link).
pub struct Link {
    bytes_per_second: u64,
    free_at: Mutex<Instant>,
    carried: AtomicU64,
}

impl Link {
    pub(crate) fn new(bytes_per_second: u64) -> Self {
        assert!(bytes_per_second > 0, "the rate of a link must be positive");
        Self { bytes_per_second, free_at: Mutex::new(Instant::now()), carried: AtomicU64::new(0) }
    }

    /// The bytes that it has delivered to the process.
    pub fn carried(&self) -> u64 {
        self.carried.load(Ordering::Relaxed)
    }

    /// Returns when so many further bytes will have passed.
    fn reserve(&self, bytes: usize) -> Instant {
        let mut free_at = self.free_at.lock().expect("invariant: the lock is not poisoned");
        let time = Duration::from_secs_f64(bytes as f64 / self.bytes_per_second as f64);
        *free_at = (Instant::now() - BURST).max(*free_at) + time;
        *free_at
    }

    /// Relays one connection. The server's responses are not limited.
    pub(crate) async fn relay(&self, client: &mut TcpStream, server: &mut TcpStream) -> std::io::Result<()> {
        let ((mut from_client, mut to_client), (mut from_server, mut to_server)) = (client.split(), server.split());
        let inward = async {
            let mut buffer = vec![0; CHUNK_BYTES];
            while let bytes @ 1.. = from_client.read(&mut buffer).await? {
                tokio::time::sleep_until(self.reserve(bytes).into()).await;
                to_server.write_all(&buffer[..bytes]).await?;
                self.carried.fetch_add(bytes as u64, Ordering::Relaxed);
            }
            to_server.shutdown().await
        };
        let outward = async {
            tokio::io::copy(&mut from_server, &mut to_client).await?;
            to_client.shutdown().await
        };
        tokio::try_join!(inward, outward).map(drop)
    }
}
