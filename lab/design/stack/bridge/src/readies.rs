//! Turns the node's output into Readies, and completed Readies into completed syncs.
//!
//! The node itself holds each message until the writes that it depends on are durable, so a Ready has no
//! `persisted_messages`. Invariants: a sync completes only after the store has persisted all earlier writes, and the store
//! applies only entries that it has persisted.

use std::collections::{BTreeMap, VecDeque};
use std::mem;

use eraftpb::{Entry, HardState, Message, Snapshot};
use raft_core::{Ready, SoftState, Storage};

use crate::Raft;
use crate::host::metadata;

#[derive(Default)]
pub struct Readies {
    /// What has accumulated for the next Ready.
    pub next: Ready,
    /// The syncs that complete with it.
    pub syncs: Vec<u64>,
    pub persisted: u64,
    /// The index and term of a received snapshot that is not durable yet.
    pub pending_snapshot: Option<(u64, u64)>,
    pub is_apply_paused: bool,
    /// By receiver: a `MsgSnapshot` that waits for the store to apply its index.
    snapshots: BTreeMap<u64, Message>,
    in_flight: VecDeque<InFlight>,
    number: u64,
    soft_state: SoftState,
    hard_state: HardState,
}

/// A Ready that the store has not reported as persisted.
struct InFlight {
    number: u64,
    /// It makes the current log durable up to this index.
    last_index: u64,
    syncs: Vec<u64>,
}

impl Readies {
    pub fn new(hard_state: HardState, persisted: u64) -> Self {
        Self { hard_state, persisted, ..Self::default() }
    }

    pub fn add_entries(&mut self, entries: Vec<Entry>) {
        let Some(first) = entries.first() else { return };
        self.truncate(first.index);
        self.next.entries.extend(entries);
    }

    pub fn add_snapshot(&mut self, snapshot: Snapshot) {
        let (index, term) = (metadata(&snapshot).index, metadata(&snapshot).term);
        self.truncate(index);
        self.next.entries.clear();
        self.next.snapshot = Some(Box::new(snapshot));
        self.pending_snapshot = Some((index, term));
    }

    pub fn add_messages(&mut self, messages: Vec<Message>) {
        for message in messages {
            match message.snapshot {
                Some(_) => drop(self.snapshots.insert(message.to, message)),
                None => self.next.messages.push(message),
            }
        }
    }

    /// Whether the store has persisted all of the node's writes, and no sync is left to complete.
    pub fn is_durable(&self, hard_state: HardState) -> bool {
        self.in_flight.is_empty() && !self.next.has_write() && self.syncs.is_empty() && self.hard_state == hard_state
    }

    /// Notes that the log from `index` on is being replaced.
    fn truncate(&mut self, index: u64) {
        self.next.entries.truncate(self.next.entries.partition_point(|entry| entry.index < index));
        self.persisted = self.persisted.min(index - 1);
        self.in_flight.iter_mut().for_each(|ready| ready.last_index = ready.last_index.min(index - 1));
    }
}

impl<S: Storage> Raft<S> {
    pub(crate) fn has_ready(&self) -> bool {
        let readies = &self.readies;
        readies.next != Ready::default()
            || !readies.syncs.is_empty()
            || readies.hard_state != self.hard_state
            || readies.soft_state != self.soft_state()
            || self.applicable() > 0
            || readies.snapshots.values().any(|message| self.can_fill(message))
    }

    pub(crate) fn ready(&mut self) -> Ready {
        let mut ready = mem::take(&mut self.readies.next);
        for (to, message) in mem::take(&mut self.readies.snapshots) {
            match self.can_fill(&message) {
                true => ready.messages.extend(self.fill(message)),
                false => drop(self.readies.snapshots.insert(to, message)),
            }
        }
        ready.committed_entries = self.to_apply.drain(..self.applicable()).collect();

        let (soft_state, new, last_index) = (self.soft_state(), self.hard_state, self.last_index());
        let readies = &mut self.readies;
        let old = mem::replace(&mut readies.hard_state, new);
        // A store need not report a Ready without a write, so one for which the node waits has at least the hard state.
        let is_awaited = !readies.syncs.is_empty() || self.hold.is_some();
        ready.must_sync = is_awaited || ready.has_write() || (old.term, old.vote) != (new.term, new.vote);
        ready.hard_state = (is_awaited || old != new).then_some(new);
        ready.soft_state = (mem::replace(&mut readies.soft_state, soft_state) != soft_state).then_some(soft_state);
        readies.number += 1;
        ready.number = readies.number;
        readies.in_flight.push_back(InFlight {
            number: ready.number,
            last_index,
            syncs: mem::take(&mut readies.syncs),
        });
        ready
    }

    pub(crate) fn on_persisted(&mut self, number: u64) {
        let count = self.readies.in_flight.partition_point(|ready| ready.number <= number);
        let mut syncs = Vec::new();
        for ready in self.readies.in_flight.drain(..count) {
            self.readies.persisted = ready.last_index;
            self.readies.pending_snapshot.take_if(|(index, _)| *index <= ready.last_index);
            syncs.extend(ready.syncs);
        }
        self.note_match(self.id(), self.persisted());
        syncs.into_iter().for_each(|token| self.complete_sync(token));
    }

    /// How many entries the store may apply now.
    fn applicable(&self) -> usize {
        self.to_apply.partition_point(|entry| !self.readies.is_apply_paused && entry.index <= self.persisted())
    }

    fn can_fill(&self, message: &Message) -> bool {
        message.snapshot.as_ref().is_some_and(|snapshot| metadata(snapshot).index <= self.applied)
    }

    /// Puts the store's snapshot into a `MsgSnapshot`. If there is none for its receiver, the message counts as lost.
    fn fill(&self, message: Message) -> Option<Message> {
        if message.term != self.term() || self.tracker.get(message.to).is_none() {
            return None;
        }
        let snapshot = self.store.snapshot(metadata(message.snapshot.as_ref()?).index, message.to).ok()?;
        let is_voter = metadata(&snapshot).conf_state.as_ref()?.voters.contains(&message.to);
        is_voter.then(|| Message { snapshot: Some(Box::new(snapshot)), ..message })
    }
}
