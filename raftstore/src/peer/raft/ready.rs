//! Turns each `Ready` of raft-core into effects: messages, work for the apply worker and a task for the log writer.
//!
//! Owner: the peer. Invariant R-PROMISE: a message that depends on the term, the vote or new entries is sent only after
//! they are durable.

use proto::{
    eraftpb::{self, MessageType},
    raft_serverpb::RaftMessage,
};
use raft_core::{Ready, Role, SoftState};
use slog::info;
use storage::Engine;

use crate::{
    error::Result,
    event::EventKind,
    ext::{self, hooks},
    message::{ApplyTask, ApplyWork, PersistTask},
    peer::{Effects, Peer},
};

/// The role, leader and term as of the last `Ready`. The peer acts on these, not on raft-core's newer state.
#[derive(Clone, Copy)]
pub(crate) struct Leadership {
    pub(crate) role: Role,
    /// The leader; 0 if it is not known.
    pub(crate) leader_id: u64,
    pub(crate) term: u64,
}

/// The numbers of the `Ready`s that a peer is persisting.
#[derive(Clone, Copy, Default)]
pub(crate) struct Readies {
    /// The last `Ready` that was taken from raft-core.
    pub(crate) last: u64,
    /// The last `Ready` that is known to be durable.
    pub(crate) persisted: u64,
}

impl Readies {
    pub(crate) fn in_flight(self) -> u64 {
        self.last - self.persisted
    }
}

impl<E: Engine> Peer<E> {
    pub(crate) fn handle_ready(&mut self, effects: &mut Effects<E>) -> Result<()> {
        // lab:begin 2B peer::handle_ready  hint="takes one Ready and delivers every part: term, role, messages, read states, committed entries with their proposals, and what must be persisted; Raft counts nothing as durable or applied before it is"
        let mut ready = self.node.ready();
        if let Some(hard_state) = &ready.hard_state {
            self.leadership.term = hard_state.term;
        }
        if let Some(soft_state) = ready.soft_state.take() {
            self.on_role_change(soft_state, effects)?;
        }
        for message in std::mem::take(&mut ready.messages) {
            self.push_message(message, &mut effects.messages);
        }
        self.on_read_states(std::mem::take(&mut ready.read_states));
        let entries = std::mem::take(&mut ready.committed_entries);
        if !entries.is_empty() {
            let proposals = self.proposals.take_decided(&entries);
            let task = ApplyTask { region_id: self.region.id, peer_id: self.peer.id, entries, proposals };
            effects.apply.push(ApplyWork::Entries(task));
        }
        self.persist(ready, effects);
        Ok(())
        // lab:end
    }

    fn on_role_change(&mut self, soft_state: SoftState, effects: &mut Effects<E>) -> Result<()> {
        let was_leader = self.is_leader();
        self.leadership.role = soft_state.role;
        self.leadership.leader_id = soft_state.leader_id;
        match (was_leader, self.is_leader()) {
            (true, false) => self.on_event(self.local_event(EventKind::SteppedDown), effects)?,
            (false, true) => self.on_event(self.local_event(EventKind::BecameLeader), effects)?,
            _ => effects.statuses.push(self.status()),
        }
        if self.leadership.role == Role::Follower && self.leadership.leader_id != 0 {
            ext::recovery::recount_lost_members(self);
            info!(self.logger, "following a leader"; "leader" => self.leadership.leader_id, "term" => self.leadership.term);
        }
        Ok(())
    }

    fn persist(&mut self, ready: Ready, effects: &mut Effects<E>) {
        // lab:begin 2B peer::persist  hint="the storage and readies.last reflect the Ready, and a PersistTask writes it; persisted messages leave only after it and all earlier Readys are durable. Project 2C adds the snapshot"
        let nothing_in_flight = self.readies.in_flight() == 0;
        self.readies.last = ready.number;
        let mut messages = Vec::with_capacity(ready.persisted_messages.len());
        for message in ready.persisted_messages {
            self.push_message(message, &mut messages);
        }
        if let Some(hard_state) = ready.hard_state {
            self.node.mut_store().set_hard_state(hard_state);
        }
        let restore = ready.snapshot.as_ref().and_then(|snapshot| self.begin_restore(snapshot, ready.number));
        let stale = self.node.mut_store().append(&ready.entries);
        if !ready.must_sync && nothing_in_flight {
            // At most the commit index has changed. It is written with the next entry, and a restarted peer learns it
            // again from the leader.
            effects.messages.append(&mut messages);
            self.on_persisted(ready.number);
            return;
        }
        let raft_state = ready.must_sync.then(|| *self.node.store().raft_state());
        effects.persist.push(PersistTask {
            region_id: self.region.id,
            ready: ready.number,
            entries: ready.entries,
            raft_state,
            stale,
            restore,
            messages,
            clear: false,
        });
        // lab:end
    }

    /// Wraps a Raft message with its region, peers and epoch, and appends it to `out`. A message to an unknown peer is
    /// dropped.
    fn push_message(&mut self, message: eraftpb::Message, out: &mut Vec<RaftMessage>) {
        let extra_ctx = hooks::before_send(self, &message);
        let member = self.region.peers.iter().find(|p| p.id == message.to);
        let Some(to) = member.or_else(|| self.membership.peer_cache.get(&message.to)) else {
            return self.context.metrics.messages_dropped.inc();
        };
        // A message that may create a peer carries the region's range (see `store/create.rs`).
        let (start_key, end_key) = match is_initial(&message) {
            true => (self.region.start_key.clone(), self.region.end_key.clone()),
            false => Default::default(),
        };
        self.context.metrics.messages_sent.inc();
        out.push(RaftMessage {
            region_id: self.region.id,
            from_peer: Some(self.peer),
            to_peer: Some(*to),
            region_epoch: self.region.region_epoch,
            start_key,
            end_key,
            message: Some(message),
            extra_ctx,
            ..Default::default()
        });
    }
}

/// Whether a message may create a peer on its store: a vote request, or a heartbeat from a leader that knows nothing of
/// the receiver's log.
pub(crate) fn is_initial(message: &eraftpb::Message) -> bool {
    match message.msg_type() {
        MessageType::MsgRequestVote | MessageType::MsgRequestPreVote => true,
        MessageType::MsgHeartbeat => message.commit == 0,
        _ => false,
    }
}

#[cfg(test)]
mod tests;
