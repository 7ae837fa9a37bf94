//! One replica of one region on this store.
//!
//! Owner: the poller that took the peer out of its mailbox; so there are no locks here. A peer does nothing to the outside: what
//! it wants done is collected in [`Effects`], and the poller does it in the order that safety asks for (messages that may leave,
//! committed entries to apply, then the write task).
//!
//! | file | what it decides |
//! |---|---|
//! | `context.rs` | what peers share; [`Effects`] |
//! | `create.rs` | how a peer comes into being |
//! | `proposals.rs` | who waits for what was asked to be changed |
//! | `propose.rs` | which writes may become log entries, and how waiting ones are joined |
//! | `alone.rs` | that the only voter waits for the scheduler before it leads |
//! | `admin.rs` | which admin commands may become log entries |
//! | `conf_change.rs` | which changes of members are proposed |
//! | `damage.rs` | that it steps back when its data cannot be read |
//! | `events.rs` | how it, and all others on the store, learn what became of the region |
//! | `destroy.rs` | when the peer has to go, and in which steps |
//! | `lost_majority.rs` | that the others go on when most replicas are lost for good |
//! | `log_gc.rs` | when the log is compacted |
//! | `read.rs` | when a read may be answered, and from which snapshot |
//! | `replica_read.rs` | how followers answer reads |
//! | `lease.rs` | when reads need not come here |
//! | `grants.rs` | how long a lease may be when followers have other settings |
//! | `locks.rs` | which locks are only in memory |
//! | `sleep.rs` | that it needs no ticks while nobody uses the region |
//! | `snapshot.rs` | how snapshots are made and restored |
//! | `ready.rs` | what a `Ready` of raft-core turns into |
//! | `split.rs` | when and how the region is split |
//! | `transfer.rs` | how the leadership is handed over |
//! | `hand_over.rs` | that it is handed over before the store stops |
//! | `cut_off.rs` | that a leader transfers leadership while its store cannot reach the scheduler |
//! | `redirects.rs` | that a follower takes over from a leader that clients cannot reach |
//! | `ticks.rs` | what happens from time to time |

mod admin;
mod alone;
mod conf_change;
mod context;
mod create;
mod cut_off;
mod damage;
mod destroy;
mod events;
mod grants;
mod hand_over;
mod last_copies;
mod lease;
mod locks;
mod log_gc;
mod lost_majority;
mod proposals;
mod propose;
mod read;
mod ready;
mod redirects;
mod replica_read;
mod sleep;
mod snapshot;
mod split;
mod status;
mod ticks;
mod traffic;
mod transfer;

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

/// Senders outside of the region that are remembered.
const MAX_STRANGERS: usize = 16;

/// One replica of one region.
pub struct Peer<E: Engine> {
    context: Arc<PeerContext<E>>,
    logger: Logger,
    peer: metapb::Peer,
    /// The region as of the last applied entry this peer was told of.
    region: Arc<metapb::Region>,
    node: RawNode<PeerStorage<E>>,
    leadership: Leadership,
    readies: Readies,
    proposals: Proposals,
    reads: ReadQueue<E::Snapshot>,
    lease: LeaseHolder,
    short_grants: ShortGrants,
    /// Locks go into the log for now, also those that could stay in memory.
    are_locks_logged: bool,
    sleep: Sleep,
    log_gc: LogGc,
    splits: Splits,
    snapshots: Snapshots,
    membership: Membership,
    losses: Losses,
    hand_over: HandOver,
    /// The earliest tick for the next transfer that a partition calls for.
    next_escape: u64,
    redirects: Redirects,
    /// It was told to lead, in vain, and has said nothing since.
    silent_successor: Option<u64>,
    /// Some of its data cannot be read.
    damaged: bool,
    /// Up to here it has acknowledged entries that it turned out not to have.
    acknowledged: u64,
    /// The peers of which the scheduler was last told that they lag behind.
    lagging: Vec<u64>,
    traffic: Traffic,
    ticks: Ticks,
    /// The tick at which the last crowd is forgotten.
    crowded_until: u64,
}

impl<E: Engine> Peer<E> {
    /// Id of the region.
    pub fn region_id(&self) -> u64 {
        self.region.id
    }

    /// The region as of the last applied entry that the peer was told of.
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

    /// Index and term of the proposals of this peer that are neither handed to the apply worker nor known to be lost.
    pub fn proposed(&self) -> impl Iterator<Item = (u64, u64)> {
        self.proposals.proposed.iter().map(|proposal| (proposal.index, proposal.term))
    }

    /// How many clients wait for what this peer has made of their writes and commands.
    pub fn waiting_clients(&self) -> usize {
        self.proposals.waiting_clients()
    }

    fn is_leader(&self) -> bool {
        self.leadership.role == Role::Leader
    }

    /// Handles one message. What follows from it is done by [`Peer::finish_round`].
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
            PeerMessage::Persisted { ready } => self.on_persisted(ready),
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
            PeerMessage::Neighbour { .. } => {} // has woken the peer, if it matters
        }
        Ok(())
    }

    fn on_raft_message(&mut self, message: RaftMessage, tables: Option<ReceivedTables>, effects: &mut Effects<E>) {
        let Some(message) = self.judge_message(message, effects) else { return };
        if let (Some(extra), Some(from)) = (&message.extra_msg, message.from_peer) {
            return self.on_extra_message(from, extra, effects);
        }
        let inner = message.message.as_ref().filter(|inner| inner.to == self.peer.id);
        let Some(inner) = inner.filter(|_| !self.is_out_of_order()) else {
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
        match (inner.msg_type(), tables) {
            (MessageType::MsgSnapshot, Some(tables)) => self.on_snapshot_message(inner, tables),
            // The pairs come with the message or not at all.
            (MessageType::MsgSnapshot, None) => self.context.metrics.messages_dropped.inc(),
            (MessageType::MsgReadIndex, _) => self.on_question(inner),
            _ => self.step(inner),
        }
    }

    /// Remembers a sender that is not in the region as this peer knows it. All of them are in the region as somebody knows it.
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

    /// One tick of the raft clock. A peer that sleeps gets few of them.
    ///
    /// An overloaded store has `missed` some since the last one. For Raft they never were, so that overload starts no elections. They do count towards
    /// sleep and the chores that come before it: only sleep ends the overload of a store whose regions were all woken.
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
                    self.continue_hand_over();
                    self.leave_if_cut_off();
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

    /// Ends the round: proposes what waits, turns everything new into effects, answers the reads that can be answered.
    ///
    /// # Errors
    /// Those of the engines; they are fatal for the store.
    pub fn finish_round(&mut self, effects: &mut Effects<E>) -> Result<()> {
        if !self.is_serving() {
            return Ok(());
        }
        self.note_crowd();
        self.propose_waiting_writes();
        self.end_lease_before_a_change();
        self.answer_questions();
        self.start_read_round();
        while self.may_take_ready() {
            self.handle_ready(effects)?;
        }
        self.hold_answers(effects);
        self.continue_restore(effects)?;
        self.request_snapshot(effects);
        self.finish_hand_over();
        self.answer_reads()
    }

    /// True if several clients were waiting at the same time a moment ago. Requests are then better handled together than one by one: together they
    /// share an entry, a message and a sync. This is remembered for a tick, to bridge the moment in which all clients have their answers and
    /// their next requests are on the way.
    pub fn is_crowded(&self) -> bool {
        self.crowded_until > self.ticks.now()
    }

    /// Counts at most once a tick while there is a crowd: a busy region has better things to do.
    fn note_crowd(&mut self) {
        let until = self.ticks.now() + 2;
        if self.crowded_until < until && self.proposals.waiting_clients() + self.reads.waiting_readers() > 1 {
            self.crowded_until = until;
        }
    }

    /// Is a request for this peer, and can it serve any?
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

    /// The same for who reads or writes data.
    fn check_data_header(&self, header: &RequestHeader) -> Result<(), Refusal> {
        self.check_header(header, EpochRule::DATA)?;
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
