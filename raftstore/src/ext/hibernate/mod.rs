//! Regions that nobody uses sleep: their members get no ticks and say nothing to each other.
//!
//! ```text
//! leader, when nobody has wanted anything for `hibernate_ticks`
//!   │── MsgHibernateRequest { last index } ──► member: applied all of it, has nothing to do, hears the leader's store: sleeps
//!   │◄─ MsgHibernateResponse { last index } ─────┘
//!   └─ all have answered: sleeps
//! ```
//!
//! Any message but those of an idle region wakes a peer. A leader that wakes sends heartbeats at once. What is left are those that get no message:
//!
//! - **The leader is gone.** A member sleeps as long as it hears the leader's *store* ([`LivingStores`](crate::store::LivingStores)). When that is
//!   silent, or was started again, the member wakes, misses its leader, and stands for election like any other.
//! - **A member was away** while the others fell asleep. They do that only without members whose stores are dead; when the store is back, the leader wakes.
//! - **The leader has forgotten the member**, or leads no more, and the word of that was lost. So a member asks it now and then, and wakes if there is
//!   no answer, or if the leader has more in its log.
//!
//! Time stands still for who sleeps. So what a member has promised its leader holds for longer than it would have to, never shorter; the leader's
//! lease ends when it falls asleep.
//!
//! A leader that sleeps goes on reporting its region to the scheduler, whose orders come with the answers.

use proto::{
    eraftpb::MessageType,
    metapb,
    raft_serverpb::{ExtraMessage, ExtraMessageType, RaftMessage},
};
use raft_core::progress::ProgressState;
use slog::debug;
use storage::Engine;

use super::{Effects, Peer};
use crate::{membership::is_joint, message::PeerMessage};

/// A member that sleeps asks its leader with every so manieth report that would be due.
const TURNS_WITHOUT_QUESTION: u64 = 4;

/// After a read, a region stays awake for one part in so many of `hibernate_ticks`. A read leaves no work behind, and
/// waking costs less than a second of heartbeats.
const SHARE_AFTER_A_READ: u64 = 8;

/// See the module.
#[derive(Default)]
pub(super) struct Sleep {
    asleep: bool,
    /// Ticks since the log last grew. Other use of the region only takes a part of them back.
    idle: u64,
    /// The last index of the log at the previous tick.
    last_index: u64,
    /// Of a leader: the members that sleep already.
    agreed: Vec<u64>,
    /// Of a leader that sleeps: some member was away.
    without_all: bool,
    /// Of a member that sleeps: how often it had its turn.
    turns: u64,
    /// Of a member that sleeps: its leader has not answered yet.
    asks: bool,
}

impl<E: Engine> Peer<E> {
    /// Does it need no ticks? It gets one in each round, which on a store with few regions is when a report to the scheduler is due.
    pub fn is_asleep(&self) -> bool {
        self.sleep.asleep && self.is_serving()
    }

    /// A message has come.
    pub(super) fn stir(&mut self, message: &PeerMessage<E::Snapshot>) {
        let wakes = match message {
            PeerMessage::Raft(message) => !self.is_of_an_idle_region(message),
            PeerMessage::Neighbour { .. } if !self.faster_voters().is_empty() => true,
            PeerMessage::Unreachable { .. } => false,
            PeerMessage::Neighbour { store_id, lives: true } => {
                self.sleep.without_all && self.has_member_on(*store_id) || self.should_leave()
            }
            PeerMessage::Neighbour { store_id, lives: false } => self.leader_store() == Some(*store_id),
            _ => true,
        };
        if wakes {
            self.wake();
        }
    }

    fn is_of_an_idle_region(&self, message: &RaftMessage) -> bool {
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

    fn leader_store(&self) -> Option<u64> {
        let leader = self.region.peers.iter().find(|peer| peer.id == self.leadership.leader_id);
        leader.filter(|leader| leader.id != self.peer.id).map(|leader| leader.store_id)
    }

    pub(super) fn wake(&mut self) {
        let Sleep { asleep, idle, last_index, .. } = self.sleep;
        self.sleep = Sleep { idle: idle.min(self.idle_after_a_read()), last_index, ..Sleep::default() };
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

    /// One tick of a peer that is awake. A leader asks the others to sleep when the time has come, and again after an election timeout.
    pub(super) fn grow_tired(&mut self, missed: u64, effects: &mut Effects<E>) {
        let (after, pause) = (self.context.config.hibernate_ticks, self.context.config.election_ticks as u64);
        let last_index = self.node.raft.last_index();
        if std::mem::replace(&mut self.sleep.last_index, last_index) != last_index {
            self.sleep.idle = 0;
        }
        self.sleep.idle += 1;
        // Missed ticks bring the first question nearer. After it the members need their time to answer.
        self.sleep.idle += missed.min(after.saturating_sub(self.sleep.idle));
        if self.lease.is_used() {
            self.sleep.idle = self.sleep.idle.min(self.idle_after_a_read());
        }
        let is_time = after > 0 && self.sleep.idle >= after && (self.sleep.idle - after).is_multiple_of(pause);
        if !is_time || !self.is_leader() || !self.has_nothing_to_do() || !self.leads_in_peace() {
            return;
        }
        self.sleep.agreed.clear();
        for member in self.others_that_live() {
            effects.messages.push(self.extra_message(member, ExtraMessageType::MsgHibernateRequest, last_index));
        }
        self.sleep_if_all_do(effects);
    }

    fn others_that_live(&self) -> Vec<metapb::Peer> {
        let others = self.region.peers.iter().filter(|peer| peer.id != self.peer.id);
        others.filter(|peer| self.context.living.contains(peer.store_id)).copied().collect()
    }

    fn sleep_if_all_do(&mut self, effects: &mut Effects<E>) {
        let living = self.others_that_live();
        let voters = self.node.raft.tracker().voters();
        let asleep = |id: u64| id == self.peer.id || self.sleep.agreed.contains(&id);
        let asleep_voters = voters.ids().filter(|id| asleep(*id)).count();
        if living.iter().all(|member| asleep(member.id)) && 2 * asleep_voters > voters.ids().count() {
            self.sleep.without_all = living.len() + 1 < self.region.peers.len();
            self.lease.end(&self.context.leases);
            self.fall_asleep(effects);
        }
    }

    fn fall_asleep(&mut self, effects: &mut Effects<E>) {
        self.sleep.asleep = true;
        self.sleep.agreed = Vec::new();
        debug!(self.logger, "hibernating"; "is_leader" => self.is_leader());
        self.context.metrics.peers_fallen_asleep.inc();
        let applied = self.applied_index();
        // What was asked for since the last tick stays for one more.
        for _ in 0..2 {
            self.node.mut_store().on_tick(applied);
        }
        effects.statuses.push(self.status());
    }

    /// Is the whole log applied and on disk, and does nobody wait for anything?
    fn has_nothing_to_do(&self) -> bool {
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
            && !self.log_gc.is_deleting()
            && !self.has_to_hand_over()
            && !self.has_forgotten()
            && !self.is_frozen()
            && !self.should_leave()
            && self.faster_voters().is_empty()
            && !self.awaits_redirected_clients()
    }

    /// Has a leader nothing to see to? Of members whose stores are dead it expects nothing.
    fn leads_in_peace(&self) -> bool {
        let tracker = self.node.raft.tracker();
        let last = self.node.raft.last_index();
        let has_all = |member: &metapb::Peer| {
            let progress = tracker.get(member.id);
            progress.is_some_and(|known| known.state == ProgressState::Replicate && known.matched == last)
        };
        self.others_that_live().iter().all(has_all)
            && self.node.raft.transfer_target().is_none()
            && !is_joint(&self.region)
            && !self.has_split_work()
            && !self.has_log_to_compact()
    }

    pub(super) fn extra_message(&self, to: metapb::Peer, kind: ExtraMessageType, index: u64) -> RaftMessage {
        RaftMessage {
            region_id: self.region.id,
            from_peer: Some(self.peer),
            to_peer: Some(to),
            region_epoch: self.region.region_epoch,
            extra_msg: Some(ExtraMessage { r#type: kind as i32, index, ..Default::default() }),
            ..Default::default()
        }
    }

    /// Something that Raft does not know.
    pub(super) fn on_extra_message(&mut self, from: metapb::Peer, message: &ExtraMessage, effects: &mut Effects<E>) {
        let last = self.node.raft.last_index();
        let is_of_leader = from.id == self.leadership.leader_id && !self.is_leader();
        match message.r#type() {
            ExtraMessageType::MsgHibernateRequest if is_of_leader && message.index == last => {
                // The death of its store is what wakes this peer.
                let hears_leader = self.leader_store().is_some_and(|store_id| self.context.living.contains(store_id));
                let may_sleep = hears_leader && self.has_nothing_to_do();
                if may_sleep && !self.sleep.asleep {
                    self.fall_asleep(effects);
                }
                if may_sleep {
                    effects.messages.push(self.extra_message(from, ExtraMessageType::MsgHibernateResponse, last));
                }
            }
            ExtraMessageType::MsgHibernateResponse if self.is_leader() && message.index == last => {
                let is_tired = self.sleep.idle >= self.context.config.hibernate_ticks && !self.sleep.asleep;
                if is_tired && self.has_nothing_to_do() && self.leads_in_peace() {
                    self.sleep.agreed.push(from.id);
                    self.sleep_if_all_do(effects);
                }
            }
            ExtraMessageType::MsgCheckStalePeer if self.is_leader() => {
                effects.messages.push(self.extra_message(from, ExtraMessageType::MsgCheckStalePeerResponse, last));
            }
            ExtraMessageType::MsgCheckStalePeerResponse if is_of_leader && message.index == last => {
                self.sleep.asks = false;
            }
            ExtraMessageType::MsgCheckStalePeerResponse => self.wake(),
            ExtraMessageType::MsgRegionWakeUp if is_of_leader => self.on_unreachable_leader(from),
            ExtraMessageType::MsgRegionWakeUp if self.is_leader() && message.index == self.leadership.term => {
                self.wake();
                self.on_redirect_report(from, effects);
            }
            ExtraMessageType::MsgReplicaResponse => {
                self.on_replica_told(from.store_id, message);
            }
            _ => {}
        }
    }

    /// The tick that a peer gets while it sleeps.
    pub(super) fn turn_over(&mut self, effects: &mut Effects<E>) {
        if self.is_leader() && self.awaits_exact_split() {
            self.wake();
        }
        if self.is_leader() {
            effects.heartbeats.push(self.heartbeat());
            return;
        }
        if self.sleep.asks {
            return self.wake();
        }
        self.sleep.turns += 1;
        let leader = self.region.peers.iter().find(|peer| peer.id == self.leadership.leader_id).copied();
        if let Some(leader) = leader.filter(|_| self.sleep.turns.is_multiple_of(TURNS_WITHOUT_QUESTION)) {
            self.sleep.asks = true;
            effects.messages.push(self.extra_message(leader, ExtraMessageType::MsgCheckStalePeer, 0));
        }
    }
}
