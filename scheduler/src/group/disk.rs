//! Watches a member's disk with the stores' [`Detector`], moves leadership off a faulty one, and times commits out.
//!
//! A leader's heartbeats do not wait for its disk, so Raft alone would never replace it.
//!
//! Owner: the [`Member`]. Invariants: a leader yields only if the members with better disks are a quorum, so a fault
//! that most disks share moves nothing. All times are ticks, so a pause or a suspend is not taken for a slow disk.

use raft_core::quorum::VoteResult;
use slog::{error, info, warn};
use storage::Engine;
use storage::disk_latency::Detector;

use super::engine::unavailable;
use super::status::DiskFault;
use super::{ELECTION_TICKS, Member};

/// Ticks from a sync to the next probe while some disk is suspect, and otherwise. Primes do not miss periodic stalls.
const PROBE_TICKS: u32 = 7;
const IDLE_PROBE_TICKS: u32 = 97;
/// How long a write may take on fast disks.
const TIMEOUT_TICKS: u32 = 100;
/// An entry is appended, then applied. Each write may wait for the sync in flight, and be batched with another.
const SYNCS_PER_COMMIT: u32 = 4;
/// Longer syncs do not extend a timeout further.
const MAX_SYNC_TICKS: u32 = 200;
/// An overdue write must take this many times as long as the syncs of a successor.
const OVERDUE_FACTOR: u32 = 3;
/// How long a leader waits to learn whether the other disks share its fault. It is less than half a timestamp window.
const GRACE_TICKS: u32 = 2 * ELECTION_TICKS as u32;

#[derive(Default)]
pub(super) struct Disk {
    pub(super) detector: Detector,
    /// The fault that was logged last.
    fault: Option<DiskFault>,
    ticks_since_sync: u32,
    full_ticks: u32,
    /// For how long this leader has had entries to apply, and applied none.
    stalled_ticks: u32,
    has_timed_out: bool,
}

impl Disk {
    pub(super) fn record_sync(&mut self) {
        self.ticks_since_sync = 0;
    }

    pub(super) fn record_progress(&mut self) {
        (self.stalled_ticks, self.has_timed_out) = (0, false);
    }
}

fn timeout(sync_ticks: u32) -> u32 {
    TIMEOUT_TICKS + SYNCS_PER_COMMIT * sync_ticks.min(MAX_SYNC_TICKS)
}

impl<E: Engine> Member<E> {
    /// Whether the disk is full, or its current write has timed out.
    pub(super) fn is_disk_blocked(&self) -> bool {
        self.writes.failure.is_some() || self.writes.wait >= Some(timeout(self.writes.last_sync))
    }

    /// The recent duration of a sync that a commit waits for: this member's, or that of a quorum.
    pub(crate) fn sync_ticks(&self) -> u32 {
        self.writes.last_sync.max(u32::try_from(self.node.quorum_latency()).unwrap_or(u32::MAX))
    }

    /// Why requests should not wait for this member's log.
    pub(crate) fn write_failure(&self) -> Option<storage::Error> {
        let timed_out = "the schedulers cannot commit in time, probably because of a disk; run `tinykv-ctl health`";
        let timeout = || self.disk.has_timed_out.then(|| unavailable(timed_out));
        self.outdated_error().or_else(|| self.writes.failure.clone()).or_else(timeout)
    }

    pub(super) fn tick_disk(&mut self) {
        self.writes.wait = self.writes.wait.map(|wait| wait.saturating_add(1));
        self.disk.detector.tick(self.writes.wait.unwrap_or(0), 0);
        self.disk.full_ticks = if self.writes.failure.is_some() { self.disk.full_ticks.saturating_add(1) } else { 0 };
        self.tick_probe();
        self.tick_commit_timeout();
        self.log_disk_fault();
    }

    fn tick_probe(&mut self) {
        self.disk.ticks_since_sync = self.disk.ticks_since_sync.saturating_add(1);
        let is_suspect = self.disk.detector.is_probing() || self.peers.iter().any(|peer| peer.is_full);
        let is_due = self.disk.ticks_since_sync >= if is_suspect { PROBE_TICKS } else { IDLE_PROBE_TICKS };
        // During an election, a probe would delay a vote.
        let raft = &self.node.raft;
        if is_due && (raft.is_leader() || raft.hears_leader()) && raft.committed_in_term() {
            self.queue_probe();
        }
    }

    fn tick_commit_timeout(&mut self) {
        let raft = &self.node.raft;
        if !raft.is_leader() || raft.applied() == raft.last_index() {
            return self.disk.record_progress();
        }
        self.disk.stalled_ticks = self.disk.stalled_ticks.saturating_add(1);
        if self.disk.stalled_ticks > timeout(self.sync_ticks()) {
            self.disk.has_timed_out = true;
            self.end_session();
        }
    }

    fn log_disk_fault(&mut self) {
        let fault = self.status().disk_fault();
        if std::mem::replace(&mut self.disk.fault, fault) == fault {
            return;
        }
        match fault {
            Some(DiskFault::Slow) => warn!(self.logger, "disk is slow; check the device"),
            Some(DiskFault::Hung) => error!(self.logger, "disk is hung; check the device"),
            Some(DiskFault::Full) => error!(self.logger, "disk is full; free some space"),
            None => info!(self.logger, "disk has recovered"),
        }
    }

    /// Transfers the leadership if the group would do better without this member's disk.
    pub(super) fn avoid_faulty_disk(&mut self) {
        let raft = &self.node.raft;
        let voters = raft.tracker().voters();
        let is_better = |id| id != raft.id() && self.has_better_disk(id);
        if raft.transfer_target().is_some() || voters.vote_result(|id| Some(is_better(id))) != VoteResult::Won {
            return;
        }
        // A slow leader serves more than one that the stores cannot reach.
        let serves =
            |id| !self.corrupted_followers.contains(&id) && (self.is_disk_blocked() || self.reach.is_as_reachable(id));
        let targets = raft.tracker().iter().filter(|(id, _)| voters.contains(*id) && is_better(*id) && serves(*id));
        if let Some((to, _)) = targets.max_by_key(|(id, progress)| (self.reach.is_as_reachable(*id), progress.matched))
        {
            warn!(self.logger, "resigning because this scheduler's disk is slow, hung or full"; "successor" => to);
            self.hand_over_to(to);
        }
    }

    fn has_better_disk(&self, member_id: u64) -> bool {
        let (raft, other, wait) = (&self.node.raft, self.peers.get(member_id), self.writes.wait.unwrap_or(0));
        // The detector needs seconds, and all transactions stop when the timestamp window is used up. Entries that
        // the other member has acknowledged show at once that its disk works.
        let is_outrun = wait >= GRACE_TICKS
            && raft.tracker().get(member_id).is_some_and(|progress| progress.matched > raft.applied())
            && self.reach.has_report(member_id);
        let is_faster = other.wait.max(other.last_sync).saturating_mul(OVERDUE_FACTOR) < wait;
        other.can_append()
            && (self.disk.detector.successors().contains(&member_id)
                || self.disk.full_ticks >= GRACE_TICKS
                || (is_faster && (is_outrun || self.is_disk_blocked())))
    }
}
