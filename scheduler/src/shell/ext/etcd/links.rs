//! A follower's connections to the leader, over which it forwards calls.
//!
//! The calls on an HTTP/2 connection share its stream limit and its flow-control windows. So a client connection has a
//! link to itself while any of its calls is in flight, and the leader treats it like a direct client.
//!
//! Owner: all forwarding services of one scheduler. Invariants: the number of links is bounded, and clients share a
//! link only at that bound.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use client::link::{Keepalive, Path};
use security::Security;
use tokio::sync::OnceCell;
use tonic::transport::Channel;

use crate::shell::server::MAX_STREAMS;

/// Includes the TLS handshake.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(2);
const KEEPALIVE: Keepalive = Keepalive::from_secs(2, 2);
/// The bytes of a response that the follower buffers for a client that does not read.
const STREAM_WINDOW: u32 = 256 << 10;
/// The most links that stay open without a call.
const MAX_IDLE: usize = 64;

/// A client connection, by its remote address.
type Client = Option<SocketAddr>;
/// A leader's address, and the connection that the first call opens to it.
type Link = Arc<Mutex<(String, Arc<OnceCell<Channel>>)>>;

/// The pool of links.
pub(crate) struct Links {
    security: Security,
    limit: usize,
    pool: Mutex<Pool>,
}

#[derive(Default)]
struct Pool {
    /// Each client's link, and the number of its calls in flight.
    busy: BTreeMap<Client, (Link, usize)>,
    idle: Vec<Link>,
}

impl Links {
    /// A pool of at most `limit` links.
    pub(crate) fn new(security: Security, limit: usize) -> Arc<Self> {
        Arc::new(Self { security, limit, pool: Mutex::default() })
    }

    /// The link for one call of `client`.
    pub(crate) fn check_out(self: &Arc<Self>, mut client: Client) -> Checkout {
        let Pool { busy, idle } = &mut *lock(&self.pool);
        if busy.len() >= self.limit && !busy.contains_key(&client) {
            client = busy.iter().min_by_key(|(_, (_, calls))| *calls).map_or(client, |(other, _)| *other);
        }
        let (link, calls) = busy.entry(client).or_insert_with(|| (idle.pop().unwrap_or_default(), 0));
        *calls += 1;
        Checkout { links: self.clone(), client, link: link.clone() }
    }
}

/// One call's use of a link, until this is dropped.
pub(crate) struct Checkout {
    links: Arc<Links>,
    client: Client,
    link: Link,
}

impl Checkout {
    /// The connection to the leader at `address`; `None` if it is unreachable.
    pub(crate) async fn connect(&self, address: &str) -> Option<Channel> {
        let channel = {
            let mut link = lock(&self.link);
            if link.0 != address {
                *link = (address.to_owned(), Arc::default());
            }
            link.1.clone()
        };
        let open = channel.get_or_try_init(|| async {
            let endpoint = self.links.security.endpoint(address)?;
            let endpoint = endpoint
                .initial_stream_window_size(STREAM_WINDOW)
                // Unread responses never exhaust it, so they do not block the link's other calls.
                .initial_connection_window_size(2 * MAX_STREAMS * STREAM_WINDOW);
            KEEPALIVE.connect(endpoint).await
        });
        tokio::time::timeout(CONNECT_TIMEOUT + Path::to(address).slack(), open).await.ok()?.ok().cloned()
    }

    /// Forgets a failed connection, and the idle ones, each of which would fail another call if the leader is gone.
    pub(crate) fn disconnect(&self) {
        *lock(&self.link) = Default::default();
        lock(&self.links.pool).idle.clear();
    }
}

impl Drop for Checkout {
    fn drop(&mut self) {
        let Pool { busy, idle } = &mut *lock(&self.links.pool);
        let (_, calls) = busy.get_mut(&self.client).expect("invariant: a link is busy while it is checked out");
        *calls -= 1;
        if *calls == 0 {
            busy.remove(&self.client);
            if idle.len() < MAX_IDLE {
                idle.push(self.link.clone());
            }
        }
    }
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn clients_share_a_link_only_at_the_limit_and_reuse_idle_ones() {
        let links = Links::new(Security::default(), 2);
        let call = |port: u16| links.check_out(Some(([127, 0, 0, 1], port).into()));
        let [first, again, second, third] = [1, 1, 2, 3].map(call);
        assert!(Arc::ptr_eq(&first.link, &again.link) && !Arc::ptr_eq(&first.link, &second.link));
        assert!(Arc::ptr_eq(&third.link, &second.link), "the link with the fewest calls");
        let released = first.link.clone();
        drop((first, again));
        assert!(Arc::ptr_eq(&call(4).link, &released));
    }
}
