//! Hibernation: the peers of an idle region get no regular ticks and exchange no heartbeats.
//!
//! After `hibernate_ticks` idle ticks the leader sends `MsgHibernateRequest` with its last index. A follower that has
//! applied that index, is idle, and knows the leader's store to be alive hibernates and responds. The leader hibernates
//! when all live followers have responded.
//!
//! Any message other than this idle traffic wakes a peer, and a woken leader sends heartbeats at once. Three cases
//! produce no such message:
//!
//! - **The leader fails.** A follower wakes when the leader's store is silent or has restarted ([`super::liveness`]).
//! - **A member's store was down.** The leader wakes when that store is back.
//! - **A follower missed its removal or a leader change.** It checks with its leader periodically, and wakes if there
//!   is no response or the leader's log has grown.
//!
//! Owner: the peer. Its Raft clock stops, so a follower withholds its vote for longer than a lease needs, never
//! shorter. The leader's lease ends, but its region heartbeats continue, because their responses carry the operator
//! steps.

pub(super) mod round;

pub(crate) use round::add_turns;

use proto::{
    eraftpb::MessageType,
    metapb,
    raft_serverpb::{ExtraMessageType, RaftMessage},
};
use raft_core::progress::ProgressState;
use slog::debug;
use storage::Engine;

use crate::{
    ext::state::Extensions,
    membership::is_joint,
    message::PeerMessage,
    peer::{Effects, Peer, admin::log_gc::ENTRIES_KEPT},
};

/// A hibernating follower checks its leader once in this many turns.
const TURNS_PER_LEADER_CHECK: u64 = 4;

/// After a read, a region stays awake for one part in so many of `hibernate_ticks`. A read leaves no work behind, and
/// waking costs less than a second of heartbeats.
const SHARE_AFTER_A_READ: u64 = 8;

/// A peer's hibernation state.
#[derive(Default)]
pub(crate) struct Hibernation {
    asleep: bool,
    /// Ticks since the log last grew. Other use of the region only takes a part of them back.
    idle: u64,
    /// The last index of the log at the previous tick.
    last_index: u64,
    /// Of a leader: the followers that already hibernate.
    agreed: Vec<u64>,
    /// Of a hibernating leader: some member's store was down.
    has_absent_member: bool,
    /// Of a hibernating follower: how many turns it has had.
    turns: u64,
    /// Of a hibernating follower: the leader has not responded to its check.
    awaits_leader: bool,
}

impl<E: Engine> Peer<E> {
    /// Whether the peer hibernates. It then gets only one tick per turn, which on a store with few regions is once per
    /// region heartbeat.
    pub fn is_asleep(&self) -> bool {
        self.ext.hibernation.asleep && self.is_serving()
    }

    /// Wakes the peer, unless the message is idle traffic.
    pub(in crate::ext) fn wake_on_message(&mut self, message: &PeerMessage<E::Snapshot>) {
        let wakes = match message {
            PeerMessage::Raft(message) => !self.is_idle_traffic(message),
            PeerMessage::Neighbour { .. } if !self.faster_voters().is_empty() => true,
            PeerMessage::Neighbour { store_id, lives: false } if self.leads_learner_on(*store_id) => true,
            PeerMessage::Unreachable { .. } => false,
            PeerMessage::Neighbour { store_id, lives: true } => {
                self.ext.hibernation.has_absent_member && self.has_member_on(*store_id) || self.is_cut_off_leader()
            }
            PeerMessage::Neighbour { store_id, lives: false } => self.leader_store() == Some(*store_id),
            _ => true,
        };
        if wakes {
            self.wake();
        }
    }

    fn is_idle_traffic(&self, message: &RaftMessage) -> bool {
        match (&message.message, &message.extra_msg) {
            (Some(inner), _) => {
                let kind = inner.msg_type();
                let (leads, follows) = (self.is_leader(), inner.from == self.leadership.leader_id);
                inner.term == self.leadership.term
                    && (kind == MessageType::MsgHeartbeat && follows
                        || kind == MessageType::MsgHeartbeatResponse && leads)
            }
            (None, Some(_)) => !message.is_tombstone,
            (None, None) => false,
        }
    }

    fn has_member_on(&self, store_id: u64) -> bool {
        self.region.peers.iter().any(|peer| peer.store_id == store_id)
    }

    /// A restarted learner may have lost its commit index. Unlike a voter, it never wakes its leader by campaigning.
    fn leads_learner_on(&self, store_id: u64) -> bool {
        let is_learner = |peer: &metapb::Peer| peer.store_id == store_id && peer.role() == metapb::PeerRole::Learner;
        self.is_leader() && self.region.peers.iter().any(is_learner)
    }

    fn leader_store(&self) -> Option<u64> {
        let leader = self.region.peers.iter().find(|peer| peer.id == self.leadership.leader_id);
        leader.filter(|leader| leader.id != self.peer.id).map(|leader| leader.store_id)
    }

    pub(in crate::ext) fn wake(&mut self) {
        let Hibernation { asleep, idle, last_index, .. } = self.ext.hibernation;
        self.ext.hibernation =
            Hibernation { idle: idle.min(self.idle_after_a_read()), last_index, ..Hibernation::default() };
        if asleep {
            debug!(self.logger, "woke from hibernation");
            self.context.metrics.peers_woken.inc();
            self.node.ping();
        }
    }

    /// The most idle ticks that a region keeps when it is used without a write.
    fn idle_after_a_read(&self) -> u64 {
        let (after, election) = (self.context.config.hibernate_ticks, self.context.config.election_ticks as u64);
        after.saturating_sub((after / SHARE_AFTER_A_READ).max(2 * election))
    }

    /// Counts an idle tick. After enough of them a leader asks its followers to hibernate, once per election timeout.
    pub(in crate::ext) fn maybe_hibernate(&mut self, missed: u64, effects: &mut Effects<E>) {
        let (after, pause) = (self.context.config.hibernate_ticks, self.context.config.election_ticks as u64);
        let last_index = self.node.raft.last_index();
        if std::mem::replace(&mut self.ext.hibernation.last_index, last_index) != last_index {
            self.ext.hibernation.idle = 0;
        }
        self.ext.hibernation.idle += 1;
        // Missed ticks count only until the first request, because the followers need time to respond.
        self.ext.hibernation.idle += missed.min(after.saturating_sub(self.ext.hibernation.idle));
        if self.ext.lease.is_used() {
            self.ext.hibernation.idle = self.ext.hibernation.idle.min(self.idle_after_a_read());
        }
        let is_time = after > 0
            && self.ext.hibernation.idle >= after
            && (self.ext.hibernation.idle - after).is_multiple_of(pause);
        if !is_time || !self.is_leader() || !self.is_idle() || !self.is_idle_leader() {
            return;
        }
        self.ext.hibernation.agreed.clear();
        for member in self.live_followers() {
            effects.messages.push(self.extra_message(member, ExtraMessageType::MsgHibernateRequest, last_index));
        }
        self.hibernate_if_agreed(effects);
    }

    fn live_followers(&self) -> Vec<metapb::Peer> {
        let others = self.region.peers.iter().filter(|peer| peer.id != self.peer.id);
        others.filter(|peer| self.context.living.contains(peer.store_id)).copied().collect()
    }

    fn hibernate_if_agreed(&mut self, effects: &mut Effects<E>) {
        let living = self.live_followers();
        let voters = self.node.raft.tracker().voters();
        let asleep = |id: u64| id == self.peer.id || self.ext.hibernation.agreed.contains(&id);
        let asleep_voters = voters.ids().filter(|id| asleep(*id)).count();
        if living.iter().all(|member| asleep(member.id)) && 2 * asleep_voters > voters.ids().count() {
            self.ext.hibernation.has_absent_member = living.len() + 1 < self.region.peers.len();
            self.ext.lease.end(&self.context.leases);
            self.hibernate(effects);
        }
    }

    fn hibernate(&mut self, effects: &mut Effects<E>) {
        self.ext.hibernation.asleep = true;
        self.ext.hibernation.agreed = Vec::new();
        debug!(self.logger, "hibernating"; "is_leader" => self.is_leader());
        self.context.metrics.peers_fallen_asleep.inc();
        self.finalize_current_voters();
        let applied = self.applied_index();
        // The entry cache evicts only at the second idle tick.
        for _ in 0..2 {
            self.node.mut_store().on_tick(applied);
        }
        effects.statuses.push(self.status());
    }

    /// Whether the whole log is applied and durable, and no work is pending.
    fn is_idle(&self) -> bool {
        // No `..`: a new field forces a decision on whether it is pending work.
        let Extensions {
            // Checked below or in `is_idle_leader`, most through their extensions' methods.
            deferred_reads,
            drain: _,
            is_corrupted: _,
            lost_state: _,
            merges: _,
            redirects: _,
            unsplittable: _,
            followers: _,
            // These do not keep a peer awake.
            lease: _,
            short_grants: _,
            are_locks_logged: _,
            hibernation: _,
            scan_began_exact: _,
            transfers: _,
            current_voters: _,
            silent_ticks: _,
            losses: _,
            memory: _,
            write_stages: _,
            last_split: _,
        } = &self.ext;
        let raft = &self.node.raft;
        let last = raft.last_index();
        self.is_initialized()
            && raft.soft_state().leader_id == self.leadership.leader_id
            && self.leadership.leader_id != 0
            && [raft.committed(), raft.persisted(), self.applied_index()] == [last; 3]
            && raft.pending_snapshot().is_none()
            && self.snapshots.is_idle()
            && self.readies.in_flight() == 0
            && self.proposals.waiting_clients() == 0
            && self.proposals.changes.is_empty()
            && self.reads.is_idle()
            && deferred_reads.is_empty()
            && !self.log_gc.is_deleting()
            && !self.must_drain()
            && !self.has_lost_entries()
            && !self.has_diverged()
            && !self.is_frozen()
            && !self.is_cut_off_leader()
            && self.faster_voters().is_empty()
            && !self.awaits_redirected_clients()
    }

    /// Whether a leader has no duties left. Followers on dead stores do not count.
    fn is_idle_leader(&self) -> bool {
        if !self.ext.followers.is_idle() {
            return false;
        }
        let tracker = self.node.raft.tracker();
        let last = self.node.raft.last_index();
        let has_all = |member: &metapb::Peer| {
            let progress = tracker.get(member.id);
            progress.is_some_and(|known| known.state == ProgressState::Replicate && known.matched == last)
        };
        self.live_followers().iter().all(has_all)
            && self.node.raft.transfer_target().is_none()
            && !is_joint(&self.region)
            && !self.has_split_work()
            && !self.has_log_to_compact()
    }

    /// Handles the messages of hibernation, and ignores others.
    pub(in crate::ext) fn on_hibernation_message(
        &mut self,
        from: metapb::Peer,
        kind: ExtraMessageType,
        index: u64,
        effects: &mut Effects<E>,
    ) {
        let last = self.node.raft.last_index();
        let is_of_leader = from.id == self.leadership.leader_id && !self.is_leader();
        match kind {
            ExtraMessageType::MsgHibernateRequest if is_of_leader && index == last => {
                // The death of its store is what wakes this peer.
                let hears_leader = self.leader_store().is_some_and(|store_id| self.context.living.contains(store_id));
                let may_hibernate = hears_leader && self.is_idle();
                if may_hibernate && !self.ext.hibernation.asleep {
                    self.hibernate(effects);
                }
                if may_hibernate {
                    effects.messages.push(self.extra_message(from, ExtraMessageType::MsgHibernateResponse, last));
                }
            }
            ExtraMessageType::MsgHibernateResponse if self.is_leader() && index == last => {
                let is_due =
                    self.ext.hibernation.idle >= self.context.config.hibernate_ticks && !self.ext.hibernation.asleep;
                if is_due && self.is_idle() && self.is_idle_leader() {
                    self.ext.hibernation.agreed.push(from.id);
                    self.hibernate_if_agreed(effects);
                }
            }
            ExtraMessageType::MsgCheckStalePeer if self.is_leader() => {
                effects.messages.push(self.extra_message(from, ExtraMessageType::MsgCheckStalePeerResponse, last));
            }
            ExtraMessageType::MsgCheckStalePeerResponse if is_of_leader && index == last => {
                self.ext.hibernation.awaits_leader = false;
            }
            ExtraMessageType::MsgCheckStalePeerResponse => self.wake(),
            _ => {}
        }
    }

    /// Whether the leader will compact its log even without further writes.
    pub(in crate::ext) fn has_log_to_compact(&self) -> bool {
        let (first, last) = (self.node.store().truncated().index + 1, self.node.raft.last_index());
        let members = self.node.raft.tracker().iter().map(|(_, progress)| progress.matched);
        let free = members.min().unwrap_or_default().min(self.applied_index());
        last + 1 - first > ENTRIES_KEPT && free > first
    }

    /// Whether a split or a size check is pending or due.
    pub(in crate::ext) fn has_split_work(&self) -> bool {
        let size = &self.splits.size;
        if size.has_removals() && self.ext.unsplittable.is_none() {
            return true;
        }
        // Without project 3B no region is ever scanned, so testing that first keeps earlier projects out of its
        // exercise.
        self.splits.is_pending() || size.is_scanning() || !size.is_known() || self.is_split_check_due()
    }
}

/// Handles a tick of a hibernating peer, which gets one only at its turn.
pub(crate) fn tick<E: Engine>(peer: &mut Peer<E>, effects: &mut Effects<E>) {
    if peer.is_leader() && peer.awaits_exact_split() {
        peer.wake();
    }
    if peer.is_leader() {
        effects.heartbeats.push(peer.heartbeat());
        return;
    }
    if peer.ext.hibernation.awaits_leader {
        return peer.wake();
    }
    peer.ext.hibernation.turns += 1;
    let leader = peer.region.peers.iter().find(|member| member.id == peer.leadership.leader_id).copied();
    if let Some(leader) = leader.filter(|_| peer.ext.hibernation.turns.is_multiple_of(TURNS_PER_LEADER_CHECK)) {
        peer.ext.hibernation.awaits_leader = true;
        effects.messages.push(peer.extra_message(leader, ExtraMessageType::MsgCheckStalePeer, 0));
    }
}
