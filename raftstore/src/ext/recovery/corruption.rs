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

use std::collections::BTreeSet;

use proto::eraftpb::{Message, MessageType};
use slog::{error, info};
use storage::Engine;

use crate::{batch::Router, message::PeerMessage, meta::StoreMeta, peer::Peer, store::StoreMachine};

/// Less than that of healthy members.
pub(crate) const LOW_PRIORITY: i64 = -1;

impl<E: Engine> Peer<E> {
    /// Somebody could not read data of peer `peer_id` (0: of whichever is here).
    pub(crate) fn on_corruption(&mut self, peer_id: u64, reason: &str) {
        if self.ext.is_corrupted || !self.is_initialized() || (peer_id != 0 && peer_id != self.peer.id) {
            return;
        }
        error!(self.logger, "replica is corrupted; it avoids leadership until it is replaced"; "error" => reason);
        self.ext.is_corrupted = true;
        self.context.metrics.replicas_damaged.inc();
        self.context.meta.lock().put_damaged(self.region.id);
        self.node.set_priority(LOW_PRIORITY);
        self.splits.refuse(&self.not_leader());
        self.continue_drain();
    }

    /// A snapshot has replaced all data.
    pub(crate) fn clear_corruption(&mut self) {
        if std::mem::take(&mut self.ext.is_corrupted) {
            info!(self.logger, "a snapshot replaced the corrupted data");
            self.node.set_priority(0);
        }
    }

    /// Compares what the leader knows of this replica's log with the log.
    pub(crate) fn check_lost_entries(&mut self, message: &mut Message) {
        let last = self.node.raft.last_index();
        let is_of_leader = message.from == self.leadership.leader_id && message.term == self.leadership.term;
        if message.msg_type() != MessageType::MsgHeartbeat || message.commit <= last || !is_of_leader {
            return;
        }
        self.ext.acknowledged = self.ext.acknowledged.max(message.commit);
        let what = format!(
            "log ends at index {last}, but index {} was acknowledged: the disk has an older state",
            message.commit
        );
        self.on_corruption(0, &what);
        // Nothing here can be committed by that.
        message.commit = 0;
    }

    /// Does its log lack what it has acknowledged? A new leader may bring it back.
    pub(crate) fn has_lost_entries(&self) -> bool {
        self.ext.acknowledged > self.node.raft.last_index()
    }

    /// Is this something that only a healthier member may do?
    pub(crate) fn abstains_from(&self, message: &Message) -> bool {
        match message.msg_type() {
            MessageType::MsgTimeoutNow => self.ext.is_corrupted,
            MessageType::MsgRequestVote | MessageType::MsgRequestPreVote => self.has_lost_entries(),
            _ => false,
        }
    }

    /// Says from time to time that nobody has taken over.
    pub(crate) fn log_corrupted_leader(&self) {
        if self.ext.is_corrupted {
            error!(
                self.logger,
                "corrupted replica is still the leader: no other peer can take over; some data cannot be read"
            );
        }
    }
}

impl<E: Engine> Router<E> {
    /// Tells a region that data of its peer `peer_id` (0: of whichever is here) cannot be read: another replica has to serve it.
    pub fn damaged(&self, region_id: u64, peer_id: u64, reason: String) {
        // A region that is gone meanwhile no longer cares.
        let _ = self.deliver(region_id, PeerMessage::Damaged { peer_id, reason });
    }
}

impl StoreMeta {
    /// Marks a replica as unusable until it is replaced: its data is corrupted, or a snapshot could not be restored.
    pub fn put_damaged(&mut self, region_id: u64) {
        self.ext.corrupted.insert(region_id);
    }

    /// The regions whose replica here has to be replaced, by id.
    pub fn damaged(&self) -> &BTreeSet<u64> {
        &self.ext.corrupted
    }
}

impl StoreMachine {
    /// Updates the list of corrupted replicas, and returns whether to report it now. A change is reported at once and
    /// then repeated, because the scheduler replaces no replica until it knows the region's new leader.
    pub(crate) fn refresh_corrupted<E: Engine>(&mut self, router: &Router<E>) -> bool {
        let corrupted: Vec<u64> = router.meta().lock().damaged().iter().copied().collect();
        if corrupted != self.ext.corrupted {
            (self.ext.corrupted, self.ext.corrupted_since) = (corrupted, self.ticks);
            return true;
        }
        let (since, pause) = (self.ticks - self.ext.corrupted_since, (self.heartbeat_ticks / 10).max(1));
        !corrupted.is_empty() && since < self.heartbeat_ticks && since.is_multiple_of(pause)
    }
}
