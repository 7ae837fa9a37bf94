//! Message dispatch: validation, the term rules, and the choice of a handler.
//!
//! `validate.rs` first drops malformed messages. Then the term rules of the Raft paper's figure 2 apply: a higher term
//! makes this node a follower, and a request of a lower term gets a response with the current term. Only messages of
//! the current term reach the handlers, so these never compare terms. Pre-vote messages are the exception.
//!
//! Owner: [`Raft`].

use eraftpb::{EntryType, Message, MessageType};
use slog::{debug, error};

use crate::raft::{Raft, Role};
use crate::validate::{is_from_leader, is_local, is_vote_message, is_without_term};
use crate::{Result, Storage};

impl<S: Storage> Raft<S> {
    /// Handles a message from another node, or a local command without a term.
    ///
    /// Only local commands return errors ([`crate::Error::NotLeader`], [`crate::Error::ProposalDropped`]). An unusable
    /// message is ignored.
    pub fn step(&mut self, message: Message) -> Result<()> {
        let Ok(msg_type) = MessageType::try_from(message.msg_type) else {
            debug!(self.logger, "message ignored: unknown type"; "type" => message.msg_type, "from" => message.from);
            return Ok(());
        };
        if is_local(msg_type, &message) {
            return self.step_local(msg_type, message);
        }
        if self.admit(msg_type, &message) {
            self.dispatch(msg_type, message);
        }
        Ok(())
    }

    /// Validates a message from another node, applies the term rules and records the leader. Returns true if the
    /// message must still be dispatched.
    pub(crate) fn admit(&mut self, msg_type: MessageType, message: &Message) -> bool {
        if let Err(reason) = self.check_message(msg_type, message) {
            debug!(self.logger, "message ignored: {}", reason;
                "type" => msg_type.as_str_name(), "from" => message.from, "term" => message.term);
            return false;
        }
        self.learn_commit_from_vote(message);
        if message.term > self.term {
            if self.ignores_vote_request(msg_type, message) {
                return false;
            }
            if !Self::carries_future_term(msg_type, message) {
                debug!(self.logger, "received a higher term";
                    "term" => message.term, "from" => message.from, "own_term" => self.term);
                self.become_follower(message.term, 0);
            }
        } else if message.term < self.term && !is_without_term(msg_type, message) {
            self.respond_to_stale_term(msg_type, message);
            return false;
        }
        !is_from_leader(msg_type) || self.follow(message)
    }

    /// Accepts the sender as the leader of the current term, and resets the election timer. Returns false if this node
    /// is that leader itself.
    fn follow(&mut self, message: &Message) -> bool {
        if self.is_leader() {
            error!(self.logger, "R-ELECT: ignored a message from another leader of the same term";
                "from" => message.from, "term" => message.term);
            self.conflict_logged_term = self.term;
            return false;
        }
        if self.role != Role::Follower {
            self.become_follower(message.term, message.from);
        }
        self.leader_id = message.from;
        self.election_elapsed = 0;
        self.ticks_since_leader = 0;
        true
    }

    fn step_local(&mut self, msg_type: MessageType, message: Message) -> Result<()> {
        match msg_type {
            MessageType::MsgHup => self.campaign(),
            MessageType::MsgBeat if self.is_leader() => self.broadcast_heartbeat(),
            MessageType::MsgPropose => {
                for entry in message.entries {
                    self.propose(EntryType::EntryNormal, entry.context, entry.data)?;
                }
            }
            MessageType::MsgTransferLeader => self.handle_transfer_leader(message),
            MessageType::MsgUnreachable => self.on_unreachable(message.from),
            MessageType::MsgSnapStatus => self.on_snapshot_status(message.from, !message.reject),
            _ => {}
        }
        Ok(())
    }

    /// Sends the current term to a node with a stale term. Otherwise that node would keep acting as a leader or
    /// candidate.
    fn respond_to_stale_term(&mut self, msg_type: MessageType, message: &Message) {
        match msg_type {
            _ if is_from_leader(msg_type) => {
                let response = self.message(MessageType::MsgAppendResponse, message.from);
                self.msgs.push(response);
            }
            MessageType::MsgRequestVote | MessageType::MsgRequestPreVote => self.reject_vote(msg_type, message.from),
            _ => {}
        }
    }

    /// Handles a message that was admitted.
    pub(crate) fn dispatch(&mut self, msg_type: MessageType, message: Message) {
        use MessageType::*;
        let from = message.from;
        match (msg_type, self.role) {
            _ if is_vote_message(msg_type) => self.dispatch_vote(msg_type, message),
            (MsgAppend, _) if self.requested_snapshot > 0 => self.send_snapshot_request(),
            (MsgAppend, _) => self.handle_append(message),
            (MsgHeartbeat, _) => {
                self.handle_heartbeat(message);
                if self.requested_snapshot > 0 {
                    self.send_snapshot_request();
                }
            }
            (MsgSnapshot, _) if self.requested_snapshot > 0 => self.handle_requested_snapshot(message),
            (MsgSnapshot, _) => self.handle_snapshot(message),
            (MsgAppendResponse, Role::Leader) if message.reject && message.request_snapshot > 0 => {
                self.handle_snapshot_request(message);
            }
            (MsgAppendResponse, Role::Leader) => {
                let acknowledged = if message.reject { 0 } else { message.index };
                self.handle_append_response(message);
                self.end_requested_snapshot(from, acknowledged);
                self.continue_transfer(from);
            }
            (MsgHeartbeatResponse, Role::Leader) => {
                self.handle_heartbeat_response(message);
                self.clear_snapshot_request(from);
                self.continue_transfer(from);
            }
            (MsgTransferLeader, _) => self.handle_transfer_leader(message),
            (MsgTimeoutNow, _) => self.handle_timeout_now(message),
            (MsgReadIndex, _) => self.handle_read_request(message),
            (MsgReadIndexResp, Role::Follower) => self.handle_read_response(message),
            _ => {}
        }
    }

    /// Dispatches vote and pre-vote requests and their responses.
    fn dispatch_vote(&mut self, msg_type: MessageType, message: Message) {
        use MessageType::*;
        match (msg_type, self.role) {
            (MsgRequestVote | MsgRequestPreVote, _) if self.outranks(&message) => {
                self.reject_vote(msg_type, message.from)
            }
            (MsgRequestVote, _) => self.handle_request_vote(message),
            (MsgRequestPreVote, _) => self.handle_request_pre_vote(message),
            (MsgRequestVoteResponse, Role::Candidate) => self.handle_vote_response(message),
            (MsgRequestPreVoteResponse, Role::PreCandidate) => self.handle_pre_vote_response(message),
            _ => {}
        }
    }
}
