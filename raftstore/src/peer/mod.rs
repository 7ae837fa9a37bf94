//! One replica of one region on this store.
//!
//! Owner: the poller that took the peer out of its mailbox, so a peer needs no locks of its own. It sends and writes
//! nothing itself. It collects its requests in [`Effects`], and the poller passes them to the other stages.
//!
//! | File | Responsibility |
//! |---|---|
//! | `context.rs` | State shared by a store's peers; [`Effects`] |
//! | `create.rs` | Creating a peer |
//! | `proposals.rs` | Pending writes and proposals |
//! | `propose.rs` | Validating, batching and proposing writes |
//! | `alone.rs` | Delaying a sole voter's election until the scheduler admits its store |
//! | `admin.rs` | Validating and proposing admin commands |
//! | `conf_change.rs` | Conf changes |
//! | `quorum_probe.rs` | Checking that the quorum after a conf change responds |
//! | `damage.rs` | Stepping back when the replica's data is corrupted |
//! | `disk.rs` | Replication and merges while a disk is full |
//! | `events.rs` | Distributing the region's events |
//! | `expiry.rs` | Proposing the deletion of expired keys |
//! | `destroy.rs` | Detecting the peer's removal, and destroying it |
//! | `lost_majority.rs` | Continuing after most replicas are permanently lost |
//! | `log_gc.rs` | Log compaction |
//! | `read.rs` | ReadIndex reads |
//! | `replica_read.rs` | Follower reads |
//! | `lease.rs` | The leader lease |
//! | `grants.rs` | The lease length when followers have other settings |
//! | `locks.rs` | In-memory pessimistic locks |
//! | `sleep.rs` | Hibernation |
//! | `snapshot.rs` | Requesting, accepting and restoring snapshots |
//! | `ready.rs` | Turning each `Ready` into effects |
//! | `split.rs` | Splits |
//! | `merge.rs`, `merge_target.rs` | Merges, as the source and as the target |
//! | `unsplittable.rs` | Oversized regions without a split key |
//! | `transfer.rs` | Leader transfer |
//! | `hand_over.rs` | Transferring leadership before the store shuts down |
//! | `cut_off.rs` | Transferring leadership while the store cannot reach the scheduler |
//! | `slow_disk.rs` | Avoiding leadership while the store's disk is slow or hung |
//! | `redirects.rs` | Taking over from a leader that clients cannot reach |
//! | `ticks.rs` | Periodic work |

mod admin;
mod alone;
mod backlog;
mod conf_change;
mod context;
mod create;
mod cut_off;
mod damage;
mod destroy;
mod disk;
mod events;
mod expiry;
mod grants;
mod hand_over;
mod last_copies;
mod lease;
mod locks;
mod log_gc;
mod lost_majority;
mod merge;
mod merge_target;
mod proposals;
mod propose;
mod quorum_probe;
mod read;
mod ready;
mod redirects;
mod replica_read;
mod sleep;
mod slow_disk;
mod snapshot;
mod split;
mod status;
#[cfg(test)]
mod tests;
mod ticks;
mod traffic;
mod transfer;
mod unsplittable;

use std::sync::Arc;

use proto::{
    eraftpb::{self, MessageType},
    metapb,
    raft_serverpb::RaftMessage,
};
use raft_core::{RawNode, Role};
use slog::{Logger, debug, error};
use storage::Engine;

pub use context::{Effects, PeerContext};
pub(crate) use ready::is_initial;
pub use split::SplitQuestion;
pub use status::PeerStatus;
pub use ticks::PeerTick;

use self::{
    destroy::Membership,
    grants::ShortGrants,
    hand_over::HandOver,
    lease::LeaseHolder,
    log_gc::LogGc,
    lost_majority::Losses,
    merge::Merges,
    proposals::Proposals,
    read::ReadQueue,
    ready::{Leadership, Readies},
    redirects::Redirects,
    sleep::Sleep,
    snapshot::Snapshots,
    split::Splits,
    ticks::Ticks,
    traffic::Traffic,
};
use crate::{
    command::RequestHeader, entry, epoch::EpochRule, error::Result, flashback, message::PeerMessage,
    peer_storage::PeerStorage, refusal::Refusal, region, snapshot::ReceivedTables,
};

/// The limit on remembered senders that are not in the region.
const MAX_STRANGERS: usize = 16;

/// One replica of one region.
pub struct Peer<E: Engine> {
    context: Arc<PeerContext<E>>,
    logger: Logger,
    peer: metapb::Peer,
    /// The region as of the last entry that the apply worker has reported.
    region: Arc<metapb::Region>,
    node: RawNode<PeerStorage<E>>,
    leadership: Leadership,
    readies: Readies,
    backlog: backlog::Backlog,
    proposals: Proposals,
    reads: ReadQueue<E::Snapshot>,
    lease: LeaseHolder,
    short_grants: ShortGrants,
    /// Whether all locks currently go to the log, including those that could stay in memory.
    are_locks_logged: bool,
    sleep: Sleep,
    log_gc: LogGc,
    splits: Splits,
    merges: Merges,
    snapshots: Snapshots,
    membership: Membership,
    losses: Losses,
    hand_over: HandOver,
    /// The earliest tick for the next transfer that a partition or a slow disk calls for.
    next_escape: u64,
    redirects: Redirects,
    /// The target of a failed transfer, until it sends a message.
    silent_successor: Option<u64>,
    /// Whether some of the replica's data is corrupted.
    damaged: bool,
    /// The highest index that the peer has acknowledged and then turned out not to have.
    acknowledged: u64,
    /// The peers that were last reported to the scheduler as lagging.
    lagging: Vec<u64>,
    /// While a replica is full: for how many ticks each follower has not responded.
    silent_ticks: Vec<(u64, u64)>,
    traffic: Traffic,
    ticks: Ticks,
    /// The tick until which [`Peer::is_crowded`] is true.
    crowded_until: u64,
}

impl<E: Engine> Peer<E> {
    /// Id of the region.
    pub fn region_id(&self) -> u64 {
        self.region.id
    }

    /// The region as of the last entry that the apply worker has reported.
    pub fn region(&self) -> &metapb::Region {
        &self.region
    }

    /// The consensus state, for checks of the simulator.
    pub fn node(&self) -> &RawNode<PeerStorage<E>> {
        &self.node
    }

    /// This peer.
    pub fn peer(&self) -> &metapb::Peer {
        &self.peer
    }

    /// Ticks since it was loaded.
    pub fn ticks(&self) -> u64 {
        self.ticks.now()
    }

    /// Index of the last entry that the apply worker has reported as applied.
    pub fn applied_index(&self) -> u64 {
        self.node.raft.applied()
    }

    /// Index and term of this peer's proposals that are neither committed nor known to be lost.
    pub fn proposed(&self) -> impl Iterator<Item = (u64, u64)> {
        self.proposals.proposed.iter().map(|proposal| (proposal.index, proposal.term))
    }

    /// How many clients wait for their writes and admin commands.
    pub fn waiting_clients(&self) -> usize {
        self.proposals.waiting_clients()
    }

    fn is_leader(&self) -> bool {
        self.leadership.role == Role::Leader
    }

    /// Handles one message. [`Peer::finish_round`] does the resulting work.
    ///
    /// # Errors
    /// Those of the engines; they are fatal for the store.
    pub fn on_message(&mut self, message: PeerMessage<E::Snapshot>, effects: &mut Effects<E>) -> Result<()> {
        self.stir(&message);
        if matches!(message, PeerMessage::Write(_) | PeerMessage::Read(_)) && self.is_serving() {
            self.note_client_request(effects);
        }
        match message {
            PeerMessage::Applied(applied) => return self.on_applied(applied, effects),
            PeerMessage::Persisted { ready } if !self.is_serving() => self.on_persisted_while_leaving(ready),
            late if !self.is_serving() => self.on_late_message(late),
            PeerMessage::Raft(message) => self.on_raft_message(*message, None, effects),
            PeerMessage::Snapshot(received) => self.on_raft_message(received.message, Some(received.tables), effects),
            PeerMessage::Write(command) => self.on_write(command),
            PeerMessage::Read(command) => self.on_read(command),
            PeerMessage::ReplicaRead { command, ts } => self.on_replica_read(command, ts),
            PeerMessage::Admin(command) => self.on_admin(*command, effects),
            PeerMessage::Persisted { ready } => self.on_persisted(self.backlog.durable_with(ready)),
            PeerMessage::LogDeleted { to } => self.on_log_deleted(to, effects),
            PeerMessage::SplitChecked(checked) => self.on_split_checked(checked, effects),
            PeerMessage::SplitIds { question, ids } => {
                let ids = self.only_new(question, ids);
                self.on_split_ids(question, ids);
            }
            PeerMessage::RegionKnown(known) => self.on_region_known(&known, effects),
            PeerMessage::Follow(interest) => return self.on_follow(interest, effects),
            PeerMessage::HandOver(done) => self.on_hand_over(done),
            PeerMessage::Damaged { peer_id, reason } => self.on_damaged(peer_id, &reason),
            PeerMessage::SplitOff { region, campaign } => self.on_split_off(&region, campaign),
            PeerMessage::SnapshotGenerated { ticket, snapshot } => self.on_snapshot_generated(&ticket, snapshot),
            PeerMessage::SnapshotRestored { id, ok } => return self.on_snapshot_restored(id, ok, effects),
            PeerMessage::SnapshotStatus { to_peer, ok } => self.on_snapshot_status(to_peer, ok),
            PeerMessage::Unreachable { store_id } => {
                if let Some(peer) = region::peer_on_store(&self.region, store_id) {
                    self.node.report_unreachable(peer.id);
                }
            }
            PeerMessage::Neighbour { .. } => {} // only ends hibernation
        }
        Ok(())
    }

    fn on_raft_message(&mut self, message: RaftMessage, tables: Option<ReceivedTables>, effects: &mut Effects<E>) {
        let Some(message) = self.judge_message(message, effects) else { return };
        if let (Some(extra), Some(from)) = (&message.extra_msg, message.from_peer) {
            if !self.on_merge_message(&message, extra) {
                self.on_extra_message(from, extra, effects);
            }
            return;
        }
        if !self.admit_message(&message) {
            return;
        }
        let inner = message.message.as_ref().filter(|inner| inner.to == self.peer.id);
        let Some(inner) = inner.filter(|inner| !self.is_out_of_order() && !self.drops_while_paused(inner)) else {
            debug!(self.logger, "dropped a Raft message that this peer cannot handle");
            return self.context.metrics.messages_dropped.inc();
        };
        match entry::check_all(inner) {
            Ok(0) => {}
            Ok(largest_id) => self.context.meta.lock().note_id(largest_id),
            Err(what) => {
                error!(self.logger, "rejected entries that this version cannot apply";
                    "from" => crate::display::peer(message.from_peer.as_ref()), "reason" => what);
                return self.context.metrics.messages_dropped.inc();
            }
        }
        self.context.metrics.messages_received.inc();
        self.note_leader(inner.msg_type(), inner.term);
        self.silent_successor.take_if(|id| *id == inner.from);
        self.remember_sender(&message);
        self.record_grant(&message);
        let Some(inner) = message.message else { return };
        self.record_probe_response(&inner);
        match (inner.msg_type(), tables) {
            (MessageType::MsgSnapshot, Some(tables)) => self.on_snapshot_message(inner, tables),
            // A snapshot message without its files is useless.
            (MessageType::MsgSnapshot, None) => self.context.metrics.messages_dropped.inc(),
            (MessageType::MsgReadIndex, _) => self.on_question(inner),
            _ => self.step(inner),
        }
    }

    /// Remembers a sender that is not in the region as this peer knows it, so that responses can be addressed.
    fn remember_sender(&mut self, message: &RaftMessage) {
        let Some(from) = message.from_peer.filter(|from| !self.region.peers.contains(from)) else { return };
        if self.membership.strangers.len() >= MAX_STRANGERS {
            self.membership.strangers.clear();
        }
        self.membership.strangers.insert(from.id, from);
    }

    pub(super) fn step(&mut self, mut message: eraftpb::Message) {
        self.check_memory(&mut message);
        if self.declines(&message) {
            return debug!(self.logger, "corrupted replica ignored an election message"; "type" => message.msg_type().as_str_name());
        }
        self.reset_priority_for_transfer(&message);
        if let Err(error) = self.node.step(message) {
            debug!(self.logger, "rejected a Raft message"; "error" => %error);
        }
    }

    fn on_persisted(&mut self, ready: u64) {
        assert!(
            ready <= self.readies.last,
            "invariant R-PERSIST-ORDER: region {} peer {}: Ready {ready} is reported as persisted, but the last Ready was {}",
            self.region.id,
            self.peer.id,
            self.readies.last
        );
        self.readies.persisted = self.readies.persisted.max(ready);
        self.node.on_persisted(self.persisted_for_raft());
    }

    /// Handles one tick. A hibernating peer gets few of them.
    ///
    /// An overloaded store has `missed` some ticks. Raft does not see them, so that overload starts no elections. They
    /// do count towards hibernation and the work that precedes it, because only hibernation relieves a store whose
    /// regions were all woken.
    pub fn on_tick(&mut self, missed: u64, effects: &mut Effects<E>) {
        if !self.is_serving() {
            return;
        }
        if self.is_asleep() {
            return self.turn_over(effects);
        }
        for tick in self.ticks.advance(missed, &self.context.config) {
            match tick {
                PeerTick::Raft if self.is_out_of_order() => self.ask_if_wanted(effects),
                PeerTick::Raft => {
                    if !self.has_forgotten() && !self.is_unknown_and_alone() && !self.waits_out_old_grants() {
                        self.tick_raft(effects);
                    }
                    let applied = self.applied_index();
                    self.node.mut_store().on_tick(applied);
                    self.ask_again();
                    self.expire_waiting_reads();
                    self.expire_redirects();
                    self.renew_lease();
                    self.keep_locks_again();
                    self.leave_joint();
                    self.remove_gone();
                    self.tick_merge();
                    self.track_silent_followers();
                    self.check_size_after_burst(effects);
                    self.continue_hand_over();
                    self.leave_if_cut_off();
                    self.avoid_slow_disk();
                    self.ask_if_wanted(effects);
                    self.report_caught_up(effects);
                    self.grow_tired(missed, effects);
                }
                PeerTick::RegionHeartbeat if self.is_leader() => {
                    self.complain_of_damage();
                    effects.heartbeats.push(self.heartbeat());
                }
                PeerTick::RegionHeartbeat => {}
                PeerTick::LogGc => self.on_log_gc_tick(),
                PeerTick::SplitCheck => self.on_split_check_tick(effects),
            }
        }
        effects.statuses.push(self.status());
    }

    /// Ends the round: proposes the queued writes, handles every `Ready`, and serves the reads whose index is applied.
    ///
    /// # Errors
    /// Those of the engines; they are fatal for the store.
    pub fn finish_round(&mut self, effects: &mut Effects<E>) -> Result<()> {
        if self.is_serving() {
            self.continue_merge(effects)?;
        }
        if !self.is_serving() {
            return Ok(());
        }
        self.note_crowd();
        self.finish_probe();
        self.propose_waiting_writes();
        self.end_lease_before_a_change();
        self.answer_questions();
        self.start_read_round();
        self.handle_readies(effects)?;
        self.hold_answers(effects);
        self.continue_restore(effects)?;
        self.request_snapshot(effects);
        self.finish_hand_over();
        self.answer_reads()
    }

    /// Whether several clients were recently waiting at once. Their requests are then better batched, to share an
    /// entry, a message and a sync. This stays true for a tick, while the clients have their responses and send new
    /// requests.
    pub fn is_crowded(&self) -> bool {
        self.crowded_until > self.ticks.now()
    }

    /// Updates [`Peer::is_crowded`]. While it is true, the clients are counted at most once per tick.
    fn note_crowd(&mut self) {
        let until = self.ticks.now() + 2;
        if self.crowded_until < until && self.proposals.waiting_clients() + self.reads.waiting_readers() > 1 {
            self.crowded_until = until;
        }
    }

    /// Checks that a request is addressed to this peer, and that the peer is initialised.
    fn check_address(&self, header: &RequestHeader) -> Result<(), Refusal> {
        if header.peer.store_id != 0 {
            if header.peer.store_id != self.context.store_id {
                return Err(Refusal::StoreNotMatch { request: header.peer.store_id, actual: self.context.store_id });
            }
            if header.peer.id != self.peer.id {
                let (request, actual) = (header.peer.id, self.peer.id);
                return Err(Refusal::MismatchPeerId { region_id: self.region.id, request, actual });
            }
        }
        if !self.is_initialized() {
            return Err(Refusal::RegionNotFound { region_id: self.region.id });
        }
        Ok(())
    }

    /// The checks that every request has to pass, in the order in which TiKV makes them.
    fn check_header(&self, header: &RequestHeader, rule: EpochRule) -> Result<(), Refusal> {
        self.check_address(header)?;
        if !self.is_leader() {
            return Err(self.not_leader());
        }
        if header.term != 0 && header.term != self.leadership.term {
            return Err(Refusal::StaleCommand);
        }
        self.check_epoch(rule, &header.epoch)
    }

    /// The checks of [`Peer::check_header`] for a read or a write, and those for a merge and a flashback.
    fn check_data_header(&self, header: &RequestHeader) -> Result<(), Refusal> {
        self.check_header(header, EpochRule::DATA)?;
        if self.is_frozen() {
            // This error makes every client look the key up again.
            return Err(Refusal::RegionNotFound { region_id: self.region.id });
        }
        flashback::check(&self.region, header.flashback)
    }

    fn check_epoch(&self, rule: EpochRule, sent: &metapb::RegionEpoch) -> Result<(), Refusal> {
        rule.check(&self.region, sent).map_err(|_| Refusal::EpochNotMatch { current: self.current_regions() })
    }

    fn not_leader(&self) -> Refusal {
        let leader = self.region.peers.iter().find(|p| p.id == self.leadership.leader_id && p.id != self.peer.id);
        Refusal::NotLeader { region_id: self.region.id, leader: leader.copied().map(Box::new) }
    }
}
