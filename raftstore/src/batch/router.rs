//! Routes messages to the mailboxes of regions, and schedules those mailboxes on the pollers.
//!
//! Owner: shared; every part of a store and of the server holds a clone.

use std::{
    collections::BTreeMap,
    sync::{Arc, Mutex, OnceLock, RwLock},
};

use crossbeam_channel::{Receiver, Sender, unbounded};
use proto::raft_serverpb::RaftMessage;
use storage::{Engine, Features, ext::in_memory_locks::InMemoryLocks, space};

use super::{Full, Mail, Mailbox};
use crate::{
    command::{AdminCommand, ReadCommand, WriteCommand},
    config::Config,
    env::KnownRegion,
    error::Result,
    event::Subscribers,
    ext::{self, lease::Leases, state::RouterExtensions},
    message::{Lookup, PeerMessage, QueuedWrite, StoreMessage},
    meta::SharedMeta,
    metrics::Metrics,
    peer::{Peer, PeerContext, PeerStatus},
    refusal::Refusal,
    snapshot::ReceivedSnapshot,
};

/// The maximum number of mailboxes that a caller handles on its own thread, which takes a few milliseconds.
const MAX_INLINE_MAILBOXES: usize = 2048;

/// Mailbox of a peer.
pub type PeerMailbox<E> = Mailbox<Peer<E>, PeerMessage<<E as Engine>::Snapshot>>;
/// Mailbox of the store.
pub type StoreMailbox<E> = Mailbox<Box<dyn StoreHandler<E>>, StoreMessage>;

/// The store's own state machine, for what belongs to no region.
pub trait StoreHandler<E: Engine>: Send {
    /// Handles a tick, and adds the messages to send. Returns whether unused snapshot files should be deleted now.
    fn on_tick(&mut self, router: &Router<E>, messages: &mut Vec<RaftMessage>) -> bool;

    /// Handles a message that found no peer. Returns what is to be sent.
    ///
    /// # Errors
    /// The engine's errors; they are fatal for the store.
    fn on_message(
        &mut self,
        message: StoreMessage,
        router: &Router<E>,
        context: &Arc<PeerContext<E>>,
    ) -> Result<Option<RaftMessage>>;

    /// Handles the scheduler's response; by default, as a [`StoreMessage::RegionKnown`].
    ///
    /// # Errors
    /// The engine's errors; they are fatal for the store.
    fn on_lookup(
        &mut self,
        lookup: Lookup,
        router: &Router<E>,
        context: &Arc<PeerContext<E>>,
    ) -> Result<Option<RaftMessage>> {
        self.on_message(lookup.into(), router, context)
    }
}

/// A mailbox in the ready queue.
pub enum ReadyMailbox<E: Engine> {
    /// The store's own mailbox.
    Store(Arc<StoreMailbox<E>>),
    /// A peer's mailbox.
    Peer(Arc<PeerMailbox<E>>),
    /// No mailbox: a poller that receives this stops.
    Stop,
}

/// Bypasses the ready queue: the sender of a message runs the peer at once, on its own thread.
///
/// On a lightly loaded store, thread wake-ups dominate a request's latency, and this saves the wake-up of a poller. A
/// busy store is faster with the queue, where messages accumulate and are handled in batches.
pub trait Shortcut<E: Engine>: Send + Sync {
    /// Handles a claimed mailbox, or returns it to be queued if the pollers are busy, possibly with this very call.
    fn handle(&self, ready: ReadyMailbox<E>) -> Option<ReadyMailbox<E>>;

    /// Handles claimed mailboxes together, so that their messages share frames. Returns those that have to be queued.
    fn handle_all(&self, ready: Vec<ReadyMailbox<E>>) -> Vec<ReadyMailbox<E>> {
        ready
    }
}

struct Shared<E: Engine> {
    peers: RwLock<BTreeMap<u64, Arc<PeerMailbox<E>>>>,
    /// The peers that are not hibernating, and so get every tick.
    awake: Mutex<BTreeMap<u64, Arc<PeerMailbox<E>>>>,
    store: Arc<StoreMailbox<E>>,
    ready: Sender<ReadyMailbox<E>>,
    shortcut: OnceLock<Box<dyn Shortcut<E>>>,
    capacity: usize,
    statuses: Mutex<BTreeMap<u64, PeerStatus>>,
    metrics: Arc<Metrics>,
    meta: Arc<SharedMeta>,
    subscribers: Arc<Subscribers>,
    ext: RouterExtensions<E>,
}

/// Routes messages to the peers of a store. Cheap to clone.
pub struct Router<E: Engine> {
    shared: Arc<Shared<E>>,
}

impl<E: Engine> Clone for Router<E> {
    fn clone(&self) -> Self {
        Router { shared: self.shared.clone() }
    }
}

impl<E: Engine> Router<E> {
    /// A router without peers, and the ready queue for the pollers.
    #[allow(clippy::disallowed_methods, reason = "the ready queue holds each peer's mailbox at most once")]
    pub fn new(
        store: Box<dyn StoreHandler<E>>,
        config: &Config,
        metrics: Arc<Metrics>,
        leases: Arc<Leases<E>>,
        locks: InMemoryLocks,
    ) -> (Self, Receiver<ReadyMailbox<E>>) {
        let (ready, receiver) = unbounded();
        let capacity = config.mailbox_capacity;
        let store = StoreMailbox::new(Box::new(store), capacity);
        #[cfg(not(without_compat))]
        let store = store.with_released_lookups();
        let shared = Shared {
            peers: RwLock::new(BTreeMap::new()),
            awake: Mutex::new(BTreeMap::new()),
            store: Arc::new(store),
            ready,
            shortcut: OnceLock::new(),
            capacity,
            statuses: Mutex::new(BTreeMap::new()),
            metrics,
            meta: Arc::default(),
            subscribers: Arc::default(),
            ext: RouterExtensions::new(config, leases, locks),
        };
        (Router { shared: Arc::new(shared) }, receiver)
    }

    /// Adds a peer. Panics if its region already has one on this store.
    pub fn register(&self, peer: Box<Peer<E>>) {
        let region_id = peer.region_id();
        let mailbox = Mailbox::new(peer, self.shared.capacity);
        #[cfg(not(without_compat))]
        let mailbox = mailbox.with_released_messages();
        let mailbox = Arc::new(mailbox);
        self.awake().insert(region_id, mailbox.clone());
        let before = self.peers_mut().insert(region_id, mailbox);
        assert!(before.is_none(), "invariant S-META-AGREE: region {region_id} has two peers on one store");
    }

    /// Adds a peer to a running store, schedules it, and delivers its buffered vote request.
    pub fn start(&self, peer: Box<Peer<E>>) {
        let region_id = peer.region_id();
        self.register(peer);
        if let Some(mailbox) = self.mailbox(region_id) {
            self.notify(region_id, &mailbox);
        }
        // After the registration: the store's state machine buffers votes under the same lock, and only for regions
        // without a mailbox.
        let vote = self.shared.meta.lock().take_early_vote(region_id);
        if let Some(vote) = vote {
            self.raft_message(vote);
        }
    }

    /// Unregisters a destroyed peer, and rejects its queued messages.
    pub fn close(&self, region_id: u64, mailbox: &PeerMailbox<E>) {
        self.peers_mut().remove(&region_id);
        self.awake().remove(&region_id);
        self.statuses_mut().remove(&region_id);
        mailbox.close();
        self.empty(region_id, mailbox);
    }

    /// Rejects the messages in a closed mailbox.
    fn empty(&self, region_id: u64, mailbox: &PeerMailbox<E>) {
        for mail in mailbox.drain_mail() {
            if matches!(mail, Mail::Message(PeerMessage::Raft(_) | PeerMessage::Snapshot(_))) {
                self.shared.metrics.messages_dropped.inc();
            }
            mail.refuse(Refusal::RegionNotFound { region_id });
        }
    }

    /// Whether the region has a peer on this store.
    pub fn has_peer(&self, region_id: u64) -> bool {
        self.peers().contains_key(&region_id)
    }

    /// The store's region metadata.
    pub fn meta(&self) -> &Arc<SharedMeta> {
        &self.shared.meta
    }

    /// The subscribers to region events.
    pub fn subscribers(&self) -> &Arc<Subscribers> {
        &self.shared.subscribers
    }

    /// The features that the cluster has enabled.
    pub fn features(&self) -> &Features {
        self.shared.meta.features()
    }

    pub(crate) fn peers(&self) -> std::sync::RwLockReadGuard<'_, BTreeMap<u64, Arc<PeerMailbox<E>>>> {
        self.shared.peers.read().expect("invariant: the lock is not poisoned")
    }

    fn peers_mut(&self) -> std::sync::RwLockWriteGuard<'_, BTreeMap<u64, Arc<PeerMailbox<E>>>> {
        self.shared.peers.write().expect("invariant: the lock is not poisoned")
    }

    pub(crate) fn awake(&self) -> std::sync::MutexGuard<'_, BTreeMap<u64, Arc<PeerMailbox<E>>>> {
        self.shared.awake.lock().expect("invariant: the lock is not poisoned")
    }

    fn mailbox(&self, region_id: u64) -> Option<Arc<PeerMailbox<E>>> {
        self.peers().get(&region_id).cloned()
    }

    /// Installs the [`Shortcut`]. A second call changes nothing.
    pub fn set_shortcut(&self, shortcut: Box<dyn Shortcut<E>>) {
        let _ = self.shared.shortcut.set(shortcut);
    }

    /// Schedules a mailbox that has just received a message.
    fn notify(&self, region_id: u64, mailbox: &Arc<PeerMailbox<E>>) {
        if mailbox.is_closed() {
            return self.empty(region_id, mailbox);
        }
        if !mailbox.claim() {
            return;
        }
        let ready = ReadyMailbox::Peer(mailbox.clone());
        let left = match self.shared.shortcut.get() {
            Some(shortcut) if !mailbox.prefers_batching() => shortcut.handle(ready),
            _ => Some(ready),
        };
        if let Some(ready) = left {
            self.requeue(ready);
        }
    }

    /// Schedules a mailbox without the shortcut, for a caller that has many to notify.
    fn notify_by_queue(&self, mailbox: &Arc<PeerMailbox<E>>) {
        if mailbox.claim() {
            self.requeue(ReadyMailbox::Peer(mailbox.clone()));
        }
    }

    /// Schedules mailboxes that became ready at the same time: in one round if a poller is idle, and otherwise through
    /// the queue. Scheduled separately, each would wake a thread and send a frame of its own.
    fn notify_together(&self, mailboxes: Vec<Arc<PeerMailbox<E>>>) {
        let Some(shortcut) = self.shared.shortcut.get() else {
            return mailboxes.iter().for_each(|mailbox| self.notify_by_queue(mailbox));
        };
        let mut together = Vec::with_capacity(mailboxes.len().min(MAX_INLINE_MAILBOXES));
        for mailbox in mailboxes.into_iter().filter(|mailbox| mailbox.claim()) {
            match mailbox.prefers_batching() || together.len() == MAX_INLINE_MAILBOXES {
                true => self.requeue(ReadyMailbox::Peer(mailbox)),
                false => together.push(ReadyMailbox::Peer(mailbox)),
            }
        }
        if !together.is_empty() {
            shortcut.handle_all(together).into_iter().for_each(|ready| self.requeue(ready));
        }
    }

    fn notify_store(&self) {
        if self.shared.store.claim() {
            self.requeue(self.store_mailbox());
        }
    }

    pub(crate) fn store_mailbox(&self) -> ReadyMailbox<E> {
        ReadyMailbox::Store(self.shared.store.clone())
    }

    /// Puts a claimed mailbox into the ready queue. During shutdown, the queue is no longer read.
    pub fn requeue(&self, ready: ReadyMailbox<E>) {
        let _ = self.shared.ready.send(ready);
    }

    /// Proposes a write to a region. Its callback gets the result or the error.
    ///
    /// A lack of disk space is [`Refusal::ServerIsBusy`], and only raw values count as new data.
    /// [`RaftStorage`](crate::RaftStorage) also classifies the writes of transactions, and returns `DiskFull`.
    pub fn write(&self, command: WriteCommand) {
        let adds_data = || command.write.adds_data(&space::classified(&Default::default(), false));
        if let Err(error) = ext::disk::check_space(self, &command.header, adds_data) {
            self.shared.metrics.commands_refused.inc();
            return (command.callback)(Err(Refusal::ServerIsBusy { reason: error.to_string() }));
        }
        self.send_write(QueuedWrite::new(command, None));
    }

    /// Puts a write into its region's mailbox. The caller has checked the disk space.
    pub(crate) fn send_write(&self, write: QueuedWrite) {
        self.send_mail(write.command.header.region_id, Mail::Write(Box::new(write)));
    }

    /// Reads from a region. Its callback gets the result or the error, possibly at once and on the calling thread.
    pub fn read(&self, command: ReadCommand<E::Snapshot>) {
        match self.leases().read(&command.header) {
            Some(view) => (command.callback)(Ok(view)),
            None => self.read_index(command),
        }
    }

    /// Like [`Router::read`], but a quorum always confirms the leader first.
    pub fn read_index(&self, command: ReadCommand<E::Snapshot>) {
        self.send_command(command.header.region_id, PeerMessage::Read(command));
    }

    /// Proposes an admin command. Its callback gets the result or the error.
    pub fn admin(&self, command: AdminCommand) {
        self.send_command(command.header.region_id, PeerMessage::Admin(Box::new(command)));
    }

    pub(crate) fn send_command(&self, region_id: u64, message: PeerMessage<E::Snapshot>) {
        self.send_mail(region_id, Mail::Message(message));
    }

    fn send_mail(&self, region_id: u64, message: Mail<PeerMessage<E::Snapshot>>) {
        let Some(mailbox) = self.mailbox(region_id) else {
            self.shared.metrics.commands_refused.inc();
            return message.refuse(Refusal::RegionNotFound { region_id });
        };
        match self.try_push(&mailbox, message) {
            Ok(()) => self.notify(region_id, &mailbox),
            Err(Full(message)) => {
                self.shared.metrics.commands_refused.inc();
                let reason = format!("the mailbox of region {region_id} is full, or the memory of all mailboxes is");
                message.refuse(Refusal::ServerIsBusy { reason });
            }
        }
    }

    /// Delivers a message from another store. A full mailbox drops it, as the network may.
    pub fn raft_message(&self, message: RaftMessage) {
        match self.mailbox(message.region_id) {
            Some(mailbox) => self.push_raft(message.region_id, &mailbox, PeerMessage::Raft(Box::new(message))),
            None => self.without_peer(message),
        }
    }

    /// Delivers all messages of a frame.
    pub fn raft_messages(&self, messages: impl IntoIterator<Item = RaftMessage>) {
        let mut mailboxes = Vec::new();
        for message in messages {
            let region_id = message.region_id;
            let Some(mailbox) = self.mailbox(region_id) else {
                self.without_peer(message);
                continue;
            };
            match self.try_push(&mailbox, PeerMessage::Raft(Box::new(message))) {
                Ok(()) if mailbox.is_closed() => self.empty(region_id, &mailbox),
                Ok(()) => mailboxes.push(mailbox),
                Err(Full(_)) => self.shared.metrics.messages_dropped.inc(),
            }
        }
        self.notify_together(mailboxes);
    }

    /// Delivers a snapshot message together with its received files.
    pub fn snapshot(&self, received: ReceivedSnapshot) {
        let region_id = received.message.region_id;
        match self.mailbox(region_id) {
            Some(mailbox) => self.push_raft(region_id, &mailbox, PeerMessage::Snapshot(Box::new(received))),
            None => self.without_peer(received.message),
        }
    }

    fn push_raft(&self, region_id: u64, mailbox: &Arc<PeerMailbox<E>>, message: PeerMessage<E::Snapshot>) {
        match self.try_push(mailbox, message) {
            Ok(()) => self.notify(region_id, mailbox),
            Err(Full(_)) => self.shared.metrics.messages_dropped.inc(),
        }
    }

    fn without_peer(&self, message: RaftMessage) {
        if self.try_push(&self.shared.store, StoreMessage::Raft(Box::new(message))).is_err() {
            self.shared.metrics.messages_dropped.inc();
        }
        self.notify_store();
    }

    /// Delivers the scheduler's response to a request of the store itself.
    pub fn store_answer(&self, message: StoreMessage) {
        self.shared.store.push(message);
        self.notify_store();
    }

    pub(crate) fn deliver_lookup(&self, lookup: Lookup) {
        self.shared.store.push_mail(Mail::Lookup(lookup));
        self.notify_store();
    }

    /// Delivers a message that must not be dropped, such as the result of a task. An idle peer may handle it at once,
    /// on the caller's thread ([`Shortcut`]).
    ///
    /// # Errors
    /// [`Refusal::RegionNotFound`] if the region is gone; its work no longer matters then.
    pub fn deliver(&self, region_id: u64, message: PeerMessage<E::Snapshot>) -> Result<(), Refusal> {
        self.deliver_mail(region_id, Mail::Message(message))
    }

    pub(crate) fn deliver_mail(&self, region_id: u64, mail: Mail<PeerMessage<E::Snapshot>>) -> Result<(), Refusal> {
        let mailbox = self.mailbox(region_id).ok_or(Refusal::RegionNotFound { region_id })?;
        mailbox.push_mail(mail);
        self.notify(region_id, &mailbox);
        Ok(())
    }

    /// Gives a region's peer a round, even without a message.
    pub(crate) fn schedule_round(&self, region_id: u64) {
        if let Some(mailbox) = self.mailbox(region_id) {
            mailbox.is_round_due.store(true, std::sync::atomic::Ordering::SeqCst);
            self.notify_by_queue(&mailbox);
        }
    }

    /// Reports the result of sending a snapshot. The transport must call it once for each snapshot.
    pub fn snapshot_status(&self, region_id: u64, to_peer: u64, ok: bool) {
        // Delivery fails only if the peer is gone, which is harmless.
        let _ = self.deliver(region_id, PeerMessage::SnapshotStatus { to_peer, ok });
    }

    /// Delivers the scheduler's record of a region, if the region still has a peer here.
    pub fn region_known(&self, known: KnownRegion) {
        let _ = self.deliver(known.region.id, PeerMessage::RegionKnown(Box::new(known)));
    }

    /// Notifies the peers that get ticks that messages to a store were lost.
    pub fn unreachable(&self, store_id: u64) {
        for mailbox in self.awake().values() {
            if self.try_push(mailbox, PeerMessage::Unreachable { store_id }).is_ok() {
                self.notify_by_queue(mailbox);
            }
        }
    }

    /// Delivers a message to every peer, even if its mailbox is full.
    pub(crate) fn broadcast(&self, message: impl Fn() -> PeerMessage<E::Snapshot>) {
        for mailbox in self.peers().values() {
            mailbox.push(message());
            self.notify_by_queue(mailbox);
        }
    }

    /// Ticks the store and its peers.
    pub fn tick(&self) {
        ext::watchdog::expire_waits(self);
        self.tick_mailboxes();
    }

    /// The part of a tick that may run peers on the caller's thread, and so read from the disk.
    pub(crate) fn tick_mailboxes(&self) {
        self.shared.store.set_tick_due();
        self.notify_store();
        let mut due: Vec<_> = self.awake().values().cloned().collect();
        ext::hibernate::add_turns(self, &mut due);
        due.iter().for_each(|mailbox| mailbox.set_tick_due());
        self.notify_together(due);
    }

    /// Makes `pollers` pollers stop when they reach the current end of the ready queue.
    pub fn stop(&self, pollers: usize) {
        for _ in 0..pollers {
            self.requeue(ReadyMailbox::Stop);
        }
    }

    /// Drops all peers, and with them their pending callbacks. Call it only after the pollers have stopped.
    pub fn clear(&self) {
        self.leases().stop();
        self.awake().clear();
        self.peers_mut().clear();
    }

    /// Ids of the regions that have a peer here, in order.
    pub fn region_ids(&self) -> Vec<u64> {
        self.peers().keys().copied().collect()
    }

    /// The last published status of each peer, ordered by region id. At most one tick old.
    pub fn statuses(&self) -> Vec<PeerStatus> {
        self.statuses_mut().values().cloned().collect()
    }

    /// The last published status of one region's peer.
    pub fn status_of(&self, region_id: u64) -> Option<PeerStatus> {
        self.statuses_mut().get(&region_id).cloned()
    }

    /// Publishes a peer's status.
    pub fn publish(&self, status: PeerStatus) {
        self.statuses_mut().insert(status.region.id, status);
    }

    pub(crate) fn statuses_mut(&self) -> std::sync::MutexGuard<'_, BTreeMap<u64, PeerStatus>> {
        self.shared.statuses.lock().expect("invariant: the lock is not poisoned")
    }

    pub(crate) fn ext(&self) -> &RouterExtensions<E> {
        &self.shared.ext
    }

    /// The store's metrics.
    pub fn metrics(&self) -> &Arc<Metrics> {
        &self.shared.metrics
    }
}
