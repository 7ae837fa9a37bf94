//! Log replication and heartbeats (projects 2AA and 2AB; Raft paper, 5.3 and 5.4.2).
//!
//! The leader appends proposals to its log and replicates them. An entry of its term is committed once it is durable on
//! a quorum. The leader counts towards that quorum like any other voter: its own `matched` advances only when a write
//! is durable, in [`Raft::on_persisted`].
//!
//! Sending is deferred until the next Ready (`appends_due`), so that a batch of proposals and acknowledgements results
//! in one AppendEntries per follower.
//!
//! A rejection carries a hint: the last index at which the follower's log may still match, and the term there. The
//! leader skips its own entries of higher terms, so a divergent log costs at most one round trip per term.
//!
//! Owner: [`Raft`]. Invariants: R-LOG-MATCH, R-COMMIT-TERM, R-COMMIT-QUORUM, R-APPEND-ANSWER.

use bytes::Bytes;
use eraftpb::{Entry, EntryType, Message, MessageType};
use slog::{debug, error};

use crate::deferral::Deferral;
use crate::progress::{Progress, ProgressState};
use crate::raft::Raft;
use crate::util::{entry_size, payload_size};
use crate::{Error, Result, Storage};

/// The total size of the proposals that are not committed yet, and its limit.
#[derive(Clone, Debug, Hash)]
pub(crate) struct Uncommitted {
    limit: u64,
    size: u64,
    /// The last index when this node was elected. Entries up to it were never counted.
    floor: u64,
}

impl Uncommitted {
    pub(crate) fn new(limit: u64) -> Self {
        Uncommitted { limit: if limit == 0 { u64::MAX } else { limit }, size: 0, floor: 0 }
    }

    pub(crate) fn reset(&mut self, last_index: u64) {
        self.size = 0;
        self.floor = last_index;
    }

    /// Adds `size` bytes and returns true, or returns false if they exceed the limit. An empty entry always fits. So
    /// does the first entry, because otherwise an entry above the limit could never be proposed.
    fn add(&mut self, size: u64) -> bool {
        if size > 0 && self.size > 0 && self.size.saturating_add(size) > self.limit {
            return false;
        }
        self.size = self.size.saturating_add(size);
        true
    }

    /// Subtracts entries that are now committed.
    pub(crate) fn release(&mut self, entries: &[Entry]) {
        if self.size > 0 {
            let size: u64 = entries.iter().filter(|e| e.index > self.floor).map(payload_size).sum();
            self.size = self.size.saturating_sub(size);
        }
    }
}

impl<S: Storage> Raft<S> {
    /// Proposes an entry and returns its index and term. The entry may be lost if this node loses its leadership.
    pub(crate) fn propose(&mut self, entry_type: EntryType, context: Bytes, data: Bytes) -> Result<(u64, u64)> {
        self.check_leader()?;
        self.check_no_transfer()?;
        let entry = Entry { entry_type: entry_type as i32, context, data, ..Entry::default() };
        if self.tracker.get(self.id).is_none() || !self.uncommitted.add(payload_size(&entry)) {
            return Err(Error::ProposalDropped);
        }
        Ok(self.append_entry(entry))
    }

    /// Appends an entry in the leader's term and schedules its replication. Returns its index and term.
    pub(crate) fn append_entry(&mut self, entry: Entry) -> (u64, u64) {
        let (index, term) = (self.log.last_index() + 1, self.term);
        self.log.push(Entry { index, term, ..entry });
        self.appends_due = true;
        (index, term)
    }

    /// Records that the Readies up to `number` are durable. Only now does a leader count its own copy of their entries.
    pub(crate) fn on_persisted(&mut self, number: u64) {
        if !self.log.on_persisted(number) || !self.is_leader() {
            return;
        }
        let persisted = self.log.persisted();
        if let Some(own) = self.tracker.get_mut(self.id)
            && own.maybe_update(persisted)
        {
            self.maybe_commit();
        }
    }

    /// Advances the leader's commit index as far as the commit rule allows. Returns true if it advanced.
    pub(crate) fn maybe_commit(&mut self) -> bool {
        // lab:begin 2AB replication::maybe_commit  hint="afterwards commitIndex is the highest index of this term that is durable on a quorum, if that is higher; a new commitIndex is scheduled to be sent, and the result is true"
        if self.log.committed() == self.log.last_index() {
            return false; // The common case: a quorum has already responded.
        }
        let committed = self.log.maybe_commit(self.tracker.committed_index(), self.term);
        self.appends_due |= committed;
        committed
        // lab:end
    }

    /// Advances the leader's heartbeat timer by one tick. Returns true if heartbeats were due.
    pub(crate) fn tick_heartbeat(&mut self) -> bool {
        // lab:begin 2AA replication::tick_heartbeat  hint="every heartbeat_tick-th tick sends each follower one heartbeat and returns true; other ticks send nothing"
        self.heartbeat_elapsed += 1;
        if self.heartbeat_elapsed < self.config.heartbeat_tick {
            return false;
        }
        self.heartbeat_elapsed = 0;
        self.broadcast_heartbeat();
        true
        // lab:end
    }

    /// The smallest member id above `id`, other than this node's. Start with 0 to visit all followers without holding a
    /// borrow of the tracker.
    pub(crate) fn next_follower(&self, id: u64) -> Option<u64> {
        match self.tracker.next_after(id) {
            Some(id) if id == self.id => self.tracker.next_after(id),
            other => other,
        }
    }

    /// Sends a heartbeat to all followers.
    pub(crate) fn broadcast_heartbeat(&mut self) {
        let context = self.reads.current_context();
        let mut id = 0;
        while let Some(to) = self.next_follower(id) {
            self.send_heartbeat(to, context.clone());
            id = to;
        }
    }

    /// Sends a heartbeat to one follower. `context` identifies the ReadIndex requests that wait for the response.
    pub(crate) fn send_heartbeat(&mut self, to: u64, context: Bytes) {
        // lab:begin 2AA replication::send_heartbeat  hint="the follower is sent one heartbeat with this context and the highest commit index, up to commit_to_send(), that is known to be safe for it to commit unchecked"
        let matched = self.tracker.get(to).map_or(0, |p| p.matched);
        let commit = matched.min(self.commit_to_send());
        let heartbeat = Message { commit, context, ..self.message(MessageType::MsgHeartbeat, to) };
        self.msgs.push(heartbeat);
        // lab:end
    }

    /// True if some follower could be sent entries or a commit index now.
    pub(crate) fn has_append_to_send(&self) -> bool {
        let last = self.log.last_index();
        let can_use = |p: &Progress| !p.is_paused() && (p.next <= last || self.is_commit_due(p));
        self.is_leader() && self.tracker.iter().any(|(id, p)| id != self.id && can_use(p))
    }

    /// True if a follower should be sent the commit index even without new entries. With `skip_commit_broadcast`, this
    /// holds only for a conf change and for a new leader's first commit, which may include one.
    fn is_commit_due(&self, progress: &Progress) -> bool {
        let (committed, urgent) = (self.commit_to_send(), self.pending_conf_index);
        progress.can_bump_commit(committed)
            && (!self.config.skip_commit_broadcast || (progress.sent_commit < urgent && urgent <= committed))
    }

    /// Records that the state machine exposes all entries up to `index`. With `tell_only_applied`, this releases the
    /// commit index to the followers, including those that these entries remove.
    pub(crate) fn advance_visible(&mut self, index: u64) {
        if index <= self.visible {
            return;
        }
        self.visible = index;
        if !self.is_leader() || !self.config.tell_only_applied {
            return;
        }
        self.respond_to_applied_reads();
        if self.tracker.iter().any(|(id, progress)| id != self.id && self.is_commit_due(progress)) {
            self.broadcast_append();
        }
    }

    /// Brings all followers up to date, as far as flow control allows. Called before a Ready if `appends_due` is set.
    pub(crate) fn broadcast_append(&mut self) {
        // lab:begin 2AB replication::broadcast_append  hint="afterwards each follower that is not paused has been sent the entries and the commit index that it lacks, without redundant messages"
        if !self.is_leader() {
            return;
        }
        let mut id = 0;
        while let Some(to) = self.next_follower(id) {
            while self.send_append(to, false) {}
            if self.tracker.get(to).is_some_and(|p| self.is_commit_due(p)) {
                self.send_append(to, true);
            }
            id = to;
        }
        // lab:end
    }

    /// Sends at most one AppendEntries to a follower, and returns whether it sent a message. `if_empty` allows a
    /// message without entries, which probes the follower's log or carries the commit index.
    pub(crate) fn send_append(&mut self, to: u64, if_empty: bool) -> bool {
        let last = self.log.last_index();
        let Some(progress) = self.tracker.get(to).filter(|p| !p.is_paused() && (if_empty || p.next <= last)) else {
            return false;
        };
        if progress.requested_snapshot > 0 {
            return self.send_snapshot(to);
        }
        if Deferral::is_deferred(self, to) {
            return Deferral::send_empty_append(self, to, if_empty);
        }
        // lab:begin 2AB replication::send_append  hint="sends one AppendEntries that starts at the follower's nextIndex and respects flow control; from project 2C on, a follower that needs compacted entries gets a snapshot instead"
        let next = progress.next;
        let window_open = progress.state != ProgressState::Replicate || !progress.inflights.is_full();
        let entries = if window_open { self.log.entries(next, self.config.max_size_per_msg) } else { Ok(Vec::new()) };
        let (log_term, entries) = match (self.log.term(next - 1), entries) {
            (Ok(log_term), Ok(entries)) => (log_term, entries),
            (Err(Error::Compacted { .. }), _) | (_, Err(Error::Compacted { .. })) => return self.send_snapshot(to),
            (Err(error), _) | (_, Err(error)) => {
                error!(self.logger, "cannot read the log"; "next" => next, "error" => %error);
                return false;
            }
        };
        if entries.is_empty() && !if_empty {
            return false;
        }
        let commit = self.commit_to_send();
        let bytes = entries.iter().map(entry_size).sum();
        let last_sent = entries.last().map(|e| e.index);
        let append = Message { index: next - 1, log_term, entries, commit, ..self.message(MessageType::MsgAppend, to) };
        self.msgs.push(append);
        if let Some(progress) = self.tracker.get_mut(to) {
            progress.on_append_sent(last_sent, bytes, commit);
        }
        true
        // lab:end
    }

    /// Handles an AppendEntries from the leader of the current term, unless it conflicts with committed entries.
    pub(crate) fn handle_append(&mut self, append: Message) {
        if self.conflicts_with_committed(&append) {
            return;
        }
        // lab:begin 2AB replication::handle_append  hint="every request gets one response: the last index known to match, or a rejection with a hint; from project 2C on, the log does not change while a snapshot is pending"
        let mut response = self.message(MessageType::MsgAppendResponse, append.from);
        if self.log.unstable().snapshot().is_some() || append.index < self.log.committed() {
            // Committed entries match the leader's, and may already be compacted here.
            response.index = self.log.committed();
        } else if let Some(last_new) =
            self.log.maybe_append(append.index, append.log_term, append.commit, append.entries)
        {
            response.index = last_new;
        } else {
            let (hint, hint_term) = self.log.find_conflict_by_term(append.index, append.log_term);
            debug!(self.logger, "append rejected"; "index" => append.index, "log_term" => append.log_term, "hint" => hint);
            response.index = append.index;
            response.reject = true;
            response.reject_hint = hint;
            response.log_term = hint_term;
        }
        self.msgs.push(response);
        // lab:end
    }

    /// Handles a heartbeat from the leader of the current term. The caller has reset the election timer.
    pub(crate) fn handle_heartbeat(&mut self, heartbeat: Message) {
        // lab:begin 2AA replication::handle_heartbeat  hint="commitIndex rises to the heartbeat's and never falls; the leader gets one response that echoes the context"
        if heartbeat.commit <= self.log.last_index() {
            self.log.commit_to(heartbeat.commit);
        } else {
            error!(self.logger, "ignored a heartbeat's commit index above the last index";
                "commit" => heartbeat.commit, "last_index" => self.log.last_index(), "from" => heartbeat.from);
        }
        let response =
            Message { context: heartbeat.context, ..self.message(MessageType::MsgHeartbeatResponse, heartbeat.from) };
        self.msgs.push(response);
        // lab:end
    }

    /// Handles an AppendEntries response of the current term. Called only on a leader.
    pub(crate) fn handle_append_response(&mut self, response: Message) {
        let last_index = self.log.last_index();
        let Some(progress) = self.tracker.get_mut(response.from) else { return };
        progress.recent_active = true;
        if response.reject {
            self.handle_append_rejection(response);
            return;
        }
        if response.index > last_index {
            debug!(self.logger, "ignored an acknowledgement above the last index";
                "from" => response.from, "index" => response.index);
            // This node has lost entries that the follower has committed. A probe at its last entry shows the conflict.
            if progress.state == ProgressState::Probe {
                progress.next = last_index + 1;
            }
            return;
        }
        if response.index == 0 {
            // This responds to a message that this node sent as the leader of an earlier term. Treated as the response
            // to a probe, it would mean that the follower's log is empty, and cause a needless snapshot.
            return;
        }
        // lab:begin 2AB replication::handle_append_response  hint="afterwards the follower's progress and commitIndex reflect the acknowledgement, and replication continues; a stale or duplicate one moves nothing back"
        let probe_acked = progress.state == ProgressState::Probe && progress.matched == response.index;
        if !progress.maybe_update(response.index) && !probe_acked {
            return;
        }
        match progress.state {
            ProgressState::Probe => progress.become_replicate(),
            ProgressState::Replicate => progress.inflights.free_to(response.index),
            ProgressState::Snapshot => self.leave_snapshot(response.from),
        }
        self.maybe_commit();
        // The follower's window may have opened, or its commit index may be outdated.
        self.appends_due = true;
        // lab:end
    }

    /// Handles a failed consistency check: the follower has no matching entry at `response.index`.
    fn handle_append_rejection(&mut self, response: Message) {
        // lab:begin 2AB replication::handle_append_rejection  hint="a current rejection lowers nextIndex, never to matchIndex or below, and causes a new probe; a stale rejection changes nothing and sends nothing"
        let hint = if response.log_term > 0 {
            self.log.find_conflict_by_term(response.reject_hint, response.log_term).0
        } else {
            response.reject_hint
        };
        let Some(progress) = self.tracker.get_mut(response.from) else { return };
        if progress.maybe_decrease(response.index, hint) {
            self.send_append(response.from, true);
        }
        // lab:end
    }

    /// Handles a heartbeat response. This is the leader's only trigger for resending after a lost message.
    pub(crate) fn handle_heartbeat_response(&mut self, response: Message) {
        self.handle_read_ack(&response);
        let last_index = self.log.last_index();
        let Some(progress) = self.tracker.get_mut(response.from) else { return };
        progress.recent_active = true;
        // lab:begin 2AB replication::handle_heartbeat_response  hint="this response is enough for a follower that lags to catch up, whichever requests or responses were lost"
        progress.paused = false;
        if progress.matched < last_index || progress.state == ProgressState::Probe {
            self.send_append(response.from, true);
        }
        // lab:end
    }
}
