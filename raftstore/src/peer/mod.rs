//! One replica of one region on this store.
//!
//! Owner: the poller that took the peer out of its mailbox, so a peer needs no locks of its own. It sends and writes
//! nothing itself. It collects its requests in [`Effects`], and the poller passes them to the other stages.
//!
//! | Module | Operation |
//! |---|---|
//! | `request.rs` | The checks that every request passes |
//! | `write/` | Batching and proposing writes, and tracking their callbacks |
//! | `read/` | ReadIndex reads |
//! | `admin/` | Log compaction, conf changes, leader transfers and splits |
//! | `raft/` | Receiving Raft messages, and turning each `Ready` into effects |
//! | `snapshot.rs` | Requesting, accepting and restoring snapshots |
//! | `events.rs` | Handling the apply worker's reports |
//! | `lifecycle/` | Creating a peer, detecting its removal, and destroying it |
//! | `report/` | Region heartbeats and the peer's status |
//! | `context.rs`, `ticks.rs` | State shared by a store's peers, [`Effects`], and the schedule of periodic work |
//!
//! A call of `ext::…` names one of the [extensions](crate::ext), and a call of `hooks::…` runs several in order.

pub(crate) mod admin;
mod context;
mod events;
mod lifecycle;
mod raft;
pub(crate) mod read;
mod report;
mod request;
mod snapshot;
#[cfg(test)]
mod tests;
mod ticks;
mod write;

use std::sync::Arc;

use proto::metapb;
use raft_core::{RawNode, Role};
use slog::Logger;
use storage::Engine;

use self::{
    admin::{log_gc::LogGc, split::Splits},
    lifecycle::destroy::Membership,
    raft::{
        backlog::Backlog,
        ready::{Leadership, Readies},
    },
    read::ReadQueue,
    report::traffic::Traffic,
    snapshot::Snapshots,
    ticks::Ticks,
    write::proposals::Proposals,
};
use crate::{
    error::Result,
    ext::{
        self,
        hooks::{self, TickStep},
        state::Extensions,
    },
    message::PeerMessage,
    peer_storage::PeerStorage,
    region,
};

pub use admin::split_ids::SplitQuestion;
pub use context::{Effects, PeerContext};
pub(crate) use raft::ready::is_initial;
pub use report::PeerStatus;
pub use ticks::PeerTick;

/// One replica of one region.
pub struct Peer<E: Engine> {
    pub(crate) context: Arc<PeerContext<E>>,
    pub(crate) logger: Logger,
    pub(crate) peer: metapb::Peer,
    /// The region as of the last entry that the apply worker has reported.
    pub(crate) region: Arc<metapb::Region>,
    pub(crate) node: RawNode<PeerStorage<E>>,
    pub(crate) leadership: Leadership,
    pub(crate) readies: Readies,
    backlog: Backlog,
    pub(crate) proposals: Proposals,
    pub(crate) reads: ReadQueue<E::Snapshot>,
    pub(crate) log_gc: LogGc,
    pub(crate) splits: Splits,
    pub(crate) snapshots: Snapshots,
    pub(crate) membership: Membership,
    /// The target of a failed transfer, until it sends a message.
    silent_successor: Option<u64>,
    /// The peers that were last reported to the scheduler as lagging.
    lagging: Vec<u64>,
    pub(crate) traffic: Traffic,
    pub(crate) ticks: Ticks,
    /// The tick until which [`Peer::prefers_batching`] is true.
    batching_until: u64,
    pub(crate) ext: Extensions,
    // lab:begin FIELDS Peer  hint="your own fields; their initial values go into peer/lifecycle/create.rs"
    // lab:end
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

    pub(crate) fn is_leader(&self) -> bool {
        self.leadership.role == Role::Leader
    }

    /// Handles one message. [`Peer::finish_round`] does the resulting work.
    ///
    /// The poller passes writes to `on_write` instead, and the apply worker's reports to `on_applied`.
    ///
    /// # Errors
    /// Those of the engines; they are fatal for the store.
    pub fn on_message(&mut self, message: PeerMessage<E::Snapshot>, effects: &mut Effects<E>) -> Result<()> {
        hooks::before_message(self, &message, effects);
        match message {
            #[cfg(not(without_compat))]
            PeerMessage::Applied(applied) => return self.on_applied(applied.into(), effects),
            #[cfg(not(without_compat))]
            PeerMessage::Write(command) => self.on_write(crate::message::QueuedWrite::new(command, None), effects),
            PeerMessage::Persisted { ready } if !self.is_serving() => self.on_persisted_after_stop(ready),
            late if !self.is_serving() => self.on_late_message(late),
            PeerMessage::Raft(message) => self.on_raft_message(*message, None, effects),
            PeerMessage::Snapshot(received) => self.on_raft_message(received.message, Some(received.tables), effects),
            PeerMessage::Read(command) => self.on_read(command),
            PeerMessage::Admin(command) => self.on_admin(*command, effects),
            PeerMessage::Persisted { ready } => self.on_persisted(self.backlog.durable_with(ready)),
            PeerMessage::LogDeleted { to } => self.on_log_deleted(to, effects),
            PeerMessage::SplitChecked(checked) => self.on_split_checked(checked, effects),
            PeerMessage::SplitIds { question, ids } => self.on_split_ids(question, ids),
            PeerMessage::RegionKnown(known) => self.on_region_known(&known, effects),
            PeerMessage::SplitOff { region, campaign } => self.on_split_off(&region, campaign),
            PeerMessage::SnapshotGenerated { ticket, snapshot } => self.on_snapshot_generated(&ticket, snapshot),
            PeerMessage::SnapshotRestored { id, ok } => return self.on_snapshot_restored(id, ok, effects),
            PeerMessage::SnapshotStatus { to_peer, ok } => self.on_snapshot_status(to_peer, ok),
            PeerMessage::Unreachable { store_id } => {
                if let Some(peer) = region::peer_on_store(&self.region, store_id) {
                    self.node.report_unreachable(peer.id);
                }
            }
            PeerMessage::ReplicaRead { command, ts } => ext::replica_read::on_read(self, command, ts),
            PeerMessage::Follow(interest) => return ext::data_events::subscribe(self, interest, effects),
            PeerMessage::HandOver(done) => ext::drain::start(self, done),
            PeerMessage::Damaged { peer_id, reason } => ext::recovery::on_corruption(self, peer_id, &reason),
            PeerMessage::Neighbour { .. } => {} // only ends hibernation
        }
        Ok(())
    }

    /// Handles one tick.
    ///
    /// An overloaded store has `missed` some ticks. Raft does not see them, so that overload starts no elections, but
    /// they count for the other periodic work.
    pub fn on_tick(&mut self, missed: u64, effects: &mut Effects<E>) {
        if !self.is_serving() {
            return;
        }
        if self.is_asleep() {
            return ext::hibernate::tick(self, effects);
        }
        for tick in self.ticks.advance(missed, &self.context.config) {
            match tick {
                PeerTick::Raft if self.restore_failed() => self.check_stale_peer(effects),
                PeerTick::Raft => self.on_raft_tick(missed, effects),
                PeerTick::RegionHeartbeat if self.is_leader() => {
                    hooks::on_tick(self, TickStep::HeartbeatDue);
                    effects.heartbeats.push(self.heartbeat());
                }
                PeerTick::RegionHeartbeat => {}
                PeerTick::LogGc => self.on_log_gc_tick(),
                PeerTick::SplitCheck => self.on_split_check_tick(effects),
            }
        }
        effects.statuses.push(self.status());
    }

    fn on_raft_tick(&mut self, missed: u64, effects: &mut Effects<E>) {
        if hooks::may_tick_raft(self) {
            self.tick_raft(effects);
        }
        let applied = self.applied_index();
        self.node.mut_store().on_tick(applied);
        hooks::on_tick(self, TickStep::RaftTicked);
        self.expire_waiting_reads();
        hooks::on_tick(self, TickStep::ReadsExpired);
        self.leave_joint();
        hooks::on_tick(self, TickStep::JointChecked);
        self.check_size_after_burst(effects);
        hooks::on_tick(self, TickStep::SizeChecked);
        self.check_stale_peer(effects);
        self.report_caught_up(effects);
        hooks::after_tick(self, missed, effects);
    }

    /// Ends the round: proposes the queued writes, handles every `Ready`, and serves the reads that are released.
    ///
    /// # Errors
    /// Those of the engines; they are fatal for the store.
    pub fn finish_round(&mut self, effects: &mut Effects<E>) -> Result<()> {
        if self.is_serving() {
            ext::merge::advance(self, effects)?;
        }
        if !self.is_serving() {
            return Ok(());
        }
        self.update_batching();
        self.finish_probe();
        self.propose_waiting_writes();
        hooks::before_ready(self);
        self.advance_reads(&[]);
        self.handle_readies(effects)?;
        self.hold_responses(effects);
        self.continue_restore(effects)?;
        self.request_snapshot(effects);
        hooks::after_ready(self);
        self.serve_reads()
    }

    /// Whether several clients were recently waiting at once. Their requests are then better batched, to share an
    /// entry, a message and a sync. This stays true for a tick, while the clients have their responses and send new
    /// requests.
    pub fn prefers_batching(&self) -> bool {
        self.batching_until > self.ticks.now()
    }

    /// Updates [`Peer::prefers_batching`]. While it is true, the clients are counted at most once per tick.
    fn update_batching(&mut self) {
        let until = self.ticks.now() + 2;
        if self.batching_until < until && self.proposals.waiting_clients() + self.waiting_reads() > 1 {
            self.batching_until = until;
        }
    }
}
