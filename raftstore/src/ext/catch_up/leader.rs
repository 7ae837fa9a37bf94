//! A leader's side of the budgets: it charges what it has in flight, and requests and sends batches.
//!
//! Owner: the peer. Invariants: charges are derived from Raft's progress in every round, so none outlives a loss, a
//! term or a follower; a leader with a charge or a request does not hibernate.

use std::{
    collections::VecDeque,
    sync::{Arc, Mutex},
};

use proto::{
    eraftpb::Entry,
    metapb::{self, Region},
};
use raft_core::{
    entry_size,
    progress::{Progress, ProgressState},
    quorum::VoteResult,
};
use slog::error;
use storage::Engine;

use super::{
    budget::{Budget, Charge, Priority, Request, Resource, lock},
    window::{Flight, MIN_PATIENCE},
};
use crate::{error::Result, peer::Peer};

/// A follower that needs old entries or a snapshot for this many ticks in a row shows that its store lags.
pub(super) const LONG_WAIT: u64 = 4;

/// A leader's followers.
#[derive(Default)]
pub(crate) struct Followers {
    /// The term and region for which `list` was made.
    of: Option<(u64, Arc<Region>)>,
    pub(super) list: Vec<Follower>,
    /// The log's size in the last round.
    log_bytes: u64,
}

impl Followers {
    pub(crate) fn is_idle(&self) -> bool {
        self.list.iter().all(|it| it.request.is_none() && it.entries.is_empty() && it.snapshot.is_empty())
    }
}

/// Old entries in flight.
struct Batch {
    last_index: u64,
    flight: Flight,
}

/// What a leader tracks of one follower. Times are the peer's ticks.
pub(super) struct Follower {
    pub(super) id: u64,
    pub(super) budget: Arc<Budget>,
    entries: Charge,
    old_entries: Charge,
    pub(super) snapshot: Charge,
    /// When a snapshot for it was last seen in generation.
    pub(super) generated_at: u64,
    batches: VecDeque<Batch>,
    request: Option<Arc<Request>>,
    /// When it last requested no old entries.
    satisfied_at: u64,
    /// No request is made before this.
    paused_until: u64,
    matched: u64,
    /// When it last acknowledged entries, or had none in flight.
    advanced_at: u64,
    /// Since it was last current: its batches' totals, and whether the log was compacted to send a snapshot.
    sent_bytes: u64,
    sent_entries: u64,
    has_skipped_log: bool,
}

impl Follower {
    fn new(member: &metapb::Peer, budget: Arc<Budget>, now: u64) -> Self {
        Self {
            id: member.id,
            entries: budget.charge(Resource::Entries),
            old_entries: budget.charge(Resource::OldEntries),
            snapshot: budget.charge(Resource::Snapshots),
            budget,
            generated_at: 0,
            batches: VecDeque::new(),
            request: None,
            satisfied_at: now,
            paused_until: 0,
            matched: 0,
            advanced_at: now,
            sent_bytes: 0,
            sent_entries: 0,
            has_skipped_log: false,
        }
    }

    /// Records acknowledgements and losses.
    fn observe(&mut self, progress: &Progress, now: u64) {
        let has_advanced = std::mem::replace(&mut self.matched, progress.matched) < progress.matched;
        if has_advanced && now - self.advanced_at > LONG_WAIT {
            self.budget.state().window.on_slow_response(now - self.advanced_at);
        }
        if has_advanced || progress.inflights.is_empty() {
            self.advanced_at = now;
        }
        for batch in self.batches.drain(..self.batches.partition_point(|batch| batch.last_index <= progress.matched)) {
            let in_flight = self.budget.used(Resource::OldEntries);
            self.budget.state().window.on_acknowledged(batch.flight, now, in_flight);
        }
        if progress.inflights.is_empty() {
            self.batches = VecDeque::new();
        }
    }

    /// A replica that ignores its leader must not keep the budget from the other regions.
    fn is_stalled(&self, now: u64) -> bool {
        let waited = now - self.advanced_at;
        waited > MIN_PATIENCE && waited > self.budget.state().window.patience()
    }

    /// Whether it is being sent old entries.
    pub(super) fn is_served(&self, progress: &Progress, committed: u64, now: u64) -> bool {
        let lags = progress.next <= committed || !self.batches.is_empty();
        lags && progress.state == ProgressState::Replicate && !self.is_stalled(now)
    }

    fn charge(&mut self, progress: Option<&Progress>, now: u64) {
        let progress = progress.filter(|_| !self.is_stalled(now));
        self.entries.set(progress.map_or(0, |progress| progress.inflights.bytes()));
        self.old_entries.set(progress.map_or(0, |_| self.batches.iter().map(|batch| batch.flight.bytes).sum()));
    }
}

impl<E: Engine> Peer<E> {
    /// Sends the batches that were granted, and requests the next ones. Called before the round's `Ready`s.
    pub(in crate::ext) fn pace_followers(&mut self) {
        if !self.node.raft.is_leader() || self.context.meta.ext.catch_up.reader.get().is_none() {
            self.ext.followers = Followers::default();
            return;
        }
        self.update_paced_followers();
        let (mut followers, now) = (std::mem::take(&mut self.ext.followers.list), self.ticks.now());
        let log_bytes = self.node.store().log_bytes();
        let appended = log_bytes.saturating_sub(std::mem::replace(&mut self.ext.followers.log_bytes, log_bytes));
        for follower in &mut followers {
            let Some(progress) = self.node.raft.tracker().get(follower.id) else { continue };
            if appended > 0 && follower.request.as_ref().is_some_and(|request| request.priority != Priority::Current) {
                follower.budget.state().window.appended += appended;
            }
            follower.observe(progress, now);
            if self.has_no_backlog(progress) {
                (follower.sent_bytes, follower.sent_entries, follower.has_skipped_log) = (0, 0, false);
            }
        }
        let held = followers.iter().filter(|it| it.budget.is_exhausted() || it.is_stalled(now));
        self.node.defer_entries(held.map(|it| it.id).collect());
        for follower in &mut followers {
            self.send_granted_backlog(follower);
            self.request_backlog_batch(follower);
        }
        self.ext.followers.list = followers;
    }

    /// Charges the entries in flight. Called after the round's `Ready`s.
    pub(in crate::ext) fn charge_followers(&mut self) {
        for follower in &mut self.ext.followers.list {
            follower.charge(self.node.raft.tracker().get(follower.id), self.ticks.now());
        }
    }

    fn update_paced_followers(&mut self) {
        let (Followers { of, list, .. }, term) = (&mut self.ext.followers, self.node.raft.term());
        if of.as_ref().is_some_and(|of| of.0 == term && Arc::ptr_eq(&of.1, &self.region)) {
            return;
        }
        let is_same_term = of.replace((term, self.region.clone())).is_some_and(|before| before.0 == term);
        list.retain(|follower| is_same_term && self.region.peers.iter().any(|member| member.id == follower.id));
        for member in self.region.peers.iter().filter(|member| member.id != self.peer.id) {
            if list.iter().all(|follower| follower.id != member.id) {
                let budget = self.context.meta.ext.catch_up.of(member.store_id, &self.context.config);
                list.extend(budget.map(|budget| Follower::new(member, budget, self.ticks.now())));
            }
        }
        list.shrink_to_fit();
    }

    fn has_no_backlog(&self, progress: &Progress) -> bool {
        progress.state == ProgressState::Replicate && progress.next > self.node.raft.committed()
    }

    fn send_granted_backlog(&mut self, follower: &mut Follower) {
        let Some(request) = &follower.request else { return };
        let Some((grant, read)) = lock(&request.result).take() else { return };
        // An outdated read may have failed, because the log was compacted meanwhile.
        let is_due = self.node.deferred_index(follower.id) == Some(request.on_disk.start);
        follower.request = None;
        if is_due && let Err(error) = self.send_backlog_batch(follower, read, grant.bytes()) {
            error!(self.logger, "cannot read the log"; "to" => follower.id, "error" => error);
            follower.paused_until = self.ticks.now() + MIN_PATIENCE;
        }
        // Before the grant is returned, so that its room is not granted twice.
        follower.charge(self.node.raft.tracker().get(follower.id), self.ticks.now());
    }

    /// Sends the entries that were read, and fills the batch from memory: a busy log has grown since the request.
    fn send_backlog_batch(
        &mut self,
        follower: &mut Follower,
        read: Result<Vec<Entry>>,
        max_bytes: u64,
    ) -> Result<(), String> {
        let sent = self.send_backlog_entries(follower, read.map_err(|error| error.to_string())?);
        let next = self.node.deferred_index(follower.id);
        if let Some(next) = next.filter(|&next| sent < max_bytes && next >= self.first_in_memory()) {
            let entries = self.node.raft.log_entries(next, self.node.raft.last_index() + 1, max_bytes - sent);
            self.send_backlog_entries(follower, entries.map_err(|error| error.to_string())?);
        }
        Ok(())
    }

    /// Returns the bytes of the entries.
    fn send_backlog_entries(&mut self, follower: &mut Follower, entries: Vec<Entry>) -> u64 {
        let Some(last) = entries.last().cloned() else { return 0 };
        let (bytes, first_index) = (entries.iter().map(entry_size).sum(), entries[0].index);
        // Once its last batch is sent, the follower counts as current.
        let blocks_commits = self.quorum_needs(follower);
        if !self.node.send_entries(follower.id, entries) {
            follower.paused_until = self.ticks.now() + MIN_PATIENCE;
        } else if first_index <= self.node.raft.committed() {
            self.node.store().catch_up_terms.remember(&last);
            let mut flight = follower.budget.state().window.on_sent(bytes, self.ticks.now());
            flight.blocks_commits = blocks_commits;
            follower.batches.push_back(Batch { last_index: last.index, flight });
            follower.sent_bytes += bytes;
            follower.sent_entries += last.index + 1 - first_index;
        }
        bytes
    }

    /// The first entry that the log reader need not read, or may not.
    fn first_in_memory(&self) -> u64 {
        let immutable_end = self.node.raft.committed().min(self.node.raft.persisted()) + 1;
        self.node.store().cache.first_index().map_or(immutable_end, |cached| cached.min(immutable_end))
    }

    fn request_backlog_batch(&mut self, follower: &mut Follower) {
        let now = self.ticks.now();
        let next = self.node.deferred_index(follower.id);
        let Some(next) = next.filter(|_| now >= follower.paused_until && !follower.is_stalled(now)) else {
            (follower.request, follower.satisfied_at) = (None, now);
            return;
        };
        // The size of a log is unknown after a restart. The batches so far predict at most as much again.
        let predicted = follower.sent_bytes / follower.sent_entries.max(1) * (self.node.raft.last_index() + 1 - next);
        let backlog = self.log_bytes_from(next).max(predicted.min(follower.sent_bytes));
        let priority = match backlog > self.context.config.max_message_bytes {
            _ if next > self.node.raft.committed() => Priority::Current,
            _ if self.quorum_needs(follower) || self.node.raft.transfer_target() == Some(follower.id) => {
                Priority::Quorum
            }
            false => Priority::Small,
            true => Priority::Bulk,
        };
        follower.request.take_if(|request| (request.on_disk.start, request.priority) != (next, priority));
        if priority == Priority::Current {
            follower.satisfied_at = now;
        } else if now >= follower.satisfied_at + LONG_WAIT {
            self.mark_lagging(follower);
        }
        if follower.request.is_some() {
            return;
        }
        if priority == Priority::Bulk && !follower.has_skipped_log && self.skip_log_if_cheaper(next, backlog) {
            (follower.has_skipped_log, follower.paused_until) = (true, now + MIN_PATIENCE);
            return;
        }
        let on_disk = next..self.first_in_memory().max(next);
        let request = Arc::new(Request { region_id: self.region.id, priority, on_disk, result: Mutex::default() });
        follower.budget.enqueue(&request);
        follower.request = Some(request);
    }

    /// Learners do not count, or rebalancing would keep leaders from every store.
    pub(super) fn mark_lagging(&self, follower: &Follower) {
        if self.node.raft.tracker().voters().contains(follower.id) {
            follower.budget.mark_lagging();
        }
    }

    pub(super) fn log_bytes_from(&self, index: u64) -> u64 {
        let (first, end) = (self.node.raft.first_index(), self.node.raft.last_index() + 1);
        self.node.store().log_bytes() / (end - first) * (end - index)
    }

    pub(super) fn is_on_live_store(&self, peer_id: u64) -> bool {
        self.region.peers.iter().any(|member| member.id == peer_id && self.context.living.contains(member.store_id))
    }

    pub(super) fn quorum_needs(&self, follower: &Follower) -> bool {
        let tracker = self.node.raft.tracker();
        let helps = |id| {
            id == self.peer.id || self.is_on_live_store(id) && tracker.get(id).is_some_and(|it| self.has_no_backlog(it))
        };
        tracker.voters().contains(follower.id) && tracker.voters().vote_result(|id| Some(helps(id))) != VoteResult::Won
    }
}
