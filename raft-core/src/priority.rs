//! Election priority: some nodes are better leaders than others.
//!
//! A voter refuses a candidate of lower priority than its own, unless that candidate's log is more up to date: then the
//! voter could not win against it anyway. Logs must be compared exactly as in an election, or nodes could refuse each
//! other for ever. Refusing a vote is always safe. Nodes that all have the same [`crate::Config::priority`], which is 0
//! unless it is set, never notice.

use eraftpb::{Message, MessageType};
use slog::debug;

use crate::Storage;
use crate::raft::Raft;

impl<S: Storage> Raft<S> {
    /// True if a request for a vote comes from a node that this one should lead in place of.
    pub(crate) fn outranks(&self, request: &Message) -> bool {
        let is_same_log = request.index == self.log.last_index() && request.log_term == self.log.last_term();
        self.config.priority > request.priority
            && (is_same_log || !self.log.is_up_to_date(request.index, request.log_term))
    }

    /// Refuses a vote, whatever the log of the candidate.
    pub(crate) fn reject_vote(&mut self, msg_type: MessageType, candidate: u64) {
        let response = match msg_type {
            MessageType::MsgRequestVote => MessageType::MsgRequestVoteResponse,
            _ => MessageType::MsgRequestPreVoteResponse,
        };
        debug!(self.logger, "rejected a vote request"; "from" => candidate, "type" => msg_type.as_str_name());
        let answer = Message { reject: true, ..self.message(response, candidate) };
        self.msgs.push(answer);
    }
}
