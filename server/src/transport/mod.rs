//! Raft messages to other stores.
//!
//! Raft threads hold a [`RaftTransport`] each and only push: `send` puts a message into a buffer of the thread, `flush` (once a
//! round) hands each store's buffer to that store's queue and wakes its stream. A queue is bounded; what does not fit is
//! dropped, counted and reported to raft as unreachable, and raft sends it again when it is due. Nothing here blocks.
//!
//! One connection and one client stream a store; gRPC pulls frames from the queue when the connection can take them. Snapshots have
//! connections of their own ([`crate::snapshots`]). Every stream says which cluster it belongs to ([`Identity`](crate::identity::Identity)).

mod connection;
#[cfg(test)]
mod dispatch_tests;
mod lanes;
mod queue;
mod tasks;

#[cfg(test)]
mod tests;

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;
use std::future::Future;
use std::sync::{Arc, Mutex, PoisonError};

use proto::raft_serverpb::RaftMessage;
use slog::{Logger, error};
use tokio::runtime::Handle;
use tokio::sync::Notify;

use crate::metrics::Metrics;
use crate::snapshots::SnapshotTraffic;
use crate::stop::{self, StopSignal, StopTrigger};
use connection::Connection;
pub use connection::Dialer;
pub(crate) use connection::{channel, connect, store_endpoint};
pub(crate) use lanes::QUEUE_BYTES;
use queue::SendQueue;
use tasks::Tasks;

/// Stores that are written to at a time. Messages are answered whichever store they claim to come from, and each of those takes a queue and a task.
const LINKS: usize = 1024;

/// What is known about where a store is.
pub enum Lookup {
    /// Its `host:port`.
    At(String),
    /// Not known now; the text says why. Asked again later.
    Unknown(String),
    /// It has left the cluster for good.
    Gone,
}

/// Where stores are. Asked again before each connection attempt.
pub trait Addresses: Clone + Send + Sync + 'static {
    /// The address of `store_id`.
    fn lookup(&self, store_id: u64) -> impl Future<Output = Lookup> + Send;
    /// The last address of `store_id` was of no use: the store is down, or it has moved. Must not block.
    fn doubt(&self, _store_id: u64) {}
}

/// Who wants to know that messages to a store were lost; in production the router.
pub trait Unreachable: Clone + Send + Sync + 'static {
    /// Messages for this store were dropped. Must not block.
    fn report(&self, store_id: u64);
    /// How sending a snapshot to this peer went. Called once for each snapshot. Must not block.
    fn snapshot_sent(&self, region_id: u64, to_peer: u64, ok: bool);
}

/// One store's queue and the bell that ends a backoff.
struct Link {
    queue: Arc<SendQueue>,
    tasks: Tasks,
    heard_from: Arc<Notify>,
    task: tokio::task::JoinHandle<()>,
}

impl Drop for Link {
    fn drop(&mut self) {
        self.task.abort();
    }
}

struct Shared<A, U> {
    dialer: Dialer,
    links: Mutex<BTreeMap<u64, Arc<Link>>>,
    addresses: A,
    unreachable: U,
    metrics: Arc<Metrics>,
    log: Logger,
    runtime: Handle,
    queue_capacity: usize,
    max_message_size: usize,
    snapshots: SnapshotTraffic,
    /// Ends the transfers of snapshots.
    stopping: StopTrigger,
    stopped: StopSignal,
}

/// Messages for one store that wait for `flush`.
struct Outbox {
    link: Arc<Link>,
    messages: Vec<RaftMessage>,
}

/// The sending end of one raft thread. Clones share the connections, not the buffers.
pub struct RaftTransport<A: Addresses, U: Unreachable> {
    shared: Arc<Shared<A, U>>,
    outboxes: BTreeMap<u64, Outbox>,
}

impl<A: Addresses, U: Unreachable> Clone for RaftTransport<A, U> {
    fn clone(&self) -> Self {
        Self { shared: self.shared.clone(), outboxes: BTreeMap::new() }
    }
}

impl<A: Addresses, U: Unreachable> RaftTransport<A, U> {
    /// The transport of a store whose connections live on `runtime`; at most `queue_capacity` messages wait for each store.
    #[expect(clippy::too_many_arguments)]
    pub fn new(
        dialer: impl Into<Dialer>,
        addresses: A,
        unreachable: U,
        metrics: Arc<Metrics>,
        log: Logger,
        runtime: Handle,
        queue_capacity: usize,
        max_message_size: usize,
        snapshots: SnapshotTraffic,
    ) -> Self {
        let (stopping, stopped) = stop::pair();
        let shared = Shared {
            dialer: dialer.into(),
            links: Mutex::new(BTreeMap::new()),
            addresses,
            unreachable,
            metrics,
            log,
            runtime,
            queue_capacity,
            max_message_size,
            snapshots,
            stopping,
            stopped,
        };
        Self { shared: Arc::new(shared), outboxes: BTreeMap::new() }
    }

    /// Puts a message into this thread's buffer. Messages without a destination are dropped.
    pub fn send(&mut self, message: RaftMessage) {
        let store_id = message.to_peer.as_ref().map_or(0, |peer| peer.store_id);
        if store_id == 0 {
            self.shared.metrics.raft_dropped.with_label_values(&["no destination"]).inc();
            return;
        }
        let shared = &self.shared;
        if message.message.as_ref().is_some_and(|inner| inner.snapshot.is_some()) {
            return shared.send_snapshot(store_id, message);
        }
        let outbox = match self.outboxes.entry(store_id) {
            Entry::Occupied(outbox) => outbox.into_mut(),
            Entry::Vacant(place) => match shared.link(store_id) {
                Some(link) => place.insert(Outbox { link, messages: Vec::new() }),
                None => return shared.metrics.raft_dropped.with_label_values(&["too many stores"]).inc(),
            },
        };
        outbox.messages.push(message);
    }

    /// Hands everything buffered to the connections and wakes them.
    pub fn flush(&mut self) {
        self.hand_over(true);
    }

    /// With `may_write`, the calling thread writes a lone small message to its socket.
    pub(crate) fn hand_over(&mut self, may_write: bool) {
        for (&store_id, outbox) in &mut self.outboxes {
            if outbox.messages.is_empty() {
                continue;
            }
            let is_lone = may_write && matches!(&outbox.messages[..], [only] if lanes::is_small(only));
            let mut push = || outbox.link.queue.push(&mut outbox.messages);
            let too_large = if is_lone { outbox.link.tasks.run_after(push) } else { push() };
            let dropped = &self.shared.metrics.raft_dropped;
            if too_large > 0 {
                error!(self.shared.log, "dropped Raft messages larger than server.grpc-max-message-size";
                    "to_store" => store_id, "count" => too_large);
                dropped.with_label_values(&["too large"]).inc_by(too_large as u64);
            }
            if !outbox.messages.is_empty() {
                dropped.with_label_values(&["unreachable or full"]).inc_by(outbox.messages.len() as u64);
                outbox.messages.clear();
                self.shared.unreachable.report(store_id);
            }
        }
        self.outboxes.retain(|_, outbox| !outbox.link.task.is_finished());
    }

    /// `store_id` has just connected to this store: if a connection to it is waiting out a backoff, try now.
    pub fn heard_from(&self, store_id: u64) {
        let links = self.shared.links.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some(link) = links.get(&store_id) {
            link.heard_from.notify_waiters();
        }
    }

    /// Ends all connections. Messages sent afterwards go nowhere.
    pub fn stop(&self) {
        let mut links = self.shared.links.lock().unwrap_or_else(PoisonError::into_inner);
        for link in links.values() {
            link.task.abort();
            link.queue.close();
        }
        links.clear();
        self.shared.stopping.stop();
    }
}

/// Tells raft how sending a snapshot went, whatever ends it.
struct Outcome<U: Unreachable> {
    unreachable: U,
    region_id: u64,
    to_peer: u64,
    ok: bool,
}

impl<U: Unreachable> Drop for Outcome<U> {
    fn drop(&mut self) {
        self.unreachable.snapshot_sent(self.region_id, self.to_peer, self.ok);
    }
}

impl<A: Addresses, U: Unreachable> Shared<A, U> {
    /// A snapshot takes its files along, on a connection of its own.
    fn send_snapshot(&self, store_id: u64, message: RaftMessage) {
        let to_peer = message.to_peer.as_ref().map_or(0, |peer| peer.id);
        let outcome =
            Outcome { unreachable: self.unreachable.clone(), region_id: message.region_id, to_peer, ok: false };
        let (addresses, snapshots, stopped) = (self.addresses.clone(), self.snapshots.clone(), self.stopped.clone());
        let dialer = self.dialer.clone();
        self.runtime.spawn(async move {
            // All of it belongs to the task: it is dropped, and so told, when the task ends, however it ends.
            let mut outcome = outcome;
            let sending = async {
                match addresses.lookup(store_id).await {
                    Lookup::At(address) => {
                        let ok = snapshots.send(dialer, &address, message).await;
                        if !ok {
                            addresses.doubt(store_id);
                        }
                        ok
                    }
                    Lookup::Unknown(_) | Lookup::Gone => false,
                }
            };
            outcome.ok = tokio::select! {
                ok = sending => ok,
                () = stopped.stopped() => false,
            };
        });
    }

    /// `None` if there are too many.
    fn link(&self, store_id: u64) -> Option<Arc<Link>> {
        let mut links = self.links.lock().unwrap_or_else(PoisonError::into_inner);
        links.retain(|_, link| !link.task.is_finished());
        if let Some(link) = links.get(&store_id) {
            return Some(link.clone());
        }
        if links.len() >= LINKS {
            return None;
        }
        let queue = SendQueue::new(self.queue_capacity, self.max_message_size);
        let (heard_from, tasks) = (Arc::new(Notify::new()), Tasks::new(self.runtime.clone()));
        let connection = Connection {
            dialer: self.dialer.clone(),
            store_id,
            queue: queue.clone(),
            tasks: tasks.clone(),
            heard_from: heard_from.clone(),
            addresses: self.addresses.clone(),
            unreachable: self.unreachable.clone(),
            metrics: self.metrics.clone(),
            log: self.log.clone(),
            max_message_size: self.max_message_size,
        };
        let task = self.runtime.spawn(connection.run());
        let link = Arc::new(Link { queue, tasks, heard_from, task });
        links.insert(store_id, link.clone());
        Some(link)
    }
}
