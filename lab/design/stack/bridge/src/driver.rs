//! Calls the node, and processes its output.
//!
//! The two projects disagree on conf changes. A node changes its configuration when it applies the entry, but a store
//! may then decline the change, because the region's epoch has moved on. So the node is held at such an entry. If the
//! store accepts the change, the node continues. Otherwise it is restarted after that entry with the old voters, which to
//! the group is an ordinary crash.
//!
//! Invariant: no message, commit or read index leaves that depends on a conf change which the store has not accepted.

use std::mem;
use std::sync::atomic::{AtomicU64, Ordering};

use eraftpb::{Entry, Message, MessageType, Snapshot, SnapshotMetadata};
use raft_core::{ReadState, Result, Role, Storage};
use raft_interface::{ELECTION_TICKS, Host, Node, Stored, Write};

use crate::host::{Output, metadata};
use crate::{Raft, entries};

/// The only voter that an uninitialised peer knows. A node always starts with some, and must not campaign here.
const UNKNOWN_VOTER: u64 = u64::MAX;

/// A node drops reads without notice, so the store is told of one that has waited this long.
const READ_TICKS: u64 = 2 * ELECTION_TICKS;

/// A leader keeps up to this many entries beyond the store's log GC, for followers that are catching up.
const CATCH_UP_ENTRIES: u64 = 4096;

static CROSSINGS: AtomicU64 = AtomicU64::new(0);

/// How often this process has entered or left a node. With one store it is odd during a call, from which the watchdog
/// of `make my-cluster` learns which layer loops.
pub fn crossings() -> u64 {
    CROSSINGS.load(Ordering::Relaxed)
}

fn in_node<T>(call: impl FnOnce() -> T) -> T {
    CROSSINGS.fetch_add(1, Ordering::Relaxed);
    let result = call();
    CROSSINGS.fetch_add(1, Ordering::Relaxed);
    result
}

/// A node that has applied a conf change, and waits for the store's decision.
pub struct Hold {
    /// The rest of the output of the call that applied it.
    output: Output,
    syncs: Vec<u64>,
    messages: Vec<Message>,
}

impl<S: Storage> Raft<S> {
    /// Starts the node from the log after the applied index. All writes must be durable.
    pub(crate) fn start_node(&mut self) -> Result<()> {
        self.log.compact(self.applied);
        let mut conf_state = self.tracker.conf_state();
        if conf_state.voters.is_empty() {
            conf_state.voters.push(UNKNOWN_VOTER);
        }
        let (index, term) = (self.applied, self.log.term(self.applied)?);
        let metadata = Some(SnapshotMetadata { index, term, conf_state: Some(conf_state) });
        let snapshot = Snapshot { metadata, ..Snapshot::default() };
        let entries = self.log.all_entries().iter().map(entries::to_node).collect::<Result<_>>()?;
        self.host.restore(snapshot.clone());
        let stored = Stored { hard_state: self.hard_state, snapshot, entries };
        self.node = Some(in_node(|| my_raft::start(self.id(), stored, &mut self.host)));
        self.take_output();
        Ok(())
    }

    /// Calls the node, unless it is held.
    pub(crate) fn call<T>(&mut self, call: impl FnOnce(&mut dyn Node, &mut dyn Host) -> T) -> Option<T> {
        let node = self.node.as_mut().filter(|_| self.hold.is_none())?;
        let result = in_node(|| call(&mut **node, &mut self.host));
        self.take_output();
        Some(result)
    }

    pub(crate) fn tick_node(&mut self) {
        self.ticks += 1;
        self.call(|node, host| node.tick(host));
        self.drop_reads_before(self.ticks.saturating_sub(READ_TICKS));
    }

    pub(crate) fn complete_sync(&mut self, token: u64) {
        match &mut self.hold {
            Some(hold) => hold.syncs.push(token),
            None => drop(self.call(|node, host| node.synced(host, token))),
        }
    }

    pub(crate) fn receive(&mut self, message: Message) {
        if let Some(hold) = &mut self.hold {
            // The store's check that a snapshot overlaps no other region is valid only now.
            return hold.messages.extend(message.snapshot.is_none().then_some(message));
        }
        self.observe(&message);
        let snapshot = message.snapshot.as_ref().filter(|_| message.term >= self.term()).map(|it| metadata(it).index);
        self.call(|node, host| node.receive(host, message));
        // For the same reason, a node must not keep a snapshot until its next tick.
        if snapshot.is_some_and(|index| index > self.released) {
            self.call(|node, host| node.tick(host));
        }
    }

    /// Lets the held node continue, because the store has accepted its conf change.
    pub(crate) fn resume(&mut self) {
        let Some(Hold { output, syncs, messages }) = self.hold.take() else { return };
        self.release(output);
        syncs.into_iter().for_each(|token| self.complete_sync(token));
        messages.into_iter().for_each(|message| self.receive(message));
    }

    /// Acts on what the store has persisted and applied.
    pub(crate) fn follow_store(&mut self) {
        if self.applied < self.released {
            return;
        }
        // The store has passed the conf change without accepting it. A node takes all that it starts with for durable.
        if let Some(hold) = self.hold.take_if(|_| self.readies.is_durable(self.hard_state)) {
            self.announce_commit(hold.output.messages);
            self.forget_leadership();
            (self.leader.1, self.campaign_term) = (0, None);
            self.start_node().expect("the node has written this log");
            hold.messages.into_iter().for_each(|message| self.receive(message));
        } else if self.is_compaction_due() {
            self.call(|node, host| node.compact(host));
        }
    }

    /// Sends what a leader has told its followers, but only up to the declined conf change. Otherwise each successor would
    /// commit that entry again, and be restarted in its turn.
    fn announce_commit(&mut self, mut messages: Vec<Message>) {
        messages.retain(|message| is_from_leader(message) && self.tracker.get(message.to).is_some());
        messages.iter_mut().for_each(|message| message.commit = message.commit.min(self.released));
        self.readies.add_messages(messages);
    }

    /// A node compacts all applied entries at once, so a follower that lags by one would need a snapshot.
    fn is_compaction_due(&self) -> bool {
        let excess = (self.first_index() - 1).saturating_sub(self.compacted());
        let is_needed = self.is_leader()
            && self.tracker.iter().any(|(id, progress)| self.is_active(id) && progress.matched < self.released);
        // With a log from index 1, a new peer would get entries instead of the snapshot that initialises it.
        excess > if is_needed && self.compacted() > 0 { CATCH_UP_ENTRIES } else { 0 }
    }

    fn is_in_log(&self, snapshot: &Snapshot) -> bool {
        self.log.term(metadata(snapshot).index).ok() == Some(metadata(snapshot).term)
    }

    fn observe(&mut self, message: &Message) {
        if message.term < self.term() {
            return;
        }
        self.heard.insert(message.from, self.ticks);
        if is_from_leader(message) {
            self.leader = (message.term, message.from);
        } else if message.msg_type() == MessageType::MsgAppendResponse && !message.reject {
            self.note_match(message.from, message.index);
        }
    }

    pub(crate) fn note_match(&mut self, id: u64, index: u64) {
        if let Some(progress) = self.tracker.get_mut(id).filter(|progress| progress.matched < index) {
            (progress.matched, progress.recent_active) = (index, true);
            progress.become_replicate();
        }
    }

    fn take_output(&mut self) {
        for write in mem::take(&mut self.host.writes) {
            self.write(write);
        }
        self.readies.syncs.append(&mut self.host.syncs);
        let output = mem::take(&mut self.host.output);
        self.release(output);
    }

    fn write(&mut self, Write { hard_state, snapshot, entries }: Write) {
        if let Some(written) = hard_state {
            // A leader's own commit index may rest on a conf change that the store declines. `release` takes it.
            if self.leader != (self.term(), self.id()) {
                self.hard_state.commit = self.committed().max(written.commit);
            }
            if written.term > self.term() {
                self.forget_leadership();
            }
            if written.vote == self.id() && (written.term, written.vote) != (self.term(), self.vote()) {
                self.campaign_term = Some(written.term);
            }
            (self.hard_state.term, self.hard_state.vote) = (written.term, written.vote);
        }
        match snapshot {
            Some(snapshot) if self.is_in_log(&snapshot) => self.compact(metadata(&snapshot).index),
            Some(snapshot) => self.install(snapshot),
            None => {}
        }
        self.append(entries.into_iter().map(entries::to_store).collect());
    }

    /// A node may also restore a snapshot that matches its log, and keep the later entries. A store would delete those, so
    /// it gets the entries up to the snapshot instead.
    fn compact(&mut self, index: u64) {
        let applied = &mut self.host.output.applied;
        applied.retain(|entry| entry.index > index);
        let unreleased = self.log.all_entries().iter().rev().take_while(|entry| entry.index > self.released);
        unreleased.filter(|entry| entry.index <= index).for_each(|entry| applied.push_front(entry.clone()));
        self.log.compact(index.min(self.applied));
    }

    fn install(&mut self, snapshot: Snapshot) {
        let SnapshotMetadata { index, conf_state, .. } = metadata(&snapshot).clone();
        let position = Snapshot { metadata: snapshot.metadata.clone(), ..Snapshot::default() };
        self.log.apply_snapshot(position).expect("the Raft node wrote a snapshot that is older than its last one");
        self.tracker.restore(&conf_state.unwrap_or_default(), index + 1);
        self.to_apply.clear();
        (self.released, self.hard_state.commit) = (index, index.max(self.committed()));
        self.readies.add_snapshot(snapshot);
    }

    fn append(&mut self, entries: Vec<Entry>) {
        // The first sign of a won election is the leader's empty entry.
        if self.role() == Role::Candidate && entries.last().is_some_and(|last| last.term == self.term()) {
            self.leader = (self.term(), self.id());
            self.heard.insert(self.id(), self.ticks);
        }
        self.log.append(&entries);
        self.readies.add_entries(entries);
    }

    /// Passes a call's output on to the store, up to the first conf change.
    fn release(&mut self, mut output: Output) {
        // A snapshot that the node has written, and not yet restored, covers these.
        output.applied.retain(|entry| entry.index > self.released);
        while let Some(entry) = output.applied.pop_front() {
            assert!(entry.index == self.released + 1, "the Raft node restored a snapshot that it has not written");
            (self.released, self.hard_state.commit) = (entry.index, entry.index.max(self.committed()));
            let is_conf_change = raft_core::is_conf_change(&entry);
            self.to_apply.push_back(entry);
            if is_conf_change {
                self.hold = Some(Hold { output, syncs: Vec::new(), messages: Vec::new() });
                return;
            }
        }
        if let Some(message) = output.messages.iter().rfind(|message| is_from_leader(message)) {
            // A leader that omits its empty entry can still serve writes.
            if self.role() == Role::Candidate && message.term == self.term() {
                self.leader = (self.term(), self.id());
            }
            self.heard.insert(self.id(), self.ticks);
        }
        self.readies.add_messages(output.messages);
        for (context, index) in output.read_indexes {
            let read = self.reads.remove(&context).map(|(request_ctx, _)| ReadState { index, request_ctx });
            self.readies.next.read_states.extend(read);
        }
    }

    fn forget_leadership(&mut self) {
        self.transfer = None;
        self.tracker.reset(self.last_index() + 1);
        self.drop_reads_before(u64::MAX);
    }

    fn drop_reads_before(&mut self, tick: u64) {
        // The contexts sort in the order of the reads' arrival.
        while let Some(oldest) = self.reads.first_entry().filter(|oldest| oldest.get().1 < tick) {
            self.readies.next.dropped_reads.push(oldest.remove().0);
        }
    }
}

fn is_from_leader(message: &Message) -> bool {
    matches!(message.msg_type(), MessageType::MsgAppend | MessageType::MsgHeartbeat | MessageType::MsgSnapshot)
}
