//! Evidence that a member has lost durable state, for example because its disk was restored from a backup.
//!
//! Raft assumes that this never happens: such a member could help to elect a leader that lacks committed entries. Only
//! the application can replace the member, so it must ask for the evidence, and act on it.
//!
//! Owner: [`Raft`]. Invariant: a group whose members have lost nothing reports nothing, whatever the network does.

use eraftpb::{Message, MessageType};
use slog::error;

use crate::{Raft, Storage};

impl<S: Storage> Raft<S> {
    /// If `message` proves that this node has lost entries: the highest index that it is known to have acknowledged.
    ///
    /// Call it before [`Raft::step`]. After a proof, the node must not vote, and must not get the message, which could
    /// commit entries that the leader has since replaced. The leader will not send the lost entries again.
    pub fn lost_entries(&self, message: &Message) -> Option<u64> {
        // A heartbeat's commit index is at most the index that this node has acknowledged in the heartbeat's term.
        let is_current_heartbeat = message.msg_type == MessageType::MsgHeartbeat as i32
            && message.term >= self.term
            && self.check_message(MessageType::MsgHeartbeat, message).is_ok();
        let has_lost_term = message.term > self.term && message.commit > 0;
        (is_current_heartbeat && (has_lost_term || message.commit > self.log.last_index())).then_some(message.commit)
    }

    /// True if other members have lost durable state: the leader of the current term has sent entries that conflict
    /// with entries that are committed here, or this node leads the same term as another.
    pub fn conflicts_with_leader(&self) -> bool {
        self.term > 0 && self.conflict_logged_term == self.term
    }

    /// True if the leader's entries conflict with entries that are committed here. The leader would take a response as
    /// an acknowledgement of entries that this node does not have.
    pub(crate) fn conflicts_with_committed(&mut self, append: &Message) -> bool {
        let committed = self.log.committed();
        if append.index >= committed && self.log.term(append.index).is_ok_and(|term| term == append.log_term) {
            // The conflict came from a second leader of this term, because this one agrees with all committed entries.
            self.conflict_logged_term = 0;
            return false;
        }
        if append.index > committed {
            return false;
        }
        // Terms never decrease along a log, which shows a conflict with a compacted entry.
        let committed_term = self.log.term(committed).unwrap_or(u64::MAX);
        let differs = |index, term| self.log.term(index).map_or(term > committed_term, |own| own != term);
        let entries = append.entries.iter().map(|entry| (entry.index, entry.term));
        let mut both = entries.chain([(append.index, append.log_term)]).filter(|(index, _)| *index <= committed);
        let Some((index, _)) = both.find(|(index, term)| differs(*index, *term)) else { return false };
        if self.conflict_logged_term != append.term {
            self.conflict_logged_term = append.term;
            error!(self.logger, "the leader lacks committed entries; keeping them and ignoring its appends";
                "leader" => append.from, "term" => append.term, "index" => index, "committed" => committed);
        }
        true
    }
}
