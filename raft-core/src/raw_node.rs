//! [`RawNode`]: the interface between Raft and its owner, the code that drives the node (project 2AC).
//!
//! It wraps [`Raft`] and tracks what has changed since the last [`Ready`], which Readies are being written, and which
//! messages must wait for those writes. [`crate::ready`] states the owner's obligations.
//!
//! Invariant R-PERSIST: no message is released before the term, vote and entries that it depends on are durable.

use std::collections::VecDeque;

use bytes::Bytes;
use eraftpb::{ConfState, EntryType, HardState, Message, MessageType, Snapshot};
use slog::Logger;

use crate::membership::Change;
use crate::pacer::Pacer;
use crate::raft::{Raft, SoftState};
use crate::status::Status;
use crate::validate::{is_local, is_pre_vote_message, is_response, is_vote_message};
use crate::{Config, Error, Ready, Result, Storage};

/// A term and a vote. A node must not send messages in a term before both are durable.
type TermVote = (u64, u64);

/// One node of a Raft group. Its owner passes in ticks and messages, and takes out [`Ready`] batches. As in [`Raft`],
/// the fields that an idle tick reads come first in memory.
#[derive(Clone, Debug)]
#[repr(C)]
pub struct RawNode<S: Storage> {
    pub(crate) prev_soft_state: SoftState,
    pub(crate) prev_hard_state: HardState,
    /// The algorithm.
    pub raft: Raft<S>,
    /// Number of the last Ready.
    pub(crate) number: u64,
    /// The latest durable term and vote.
    pub(crate) durable_term_vote: TermVote,
    /// Terms and votes that are being written, each with the number of its Ready.
    pub(crate) pending_term_votes: VecDeque<(u64, TermVote)>,
    /// Present if the timeouts are adaptive.
    pub(crate) pacer: Option<Pacer>,
    // lab:begin FIELDS RawNode  hint="your own fields; their initial values go into the next FIELDS block"
    // lab:end
}

impl<S: Storage> RawNode<S> {
    /// Creates a node from the state persisted in `store`.
    pub fn new(config: &Config, store: S, logger: &Logger) -> Result<Self> {
        let prev_hard_state = store.initial_state()?.hard_state;
        let raft = Raft::new(config, store, logger)?;
        Ok(RawNode {
            prev_soft_state: raft.soft_state(),
            prev_hard_state,
            number: 0,
            durable_term_vote: (prev_hard_state.term, prev_hard_state.vote),
            pending_term_votes: VecDeque::new(),
            pacer: None,
            raft,
            // lab:begin FIELDS RawNode::initial  hint="the initial values of your own fields"
            // lab:end
        })
    }

    /// Advances the logical clock by one tick. Returns true if the tick may have produced work for a Ready.
    pub fn tick(&mut self) -> bool {
        let is_syncing_vote = self.is_syncing_vote();
        match &mut self.pacer {
            Some(pacer) => pacer.tick(&mut self.raft, is_syncing_vote),
            None => self.raft.tick(),
        }
    }

    /// Starts an election now. Does nothing on a leader, or on a node that may not campaign.
    pub fn campaign(&mut self) -> Result<()> {
        self.raft.campaign();
        Ok(())
    }

    /// Proposes an entry and returns its index and term. If an entry of another term is committed at that index, the
    /// proposal is lost.
    ///
    /// Errors: [`Error::NotLeader`], [`Error::ProposalDropped`], [`Error::TransferInProgress`]. Nothing is appended in
    /// these cases.
    pub fn propose(&mut self, context: Bytes, data: Bytes) -> Result<(u64, u64)> {
        self.raft.propose(EntryType::EntryNormal, context, data)
    }

    /// Proposes a conf change: a [`eraftpb::ConfChange`] or a [`eraftpb::ConfChangeV2`]. An empty `ConfChangeV2` leaves
    /// a joint configuration. Returns the index and term like [`RawNode::propose`]. The change takes effect when its
    /// entry is applied, see [`RawNode::apply_conf_change`].
    ///
    /// Errors, all without an entry: [`Error::NotLeader`], [`Error::ConfChangeRefused`] (retry later),
    /// [`Error::ConfChangeInvalid`] (impossible in this configuration), [`Error::ProposalDropped`].
    pub fn propose_conf_change(&mut self, context: Bytes, change: impl Into<Change>) -> Result<(u64, u64)> {
        self.raft.propose_conf_change(context, change.into())
    }

    /// Applies a conf change, which [`crate::decode_conf_change`] reads from its entry. The owner calls this when it
    /// applies the entry, before it reports that index to [`RawNode::advance_apply_to`], and persists the returned
    /// configuration together with the applied index.
    ///
    /// While a received snapshot is not durable, this changes nothing and returns the snapshot's configuration, because
    /// the snapshot covers all entries that were returned before it.
    ///
    /// Errors: [`Error::ConfChangeInvalid`]. Nothing changes then, and every node that applies the entry gets the same
    /// error.
    pub fn apply_conf_change(&mut self, change: impl Into<Change>) -> Result<ConfState> {
        self.raft.apply_conf_change(change.into())
    }

    /// Starts a leadership transfer to a voter. If `to` is this node, aborts the transfer in progress. The soft state
    /// shows whether the transfer succeeded; it is aborted after one election timeout. Proposals are rejected in the
    /// meantime.
    ///
    /// Errors: [`Error::NotLeader`], [`Error::TransferRefused`] for a non-member or a learner.
    pub fn transfer_leader(&mut self, to: u64) -> Result<()> {
        self.raft.transfer_leader(to)
    }

    /// Handles a message from another node. Unusable messages are ignored.
    ///
    /// Errors: [`Error::StepLocalMessage`] for a local command, [`Error::StepPeerNotFound`] for a response from a
    /// non-member.
    pub fn step(&mut self, message: Message) -> Result<()> {
        if let Ok(msg_type) = MessageType::try_from(message.msg_type) {
            if is_local(msg_type, &message) {
                return Err(Error::StepLocalMessage);
            }
            if is_response(msg_type) && self.raft.tracker().get(message.from).is_none() {
                return Err(Error::StepPeerNotFound(message.from));
            }
            if is_vote_message(msg_type)
                && let (is_syncing_vote, Some(pacer)) = (self.is_syncing_vote(), &mut self.pacer)
            {
                return pacer.step(&mut self.raft, message, is_syncing_vote);
            }
        }
        self.raft.step(message)
    }

    /// Requests a linearizable read (ReadIndex). A later Ready has a [`crate::ReadState`] with this context. If this
    /// node loses its leadership first, the context is returned in [`Ready::dropped_reads`].
    ///
    /// Errors: [`Error::NotLeader`], [`Error::ReadIndexNotReady`].
    pub fn read_index(&mut self, request_ctx: Bytes) -> Result<()> {
        self.raft.read_index(request_ctx)
    }

    /// Like [`RawNode::read_index`], but a follower forwards the request to its leader. The request or the response may
    /// be lost, so the owner must retry after a timeout.
    ///
    /// Errors: [`Error::NotLeader`] if no leader is known, [`Error::ReadIndexNotReady`].
    pub fn forward_read(&mut self, request_ctx: Bytes) -> Result<()> {
        self.raft.forward_read(request_ctx)
    }

    /// Responds to the forwarded reads that wait for a quorum. For an owner that knows by other means, such as a lease,
    /// that no other leader exists. Local reads keep waiting, because that knowledge may depend on their results.
    pub fn confirm_forwarded_reads(&mut self) {
        self.raft.confirm_forwarded_reads();
    }

    /// Requests a snapshot from the leader even if the log would suffice, because the local state machine is unusable.
    /// Nothing is appended until it arrives. A term change cancels the request, and the owner must repeat it.
    ///
    /// Errors: [`Error::SnapshotRequestRefused`].
    pub fn request_snapshot(&mut self) -> Result<()> {
        self.raft.request_snapshot()
    }

    /// Restores a snapshot that the owner has obtained itself and knows to be committed. A later Ready returns it like
    /// a received one. Returns false, and restores nothing, if the log already covers it, another snapshot is pending,
    /// or its configuration lacks this node.
    pub fn restore(&mut self, snapshot: Snapshot) -> bool {
        self.raft.restore(Box::new(snapshot))
    }

    /// Makes a leader send heartbeats now, for example to wake a hibernated group. Does nothing on other nodes.
    pub fn ping(&mut self) {
        if self.raft.is_leader() {
            self.raft.broadcast_heartbeat();
        }
    }

    /// Changes [`Config::priority`].
    pub fn set_priority(&mut self, priority: i64) {
        self.raft.config.priority = priority;
    }

    /// Changes [`Config::skip_commit_broadcast`]. While it is off, followers are notified of every commit at once.
    pub fn set_skip_commit_broadcast(&mut self, skip: bool) {
        self.raft.config.skip_commit_broadcast = skip;
    }

    /// Stops or resumes returning committed entries, for a state machine that has fallen behind. Replication continues,
    /// and durable committed entries are dropped from memory and later read from the storage.
    pub fn set_apply_paused(&mut self, is_paused: bool) {
        self.raft.log.set_apply_paused(is_paused);
    }

    /// Drops all durable entries from memory, including uncommitted ones. They are later read from the storage.
    pub fn evict_persisted_entries(&mut self) {
        self.raft.log.evict_persisted_entries();
    }

    /// Changes [`Config::apply_unpersisted_limit`].
    pub fn set_apply_unpersisted_limit(&mut self, limit: u64) {
        self.raft.log.set_apply_unpersisted_limit(limit);
    }

    /// True if [`RawNode::ready`] would return any work. Changes nothing.
    pub fn has_ready(&self) -> bool {
        // lab:begin 2AC raw_node::has_ready  hint="true whenever the next Ready would contain anything, including messages that are still to be built; false once all work has been taken"
        let raft = &self.raft;
        raft.soft_state() != self.prev_soft_state
            || raft.hard_state() != self.prev_hard_state
            || !raft.msgs.is_empty()
            || !raft.read_states.is_empty()
            || raft.log.unstable().has_next()
            || raft.log.has_next_committed()
            || raft.has_unflushed()
        // lab:end
    }

    /// Returns the work that has accumulated since the last Ready. The owner may take several Readies before it reports
    /// the first as persisted.
    pub fn ready(&mut self) -> Ready {
        self.number += 1;
        self.raft.flush();
        let old = self.prev_hard_state;
        let mut ready = self.collect(self.number);
        if let Some(new) = ready.hard_state.filter(|new| (new.term, new.vote) != (old.term, old.vote)) {
            self.pending_term_votes.push_back((self.number, (new.term, new.vote)));
        }
        ready.dropped_reads = self.raft.reads.take_dropped();
        self.raft.uncommitted.release(&ready.committed_entries);
        self.split_messages(&mut ready);
        ready
    }

    /// Builds Ready `number`, except for its messages and dropped reads, which [`RawNode::ready`] adds.
    fn collect(&mut self, number: u64) -> Ready {
        // lab:begin 2AC raw_node::ready  hint="the Ready has each change since the previous one exactly once; must_sync is set if state that figure 2 calls persistent is written, a snapshot included, and clear if nothing is written"
        let raft = &mut self.raft;
        let mut ready = Ready { number, ..Ready::default() };
        let (soft_state, hard_state) = (raft.soft_state(), raft.hard_state());
        if soft_state != self.prev_soft_state {
            ready.soft_state = Some(soft_state);
            self.prev_soft_state = soft_state;
        }
        let old = self.prev_hard_state;
        if hard_state != old {
            ready.hard_state = Some(hard_state);
            self.prev_hard_state = hard_state;
        }
        (ready.snapshot, ready.entries) = raft.log.next_unstable(number);
        ready.must_sync = (hard_state.term, hard_state.vote) != (old.term, old.vote)
            || !ready.entries.is_empty()
            || ready.snapshot.is_some();
        ready.committed_entries = raft.log.next_committed(raft.config.max_committed_size_per_ready);
        ready.read_states = std::mem::take(&mut raft.read_states);
        ready
        // lab:end
    }

    /// Divides the messages into those that may be sent at once and those that must wait for the write.
    ///
    /// A leader's requests and a heartbeat response claim nothing about the sender's disk, so they need not wait for
    /// entries. But no message is sent before the term and vote are durable: a leader that forgot its election could be
    /// elected again in the same term, and put different entries at the same indices.
    fn split_messages(&mut self, ready: &mut Ready) {
        let messages = std::mem::take(&mut self.raft.msgs);
        let term_vote_is_durable = self.durable_term_vote == (self.raft.term, self.raft.vote);
        // A pre-vote needs no durable state. Candidates whose pre-votes wait for a slow disk would split the vote.
        let may_send_before_persist = |message: &Message| {
            may_send_before_persist(message) || (self.pacer.is_some() && is_pre_vote_message(message.msg_type()))
        };
        if term_vote_is_durable && messages.iter().all(may_send_before_persist) {
            ready.messages = messages;
        } else if !term_vote_is_durable || !messages.iter().any(may_send_before_persist) {
            ready.persisted_messages = messages;
        } else {
            (ready.messages, ready.persisted_messages) = messages.into_iter().partition(may_send_before_persist);
        }
    }

    /// Reports that the Readies up to `number` are durable, and that their snapshots and entries can be read from the
    /// storage. Their `persisted_messages` may be sent now.
    pub fn on_persisted(&mut self, number: u64) {
        let number = number.min(self.number);
        while let Some((_, term_vote)) = self.pending_term_votes.front().filter(|(at, _)| *at <= number) {
            self.durable_term_vote = *term_vote;
            self.pending_term_votes.pop_front();
        }
        self.raft.on_persisted(number);
    }

    /// For a synchronous owner: reports that `ready` and all earlier Readies are both durable and applied.
    pub fn advance(&mut self, ready: Ready) {
        // lab:begin 2AC raw_node::advance  hint="afterwards the node treats this Ready as durable, and its committed entries or its snapshot as applied"
        self.on_persisted(ready.number);
        let snapshot = ready.snapshot.as_ref().and_then(|s| s.metadata.as_ref()).map(|m| m.index);
        if let Some(index) = ready.committed_entries.last().map(|e| e.index).or(snapshot) {
            self.advance_apply_to(index);
        }
        // lab:end
        self.recycle(ready);
    }

    /// Reuses a finished Ready's message buffer, which saves a busy group one allocation per Ready.
    fn recycle(&mut self, ready: Ready) {
        // An idle group must not keep the large buffer of a burst.
        const KEEP: usize = 16;
        let Ready { mut messages, mut persisted_messages, .. } = ready;
        if messages.capacity() == 0 {
            std::mem::swap(&mut messages, &mut persisted_messages);
        }
        if self.raft.msgs.capacity() == 0 && messages.capacity() <= KEEP {
            messages.clear();
            self.raft.msgs = messages;
        }
    }

    /// Reports that the state machine exposes all entries up to `index`. Only [`Config::tell_only_applied`] needs this.
    /// The owner calls it before [`RawNode::apply_conf_change`] and [`RawNode::advance_apply_to`], so that a member is
    /// still notified of the commit that removes it.
    pub fn advance_visible_to(&mut self, index: u64) {
        self.raft.advance_visible(index);
    }

    /// Reports that the state machine has applied all entries up to `index`.
    ///
    /// # Panics
    /// If `index` is below the applied index, or above the last index that a Ready has returned for applying.
    pub fn advance_apply_to(&mut self, index: u64) {
        self.raft.on_applied(index);
    }

    /// Reports that the transport could not reach node `id`.
    pub fn report_unreachable(&mut self, id: u64) {
        self.raft.on_unreachable(id);
    }

    /// Reports that a snapshot for node `id` was delivered (`ok`) or lost.
    pub fn report_snapshot(&mut self, id: u64, ok: bool) {
        self.raft.on_snapshot_status(id, ok);
    }

    /// The node's current state, for diagnostics.
    pub fn status(&self) -> Status {
        self.raft.status()
    }

    /// The storage.
    pub fn store(&self) -> &S {
        self.raft.store()
    }

    /// The storage, to which the owner writes the contents of each Ready.
    pub fn mut_store(&mut self) -> &mut S {
        self.raft.store_mut()
    }
}

/// True for messages that need only the term and the vote to be durable.
fn may_send_before_persist(message: &Message) -> bool {
    use MessageType::*;
    matches!(
        message.msg_type(),
        MsgAppend
            | MsgHeartbeat
            | MsgSnapshot
            | MsgHeartbeatResponse
            | MsgTimeoutNow
            | MsgTransferLeader
            | MsgReadIndex
            | MsgReadIndexResp
    )
}
