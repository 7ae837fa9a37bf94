//! A replica whose data is damaged: a table file of the kv engine cannot be read any more, here and on no other store.
//!
//! Whoever meets the damage tells the peer: readers of its snapshots, background workers, the apply worker. From then on the replica steps back,
//! and waits for the scheduler to replace it, which learns of it from the store's report ([`crate::meta::StoreMeta::damaged`]):
//!
//! - While it leads, it hands over, again with every tick (see `hand_over.rs`). Until somebody takes over it answers what can be read.
//! - It does not lead because somebody tells it to.
//! - It is elected only if nobody else's log is as good: then it has to bring the others up to date. Healthy voters see to that
//!   (`raft_core::Config::priority`).
//! - It goes on voting and keeping the log. The log is whole, and the region may need it for its majority.
//!
//! The log may be damaged, too: a disk that was set back to an older state has forgotten what the replica has acknowledged. The leader's heartbeats
//! tell, as they name no commit index that the replica has not acknowledged. Such a replica neither votes nor campaigns: it might help a leader that
//! lacks what was committed.
//!
//! None of this is on disk. After a restart the next reader finds the damage again.

use proto::eraftpb::{Message, MessageType};
use slog::{error, info};
use storage::Engine;

use super::Peer;

/// Less than that of healthy members.
pub(super) const LAST_CHOICE: i64 = -1;

impl<E: Engine> Peer<E> {
    /// Somebody could not read data of peer `peer_id` (0: of whichever is here).
    pub(super) fn on_damaged(&mut self, peer_id: u64, reason: &str) {
        if self.damaged || !self.is_initialized() || (peer_id != 0 && peer_id != self.peer.id) {
            return;
        }
        error!(self.logger, "replica is corrupted; it avoids leadership until it is replaced"; "error" => reason);
        self.damaged = true;
        self.context.metrics.replicas_damaged.inc();
        self.context.meta.lock().put_damaged(self.region.id);
        self.node.set_priority(LAST_CHOICE);
        self.splits.refuse(&self.not_leader());
        self.continue_hand_over();
    }

    /// A snapshot has replaced all data.
    pub(super) fn end_damage(&mut self) {
        if std::mem::take(&mut self.damaged) {
            info!(self.logger, "a snapshot replaced the corrupted data");
            self.node.set_priority(0);
        }
    }

    /// Compares what the leader knows of this replica's log with the log.
    pub(super) fn check_memory(&mut self, message: &mut Message) {
        let last = self.node.raft.last_index();
        let is_of_leader = message.from == self.leadership.leader_id && message.term == self.leadership.term;
        if message.msg_type() != MessageType::MsgHeartbeat || message.commit <= last || !is_of_leader {
            return;
        }
        self.acknowledged = self.acknowledged.max(message.commit);
        let what = format!(
            "log ends at index {last}, but index {} was acknowledged: the disk has an older state",
            message.commit
        );
        self.on_damaged(0, &what);
        // Nothing here can be committed by that.
        message.commit = 0;
    }

    /// Does its log lack what it has acknowledged? A new leader may bring it back.
    pub(super) fn has_forgotten(&self) -> bool {
        self.acknowledged > self.node.raft.last_index()
    }

    /// Is this something that only a healthier member may do?
    pub(super) fn declines(&self, message: &Message) -> bool {
        match message.msg_type() {
            MessageType::MsgTimeoutNow => self.damaged,
            MessageType::MsgRequestVote | MessageType::MsgRequestPreVote => self.has_forgotten(),
            _ => false,
        }
    }

    /// Says from time to time that nobody has taken over.
    pub(super) fn complain_of_damage(&self) {
        if self.damaged {
            error!(
                self.logger,
                "corrupted replica is still the leader: no other peer can take over; some data cannot be read"
            );
        }
    }
}
