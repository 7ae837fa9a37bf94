//! The queue between a member and its disk, so that ticks, messages and leases do not wait for a sync.
//!
//! One write is in flight, and all later `Ready`s are batched into the next.
//!
//! Owner: the [`Member`]. Invariants: writes keep their order, a failed one is repeated before any other, and a message
//! that depends on a write is sent only after it and all earlier ones.

use raft_core::Ready;
use raft_core::eraftpb::Message;
use storage::{Durability, Engine};

use super::lazy_batch::LazyBatch;
use super::log::Update;
use super::member::{Member, load_members};

/// The most messages that wait for one write. Older ones are dropped, which Raft tolerates.
const MAX_HELD_MESSAGES: usize = 1024;

/// The writes of consecutive `Ready`s.
struct Write {
    update: Update,
    must_sync: bool,
    /// The number of the last `Ready`; `None` for a probe.
    ready: Option<u64>,
    messages: Vec<Message>,
}

impl Write {
    fn new(update: Update) -> Self {
        Self { update, must_sync: false, ready: None, messages: Vec::new() }
    }

    fn hold(&mut self, mut ready: Ready) {
        self.must_sync |= ready.must_sync;
        self.ready = Some(ready.number);
        self.messages.append(&mut ready.persisted_messages);
        self.messages.drain(..self.messages.len().saturating_sub(MAX_HELD_MESSAGES));
    }
}

#[derive(Default)]
pub(super) struct Writes {
    /// In flight, or to be repeated.
    current: Option<Write>,
    next: Option<Write>,
    /// While a write is in flight: the ticks since it began.
    pub(super) wait: Option<u32>,
    /// The ticks that the last successful sync took.
    pub(super) last_sync: u32,
    /// Why the current write has failed.
    pub(super) failure: Option<storage::Error>,
}

impl Writes {
    pub(super) fn is_idle(&self) -> bool {
        self.current.is_none() && self.next.is_none()
    }
}

impl<E: Engine> Member<E> {
    pub(super) fn queue_write(&mut self, mut ready: Ready, send: &mut dyn FnMut(Message)) {
        if ready.has_write() || !ready.committed_entries.is_empty() {
            let mut write = self.take_next_write();
            self.plan(&ready, &mut write.update);
            self.writes.next = Some(write);
        }
        match self.writes.next.as_mut().or(self.writes.current.as_mut()) {
            Some(last) => last.hold(ready),
            None => {
                self.outgoing(&mut ready.persisted_messages).for_each(send);
                self.node.advance(ready);
            }
        }
    }

    /// Queues a sync that only measures the disk, unless the disk is busy anyway.
    pub(super) fn queue_probe(&mut self) {
        if self.writes.is_idle() {
            self.queue_sync(Update::add_probe);
        }
    }

    /// Adds something that belongs to no `Ready` to the next write, and makes that a sync.
    pub(super) fn queue_sync(&mut self, add: impl FnOnce(&mut Update)) {
        let mut write = self.take_next_write();
        add(&mut write.update);
        self.writes.next = Some(Write { must_sync: true, ..write });
    }

    fn take_next_write(&mut self) -> Write {
        self.writes.next.take().unwrap_or_else(|| match &self.writes.current {
            Some(current) => Write::new(current.update.successor()),
            None => Write::new(self.node.store().update()),
        })
    }

    /// Whether [`Member::begin_write`] would return a write.
    pub(crate) fn has_write(&self) -> bool {
        self.writes.wait.is_none() && !self.writes.is_idle()
    }

    /// The next write. The owner decodes and writes it, and passes the result to [`Member::finish_write`].
    pub(crate) fn begin_write(&mut self) -> Option<(LazyBatch, Durability)> {
        if !self.has_write() {
            return None;
        }
        if self.writes.current.is_none() {
            let mut write = self.writes.next.take()?;
            let needed_after = self.log_needed_after();
            self.node.mut_store().truncate(&mut write.update, needed_after);
            self.save_acknowledged(&mut write.update);
            self.writes.current = Some(write);
        }
        let write = self.writes.current.as_ref()?;
        self.writes.wait = Some(0);
        Some((write.update.batch().clone(), if write.must_sync { Durability::Sync } else { Durability::Buffered }))
    }

    /// Records the result of the write in flight. The owner calls [`Member::advance`] next.
    ///
    /// # Errors
    /// That of the write, or of reading the members that it has changed.
    pub(crate) fn finish_write(
        &mut self,
        result: storage::Result<()>,
        send: &mut dyn FnMut(Message),
    ) -> storage::Result<()> {
        let wait = self.writes.wait.take().expect("invariant: a write is in flight");
        self.writes.failure = result.clone().err();
        result.inspect_err(|_| self.end_session())?;
        let mut write = self.writes.current.take().expect("invariant: a write in flight is the current one");
        if write.must_sync {
            self.writes.last_sync = wait;
            self.disk.record_sync();
        }
        let changes_members = write.update.changes_members();
        self.node.mut_store().finish(write.update);
        self.outgoing(&mut write.messages).for_each(send);
        if let Some(number) = write.ready {
            self.node.on_persisted(number);
        }
        let applied = self.node.store().applied();
        if applied > self.node.raft.applied() {
            self.node.advance_apply_to(applied);
            self.disk.record_progress();
        }
        if changes_members {
            self.members = load_members(self.node.store().engine())?;
        }
        Ok(())
    }
}
