//! Leader election (project 2AA; Raft paper, 5.2 and 5.4.1).
//!
//! A follower whose randomized election timeout expires becomes a candidate, votes for itself and sends RequestVote to
//! the other voters. A node grants one vote per term, and only to a candidate whose log is at least as up to date as
//! its own. A vote must be durable before the response is sent, so this module only queues messages for the next Ready.
//!
//! Owner: [`Raft`]. Invariants: R-ELECT (at most one leader per term), R-VOTE (at most one vote per term).

use eraftpb::{Entry, Message, MessageType};
use slog::{debug, info};

use crate::Storage;
use crate::invariant::invariant;
use crate::quorum::VoteResult;
use crate::raft::{Raft, Role};

impl<S: Storage> Raft<S> {
    /// Chooses a new election timeout. It is random, so that two nodes rarely start an election at the same time.
    pub(crate) fn randomize_election_timeout(&mut self) {
        // lab:begin 2AA election::randomize_election_timeout was=election::draw_election_timeout  hint="afterwards election_timeout is uniformly random in [election_tick, 2 * election_tick); self.rng is the only source of randomness"
        let base = self.config.election_tick;
        self.election_timeout = base + self.rng.below(base as u64) as usize;
        // lab:end
    }

    /// Advances the election timer of a follower or candidate by one tick. Returns true if the tick may have produced
    /// work for a Ready.
    pub(crate) fn tick_election(&mut self) -> bool {
        // lab:begin 2AA election::tick_election  hint="the node campaigns once each time election_timeout ticks pass without a reset of the timer; the result is true on that tick"
        self.election_elapsed += 1;
        if self.election_elapsed < self.election_timeout || !self.is_promotable() {
            return false;
        }
        self.election_elapsed = 0;
        self.campaign();
        true
        // lab:end
    }

    /// Makes this node a follower of `leader` (0 if unknown) in `term`.
    pub(crate) fn become_follower(&mut self, term: u64, leader: u64) {
        // lab:begin 2AA election::become_follower  hint="afterwards the node follows this leader in this term, with its timers and per-term state reset; it can never vote for two candidates in one term"
        let was = self.role;
        self.reset(term);
        self.role = Role::Follower;
        self.leader_id = leader;
        if was != Role::Follower {
            info!(self.logger, "became follower"; "previous_role" => ?was, "term" => term, "leader" => leader);
        }
        // lab:end
    }

    /// Makes this node a candidate in the next term. Sends nothing.
    pub(crate) fn become_candidate(&mut self) {
        let role = self.role;
        invariant!("R-ELECT", self.id, role != Role::Leader, "a leader cannot become a candidate");
        // lab:begin 2AA election::become_candidate  hint="afterwards the node is a candidate in the next term, has voted for itself, knows no leader and has a new election timeout"
        self.reset(self.term + 1);
        self.role = Role::Candidate;
        self.vote = self.id;
        debug!(self.logger, "became candidate"; "term" => self.term);
        // lab:end
    }

    /// Makes this node the leader of the current term. Its no-op entry lets it commit the entries of earlier terms
    /// (Raft paper, 5.4.2 and 8).
    pub(crate) fn become_leader(&mut self) {
        let role = self.role;
        invariant!("R-ELECT", self.id, role != Role::Follower, "a follower cannot become leader without an election");
        // lab:begin 2AA election::become_leader  hint="afterwards the node leads the same term, assumes nothing about its followers' logs, and its log ends with a no-op entry of this term"
        self.reset(self.term);
        self.role = Role::Leader;
        self.leader_id = self.id;
        let persisted = self.log.persisted();
        if let Some(own) = self.tracker.get_mut(self.id) {
            own.become_replicate();
            own.maybe_update(persisted);
            own.recent_active = true;
        }
        self.append_entry(Entry::default());
        info!(self.logger, "won the election"; "term" => self.term, "last_index" => self.log.last_index());
        // lab:end
    }

    /// Starts an election, or a pre-vote if that is enabled. Does nothing unless [`Raft::may_campaign`] holds.
    pub(crate) fn campaign(&mut self) {
        if !self.may_campaign() {
            debug!(self.logger, "cannot start an election"; "role" => ?self.role);
        } else if self.config.pre_vote {
            self.start_pre_election();
        } else {
            self.start_election();
        }
    }

    /// False for a leader, for a node that is not promotable, and for a node with a committed but unapplied conf
    /// change, which would count votes in an outdated configuration.
    pub(crate) fn may_campaign(&self) -> bool {
        !self.is_leader() && self.is_promotable() && !self.has_unapplied_conf_change()
    }

    /// Starts an election in the next term, without a pre-vote.
    pub(crate) fn start_election(&mut self) {
        // lab:begin 2AA election::start_election  hint="afterwards the node is running for the next term and has asked all other voters, or leads that term if the outcome is already certain"
        self.become_candidate();
        if self.tracker.record_vote(self.id, true) == VoteResult::Won {
            self.become_leader();
            return;
        }
        self.request_votes(MessageType::MsgRequestVote, self.term);
        // lab:end
    }

    /// Requests a vote or pre-vote for `term` from every other voter. For a pre-vote, `term` is above the current term.
    pub(crate) fn request_votes(&mut self, msg_type: MessageType, term: u64) {
        // lab:begin 2AA election::request_votes was=election::ask_for_votes  hint="every other voter is sent one request of this type and term that carries lastLogIndex and lastLogTerm"
        let (index, log_term) = (self.log.last_index(), self.log.last_term());
        let voters: Vec<u64> = self.tracker.voters().ids().filter(|id| *id != self.id).collect();
        for to in voters {
            let request = Message { term, index, log_term, ..self.message(msg_type, to) };
            self.msgs.push(request);
        }
        // lab:end
    }

    /// Handles a RequestVote of the current term, in any role.
    pub(crate) fn handle_request_vote(&mut self, request: Message) {
        // lab:begin 2AA election::handle_request_vote  hint="every request gets one response; at most one candidate per term is granted the vote, and only with an up-to-date log; a candidate that got the vote has a full election timeout to win, and a rejected one delays no election"
        let free = self.vote == request.from || (self.vote == 0 && self.leader_id == 0);
        let grant = free && self.log.is_up_to_date(request.index, request.log_term);
        if grant {
            self.vote = request.from;
            self.election_elapsed = 0;
        }
        debug!(self.logger, "received a vote request"; "from" => request.from, "term" => request.term, "granted" => grant);
        let response = Message { reject: !grant, ..self.message(MessageType::MsgRequestVoteResponse, request.from) };
        self.msgs.push(response);
        // lab:end
    }

    /// Handles a RequestVote response of the current term. Called only on a candidate.
    pub(crate) fn handle_vote_response(&mut self, response: Message) {
        // lab:begin 2AA election::handle_vote_response  hint="each voter counts once; the candidate becomes leader as soon as a majority has granted, and keeps its term and its own vote whatever the outcome"
        match self.tracker.record_vote(response.from, !response.reject) {
            VoteResult::Won => self.become_leader(),
            VoteResult::Lost => self.become_follower(self.term, 0),
            VoteResult::Pending => {}
        }
        // lab:end
    }
}
