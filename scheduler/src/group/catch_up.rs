//! Tracks the members that are behind: a leader keeps the entries that they need, and health and `/ready` name them.
//!
//! If the log were compacted while a snapshot crosses a slow link, its recipient would need one after another.
//!
//! Owner: the [`Member`]. Invariant: a follower holds the log back for as long as it responds, unless the log reaches
//! its limit or the disk is short of space.

use std::collections::BTreeMap;

use raft_core::entry_size;
use raft_core::eraftpb::Message;
use raft_core::progress::ProgressState;
use storage::Engine;

use super::joining::CAUGHT_UP;
use super::{Member, TICK_MS};

/// A follower lags if it takes this long to acknowledge what was committed.
pub(crate) const LAG_MS: u64 = 10_000;
/// For how long a lagging follower may be silent. A slow link often breaks, too.
const SILENCE_TICKS: u64 = 60_000 / TICK_MS;
/// A new leader's first entry fits, so an election takes no further round trip.
const MAX_PROBE_BYTES: u64 = 1 << 10;

#[derive(Default)]
pub(super) struct CatchUp {
    /// Only on a leader.
    followers: BTreeMap<u64, Follower>,
    /// Whether this member has been level with a leader since its start.
    has_caught_up: bool,
}

#[derive(Default)]
struct Follower {
    /// The commit index when it reached the previous target.
    target: u64,
    /// For how long it has been heard since then.
    waited_ticks: u64,
    silent_ticks: u64,
    is_lagging: bool,
}

impl Follower {
    fn tick(&mut self, is_heard: bool, acknowledged: Option<u64>, committed: u64) {
        self.silent_ticks = if is_heard { 0 } else { self.silent_ticks + 1 };
        self.waited_ticks += u64::from(is_heard);
        let is_late = self.waited_ticks * TICK_MS >= LAG_MS;
        if acknowledged.is_some_and(|index| index >= self.target) || self.silent_ticks > SILENCE_TICKS {
            (self.target, self.waited_ticks, self.is_lagging) = (committed, 0, is_late && is_heard);
        } else {
            self.is_lagging |= is_late;
        }
    }
}

impl<E: Engine> Member<E> {
    pub(super) fn tick_catch_up(&mut self) {
        self.catch_up.has_caught_up = self.catch_up.has_caught_up || self.is_level_with_leader();
        let (raft, followers) = (&self.node.raft, &mut self.catch_up.followers);
        followers.retain(|id, _| raft.is_leader() && raft.tracker().get(*id).is_some());
        for (id, progress) in raft.tracker().iter().filter(|(id, _)| raft.is_leader() && *id != raft.id()) {
            // A status arrives even if the leader's messages wait behind entries, or do not arrive at all.
            let responds = self.reach.has_report(id);
            let (is_heard, acknowledged) = (responds || self.peers.is_heard(id), responds.then_some(progress.matched));
            followers.entry(id).or_default().tick(is_heard, acknowledged, raft.committed());
        }
    }

    fn is_level_with_leader(&self) -> bool {
        let (raft, leader_id) = (&self.node.raft, self.node.raft.leader_id());
        // A follower's commit index never exceeds its own log, so only the leader's status shows a backlog.
        let is_earlier_release = |it: &proto::pdpb::Member| {
            proto::format::of_version(&it.binary_version) < proto::format::SCHEDULER_WITNESSES
        };
        let knows_backlog = raft.is_leader()
            || self.peers.is_heard(leader_id)
            || self.members.get(&leader_id).is_some_and(is_earlier_release);
        let committed = raft.committed().max(self.peers.get(leader_id).durable_commit);
        knows_backlog && raft.committed_in_term() && raft.applied() + CAUGHT_UP >= committed
    }

    /// Whether this member has been level with a leader since its start.
    #[cfg(any(feature = "shell", test))]
    pub(crate) fn has_caught_up(&self) -> bool {
        self.catch_up.has_caught_up || self.node.raft.is_leader()
    }

    /// Whether a follower runs, but stays behind. Only a leader knows.
    #[cfg(any(feature = "shell", test))]
    pub(crate) fn is_lagging(&self, member_id: u64) -> bool {
        self.catch_up.followers.get(&member_id).is_some_and(|it| it.is_lagging && it.silent_ticks == 0)
    }

    /// Takes the entries out of a large probe. Raft repeats a probe at each heartbeat response, and on a slow link many
    /// heartbeats are ahead of it, so its copies would fill the link for good.
    pub(super) fn shorten_probe(&self, append: &mut Message) {
        let is_probe = self.node.raft.tracker().get(append.to).is_some_and(|it| it.state == ProgressState::Probe);
        if is_probe && append.entries.iter().map(entry_size).sum::<u64>() > MAX_PROBE_BYTES {
            append.entries.clear();
        }
    }

    /// The index after which followers need the entries. One that waits for a snapshot needs the whole log.
    pub(super) fn log_needed_after(&self) -> u64 {
        let needs = |(id, follower): (&u64, &Follower)| {
            let (progress, status) = (self.node.raft.tracker().get(*id)?, self.peers.get(*id));
            let is_there =
                follower.silent_ticks == 0 || follower.is_lagging || progress.state == ProgressState::Snapshot;
            let can_use_them = !status.is_full && !status.has_diverged && !status.is_outdated;
            let after = if progress.state == ProgressState::Replicate { progress.matched } else { progress.next - 1 };
            (is_there && can_use_them).then_some(after)
        };
        let needed_after = self.catch_up.followers.iter().filter_map(needs).min();
        needed_after.filter(|_| !self.process.is_short_of_space).unwrap_or(u64::MAX)
    }
}
