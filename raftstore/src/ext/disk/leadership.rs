//! Moves leadership away from a store whose disk is slow or hung, and keeps it away.
//!
//! A leader's heartbeats do not wait for its disk, so Raft alone would never replace it. A transfer needs no write on
//! the old leader either, and works without the scheduler.
//!
//! Owner: the peer. Invariant: a transfer that starts here goes to a store with a much faster disk. If no such store
//! can be elected, the leader stays.

use proto::{
    eraftpb::{Message, MessageType},
    metapb::{self, PeerRole},
};
use raft_core::quorum::VoteResult;
use storage::Engine;

use super::{DiskCondition, DiskMonitor};
use crate::{
    ext::{leadership::Reason, recovery::corruption::LOW_PRIORITY},
    message::Waiting,
    peer::Peer,
    refusal::Refusal,
    region::has_quorum_without,
};

/// How many `Ready`s a follower queues for a hung disk.
const MAX_HUNG_READIES: u64 = 64;

impl<E: Engine> Peer<E> {
    fn disk_monitor(&self) -> &DiskMonitor {
        &self.context.meta.ext.disks.monitor
    }

    /// The condition of a member's disk.
    pub(in crate::ext) fn disk_condition_of(&self, peer_id: u64) -> DiskCondition {
        match self.region.peers.iter().find(|peer| peer.id == peer_id) {
            Some(peer) if peer.id == self.peer.id => self.disk_monitor().condition(),
            Some(peer) => self.disk_monitor().condition_of(peer.store_id),
            None => DiskCondition::Healthy,
        }
    }

    pub(in crate::ext) fn is_on_hung_disk(&self, peer_id: u64) -> bool {
        self.disk_condition_of(peer_id) == DiskCondition::Hung
    }

    /// The voters that should take over from this leader because of its disk.
    pub(in crate::ext) fn faster_voters(&self) -> Vec<metapb::Peer> {
        let stores = if self.is_leader() { self.disk_monitor().successors() } else { Vec::new() };
        if stores.is_empty() {
            return Vec::new();
        }
        let faster = || self.region.peers.iter().filter(|peer| stores.contains(&peer.store_id));
        // If every quorum needs this store's log, another leader would be no faster, and might never be elected.
        let can_vote = self.disk_monitor().is_only_kv_hung();
        let votes = |id| Some(faster().any(|peer| peer.id == id) || (id == self.peer.id && can_vote));
        if self.node.raft.tracker().voters().vote_result(votes) != VoteResult::Won {
            return Vec::new();
        }
        faster().filter(|peer| matches!(peer.role(), PeerRole::Voter | PeerRole::IncomingVoter)).copied().collect()
    }

    /// Acts on the condition of this store's disk. Called at every tick.
    pub(in crate::ext) fn avoid_slow_disk(&mut self) {
        let condition = self.disk_monitor().condition();
        self.node.set_priority(if self.ext.is_corrupted || condition != DiskCondition::Healthy {
            LOW_PRIORITY
        } else {
            0
        });
        let faster = self.faster_voters();
        if !faster.is_empty() {
            self.escape_fault(Reason::SlowDisk(&faster));
        }
        if condition == DiskCondition::Hung && !self.is_leader() {
            // These clients would wait until the disk returns.
            let region_id = self.region.id;
            for proposal in &mut self.proposals.proposed {
                std::mem::replace(&mut proposal.waiting, Waiting::Nobody).refuse(Refusal::OutcomeUnknown { region_id });
            }
        }
    }

    /// A leader that chooses this peer despite its disk has no better target, so the voters must not reject it.
    pub(in crate::ext) fn reset_priority_for_transfer(&mut self, message: &Message) {
        if message.msg_type() == MessageType::MsgTimeoutNow && !self.ext.is_corrupted {
            self.node.set_priority(0);
        }
    }

    /// Whether Raft gets no ticks and no messages, as if the process were paused. Otherwise a follower would queue
    /// entries and responses for as long as its disk hangs. It first learns the leader, to redirect clients.
    pub(in crate::ext) fn is_paused_by_disk(&self) -> bool {
        self.readies.in_flight() >= MAX_HUNG_READIES
            && self.disk_monitor().condition() == DiskCondition::Hung
            && !self.is_leader()
            && self.leadership.leader_id != 0
            && self.has_faster_quorum()
    }

    /// Whether the region can do without this replica. If not, even a disk that takes seconds must take part.
    fn has_faster_quorum(&self) -> bool {
        let stores = self.disk_monitor().successors();
        has_quorum_without(&self.region, |peer| !stores.contains(&peer.store_id))
    }

    /// Whether a paused peer drops this message. It still follows a new leader, which costs one `Ready` per term.
    pub(in crate::ext) fn drops_while_paused(&self, message: &Message) -> bool {
        self.is_paused_by_disk()
            && (message.msg_type() != MessageType::MsgHeartbeat || message.term <= self.leadership.term)
    }
}
