//! A memory quota of which no connection can take all.
//!
//! Owner: shared by all connections. Invariant: a connection gets at most half of what the others leave.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::Arc;

use parking_lot::Mutex;

/// A connection, by its remote address.
pub(super) type Client = Option<SocketAddr>;

/// A handle to a quota, in bytes.
#[derive(Clone)]
pub(super) struct Quota(Arc<Mutex<Usage>>);

struct Usage {
    free: usize,
    held: BTreeMap<Client, usize>,
}

impl Usage {
    fn available(&self, client: Client) -> usize {
        self.free.saturating_sub(self.held.get(&client).copied().unwrap_or(0)) / 2
    }
}

impl Quota {
    pub(super) fn new(bytes: usize) -> Self {
        Self(Arc::new(Mutex::new(Usage { free: bytes, held: BTreeMap::new() })))
    }

    /// The most that `client` can reserve now.
    pub(super) fn available(&self, client: Client) -> usize {
        self.0.lock().available(client)
    }

    /// `None` if `bytes` exceed what is available to `client`.
    pub(super) fn reserve(&self, client: Client, bytes: usize) -> Option<Reservation> {
        let mut usage = self.0.lock();
        if bytes > usage.available(client) {
            return None;
        }
        usage.free -= bytes;
        *usage.held.entry(client).or_default() += bytes;
        Some(Reservation { quota: self.clone(), client, bytes })
    }
}

/// Returns its bytes to the quota when it is dropped.
pub(super) struct Reservation {
    quota: Quota,
    client: Client,
    bytes: usize,
}

impl Drop for Reservation {
    fn drop(&mut self) {
        let mut usage = self.quota.0.lock();
        usage.free += self.bytes;
        if let Some(rest @ 1..) = usage.held.remove(&self.client).map(|held| held - self.bytes) {
            usage.held.insert(self.client, rest);
        }
    }
}
