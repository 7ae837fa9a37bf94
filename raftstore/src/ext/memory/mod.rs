//! Bounds the memory of writes and log entries for the whole store, however many regions are busy.
//!
//! | Quota | Counts | When it is exhausted |
//! |---|---|---|
//! | `mailboxes` | writes and appends that wait for a poller | writes are rejected, and appends are dropped |
//! | `unproposed` | writes that wait for a proposal | writes are rejected |
//! | `unpersisted` | entries that wait for the log writer | writes are rejected, and appends are dropped |
//! | `cached` | durable entries in the entry caches and in raft-core | they are evicted |
//! | `applying` | committed entries that the apply workers have not written | peers take turns |
//!
//! Owner: the quotas are shared, and each peer has an [`Account`]. Invariants: votes and heartbeats need no quota, and
//! whatever an append waits for is released without another store's help. Bulk writes leave a reserve for small ones, and
//! all writes leave one for the cluster's own messages.

mod quota;
#[cfg(test)]
mod tests;

use std::{
    collections::VecDeque,
    sync::{Arc, Mutex, MutexGuard, Weak, atomic::Ordering::Relaxed},
};

use proto::{
    eraftpb::{Entry, MessageType},
    raft_serverpb::RaftMessage,
};
use raft_core::entry_size;
use storage::Engine;

pub(crate) use self::quota::Charge;
use self::quota::{Priority, Quota};
use crate::{
    batch::{Full, Mail, Mailbox, Router},
    message::{ApplyWork, PeerMessage, PersistTask, StoreMessage},
    peer::Peer,
    refusal::Refusal,
};

/// The quotas of a store.
#[derive(Debug)]
pub(crate) struct Quotas {
    mailboxes: Arc<Quota>,
    unproposed: Arc<Quota>,
    unpersisted: Arc<Quota>,
    cached: Arc<Quota>,
    applying: Arc<Quota>,
    /// The tickets of the peers that wait for `applying`, oldest first.
    waiters: Mutex<VecDeque<Weak<u64>>>,
}

impl Default for Quotas {
    fn default() -> Self {
        Self {
            mailboxes: Quota::new(128 << 20),
            unproposed: Quota::new(128 << 20),
            unpersisted: Quota::new(256 << 20),
            cached: Quota::new(64 << 20),
            applying: Quota::new(32 << 20),
            waiters: Mutex::default(),
        }
    }
}

impl Quotas {
    fn waiters(&self) -> MutexGuard<'_, VecDeque<Weak<u64>>> {
        self.waiters.lock().expect("invariant: the lock is not poisoned")
    }

    fn oldest_waiter(&self) -> Option<u64> {
        let mut waiters = self.waiters();
        loop {
            if let Some(region_id) = waiters.front()?.upgrade() {
                return Some(*region_id);
            }
            waiters.pop_front();
        }
    }
}

/// What one peer holds of the quotas.
#[derive(Default)]
pub(crate) struct Account {
    unproposed: Charge,
    unpersisted: Charge,
    cached: Charge,
    /// The entries that the log writer has, by `Ready` number.
    writing: Batches,
    /// The entries that raft-core has in memory, by last index.
    unstable: Batches,
    /// The region's id while the peer waits to apply. Dropping it leaves the queue.
    ticket: Option<Arc<u64>>,
}

/// The sizes of batches of entries, each with the position at which it is released.
#[derive(Default)]
struct Batches {
    sizes: VecDeque<(u64, u64)>,
    bytes: u64,
}

impl Batches {
    fn push(&mut self, position: u64, bytes: u64) {
        self.sizes.push_back((position, bytes));
        self.bytes += bytes;
    }

    fn release_to(&mut self, position: u64) {
        let count = self.sizes.iter().take_while(|(at, _)| *at <= position).count();
        self.bytes -= self.sizes.drain(..count).map(|(_, bytes)| bytes).sum::<u64>();
    }
}

/// A message or task that may carry writes or log entries.
pub(crate) trait Payload {
    fn payload_bytes(&self) -> u64;

    fn is_from_client(&self) -> bool {
        false
    }
}

impl Payload for [Entry] {
    fn payload_bytes(&self) -> u64 {
        self.iter().map(entry_size).sum()
    }
}

impl Payload for RaftMessage {
    fn payload_bytes(&self) -> u64 {
        let append = self.message.as_ref().filter(|inner| inner.msg_type() == MessageType::MsgAppend);
        append.map_or(0, |append| append.entries.payload_bytes())
    }
}

impl<S> Payload for PeerMessage<S> {
    fn payload_bytes(&self) -> u64 {
        match self {
            Self::Raft(message) => message.payload_bytes(),
            #[cfg(not(without_compat))]
            Self::Write(command) => command.write.size_bytes() as u64,
            _ => 0,
        }
    }

    fn is_from_client(&self) -> bool {
        match self {
            #[cfg(not(without_compat))]
            Self::Write(_) => true,
            Self::Read(_) | Self::ReplicaRead { .. } => true,
            _ => false,
        }
    }
}

impl<M: Payload> Payload for Mail<M> {
    fn payload_bytes(&self) -> u64 {
        match self {
            Self::Message(message) => message.payload_bytes(),
            Self::Write(write) => write.bytes as u64,
            Self::Applied(_) | Self::Lookup(_) => 0,
        }
    }

    fn is_from_client(&self) -> bool {
        match self {
            Self::Message(message) => message.is_from_client(),
            Self::Write(_) => true,
            Self::Applied(_) | Self::Lookup(_) => false,
        }
    }
}

impl Payload for StoreMessage {
    fn payload_bytes(&self) -> u64 {
        if let Self::Raft(message) = self { message.payload_bytes() } else { 0 }
    }
}

impl Payload for ApplyWork {
    fn payload_bytes(&self) -> u64 {
        if let Self::Entries(task) = self { task.entries.payload_bytes() } else { 0 }
    }
}

impl<E: Engine> Router<E> {
    /// Sets each of the store's quotas for log entries to `bytes`, so that a small test can exhaust them.
    pub fn set_entry_quotas(&self, bytes: u64) {
        let Quotas { mailboxes, unproposed, unpersisted, cached, applying, .. } = &self.meta().ext.memory;
        for quota in [mailboxes, unproposed, unpersisted, cached, applying] {
            quota.limit.store(bytes.max(1), Relaxed);
        }
    }

    /// Reduces each of the store's quotas for log entries to `percent` of its size, for a store with little memory.
    pub fn scale_entry_quotas(&self, percent: u64) {
        let Quotas { mailboxes, unproposed, unpersisted, cached, applying, .. } = &self.meta().ext.memory;
        for quota in [mailboxes, unproposed, unpersisted, cached, applying] {
            quota.limit.store((quota.limit.load(Relaxed).saturating_mul(percent) / 100).max(1), Relaxed);
        }
    }

    /// Queues a message, unless its mailbox or the quota of all mailboxes is full.
    pub(crate) fn try_push<F, M, T>(&self, mailbox: &Mailbox<F, M>, message: T) -> Result<(), Full<T>>
    where
        T: Payload + Into<Mail<M>>,
    {
        let (mut charge, bytes, is_from_client) =
            (Charge::default(), message.payload_bytes(), message.is_from_client());
        let priority = if is_from_client { Priority::of_write(bytes) } else { Priority::Cluster };
        match charge.try_add(&self.meta().ext.memory.mailboxes, bytes, priority) {
            true => mailbox.try_push_charged(message, charge, !is_from_client),
            false => Err(Full(message)),
        }
    }

    /// Schedules the oldest waiter if it may apply. Its round then wakes the next.
    pub(super) fn wake_apply_waiter(&self) {
        let quotas = &self.meta().ext.memory;
        if let Some(region_id) = quotas.oldest_waiter().filter(|_| quotas.applying.admits(0)) {
            self.schedule_round(region_id);
        }
    }
}

impl<E: Engine> Peer<E> {
    /// Whether there is memory for new entries. They stay charged until they are durable.
    pub(super) fn reserve_unpersisted(&mut self, bytes: u64) -> bool {
        self.ext.memory.unpersisted.try_add(&self.context.meta.ext.memory.unpersisted, bytes, Priority::Cluster)
    }

    /// Updates the charges at the end of a round, and evicts the durable entries if they exceed the peer's share.
    pub(super) fn settle_memory(&mut self) {
        let (quotas, account, raft) = (&self.context.meta.ext.memory, &mut self.ext.memory, &self.node.raft);
        let (applying, persisted, last) = (raft.applying(), raft.persisted(), raft.last_index());
        // A new leader may have shortened the log, so that it never reaches a batch's last index.
        let position = |index| if index == last { u64::MAX } else { index };
        account.unstable.release_to(position(applying));
        account.writing.release_to(self.readies.persisted);
        account.unpersisted.set(&quotas.unpersisted, account.writing.bytes);
        account.unproposed.set(&quotas.unproposed, self.proposals.write_bytes as u64);

        let mut fits = |cache_bytes: u64| {
            // All three are suffixes of the log, and share their data.
            let cached = account.unstable.bytes.max(cache_bytes).saturating_sub(account.writing.bytes);
            account.cached.set(&quotas.cached, cached);
            quotas.cached.admits(cached)
        };
        if fits(self.node.store().cache.bytes()) {
            return;
        }
        // Applied entries go first, because this thread would have to read the others back.
        self.node.mut_store().cache.evict_to(applying.min(persisted));
        if !fits(self.node.store().cache.bytes()) {
            account.unstable.release_to(position(persisted));
            account.cached.set(&quotas.cached, 0);
            self.node.evict_persisted_entries();
            self.node.mut_store().cache.evict_to(persisted);
        }
    }
}

/// Reserves memory for a write until it is proposed, or rejects it if the store's quotas are exhausted.
pub(crate) fn reserve_write<E: Engine>(peer: &mut Peer<E>, bytes: usize) -> Result<(), Refusal> {
    let (quotas, account) = (&peer.context.meta.ext.memory, &mut peer.ext.memory);
    let priority = Priority::of_write(bytes as u64);
    if quotas.unpersisted.admits_as(priority, account.writing.bytes)
        && account.unproposed.try_add(&quotas.unproposed, bytes as u64, priority)
    {
        return Ok(());
    }
    let reason = "too many writes wait for the store's disk or for quorums; retry later, or run `tinykv-ctl health`";
    Err(Refusal::ServerIsBusy { reason: reason.into() })
}

/// Whether the next `Ready` may have committed entries. If not, a peer that has some waits for its turn.
pub(crate) fn take_apply_turn<E: Engine>(peer: &mut Peer<E>) -> bool {
    let (quotas, raft) = (&peer.context.meta.ext.memory, &peer.node.raft);
    // The second half of the quota is reserved for the oldest waiter, so that none starves.
    let has_turn = quotas.applying.admits(quotas.applying.used())
        || quotas.applying.admits(0) && quotas.oldest_waiter().is_none_or(|id| id == peer.region.id);
    let ticket = &mut peer.ext.memory.ticket;
    if has_turn || raft.applying() >= raft.committed().min(raft.persisted()) {
        *ticket = None;
    } else if ticket.is_none() {
        quotas.waiters().push_back(Arc::downgrade(ticket.insert(Arc::new(peer.region.id))));
    }
    has_turn
}

/// Charges the tasks of a `Ready` to the store's quotas.
pub(crate) fn charge_tasks<E: Engine>(peer: &mut Peer<E>, persist: &[PersistTask], apply: &[ApplyWork]) {
    for task in persist {
        let (Some(last), bytes) = (task.entries.last(), task.entries.payload_bytes()) else { continue };
        peer.ext.memory.writing.push(task.ready, bytes);
        peer.ext.memory.unstable.push(last.index, bytes);
    }
    apply.iter().for_each(|work| peer.context.meta.ext.memory.applying.add(work.payload_bytes()));
}

/// Records that an apply worker has written or discarded entries.
pub(crate) fn release_applied<E: Engine>(router: &Router<E>, bytes: u64) {
    router.meta().ext.memory.applying.release(bytes);
    router.wake_apply_waiter();
}
