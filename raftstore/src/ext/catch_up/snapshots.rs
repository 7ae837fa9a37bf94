//! Chooses a snapshot where it is cheaper than the log, and generates snapshots no faster than they can be sent.
//!
//! Owner: the peer. A generation that has to wait is tried again in every round, and so at every tick.

use raft_core::progress::ProgressState;
use slog::info;
use storage::Engine;

use super::{budget::Resource, window::MIN_PATIENCE};
use crate::peer::Peer;

/// The snapshots for one destination are limited to the bytes of this many full regions, and to this number.
const FULL_REGIONS: u64 = 2;
const MAX_SNAPSHOTS: u64 = 32;

impl<E: Engine> Peer<E> {
    /// Compacts the log past a follower's `next` index if the region is much smaller than its `backlog`, so that it
    /// gets a snapshot. Returns whether that was proposed.
    pub(super) fn skip_log_if_cheaper(&mut self, next: u64, backlog: u64) -> bool {
        let fixed_cost = self.context.config.log_gc_size_limit / 16;
        let is_cheaper = self.size_bound().is_some_and(|(bytes, _)| backlog > 2 * bytes + fixed_cost);
        let is_proposed = is_cheaper
            && self.is_leader()
            // A full store accepts no snapshot.
            && !self.context.meta.ext.disks.has_full_replica(&self.region)
            && next < self.applied_index().min(self.needed_after_snapshots())
            && self.propose_compaction(next);
        if is_proposed {
            info!(self.logger, "compacting the log, because a snapshot is smaller"; "backlog_bytes" => backlog);
        }
        is_proposed
    }

    /// Charges the snapshots in progress. Returns false if Raft wants another, and its destination has no room.
    pub(crate) fn charge_snapshots(&mut self) -> bool {
        let (mut followers, now) = (std::mem::take(&mut self.ext.followers.list), self.ticks.now());
        let (generation, config) = (&self.node.store().generation, &self.context.config);
        let (mut is_needed, mut is_granted) = (false, false);
        for follower in &mut followers {
            let Some(progress) = self.node.raft.tracker().get(follower.id) else { continue };
            let is_sending = progress.state == ProgressState::Snapshot;
            let needs = !is_sending && progress.next < self.node.raft.first_index();
            if needs && generation.is_running() {
                follower.generated_at = now;
            }
            // Raft sends a finished snapshot at the follower's next response, which may never come.
            let is_prepared = needs && !generation.is_wanted() && now < follower.generated_at + MIN_PATIENCE;
            if !is_sending && !is_prepared {
                follower.snapshot.set(0);
            }
            let (limit, size) = (config.split.split_bytes.saturating_mul(FULL_REGIONS), self.size_bound());
            if needs && generation.is_wanted() && follower.budget.used(Resource::Snapshots) < limit {
                // A region of unknown size counts as a quarter of a full one.
                let bytes = size.map_or(config.split.split_bytes / 4, |(bytes, _)| bytes);
                follower.snapshot.set(bytes.max(limit / MAX_SNAPSHOTS));
                (follower.generated_at, is_granted) = (now, true);
            }
            if is_sending && size.is_some_and(|(bytes, _)| bytes > config.max_message_bytes) {
                self.mark_lagging(follower);
            }
            is_needed |= needs;
        }
        self.ext.followers.list = followers;
        is_granted || !is_needed
    }
}
