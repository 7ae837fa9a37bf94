//! The open connections of a port, and the choice of the one to close when the port is full.
//!
//! A member's connection cannot be recognised before its requests. So any connection may use the reserve, but only a
//! member's keeps its slot there. Clients that waited instead would fill the kernel's backlog ahead of members.
//!
//! Owner: shared by the listener, its connections and its services. Invariant: of the oldest `limit` connections, none
//! that has sent its first bytes is closed for a new one.

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::Relaxed};
use std::sync::{Arc, Mutex, MutexGuard, OnceLock, PoisonError};
use std::time::Duration;

use futures_util::task::AtomicWaker;
use slog::{Logger, warn};
use tokio::time::Instant;

/// A connection in the reserve has at least this long to make a member's call. It also bounds the rate of reconnects.
const PROBATION: Duration = Duration::from_millis(250);

/// A handle to the open connections of a [`Listener`](crate::Listener).
#[derive(Clone)]
pub struct Connections {
    table: Arc<Mutex<Table>>,
    limit: usize,
    log: Logger,
}

#[derive(Default)]
struct Table {
    /// By id, which is the order of arrival.
    open: BTreeMap<u64, Arc<Entry>>,
    /// Those that have not sent their first bytes.
    silent: BTreeSet<u64>,
    last_id: u64,
    closed: u64,
}

impl Table {
    /// The connections beyond the oldest `limit`, newest first.
    fn beyond(&self, limit: usize) -> impl Iterator<Item = &Arc<Entry>> {
        self.open.values().rev().take(self.open.len().saturating_sub(limit))
    }
}

/// The shared state of one connection.
pub(crate) struct Entry {
    id: u64,
    from: SocketAddr,
    accepted: Instant,
    is_kept: AtomicBool,
    /// Once this is set, all reads and writes fail.
    pub(crate) close_reason: OnceLock<&'static str>,
    pub(crate) task: AtomicWaker,
    pub(crate) received: AtomicU64,
    pub(crate) sent: AtomicU64,
}

impl Entry {
    /// Returns whether the connection was open.
    fn close(&self, reason: &'static str) -> bool {
        let was_open = self.close_reason.set(reason).is_ok();
        self.task.wake();
        was_open
    }
}

impl Connections {
    pub(crate) fn new(limit: usize, log: &Logger) -> Self {
        Self { table: Arc::default(), limit, log: log.clone() }
    }

    fn table(&self) -> MutexGuard<'_, Table> {
        self.table.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Lets a member's connection keep its slot in the reserve.
    pub fn keep(&self, from: Option<SocketAddr>) {
        if let Some(entry) = self.table().beyond(self.limit).find(|entry| Some(entry.from) == from) {
            entry.is_kept.store(true, Relaxed);
        }
    }

    /// Closes a connection, which cancels its requests, and logs the reason.
    pub fn close(&self, from: SocketAddr, reason: &'static str) {
        let entry = self.table().open.values().find(|entry| entry.from == from).cloned();
        if let Some(entry) = entry {
            self.close_and_report(&entry, reason);
        }
    }

    /// How many connections were closed with a warning in the log.
    pub fn closed(&self) -> u64 {
        self.table().closed
    }

    /// Each connection's remote address, and the bytes received from it and sent to it.
    pub fn traffic(&self) -> Vec<(SocketAddr, u64, u64)> {
        self.table().open.values().map(|it| (it.from, it.received.load(Relaxed), it.sent.load(Relaxed))).collect()
    }

    pub(crate) fn close_and_report(&self, entry: &Entry, reason: &'static str) {
        if entry.close(reason) {
            self.table().closed += 1;
            warn!(self.log, "closed a connection"; "from" => %entry.from, "reason" => reason);
        }
    }

    /// Closes the oldest connection that is silent, or in the reserve and past its probation. Returns false if waiting
    /// will not yield one either.
    pub(crate) fn evict(&self) -> bool {
        let table = self.table();
        let excess = table.beyond(self.limit).filter(|entry| !entry.is_kept.load(Relaxed)).last().cloned();
        if let Some(id) = table.silent.first().filter(|id| excess.as_ref().is_none_or(|excess| **id < excess.id)) {
            table.open[id].close("idle connection closed at the connection limit");
            return true;
        }
        drop(table);
        if let Some(entry) = excess.as_ref().filter(|entry| entry.accepted.elapsed() >= PROBATION) {
            self.close_and_report(entry, "connection limit reached; raise `ulimit -n` to allow more");
        }
        excess.is_some()
    }

    pub(crate) fn add(&self, from: SocketAddr) -> Arc<Entry> {
        let mut table = self.table();
        table.last_id += 1;
        let entry = Arc::new(Entry {
            id: table.last_id,
            from,
            accepted: Instant::now(),
            is_kept: false.into(),
            close_reason: OnceLock::new(),
            task: AtomicWaker::new(),
            received: 0.into(),
            sent: 0.into(),
        });
        table.open.insert(entry.id, entry.clone());
        table.silent.insert(entry.id);
        entry
    }

    pub(crate) fn on_first_bytes(&self, entry: &Entry) {
        self.table().silent.remove(&entry.id);
    }

    pub(crate) fn remove(&self, entry: &Entry) {
        let mut table = self.table();
        table.open.remove(&entry.id);
        table.silent.remove(&entry.id);
    }
}
