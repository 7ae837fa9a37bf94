//! The state of one Raft node, and its logical clock.
//!
//! [`Raft`] is a deterministic state machine. Ticks and messages are its input. Its output (messages to send, state to
//! persist, entries to apply) accumulates until [`crate::RawNode::ready`] takes it. One thread owns it, and it never
//! blocks. Each part of the algorithm is an `impl Raft` in its own file, and `step.rs` dispatches messages to them.
//!
//! Invariants: R-MONO (the term never decreases), R-ELECT (at most one leader per term).

use eraftpb::{Entry, HardState, Message, MessageType};
use slog::{Logger, info, o};

use crate::invariant::invariant;
use crate::log::RaftLog;
use crate::progress::{ProgressState, Tracker};
use crate::read_index::ReadQueue;
use crate::replication::Uncommitted;
use crate::rng::Rng;
use crate::transfer::Transfer;
use crate::validate::is_vote_message;
use crate::{Config, Error, ReadState, Result, Storage};

/// A node's role.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub enum Role {
    /// Follows a leader, or waits for one.
    #[default]
    Follower,
    /// Runs a pre-vote, to find out whether it could win an election.
    PreCandidate,
    /// Requests votes.
    Candidate,
    /// Accepts proposals and replicates them.
    Leader,
}

/// State that need not survive a restart.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub struct SoftState {
    /// The leader this node knows, 0 if none.
    pub leader_id: u64,
    /// The role of this node.
    pub role: Role,
}

/// The timers for which a tick does not count. See `pacer.rs`.
#[derive(Clone, Copy, Default)]
pub(crate) struct PausedTimers {
    /// The election timer, which a leader uses for check-quorum.
    pub(crate) election: bool,
    pub(crate) transfer: bool,
}

/// One node of a Raft group.
///
/// The field order is fixed: those that a tick and [`crate::RawNode::has_ready`] read come first. A store has thousands
/// of idle groups that are not in the CPU cache, so the cost of an idle tick depends on the memory that it touches.
#[derive(Clone, Debug)]
#[repr(C)]
pub struct Raft<S: Storage> {
    pub(crate) id: u64,
    pub(crate) term: u64,
    /// The paper's votedFor: the candidate that this node voted for in `term`, 0 if none.
    pub(crate) vote: u64,
    /// The leader of `term`, 0 if unknown.
    pub(crate) leader_id: u64,
    pub(crate) role: Role,
    /// Set when the leader's log, its commit index or a follower's window has changed. [`Raft::flush`] then calls
    /// [`Raft::broadcast_append`] before the next Ready.
    pub(crate) appends_due: bool,
    /// Ticks since the election timer was reset.
    pub(crate) election_elapsed: usize,
    /// Ticks since the last message from another leader, of any term. See `check_quorum.rs`.
    pub(crate) ticks_since_leader: usize,
    pub(crate) election_timeout: usize,
    pub(crate) heartbeat_elapsed: usize,
    /// The leadership transfer in progress.
    pub(crate) transfer: Option<Transfer>,
    /// The outbox: messages for the next Ready, in order.
    pub(crate) msgs: Vec<Message>,
    pub(crate) reads: ReadQueue,
    pub(crate) read_states: Vec<ReadState>,
    pub(crate) config: Config,
    pub(crate) log: RaftLog<S>,
    pub(crate) tracker: Tracker,
    pub(crate) uncommitted: Uncommitted,
    /// The highest index that the state machine exposes. It is ahead of the log's applied index while the owner is
    /// reporting applied entries.
    pub(crate) visible: u64,
    /// The log has no conf change after this index.
    pub(crate) pending_conf_index: u64,
    /// The minimum index of the snapshot that this node has requested, 0 if none.
    pub(crate) requested_snapshot: u64,
    /// The last term that showed that other members have lost state. Normally 0. See `lost_state.rs`.
    pub(crate) conflict_logged_term: u64,
    /// Present if the owner paces lagging followers. See `deferral.rs`.
    pub(crate) held_followers: Option<Vec<u64>>,
    pub(crate) rng: Rng,
    pub(crate) logger: Logger,
    // lab:begin FIELDS Raft  hint="your own fields; their initial values go into the next FIELDS block"
    // lab:end
}

impl<S: Storage> Raft<S> {
    /// Creates a follower from the state persisted in `store`.
    pub fn new(config: &Config, store: S, logger: &Logger) -> Result<Self> {
        config.validate()?;
        let state = store.initial_state()?;
        let log = RaftLog::new(config.id, store, &state.hard_state, config.applied)?;
        let mut raft = Raft {
            id: config.id,
            term: state.hard_state.term,
            vote: state.hard_state.vote,
            role: Role::Follower,
            leader_id: 0,
            tracker: Tracker::new(config, &state.conf_state, log.last_index() + 1),
            log,
            msgs: Vec::new(),
            reads: ReadQueue::default(),
            read_states: Vec::new(),
            uncommitted: Uncommitted::new(config.max_uncommitted_size),
            visible: config.applied,
            appends_due: false,
            transfer: None,
            pending_conf_index: 0,
            requested_snapshot: 0,
            conflict_logged_term: 0,
            held_followers: None,
            election_elapsed: 0,
            ticks_since_leader: if config.may_have_followed { 0 } else { usize::MAX },
            heartbeat_elapsed: 0,
            election_timeout: 0,
            config: config.clone(),
            rng: Rng::new(config.seed, config.id),
            logger: logger.new(o!("raft_id" => config.id)),
            // lab:begin FIELDS Raft::initial  hint="the initial values of your own fields"
            // lab:end
        };
        raft.log.set_apply_unpersisted_limit(config.apply_unpersisted_limit);
        raft.randomize_election_timeout();
        info!(raft.logger, "started the Raft node";
            "term" => raft.term, "commit" => raft.log.committed(), "last_index" => raft.log.last_index());
        Ok(raft)
    }

    /// This node.
    pub fn id(&self) -> u64 {
        self.id
    }

    /// Its settings.
    pub fn config(&self) -> &Config {
        &self.config
    }

    /// The current term.
    pub fn term(&self) -> u64 {
        self.term
    }

    /// The candidate that this node voted for in the current term, 0 if none.
    pub fn vote(&self) -> u64 {
        self.vote
    }

    /// The leader of the current term, 0 if unknown.
    pub fn leader_id(&self) -> u64 {
        self.leader_id
    }

    /// This node's role.
    pub fn role(&self) -> Role {
        self.role
    }

    /// True if this node leads.
    pub fn is_leader(&self) -> bool {
        self.role == Role::Leader
    }

    /// Highest committed index.
    pub fn committed(&self) -> u64 {
        self.log.committed()
    }

    /// The commit index to put into messages. It equals the commit index unless [`Config::tell_only_applied`] is set.
    pub(crate) fn commit_to_send(&self) -> u64 {
        match self.config.tell_only_applied && self.is_leader() {
            true => self.log.committed().min(self.visible),
            false => self.log.committed(),
        }
    }

    /// Highest applied index, as reported by [`crate::RawNode::advance_apply_to`].
    pub fn applied(&self) -> u64 {
        self.log.applied()
    }

    /// Highest index that a Ready has returned for applying.
    pub fn applying(&self) -> u64 {
        self.log.applying()
    }

    /// Highest index that is on this node's disk.
    pub fn persisted(&self) -> u64 {
        self.log.persisted()
    }

    /// First index of the log. 1 if the storage cannot tell.
    pub fn first_index(&self) -> u64 {
        self.log.first_index().unwrap_or(1)
    }

    /// Last index of the log.
    pub fn last_index(&self) -> u64 {
        self.log.last_index()
    }

    /// Index and term of a received snapshot that is not reported as persisted yet.
    pub fn pending_snapshot(&self) -> Option<(u64, u64)> {
        self.log.unstable().snapshot_position()
    }

    /// The term of the entry at `index`, `None` if it is compacted or not there.
    pub fn log_term(&self, index: u64) -> Option<u64> {
        self.log.term(index).ok()
    }

    /// The entries in `[low, high)`, limited to `max_size` bytes. The first entry is returned whatever its size.
    ///
    /// Errors: [`Error::Compacted`] if the log starts later, [`Error::Unavailable`] if it ends earlier.
    pub fn log_entries(&self, low: u64, high: u64, max_size: u64) -> Result<Vec<Entry>> {
        self.log.slice(low, high, max_size)
    }

    /// True once an entry of the current term is committed. Only then is a leader's commit index up to date.
    pub fn committed_in_term(&self) -> bool {
        self.log.match_term(self.log.committed(), self.term)
    }

    /// How many reads wait for a quorum.
    pub fn pending_reads(&self) -> usize {
        self.reads.len()
    }

    /// The storage.
    pub fn store(&self) -> &S {
        self.log.store()
    }

    /// The storage, for its owner to write to.
    pub fn store_mut(&mut self) -> &mut S {
        self.log.store_mut()
    }

    /// The members of the group and what this node knows about them.
    pub fn tracker(&self) -> &Tracker {
        &self.tracker
    }

    /// Leader and role.
    pub fn soft_state(&self) -> SoftState {
        SoftState { leader_id: self.leader_id, role: self.role }
    }

    /// What must survive a restart besides the log.
    pub fn hard_state(&self) -> HardState {
        HardState { term: self.term, vote: self.vote, commit: self.log.committed() }
    }

    /// True if this node may become leader: it is a voter, and its log is not about to be replaced.
    pub fn is_promotable(&self) -> bool {
        self.tracker.voters().contains(self.id) && self.log.unstable().snapshot().is_none()
    }

    /// Advances the logical clock by one tick. Returns true if the tick may have produced work for a Ready.
    pub fn tick(&mut self) -> bool {
        self.tick_except(PausedTimers::default())
    }

    pub(crate) fn tick_except(&mut self, paused: PausedTimers) -> bool {
        self.ticks_since_leader = self.ticks_since_leader.saturating_add(1);
        match self.role {
            Role::Leader => {
                if !paused.transfer {
                    self.tick_transfer();
                }
                (!paused.election && self.tick_check_quorum()) || self.tick_heartbeat()
            }
            Role::Follower | Role::PreCandidate | Role::Candidate => !paused.election && self.tick_election(),
        }
    }

    /// Enters `term`, and resets the known leader, the timers, the election timeout, all progress and the counted
    /// votes. This node's own vote is cleared only if the term changes. The role stays as it is.
    pub(crate) fn reset(&mut self, term: u64) {
        let old = self.term;
        invariant!("R-MONO", self.id, term >= old, "term decreased from {old} to {term}");
        if term != old {
            self.term = term;
            self.vote = 0;
            // The next leader's log may end before the requested index.
            self.requested_snapshot = 0;
        }
        self.leader_id = 0;
        self.election_elapsed = 0;
        self.heartbeat_elapsed = 0;
        self.randomize_election_timeout();
        self.tracker.reset(self.log.last_index() + 1);
        self.reads.drop_all();
        self.uncommitted.reset(self.log.last_index());
        self.appends_due = false;
        self.transfer = None;
        // Any entry from an earlier leader may be a conf change.
        self.pending_conf_index = self.log.last_index();
    }

    /// A message from this node to `to` in the current term. It is sent only when it is pushed to `msgs`.
    pub(crate) fn message(&self, msg_type: MessageType, to: u64) -> Message {
        let priority = if is_vote_message(msg_type) { self.config.priority } else { 0 };
        Message { msg_type: msg_type as i32, from: self.id, to, term: self.term, priority, ..Message::default() }
    }

    /// Handles a report that a member is unreachable: the pipelined requests are probably lost.
    pub(crate) fn on_unreachable(&mut self, id: u64) {
        if let Some(progress) = self.tracker.get_mut(id)
            && progress.state == ProgressState::Replicate
            && id != self.id
        {
            progress.become_probe();
        }
    }

    /// Builds the messages that were deferred for batching. Called before each Ready.
    pub(crate) fn flush(&mut self) {
        self.flush_reads();
        if std::mem::take(&mut self.appends_due) {
            self.broadcast_append();
        }
        self.attach_commit_to_votes();
    }

    /// True if [`Raft::flush`] would send something.
    pub(crate) fn has_unflushed(&self) -> bool {
        self.reads.is_unsent() || self.reads.has_dropped() || (self.appends_due && self.has_append_to_send())
    }

    /// The queued messages that no Ready has taken yet. Needs the feature `test`.
    #[cfg(any(test, feature = "test"))]
    pub fn unsent(&self) -> &[Message] {
        &self.msgs
    }

    /// Fails unless this node leads.
    pub(crate) fn check_leader(&self) -> Result<()> {
        if self.is_leader() { Ok(()) } else { Err(Error::NotLeader { leader_id: self.leader_id }) }
    }
}
