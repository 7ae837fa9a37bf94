//! One member of the group: ticks, messages and writes in, messages and a state out.
//!
//! It waits for nothing. Its owner calls [`Member::work`] after everything that it has told it, and looks at [`Member::view`] and
//! [`Member::outcome`] for what has come of it. Time is a parameter: milliseconds that never go back, with any beginning.
//! They must include the time for which the machine was suspended.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use bytes::Bytes;
use proto::pdpb;
use raft_core::eraftpb::{Entry, Message, MessageType};
use raft_core::{RawNode, Ready, decode_conf_change, is_conf_change};
use slog::{Logger, info, warn};
use storage::{Engine, WriteBatch};

use super::catch_up::CatchUp;
use super::corruption::{CORRUPTED, Tenure};
use super::disk::Disk;
use super::engine::not_leading;
use super::log::{Identity, Log, Update};
use super::outdated::Witness;
use super::reach::Reach;
use super::sessions::Sessions;
use super::snapshots::SnapshotBuilder;
use super::status::{EtcdSpace, Peers, ProcessStatus, STATUS};
use super::writes::Writes;
use super::{change, joining, settings};
use crate::state::records::{MEMBERS, Records};

/// Where a write stands in the log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Position {
    pub(crate) index: u64,
    pub(crate) term: u64,
}

/// What others may know of a member at one moment.
#[derive(Clone, Debug, Default)]
pub struct View {
    /// It leads, whether or not it may answer yet.
    pub leads: bool,
    /// The session in which it answers, and until when it may without asking the others again.
    pub session: Option<(u64, u64)>,
    /// The member that leads, as far as this one knows; 0 = nobody.
    pub leader_id: u64,
    /// All members by id.
    pub members: Arc<BTreeMap<u64, pdpb::Member>>,
    /// Those of them that have no vote yet.
    pub learners: BTreeSet<u64>,
    /// Its term.
    pub term: u64,
    /// The last entry that is in its state.
    pub applied: u64,
    /// Why it cannot write or commit, until it can; or the corruption that a sole member has found.
    pub failure: Option<storage::Error>,
}

impl View {
    /// The session in which the member answers clients at this moment, or why it cannot. `None`: it leads, and will know in a moment.
    pub fn answering_at(&self, now_ms: u64) -> Option<storage::Result<u64>> {
        match (&self.failure, self.session) {
            _ if !self.leads => Some(Err(not_leading())),
            (Some(failure), _) => Some(Err(failure.clone())),
            (None, Some((session, until_ms))) if now_ms < until_ms => Some(Ok(session)),
            _ => None,
        }
    }
}

/// See the module's documentation.
pub struct Member<E: Engine> {
    pub(super) node: RawNode<Log<E>>,
    pub(super) members: Arc<BTreeMap<u64, pdpb::Member>>,
    pub(super) sessions: Sessions,
    /// In this term it has given its leadership away, or tried to.
    pub(super) handed_over_in: u64,
    /// See [`Member::corrupted_members`].
    pub(super) corrupted_followers: BTreeSet<u64>,
    pub(super) tenure: Tenure,
    pub(super) writes: Writes,
    pub(super) disk: Disk,
    pub(super) peers: Peers,
    /// What a leader has last published. Earlier releases publish nothing.
    pub(crate) etcd_space: Option<EtcdSpace>,
    /// The owner keeps it up to date.
    pub(crate) process: ProcessStatus,
    pub(super) reach: Reach,
    pub(super) catch_up: CatchUp,
    pub(super) witness: Witness,
    #[cfg(any(feature = "shell", test))]
    pub(super) senders: super::senders::Senders,
    /// See [`Member::is_state_current`].
    is_state_current: bool,
    pub(super) logger: Logger,
}

impl<E: Engine> Member<E> {
    /// Continues where the disk says that it stopped. `seed` decides the election timeouts.
    ///
    /// # Errors
    /// A disk that fails, or that holds records which contradict each other.
    pub fn open(engine: E, identity: Identity, seed: u64, logger: Logger) -> storage::Result<Self> {
        let log = Log::open(engine)?;
        let config = settings::config(identity.member_id, log.applied(), seed);
        let members = load_members(log.engine())?;
        let witness = Witness::load(log.engine())?;
        let node = RawNode::new(&config, log, &logger)
            .map_err(|error| storage::Error::Corrupted { message: format!("scheduler log: {error}") })?;
        let mut member = Self {
            node,
            members,
            sessions: Sessions::default(),
            handed_over_in: 0,
            corrupted_followers: BTreeSet::new(),
            tenure: Tenure::default(),
            writes: Writes::default(),
            disk: Disk::default(),
            peers: Peers::default(),
            etcd_space: None,
            process: ProcessStatus::default(),
            reach: Reach::default(),
            catch_up: CatchUp::default(),
            witness,
            #[cfg(any(feature = "shell", test))]
            senders: Default::default(),
            is_state_current: false,
            logger,
        };
        member.node.enable_adaptive_timeouts();
        if member.is_alone() {
            // Nobody else could lead, so there is nothing to wait for.
            member.node.campaign().map_err(|error| storage::Error::Engine { message: error.to_string() })?;
        }
        Ok(member)
    }

    /// One tick of the clock, [`super::TICK_MS`] after the last one or later.
    pub fn tick(&mut self, now_ms: u64) {
        if self.is_outdated() {
            self.tick_peers();
            return self.tick_disk();
        }
        self.snapshots().tick();
        self.node.tick();
        self.reach.tick(now_ms, self.node.raft.leader_id());
        self.tick_peers();
        self.tick_disk();
        self.tick_witness();
        self.tick_catch_up();
        if self.corruption().is_some() {
            self.tick_corrupted();
        } else if self.node.raft.is_leader() {
            if self.handed_over_in == self.node.raft.term() && self.node.raft.transfer_target().is_none() {
                // Nobody has taken it, and this member cannot answer in this term any more.
                self.hand_over();
            }
            self.avoid_faulty_disk();
            self.follow_the_stores();
            self.ask_for_lease(now_ms);
            self.promote_learners();
        }
    }

    /// Takes in a message of another member.
    pub fn step(&mut self, message: Message) {
        let (kind, from, term, priority) = (message.msg_type(), message.from, message.term, message.priority);
        self.check_for_lost_entries(&message);
        if message.msg_type == STATUS {
            return self.record_status(message);
        }
        // A snapshot would replace the last copy of the entries that the leader lacks.
        if self.is_outdated() || (kind == MessageType::MsgSnapshot && self.has_diverged()) {
            return;
        }
        // They would pile up in memory. The leader sends them again.
        if matches!(kind, MessageType::MsgAppend | MessageType::MsgSnapshot) && self.is_disk_blocked() {
            return;
        }
        // What cannot be used is ignored.
        drop(self.node.step(message));
        self.check_for_divergence();
        let raft = &self.node.raft;
        match kind {
            _ if term != raft.term() => {}
            MessageType::MsgHeartbeat if from == raft.leader_id() => self.is_state_current |= priority > 0,
            MessageType::MsgHeartbeatResponse if raft.is_leader() => {
                self.reach.record_report(from, usize::try_from(priority).unwrap_or(0));
                if priority == CORRUPTED {
                    self.corrupted_followers.insert(from);
                } else {
                    self.corrupted_followers.remove(&from);
                }
            }
            _ => {}
        }
    }

    /// Adds what [`Member::step`] reads to an outgoing message. Raft itself uses `priority` only in votes.
    fn annotate(&self, mut message: Message) -> Message {
        match message.msg_type() {
            MessageType::MsgAppend => self.shorten_probe(&mut message),
            MessageType::MsgHeartbeat => message.priority = i64::from(self.is_state_current),
            MessageType::MsgHeartbeatResponse if self.corruption().is_some() => message.priority = CORRUPTED,
            MessageType::MsgHeartbeatResponse => message.priority = self.reach.stores() as i64,
            _ => {}
        }
        self.attest(message)
    }

    pub(super) fn outgoing(&self, messages: &mut Vec<Message>) -> impl Iterator<Item = Message> {
        // A member that cannot write its own vote must not campaign.
        let is_futile =
            |message: &Message| message.msg_type() == MessageType::MsgRequestPreVote && self.is_disk_blocked();
        messages
            .drain(..)
            .filter(move |message| !self.is_outdated() && !self.withholds(message) && !is_futile(message))
            .map(|message| self.annotate(message))
    }

    /// Records that a store reaches this member.
    pub fn record_ping(&mut self, store_id: u64) {
        self.reach.record_ping(store_id);
    }

    /// Whether a leader has checked the group's state against the stores since this process started. The state is then no restored backup. The
    /// flag spreads with the leader's heartbeats and is never stored, because restoring a backup takes a restart.
    pub fn is_state_current(&self) -> bool {
        self.is_state_current
    }

    /// Records that this leader has checked the state against the stores ([`crate::state::Cluster::check_stores_reported`]).
    pub fn mark_state_current(&mut self) {
        self.is_state_current = true;
    }

    /// Transfers leadership to a member that more stores reach.
    fn follow_the_stores(&mut self) {
        let raft = &self.node.raft;
        if raft.transfer_target().is_some() {
            return;
        }
        let can_lead = |id| raft.tracker().voters().contains(id) && self.peers.get(id).can_append();
        if let Some(to) = self.reach.take_successor(can_lead) {
            warn!(self.logger, "more stores reach another scheduler than this leader; check the network";
                "other_member" => to, "stores_reaching_leader" => self.reach.stores());
            self.hand_over_to(to);
        }
    }

    /// Messages to a member were lost.
    pub fn report_unreachable(&mut self, member_id: u64) {
        self.node.report_unreachable(member_id);
    }

    pub(crate) fn snapshots(&mut self) -> &mut SnapshotBuilder {
        &mut self.node.mut_store().snapshots
    }

    /// How sending a snapshot to a member went.
    pub fn report_snapshot(&mut self, member_id: u64, arrived: bool) {
        self.node.report_snapshot(member_id, arrived);
    }

    /// Brings changes of the state into the log.
    ///
    /// # Errors
    /// The session is over. Nothing was appended then.
    pub fn propose(&mut self, session: u64, changes: WriteBatch) -> storage::Result<Position> {
        self.propose_encoded(session, change::encode(changes)?)
    }

    /// Like [`Member::propose`], for an owner that encodes the changes outside its mutex.
    pub(crate) fn propose_encoded(&mut self, session: u64, change: Bytes) -> storage::Result<Position> {
        if self.current_session() != Some(session) {
            return Err(not_leading());
        }
        let proposed = self.node.propose(Bytes::new(), change);
        let (index, term) = proposed.map_err(|error| match error {
            raft_core::Error::ProposalDropped => storage::Error::Engine { message: error.to_string() },
            _ => not_leading(),
        })?;
        Ok(Position { index, term })
    }

    /// Is what was proposed there in the state? `None`: not yet. `Some(false)`: it is not, or nobody knows whether it will be.
    pub fn outcome(&self, at: Position) -> Option<bool> {
        let raft = &self.node.raft;
        if raft.applied() >= at.index {
            return Some(raft.log_term(at.index) == Some(at.term));
        }
        if !raft.is_leader() || raft.term() != at.term || self.write_failure().is_some() { Some(false) } else { None }
    }

    /// Whether a quorum is known to have a proposal, which this member may not have applied yet.
    #[cfg(any(feature = "shell", test))]
    pub(crate) fn is_committed(&self, at: Position) -> bool {
        self.node.raft.committed() >= at.index && self.node.raft.log_term(at.index) == Some(at.term)
    }

    /// Gives the leadership to a member with a good disk and most of the log. Returns false if this one does not
    /// lead, or nobody else could.
    pub fn hand_over(&mut self) -> bool {
        let raft = &self.node.raft;
        let others = raft.tracker().iter().filter(|(id, _)| *id != raft.id() && raft.tracker().voters().contains(*id));
        let others = others.filter(|(id, _)| !self.corrupted_followers.contains(id));
        // Nobody counts as active at the moment at which the leader begins to count anew.
        let best = others.max_by_key(|(id, progress)| {
            let status = self.peers.get(*id);
            let is_healthy = self.peers.is_heard(*id) && status.disk_fault().is_none();
            let can_lead = status.can_append() && !status.process().is_stopping;
            (can_lead, progress.recent_active, is_healthy, progress.matched)
        });
        let Some((to, _)) = best.filter(|_| self.leads()) else { return false };
        self.hand_over_to(to)
    }

    pub(super) fn hand_over_to(&mut self, to: u64) -> bool {
        // From now on the others may elect at any moment, so there is no lease in this term any more.
        self.handed_over_in = self.node.raft.term();
        self.end_session();
        info!(self.logger, "transferring leadership"; "to" => to);
        self.node.transfer_leader(to).is_ok()
    }

    /// Does everything that follows from what this member was told, and waits for the disk.
    ///
    /// # Errors
    /// Those of the disk. The same write is tried again with the next call; until it succeeds, no other is.
    pub fn work(&mut self, now_ms: u64, mut send: impl FnMut(Message)) -> storage::Result<()> {
        loop {
            self.advance(now_ms, &mut send);
            let Some((batch, durability)) = self.begin_write() else { return Ok(()) };
            let result = batch.decode().and_then(|batch| self.node.store().engine().write(batch, durability));
            self.finish_write(result, &mut send)?;
        }
    }

    /// Like [`Member::work`], but only queues the writes for [`Member::begin_write`].
    pub(crate) fn advance(&mut self, now_ms: u64, send: &mut dyn FnMut(Message)) {
        self.send_status(send);
        while !self.is_outdated() {
            self.resign_if_corrupted();
            while self.node.has_ready() {
                let mut ready = self.node.ready();
                // These need not wait for the disk.
                self.outgoing(&mut ready.messages).for_each(&mut *send);
                self.extend_lease(&ready);
                self.queue_write(ready, send);
            }
            if !self.follow_leadership() {
                return;
            }
            self.ask_for_lease(now_ms);
        }
    }

    /// What is to be written for a Ready: the log, and what it changes in the state.
    pub(super) fn plan(&mut self, ready: &Ready, update: &mut Update) {
        if let Some(Err(error)) = ready.snapshot.as_ref().map(|snapshot| update.restore(snapshot)) {
            panic!("S-SNAPSHOT: cannot decode the leader's snapshot: {error}");
        }
        update.append(&ready.entries);
        if let Some(hard_state) = ready.hard_state {
            update.set_hard_state(hard_state);
        }
        for entry in &ready.committed_entries {
            self.apply(entry, update);
        }
        if let Some(last) = ready.committed_entries.last() {
            update.set_applied(last.index);
        }
    }

    fn apply(&mut self, entry: &Entry, update: &mut Update) {
        if is_conf_change(entry) {
            // What is not possible any more changes nothing, on every member alike.
            let Ok(change) = decode_conf_change(entry) else { return };
            if let Ok(members) = self.node.apply_conf_change(change.clone()) {
                joining::keep_record(&change, update.state());
                update.set_members(members);
                // Another quorum may elect now.
                self.end_lease();
            }
        } else if let Err(error) = change::add_to(update.state(), entry.data.clone()) {
            let message = format!("scheduler log: cannot decode entry {}: {error}", entry.index);
            self.node.store().mark_corrupted(&storage::Error::Corrupted { message });
        }
    }

    pub(crate) fn is_alone(&self) -> bool {
        let raft = &self.node.raft;
        raft.tracker().voters().is_singleton(raft.id())
    }

    pub(super) fn leads(&self) -> bool {
        self.node.raft.is_leader() && !self.is_outdated()
    }

    /// The leader, or 0. Raft alone would keep naming a silent one to a learner, which never campaigns.
    fn leader_id(&self) -> u64 {
        if self.is_outdated() {
            return self.peers.leader_id();
        }
        let (raft, leader_id) = (&self.node.raft, self.node.raft.leader_id());
        if raft.is_promotable() || raft.hears_leader() || self.peers.is_heard(leader_id) { leader_id } else { 0 }
    }

    /// What others may know now.
    pub fn view(&self) -> View {
        View {
            leads: self.leads(),
            session: self.leased_session(),
            leader_id: self.leader_id(),
            members: self.members.clone(),
            learners: self.node.raft.tracker().configuration().learners.clone(),
            term: self.node.raft.term(),
            applied: self.node.raft.applied(),
            failure: self.write_failure().or_else(|| self.corruption().filter(|_| self.is_alone()).cloned()),
        }
    }
}

pub(super) fn load_members<E: Engine>(engine: &E) -> storage::Result<Arc<BTreeMap<u64, pdpb::Member>>> {
    let members: Vec<pdpb::Member> = Records::new(engine.clone()).load_all(MEMBERS).map_err(|error| match error {
        crate::state::Error::Storage(error) => error,
        error => storage::Error::Corrupted { message: error.to_string() },
    })?;
    Ok(Arc::new(members.into_iter().map(|member| (member.member_id, member)).collect()))
}
