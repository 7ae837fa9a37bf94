//! A memory quota that connections share. Any thread may use it.
//!
//! Invariant: a connection holds no more than it leaves free. One greedy connection gets half of the quota and two get
//! a third each, so the next one always finds memory.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::{Mutex, MutexGuard, PoisonError};

use prometheus::IntGauge;

/// The peer's end of a connection; `None` where there is no socket.
pub type Client = Option<SocketAddr>;

/// A quota, and the share of each connection.
pub struct Shares {
    limit: usize,
    used: Mutex<Used>,
    /// Shows what is taken.
    bytes: IntGauge,
}

#[derive(Default)]
struct Used {
    total: usize,
    /// Connections that hold something.
    by_client: BTreeMap<Client, usize>,
}

impl Used {
    /// The total and the share of `client` with `bytes` more, if the invariant allows them.
    fn after(&self, client: Client, bytes: usize, limit: usize) -> Option<(usize, usize)> {
        let total = self.total.saturating_add(bytes);
        let held = self.by_client.get(&client).copied().unwrap_or_default().saturating_add(bytes);
        (total.saturating_add(held) <= limit).then_some((total, held))
    }
}

impl Shares {
    /// Memory of `limit` bytes.
    pub fn new(limit: usize, bytes: IntGauge) -> Self {
        Self { limit, used: Mutex::default(), bytes }
    }

    /// The most that one connection can have.
    pub fn largest(&self) -> usize {
        self.limit / 2
    }

    fn lock(&self) -> MutexGuard<'_, Used> {
        // Nothing in here panics half way through a change.
        self.used.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Takes `bytes` for `client`, unless it would then hold more than what is left free.
    pub fn take(&self, client: Client, bytes: usize) -> bool {
        let mut used = self.lock();
        let Some((total, held)) = used.after(client, bytes, self.limit) else { return false };
        used.total = total;
        used.by_client.insert(client, held);
        self.bytes.set(total as i64);
        true
    }

    /// Whether [`Shares::take`] would succeed now.
    pub(crate) fn fits(&self, client: Client, bytes: usize) -> bool {
        self.lock().after(client, bytes, self.limit).is_some()
    }

    /// What `client` holds.
    pub(crate) fn held(&self, client: Client) -> usize {
        self.lock().by_client.get(&client).copied().unwrap_or_default()
    }

    /// The bytes in use beyond three quarters of the quota.
    pub(crate) fn excess(&self) -> usize {
        self.lock().total.saturating_sub(self.limit / 4 * 3)
    }

    /// Gives back what was taken.
    pub fn give_back(&self, client: Client, bytes: usize) {
        let mut used = self.lock();
        used.total -= bytes;
        self.bytes.set(used.total as i64);
        let held = used.by_client.entry(client).or_default();
        *held -= bytes;
        if *held == 0 {
            used.by_client.remove(&client);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn client(port: u16) -> Client {
        Some(SocketAddr::from(([127, 0, 0, 1], port)))
    }

    /// Takes one byte after the other until there are no more.
    fn fill(shares: &Shares, client: Client) -> usize {
        (0..1000).take_while(|_| shares.take(client, 1)).count()
    }

    #[test]
    fn who_takes_everything_leaves_as_much_for_the_next() {
        let bytes = IntGauge::new("bytes", "taken").unwrap();
        let shares = Shares::new(60, bytes.clone());
        assert_eq!((fill(&shares, client(1)), shares.largest()), (30, 30));
        assert_eq!(fill(&shares, client(2)), 15);
        assert_eq!(bytes.get(), 45);
        shares.give_back(client(1), 30);
        assert_eq!(fill(&shares, client(2)), 15, "with what it holds already, half");
        shares.give_back(client(2), 30);
        assert_eq!(bytes.get(), 0);
        assert!(shares.lock().by_client.is_empty());
    }
}
