//! Adaptive timeouts, for disks and links that are slower than the election timeout.
//!
//! An election takes two syncs and a round trip. If a fixed timeout is shorter, every campaign is abandoned just before
//! it succeeds. So the pacer decides which ticks count:
//!
//! - A node's election timer is paused while it syncs. It ignores pre-votes until its last vote is durable, and
//!   otherwise responds to them without waiting for its disk.
//! - A candidate repeats its requests in the same term until a quorum has responded. Only then can it time out.
//! - Of two rivals, the one of lower rank yields. Random timeouts cannot separate them if messages take longer.
//! - Check-quorum, a transfer, and a voter's wait for the winner last at least twice the measured [`Latency`].
//!
//! Owner: [`RawNode`], after [`RawNode::enable_adaptive_timeouts`]. Invariants: the pacer only delays timers, and drops
//! or repeats requests, which is always safe. It never touches the timer that leases rely on ([`Raft::hears_leader`]).
//! Silence alone lengthens no timeout, so there is no backoff to wait for after a partition.

use std::cmp::Reverse;

use eraftpb::{Message, MessageType};

use crate::quorum::VoteResult;
use crate::raft::{PausedTimers, Raft, Role};
use crate::{RawNode, Result, Storage};

/// The largest latency that counts, in election timeouts.
const MAX_LATENCY: usize = 16;
/// A latency is kept for this many times its own length, because slowness is often intermittent.
const RETENTION: usize = 4;

/// Ranks rivals by log, priority and id. A node can always vote for a rival of higher rank.
fn is_outranked<S: Storage>(raft: &Raft<S>, request: &Message) -> bool {
    if request.index == raft.last_index() && request.log_term == raft.log.last_term() {
        return (raft.config.priority, Reverse(raft.id)) < (request.priority, Reverse(request.from));
    }
    raft.log.is_up_to_date(request.index, request.log_term)
}

/// The longest recent time that a quorum took to respond to a request that needs a sync.
#[derive(Clone, Debug, Default)]
struct Latency {
    ticks: usize,
    /// Ticks until a smaller sample may replace it.
    retention: usize,
}

impl Latency {
    fn set(&mut self, ticks: usize, election_tick: usize) {
        self.ticks = ticks.min(MAX_LATENCY.saturating_mul(election_tick));
        self.retention = RETENTION * self.ticks;
    }

    /// Growth is limited, so that one outlier, such as a short partition, extends no timeout.
    fn record(&mut self, sample: usize, election_tick: usize) {
        if sample >= self.ticks || self.retention == 0 {
            self.set(sample.min((2 * self.ticks).max(election_tick / 2)), election_tick);
        }
    }

    /// The ticks that an election timeout lacks to last twice the latency.
    fn extension(&self, election_tick: usize) -> usize {
        (2 * self.ticks).saturating_sub(election_tick)
    }
}

/// The state that lasts for one term.
#[derive(Clone, Debug, Default)]
struct TermState {
    term: u64,
    /// Ticks since this node entered the term.
    now: usize,
    /// The voters that have granted or rejected this node's request.
    responded: Vec<u64>,
    has_better_rival: bool,
    has_yielded: bool,
    /// Ticks for which this node still leaves the election to another one.
    yield_ticks: usize,
    /// Of a leader: the index whose commit is being timed, and the tick at which that began.
    timed: Option<(u64, usize)>,
    /// Of a leader: the commit index at the last tick.
    committed: u64,
    /// Of a leader: the ticks for which the current check of its quorum, and the transfer to a target, were paused.
    check_extension: usize,
    transfer_extension: Option<(u64, usize)>,
}

/// Paces the timers of one node.
#[derive(Clone, Debug, Default)]
pub(crate) struct Pacer {
    latency: Latency,
    state: TermState,
}

impl Pacer {
    /// Replaces [`Raft::tick`].
    pub(crate) fn tick<S: Storage>(&mut self, raft: &mut Raft<S>, is_syncing_vote: bool) -> bool {
        self.enter(raft.term);
        self.state.now = self.state.now.saturating_add(1);
        self.latency.retention = self.latency.retention.saturating_sub(1);
        if raft.is_leader() {
            return self.tick_leader(raft);
        }
        if raft.leader_id != 0 {
            self.state.yield_ticks = 0;
            self.latency.record(0, raft.config.election_tick);
        }
        let is_syncing = is_syncing_vote || raft.persisted() < raft.last_index();
        let yields = !is_syncing && self.state.yield_ticks > 0;
        self.state.yield_ticks -= usize::from(yields);
        let repeats = raft.election_elapsed + 1 >= raft.election_timeout && self.awaits_quorum(raft);
        if repeats {
            raft.election_elapsed = 0;
            raft.randomize_election_timeout();
            raft.request_votes(MessageType::MsgRequestVote, raft.term);
        }
        raft.tick_except(PausedTimers { election: is_syncing || yields || repeats, transfer: false }) || repeats
    }

    fn tick_leader<S: Storage>(&mut self, raft: &mut Raft<S>) -> bool {
        let (state, committed, election_tick) = (&mut self.state, raft.committed(), raft.config.election_tick);
        if let Some((_, began)) = state.timed.take_if(|(index, _)| *index <= committed) {
            self.latency.record(state.now - began, election_tick);
        } else if state.timed.is_none() && state.committed < committed {
            self.latency.record(0, election_tick);
        }
        state.committed = committed;
        if state.timed.is_none() && committed < raft.last_index() {
            state.timed = Some((raft.last_index(), state.now));
        }
        let ticks = self.latency.extension(election_tick);
        let election = raft.election_elapsed == 0 && state.check_extension < ticks;
        state.check_extension = if election { state.check_extension + 1 } else { 0 };
        let extended = self.transfer_extension(raft);
        // The target first catches up, and then campaigns.
        let transfer = extended < 2 * ticks;
        let has_work = raft.tick_except(PausedTimers { election, transfer });
        self.state.transfer_extension = raft.transfer_target().map(|to| (to, extended + usize::from(transfer)));
        has_work
    }

    fn transfer_extension<S: Storage>(&self, raft: &Raft<S>) -> usize {
        self.state
            .transfer_extension
            .filter(|(to, _)| raft.transfer_target() == Some(*to))
            .map_or(0, |(_, ticks)| ticks)
    }

    /// Replaces [`Raft::step`] for the messages of elections.
    pub(crate) fn step<S: Storage>(
        &mut self,
        raft: &mut Raft<S>,
        message: Message,
        is_syncing_vote: bool,
    ) -> Result<()> {
        self.enter(raft.term);
        match message.msg_type() {
            MessageType::MsgRequestPreVote if message.term > raft.term => {
                // The grant would leave together with the vote, and depose the winner.
                if is_syncing_vote {
                    return Ok(());
                }
                if raft.leader_id == 0 && is_outranked(raft, &message) {
                    self.yield_to_rival(raft);
                }
                raft.step(message)
            }
            MessageType::MsgRequestVote => self.step_vote_request(raft, message),
            MessageType::MsgRequestVoteResponse if message.term == raft.term && raft.role == Role::Candidate => {
                self.step_vote_response(raft, message)
            }
            _ => raft.step(message),
        }
    }

    /// Leaves a better pre-candidate the time to request votes. Once in a term, because it may be unable to win.
    fn yield_to_rival<S: Storage>(&mut self, raft: &mut Raft<S>) {
        if raft.role == Role::PreCandidate {
            raft.role = Role::Follower;
        }
        if !std::mem::replace(&mut self.state.has_yielded, true) {
            self.state.yield_ticks = self.state.yield_ticks.max(self.latency.extension(raft.config.election_tick));
        }
    }

    fn step_vote_request<S: Storage>(&mut self, raft: &mut Raft<S>, request: Message) -> Result<()> {
        let (term_vote, elapsed) = ((request.term, request.from), raft.election_elapsed);
        let is_repeated = term_vote == (raft.term, raft.vote);
        self.state.has_better_rival |= request.term == raft.term && is_outranked(raft, &request);
        raft.step(request)?;
        self.enter(raft.term);
        if is_repeated {
            // A candidate that receives nothing must not keep its voters from campaigning.
            raft.election_elapsed = elapsed;
        } else if term_vote == (raft.term, raft.vote) {
            self.state.yield_ticks = self.latency.extension(raft.config.election_tick);
        }
        Ok(())
    }

    fn step_vote_response<S: Storage>(&mut self, raft: &mut Raft<S>, response: Message) -> Result<()> {
        if !self.state.responded.contains(&response.from) {
            self.state.responded.push(response.from);
            if !self.awaits_quorum(raft) {
                self.latency.set(self.state.now, raft.config.election_tick);
                // The remaining votes may still decide. If not, the best rival tries again first.
                let head_start = if self.state.has_better_rival { 2 * self.latency.ticks } else { 0 };
                self.state.yield_ticks = self.latency.extension(raft.config.election_tick) / 2 + head_start;
                raft.election_elapsed = 0;
            }
        }
        raft.step(response)?;
        if raft.is_leader() {
            // The campaign may have spanned a partition, so the first commit replaces its latency.
            (self.latency.retention, self.state.yield_ticks) = (0, 0);
            self.state.timed = Some((raft.last_index(), self.state.now));
        }
        Ok(())
    }

    /// Whether this node is a candidate to which no quorum has responded yet.
    fn awaits_quorum<S: Storage>(&self, raft: &Raft<S>) -> bool {
        let has_responded = |id| Some(id == raft.id || self.state.responded.contains(&id));
        raft.role == Role::Candidate && raft.is_promotable() && raft.tracker.agreed(has_responded) != VoteResult::Won
    }

    fn enter(&mut self, term: u64) {
        if self.state.term != term {
            self.state = TermState { term, ..TermState::default() };
        }
    }
}

impl<S: Storage> RawNode<S> {
    /// Adapts the timeouts of elections, check-quorum and transfers to slow disks and links. While a quorum responds
    /// within half an election timeout, they keep their length. Use it with [`crate::Config::pre_vote`]. The other
    /// members need not enable it.
    pub fn enable_adaptive_timeouts(&mut self) {
        self.pacer.get_or_insert_default();
    }

    /// The ticks that a quorum has recently needed to elect this node or to commit its entries, up to 16 election
    /// timeouts. An owner extends its own deadlines by it. It is 0 without [`RawNode::enable_adaptive_timeouts`].
    pub fn quorum_latency(&self) -> usize {
        self.pacer.as_ref().map_or(0, |pacer| pacer.latency.ticks)
    }

    /// The ticks by which the transfer in progress has been extended so far. [`Raft::transfer_elapsed`] omits them.
    pub fn transfer_extension(&self) -> usize {
        self.pacer.as_ref().map_or(0, |pacer| pacer.transfer_extension(&self.raft))
    }

    /// Whether the term or vote is being written. An owner that restores a snapshot reports later writes only after it.
    pub(crate) fn is_syncing_vote(&self) -> bool {
        !self.pending_term_votes.is_empty() && self.raft.pending_snapshot().is_none()
    }
}
