//! Log compaction: when a leader proposes it, and what every peer does after it is applied.
//!
//! Owner: the peer. The leader normally compacts only entries that all peers have. If the log is too long it compacts
//! further, and a peer that needs the discarded entries gets a snapshot. All replicas truncate at the same index, but
//! each store deletes the entries at its own pace ([`crate::worker`]).

use std::collections::BTreeMap;

use proto::raft_cmdpb::{AdminCmdType, AdminRequest, CompactLogRequest};
use raft_core::progress::ProgressState;
use storage::Engine;

use crate::{
    config::Config,
    event::{ChangeCause, EventKind, RegionChange, RegionEvent},
    ext,
    message::{LogGcTask, Task, Waiting},
    peer::{Effects, Peer},
};

/// A log of at most this many entries is not compacted. Each compaction adds an entry, so it would never end.
pub(crate) const ENTRIES_KEPT: u64 = 3;
/// A compaction of fewer than `log_gc_threshold` entries may be postponed, but only by this many checks in a row.
const TICKS_HELD_BACK: u32 = 6;

/// The state of a leader's log.
#[derive(Clone, Copy, Debug)]
pub(crate) struct LogBounds {
    /// Index of the first entry.
    pub(crate) first: u64,
    /// Index of the last entry.
    pub(crate) last: u64,
    /// All entries up to here are applied.
    pub(crate) applied: u64,
    /// The lowest match index of all peers.
    pub(crate) replicated: u64,
    /// Entries after this index are needed by peers that are receiving or restoring a snapshot.
    pub(crate) needed_after: u64,
    /// About how many bytes the log has.
    pub(crate) bytes: u64,
}

/// What a peer remembers about the compaction of its log.
#[derive(Debug, Default)]
pub(crate) struct LogGc {
    /// The term and index of the last `CompactLog` entry that a tick proposed.
    last_tick_proposal: (u64, u64),
    /// Entries before this index are deleted on disk. It is 0 after a restart, which only repeats deletions.
    deleted_to: u64,
    deleting: bool,
    /// Delivered snapshots by peer id: the snapshot's index, and the tick until which the restore may take.
    delivered: BTreeMap<u64, (u64, u64)>,
    // lab:begin FIELDS log_gc::compact_to  hint="your own fields; they start as Default::default()"
    held_back: u32,
    // lab:end
}

impl LogGc {
    /// The index of the last entry to compact now, if any.
    pub(crate) fn compact_to(&mut self, bounds: LogBounds, config: &Config) -> Option<u64> {
        // lab:begin 2C log_gc::compact_to  hint="the last entry to discard, or None: never above applied or needed_after, and above replicated only if the log is too long; an idle log stops being compacted"
        let length = bounds.last + 1 - bounds.first;
        let too_long = bounds.applied.saturating_sub(bounds.first) >= config.log_gc_count_limit
            || bounds.bytes >= config.log_gc_size_limit;
        let at_least = if too_long { bounds.first + (bounds.last - bounds.first) / 2 } else { 0 };
        let free = bounds.replicated.max(at_least).min(bounds.needed_after).min(bounds.applied);
        let to = free.saturating_sub(1);
        if length <= ENTRIES_KEPT || to < bounds.first {
            return None;
        }
        let count = to + 1 - bounds.first;
        if count < config.log_gc_threshold && !too_long && self.held_back < TICKS_HELD_BACK {
            self.held_back += 1;
            return None;
        }
        self.held_back = 0;
        Some(to)
        // lab:end
    }

    /// The next deletion task, if there is something to delete and none is running.
    fn next_deletion<S>(&mut self, region_id: u64, truncated: u64) -> Option<Task<S>> {
        let entries = self.deleted_to..truncated + 1;
        if self.deleting || entries.is_empty() {
            return None;
        }
        self.deleting = true;
        Some(Task::LogGc(LogGcTask { region_id, entries }))
    }

    /// Are entries being deleted on disk?
    pub(crate) fn is_deleting(&self) -> bool {
        self.deleting
    }

    /// Handles an event; see [`Peer::on_event`]. Returns a task for the entries that can now be deleted.
    pub(crate) fn on_event<S>(&mut self, event: &RegionEvent) -> Option<Task<S>> {
        match &event.kind {
            // Raft no longer reads these entries.
            EventKind::LogCompacted(truncated) => self.next_deletion(event.region_id, truncated.index),
            EventKind::Changed(RegionChange { cause: ChangeCause::Snapshot(id), .. }) => {
                self.restored(id.index);
                None
            }
            _ => None,
        }
    }

    /// A snapshot has replaced the log: nothing up to `index` is on disk.
    fn restored(&mut self, index: u64) {
        self.deleted_to = self.deleted_to.max(index + 1);
    }
}

impl<E: Engine> Peer<E> {
    /// Records the result of sending a snapshot. While the receiver restores it, the log must keep the entries after
    /// it. Otherwise the receiver of a busy region would need one snapshot after another.
    pub(crate) fn on_snapshot_status(&mut self, to_peer: u64, ok: bool) {
        let progress = self.node.raft.tracker().get(to_peer);
        if let Some(progress) = progress.filter(|progress| ok && progress.state == ProgressState::Snapshot) {
            let until = self.ticks.now() + self.context.config.snapshot_wait_ticks;
            self.log_gc.delivered.insert(to_peer, (progress.pending_snapshot, until));
        }
        self.node.report_snapshot(to_peer, ok);
    }

    /// The lowest index of a snapshot that is being sent or restored. Peers on dead stores do not count.
    pub(crate) fn needed_after_snapshots(&mut self) -> u64 {
        let (now, tracker) = (self.ticks.now(), self.node.raft.tracker());
        let (members, living) = (&self.region.peers, &self.context.living);
        let lives = |id: u64| members.iter().any(|member| member.id == id && living.contains(member.store_id));
        self.log_gc.delivered.retain(|peer, (index, until)| {
            now < *until && lives(*peer) && tracker.get(*peer).is_some_and(|progress| progress.matched < *index)
        });
        let in_flight = tracker.iter().map(|(_, progress)| progress);
        let in_flight = in_flight.filter(|progress| progress.state == ProgressState::Snapshot);
        let delivered = self.log_gc.delivered.values().map(|(index, _)| *index);
        in_flight.map(|progress| progress.pending_snapshot).chain(delivered).min().unwrap_or(u64::MAX)
    }

    pub(crate) fn on_log_gc_tick(&mut self) {
        let Some(bounds) = self.compactable_log() else { return };
        let Some(to) = self.log_gc.compact_to(bounds, &self.context.config) else { return };
        self.propose_tick_compaction(to);
    }

    /// The state of the log, if this peer may propose a compaction now.
    pub(crate) fn compactable_log(&mut self) -> Option<LogBounds> {
        if !self.is_leader() {
            return None;
        }
        // One compaction at a time. If commits are slower than ticks, repeats would pile up ahead of clients' writes.
        if (self.node.raft.term(), self.applied_index()) < self.log_gc.last_tick_proposal {
            return None;
        }
        let needed_after = self.needed_after_snapshots();
        let needed_after = needed_after.min(ext::catch_up::log_needed_after(self).unwrap_or(u64::MAX));
        let members = self.node.raft.tracker().iter().map(|(_, progress)| progress.matched);
        Some(LogBounds {
            first: self.node.store().truncated().index + 1,
            last: self.node.raft.last_index(),
            applied: self.applied_index(),
            replicated: members.min().unwrap_or_default(),
            needed_after,
            bytes: self.node.store().log_bytes(),
        })
    }

    pub(crate) fn propose_tick_compaction(&mut self, to: u64) {
        if self.propose_compaction(to) {
            self.log_gc.last_tick_proposal = (self.node.raft.term(), self.node.raft.last_index());
        }
    }

    /// Returns whether Raft has accepted the proposal.
    pub(crate) fn propose_compaction(&mut self, to: u64) -> bool {
        let (Some(term), last) = (self.node.raft.log_term(to), self.node.raft.last_index()) else { return false };
        let compact_log = Some(CompactLogRequest { compact_index: to, compact_term: term, ..Default::default() });
        let cmd_type = AdminCmdType::CompactLog as i32;
        self.propose_admin(AdminRequest { cmd_type, compact_log, ..Default::default() }, Waiting::Nobody);
        self.node.raft.last_index() > last
    }

    /// The worker has deleted the entries before `to`.
    pub(crate) fn on_log_deleted(&mut self, to: u64, effects: &mut Effects<E>) {
        self.log_gc.deleting = false;
        self.log_gc.deleted_to = self.log_gc.deleted_to.max(to);
        effects.tasks.extend(self.log_gc.next_deletion(self.region.id, self.node.store().truncated().index));
    }
}

#[cfg(test)]
mod tests;
