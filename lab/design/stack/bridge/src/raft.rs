//! The state of a node, as far as its writes and messages show it. A `Node` has no method that tells its role.
//!
//! The methods mean what they mean on [`raft_core::Raft`].

#![allow(missing_docs)]

use std::collections::{BTreeMap, VecDeque};

use bytes::Bytes;
use eraftpb::{Entry, HardState, Message, Snapshot, SnapshotMetadata};
use raft_core::progress::Tracker;
use raft_core::{Config, Error, MemStorage, MemberStatus, Result, Role, SoftState, Status, Storage};
use raft_interface::{ELECTION_TICKS, Node};

use crate::driver::Hold;
use crate::host::Recorder;
use crate::readies::Readies;

/// One node of a Raft group.
pub struct Raft<S: Storage> {
    pub(crate) store: S,
    pub(crate) config: Config,
    /// `None` only before the first start.
    pub(crate) node: Option<Box<dyn Node>>,
    pub(crate) host: Recorder,
    pub(crate) hold: Option<Hold>,
    /// The node's log with all its writes, in the store's form.
    pub(crate) log: MemStorage,
    pub(crate) hard_state: HardState,
    /// The last index that the node has applied, and that is certain to be committed.
    pub(crate) released: u64,
    /// Released entries that no Ready has had.
    pub(crate) to_apply: VecDeque<Entry>,
    /// The last index that the store has applied.
    pub(crate) applied: u64,
    pub(crate) readies: Readies,
    /// The store's configuration, and what each member has acknowledged.
    pub(crate) tracker: Tracker,
    /// The latest term whose leader is known, and that leader.
    pub(crate) leader: (u64, u64),
    /// The latest term in which this node has campaigned since its start.
    pub(crate) campaign_term: Option<u64>,
    pub(crate) ticks: u64,
    /// The tick of each node's latest message. For this node, that of its latest message as the leader.
    pub(crate) heard: BTreeMap<u64, u64>,
    /// The target of the latest transfer in this term, and the tick of its start.
    pub(crate) transfer: Option<(u64, u64)>,
    /// The store's context and the first tick of each pending read, by the context that the node has.
    pub(crate) reads: BTreeMap<Bytes, (Bytes, u64)>,
    pub(crate) reads_started: u64,
}

impl<S: Storage> Raft<S> {
    /// Starts a node whose log begins after the applied index, because a node applies everything after its snapshot.
    pub(crate) fn open(config: &Config, store: S) -> Result<Self> {
        config.validate()?;
        let state = store.initial_state()?;
        let (applied, last) = (config.applied.max(store.first_index()? - 1), store.last_index()?);
        let commit = state.hard_state.commit.max(applied);
        if commit > last {
            return Err(Error::StateInvalid(format!("commit or applied index {commit} is above last index {last}")));
        }
        let mut log = MemStorage::new();
        let term = if applied == 0 { 0 } else { store.term(applied)? };
        let metadata = Some(SnapshotMetadata { index: applied, term, conf_state: None });
        log.apply_snapshot(Snapshot { metadata, ..Snapshot::default() })?;
        if last > applied {
            log.append(&store.entries(applied + 1, last + 1, u64::MAX)?);
        }
        let mut raft = Self {
            store,
            config: config.clone(),
            node: None,
            host: Recorder::new(config.seed, config.id),
            hold: None,
            log,
            hard_state: HardState { commit, term: state.hard_state.term.max(term), ..state.hard_state },
            released: applied,
            to_apply: VecDeque::new(),
            applied,
            readies: Readies::new(state.hard_state, last),
            tracker: Tracker::new(config, &state.conf_state, last + 1),
            leader: (0, 0),
            campaign_term: None,
            ticks: 0,
            heard: BTreeMap::new(),
            transfer: None,
            reads: BTreeMap::new(),
            reads_started: 0,
        };
        raft.start_node()?;
        Ok(raft)
    }

    pub fn id(&self) -> u64 {
        self.config.id
    }

    pub fn config(&self) -> &Config {
        &self.config
    }

    pub fn term(&self) -> u64 {
        self.hard_state.term
    }

    pub fn vote(&self) -> u64 {
        self.hard_state.vote
    }

    pub fn leader_id(&self) -> u64 {
        let (term, leader) = self.leader;
        // A leader that steps down without a new term only stops sending heartbeats.
        let is_silent = !self.is_active(leader) && self.tracker.iter().count() > 1;
        let has_stepped_down = leader == self.id() && (is_silent || self.tracker.get(leader).is_none());
        if term == self.term() && !has_stepped_down { leader } else { 0 }
    }

    pub fn role(&self) -> Role {
        if self.is_leader() {
            Role::Leader
        } else if self.campaign_term == Some(self.term()) && self.leader.0 < self.term() {
            Role::Candidate
        } else {
            Role::Follower
        }
    }

    pub fn is_leader(&self) -> bool {
        self.leader_id() == self.id()
    }

    pub fn hears_leader(&self) -> bool {
        self.is_leader() || self.is_active(self.leader_id())
    }

    pub fn committed(&self) -> u64 {
        self.hard_state.commit
    }

    pub fn applied(&self) -> u64 {
        self.applied
    }

    pub fn applying(&self) -> u64 {
        self.released - self.to_apply.len() as u64
    }

    pub fn persisted(&self) -> u64 {
        self.readies.persisted
    }

    pub fn first_index(&self) -> u64 {
        self.pending_snapshot().map_or_else(|| self.store.first_index().unwrap_or(1), |(index, _)| index + 1)
    }

    pub fn last_index(&self) -> u64 {
        self.log.last_index().expect("a log in memory cannot fail")
    }

    pub fn pending_snapshot(&self) -> Option<(u64, u64)> {
        self.readies.pending_snapshot
    }

    pub fn log_term(&self, index: u64) -> Option<u64> {
        let log: &dyn Storage = if index < self.compacted() { &self.store } else { &self.log };
        log.term(index).ok().filter(|_| index >= self.first_index() - 1)
    }

    pub fn log_entries(&self, low: u64, high: u64, max_size: u64) -> Result<Vec<Entry>> {
        if low < self.first_index() {
            return Err(Error::Compacted { index: low, first: self.first_index() });
        }
        let middle = (self.compacted() + 1).max(low).min(high);
        let mut entries = if low < middle { self.store.entries(low, middle, u64::MAX)? } else { Vec::new() };
        if middle < high {
            entries.extend(self.log.entries(middle, high, u64::MAX)?);
        }
        entries.truncate(raft_core::limit_size(entries.iter(), max_size));
        Ok(entries)
    }

    pub fn committed_in_term(&self) -> bool {
        self.log_term(self.committed()) == Some(self.term())
    }

    pub fn pending_reads(&self) -> usize {
        self.reads.len()
    }

    pub fn store(&self) -> &S {
        &self.store
    }

    pub fn store_mut(&mut self) -> &mut S {
        &mut self.store
    }

    pub fn tracker(&self) -> &Tracker {
        &self.tracker
    }

    pub fn soft_state(&self) -> SoftState {
        SoftState { leader_id: self.leader_id(), role: self.role() }
    }

    pub fn hard_state(&self) -> HardState {
        self.hard_state
    }

    pub fn is_promotable(&self) -> bool {
        self.tracker.voters().contains(self.id()) && self.pending_snapshot().is_none()
    }

    pub fn transfer_target(&self) -> Option<u64> {
        self.transfer.filter(|(_, start)| self.ticks - start < ELECTION_TICKS).map(|(target, _)| target)
    }

    pub fn transfer_elapsed(&self) -> usize {
        self.transfer_target().and(self.transfer).map_or(0, |(_, start)| (self.ticks - start) as usize)
    }

    pub fn tick(&mut self) -> bool {
        self.tick_node();
        true
    }

    pub fn step(&mut self, message: Message) -> Result<()> {
        self.receive(message);
        Ok(())
    }

    pub fn status(&self) -> Status {
        let members = self.tracker.iter().filter(|_| self.is_leader()).map(|(id, progress)| {
            let (matched, next, state) = (progress.matched, progress.next, progress.state_name());
            (id, MemberStatus { matched, next, state, paused: false, inflight: 0, recent_active: self.is_active(id) })
        });
        Status {
            id: self.id(),
            role: self.role(),
            term: self.term(),
            vote: self.vote(),
            leader_id: self.leader_id(),
            first_index: self.first_index(),
            applied: self.applied,
            committed: self.committed(),
            persisted: self.persisted(),
            last_index: self.last_index(),
            configuration: self.tracker.configuration().clone(),
            pending_conf_index: self.pending_conf_index().filter(|_| self.is_leader()),
            transfer_target: self.transfer_target(),
            requested_snapshot: None,
            members: members.collect(),
        }
    }

    /// The last conf change in the log, unless the store has applied it.
    pub(crate) fn pending_conf_index(&self) -> Option<u64> {
        let mut unapplied = self.log.all_entries().iter().rev().take_while(|entry| entry.index > self.applied);
        unapplied.find(|entry| raft_core::is_conf_change(entry)).map(|entry| entry.index)
    }

    /// The index of the node's snapshot.
    pub(crate) fn compacted(&self) -> u64 {
        self.last_index() - self.log.all_entries().len() as u64
    }

    pub(crate) fn is_active(&self, id: u64) -> bool {
        self.heard.get(&id).is_some_and(|tick| self.ticks - tick < ELECTION_TICKS)
    }
}
