//! The Raft stage: takes peers out of their mailboxes, runs them, and dispatches their effects.
//!
//! Owner: one thread per poller. All peers of a round share one flush of the transport and, downstream, one fsync.
//!
//! A round sends each peer's messages, and queues its tasks for the apply worker and the log writer. It then flushes
//! the transport, and a poller without a separate log writer syncs. Only then do the peers return to their mailboxes,
//! so no other poller can write a later `Ready` first (invariant R-PERSIST-ORDER).

use std::sync::Arc;

use crossbeam_channel::{Receiver, Sender};
use storage::Engine;

use crate::{
    batch::{Mail, ReadyMailbox, Router, StoreHandler, Taken},
    env::{SchedulerLink, Transport},
    error::Result,
    ext::{self, hooks},
    log_writer::LogWriter,
    message::{ApplyWork, PeerMessage, PersistTask, StoreMessage, Task},
    peer::{Effects, Peer, PeerContext, SplitQuestion},
};

/// Where a poller sends its persist tasks.
pub enum PersistRoute<E: Engine, T: Transport> {
    /// To the log writer's stage.
    Stage(Sender<PersistTask>),
    /// The poller writes them itself, at the end of its round.
    Inline(LogWriter<E, T>),
}

/// The stages after the Raft stage.
pub struct Downstream<E: Engine> {
    /// The apply workers' queues; a region always goes to the same one.
    pub apply: Vec<Sender<ApplyWork>>,
    /// The queue of the background workers.
    pub background: Sender<Task<E::Snapshot>>,
}

impl<E: Engine> Clone for Downstream<E> {
    fn clone(&self) -> Self {
        Downstream { apply: self.apply.clone(), background: self.background.clone() }
    }
}

/// The result of a round.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Round {
    /// The number of mailboxes that were handled.
    Handled(usize),
    /// The poller received [`ReadyMailbox::Stop`].
    Stop,
}

/// The stage that runs peers.
pub struct RaftPoller<E: Engine, T: Transport> {
    pub(crate) context: Arc<PeerContext<E>>,
    pub(crate) router: Router<E>,
    ready: Receiver<ReadyMailbox<E>>,
    transport: T,
    pub(crate) persist: PersistRoute<E, T>,
    pub(crate) downstream: Downstream<E>,
    scheduler: Arc<dyn SchedulerLink>,
    write_tasks: Vec<PersistTask>,
    /// Peers of this round.
    taken: Vec<Taken<Peer<E>, PeerMessage<E::Snapshot>>>,
}

impl<E: Engine, T: Transport> RaftPoller<E, T> {
    /// A poller that takes mailboxes from `ready`.
    pub fn new(
        context: Arc<PeerContext<E>>,
        router: Router<E>,
        ready: Receiver<ReadyMailbox<E>>,
        transport: T,
        persist: PersistRoute<E, T>,
        downstream: Downstream<E>,
        scheduler: Arc<dyn SchedulerLink>,
    ) -> Self {
        let (write_tasks, taken) = (Vec::new(), Vec::new());
        RaftPoller { context, router, ready, transport, persist, downstream, scheduler, write_tasks, taken }
    }

    /// The ready queue, for the driver to wait on.
    pub fn ready(&self) -> &Receiver<ReadyMailbox<E>> {
        &self.ready
    }

    /// Runs one round over the queued mailboxes, at most `max_regions` of them.
    ///
    /// # Errors
    /// The engines' errors. They are fatal for the store.
    pub fn round(&mut self, max_regions: usize) -> Result<Round> {
        match self.ready.try_recv() {
            Ok(first) => self.round_from(first, max_regions),
            Err(_) => Ok(Round::Handled(0)),
        }
    }

    /// A round that starts with a mailbox the driver has already received.
    ///
    /// # Errors
    /// See [`RaftPoller::round`].
    pub fn round_from(&mut self, first: ReadyMailbox<E>, max_regions: usize) -> Result<Round> {
        // The store's own messages must not wait in a long queue: other stores would consider it dead, and add load.
        if self.ready.len() >= self.context.config.regions_per_round {
            self.handle(self.router.store_mailbox())?;
            self.transport.flush();
        }
        let (mut next, mut handled) = (Some(first), 0);
        while let Some(ready) = next.take() {
            if !self.handle(ready)? {
                self.finish_round()?;
                return Ok(Round::Stop);
            }
            handled += 1;
            if handled < max_regions.min(self.context.config.regions_per_round) {
                next = self.ready.try_recv().ok();
            }
        }
        self.finish_round()?;
        Ok(Round::Handled(handled))
    }

    /// Handles claimed mailboxes that did not go through the ready queue, in as few rounds as possible.
    pub(crate) fn rounds_of(&mut self, mailboxes: Vec<ReadyMailbox<E>>) -> Result<()> {
        for ready in mailboxes {
            if self.taken.len() >= self.context.config.regions_per_round {
                self.finish_round()?;
            }
            self.handle(ready)?;
        }
        self.finish_round()
    }

    /// Handles one mailbox of a round; [`RaftPoller::finish_round`] must follow. Returns false for
    /// [`ReadyMailbox::Stop`].
    ///
    /// # Errors
    /// See [`RaftPoller::round`].
    pub fn handle(&mut self, ready: ReadyMailbox<E>) -> Result<bool> {
        match ready {
            ReadyMailbox::Stop => return Ok(false),
            ReadyMailbox::Store(mailbox) => {
                let Some(mut taken) = mailbox.take() else { return Ok(true) };
                self.handle_store(&mut taken)?;
                if taken.mailbox.release(taken.machine) {
                    self.router.requeue(ReadyMailbox::Store(taken.mailbox));
                }
            }
            ReadyMailbox::Peer(mailbox) => {
                let Some(mut taken) = mailbox.take() else { return Ok(true) };
                self.handle_peer(&mut taken)?;
                if taken.machine.is_gone() {
                    self.router.close(taken.machine.region_id(), &taken.mailbox);
                } else {
                    self.taken.push(taken);
                }
            }
        }
        Ok(true)
    }

    /// The peers of the current round.
    pub fn peers(&self) -> impl Iterator<Item = &Peer<E>> {
        self.taken.iter().map(|taken| &*taken.machine)
    }

    fn handle_store(&mut self, taken: &mut Taken<Box<dyn StoreHandler<E>>, StoreMessage>) -> Result<()> {
        if taken.mailbox.take_tick().is_some() {
            ext::disk::tick_monitor(self);
            let mut messages = Vec::new();
            let collect_snapshots = taken.machine.on_tick(&self.router, &mut messages);
            messages.into_iter().for_each(|message| self.transport.send(message));
            if collect_snapshots {
                // The send fails only after the worker has reported a fatal error.
                let _ = self.downstream.background.send(Task::CollectSnapshots);
            }
        }
        for _ in 0..self.context.config.messages_per_round {
            let response = match taken.mailbox.pop_mail() {
                Some(Mail::Message(message)) => taken.machine.on_message(message, &self.router, &self.context)?,
                Some(Mail::Lookup(lookup)) => taken.machine.on_lookup(lookup, &self.router, &self.context)?,
                Some(Mail::Applied(_) | Mail::Write(_)) => unreachable!("only peers get this mail"),
                None => break,
            };
            if let Some(response) = response {
                self.transport.send(response);
            }
        }
        Ok(())
    }

    fn handle_peer(&mut self, taken: &mut Taken<Peer<E>, PeerMessage<E::Snapshot>>) -> Result<()> {
        let mut effects = Effects::default();
        if let Some(missed) = taken.mailbox.take_tick() {
            taken.machine.on_tick(missed, &mut effects);
        }
        for _ in 0..self.context.config.messages_per_round {
            match taken.mailbox.pop_mail() {
                Some(Mail::Message(message)) => taken.machine.on_message(message, &mut effects)?,
                Some(Mail::Applied(report)) => taken.machine.on_applied(report, &mut effects)?,
                Some(Mail::Write(write)) => taken.machine.on_write(*write, &mut effects),
                Some(Mail::Lookup(_)) => unreachable!("only the store gets this mail"),
                None => break,
            }
        }
        taken.machine.finish_round(&mut effects)?;
        taken.mailbox.set_prefers_batching(taken.machine.prefers_batching());
        self.router.set_asleep(taken.machine.region_id(), &taken.mailbox, taken.machine.is_asleep());
        let can_apply_wait = effects.apply.iter().all(ext::lazy_apply::can_wait);
        self.dispatch(effects);
        hooks::after_effects(&mut taken.machine, &self.router, can_apply_wait);
        Ok(())
    }

    /// Passes the effects of a peer to the stages that execute them.
    fn dispatch(&mut self, effects: Effects<E>) {
        for message in effects.messages {
            self.transport.send(message);
        }
        for task in effects.apply {
            task.assert_own_entries();
            let worker = task.region_id() as usize % self.downstream.apply.len();
            // `ApplyWorker::round` continues. The send fails only after that worker has reported a fatal error.
            let _ = self.downstream.apply[worker].send(task);
        }
        effects.persist.iter().for_each(PersistTask::assert_last_index);
        match &self.persist {
            PersistRoute::Stage(writer) => {
                for task in effects.persist {
                    let _ = writer.send(task); // likewise for `LogWriter::round`
                }
            }
            PersistRoute::Inline(_) => self.write_tasks.extend(effects.persist),
        }
        for task in effects.tasks {
            let _ = self.downstream.background.send(task); // as above
        }
        // All parts of a split at once, before the heartbeat that shrinks the region: no key is ever without a region.
        for parts in effects.splits {
            self.scheduler.report_split(parts);
        }
        for heartbeat in effects.heartbeats {
            self.scheduler.region_heartbeat(heartbeat);
        }
        for SplitQuestion { number: question, region, new_regions } in effects.questions {
            let (router, region_id) = (self.router.clone(), region.id);
            let callback = Box::new(move |ids| {
                // Delivery fails only if the peer is gone, which is harmless.
                let _ = router.deliver(region_id, PeerMessage::SplitIds { question, ids });
            });
            self.scheduler.ask_split(region, new_regions, callback);
        }
        for region in effects.membership_questions {
            let router = self.router.clone();
            self.scheduler.ask_region(&region, Box::new(move |known| router.region_known(known)));
        }
        for peer in effects.created {
            self.router.start(peer);
        }
        for (region, campaign) in effects.adopted {
            let region_id = region.id;
            // An uninitialised peer stays until it is initialised.
            let _ = self.router.deliver(region_id, PeerMessage::SplitOff { region, campaign });
        }
        for status in effects.statuses {
            self.router.publish(status);
        }
    }

    /// Ends a round: flushes the transport, writes any inline tasks, and returns the peers to their mailboxes.
    ///
    /// # Errors
    /// See [`RaftPoller::round`].
    pub fn finish_round(&mut self) -> Result<()> {
        match self.taken.iter().any(|taken| taken.machine.prefers_batching()) {
            true => self.transport.flush_batched(),
            false => self.transport.flush(),
        }
        if let PersistRoute::Inline(writer) = &mut self.persist
            && !self.write_tasks.is_empty()
        {
            writer.write(std::mem::take(&mut self.write_tasks))?;
        }
        for Taken { mailbox, machine } in self.taken.drain(..) {
            if mailbox.release(machine) {
                self.router.requeue(ReadyMailbox::Peer(mailbox));
            }
        }
        Ok(())
    }
}
