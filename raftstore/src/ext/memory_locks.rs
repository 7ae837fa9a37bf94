//! The peer's part in [in-memory pessimistic locks](storage::ext::in_memory_locks), which last only while it leads.
//!
//! Before a transfer or a version change can give their keys another leader, the locks are proposed, and new ones go to
//! the log until that is over. A concurrent write to a lock follows them in the log, or is rejected.

use bytes::Bytes;
use storage::{Engine, Modify, ext::in_memory_locks::InMemoryLocks};

use crate::{
    batch::Router,
    command::Write,
    epoch::EpochRule,
    event::{ChangeCause, EventKind, RegionChange, RegionEvent},
    peer::Peer,
};

impl<E: Engine> Peer<E> {
    /// Handles an event; see [`Peer::on_event`]. When the version changes, the earlier locks are in the engine.
    pub(in crate::ext) fn update_memory_locks(&mut self, event: &RegionEvent) {
        let (region_id, is_leader) = (self.region.id, self.is_leader());
        match &event.kind {
            EventKind::BecameLeader => {}
            EventKind::Changed(RegionChange { cause: ChangeCause::Split(_) | ChangeCause::Extension(_), .. })
                if is_leader => {}
            EventKind::SteppedDown | EventKind::Removed => return self.context.locks.end(region_id),
            _ => return,
        }
        let version = self.region.region_epoch.unwrap_or_default().version;
        self.context.locks.lead(region_id, self.leadership.term, version);
        self.ext.are_locks_logged = false;
    }

    /// Keeps locks in memory again if the transfer or version change has failed. Called at every tick.
    pub(in crate::ext) fn resume_memory_locks(&mut self) {
        let is_moving = self.node.raft.transfer_target().is_some()
            || self.proposals.changes.overtaking(EpochRule::DATA).is_some()
            || self.must_drain();
        if self.ext.are_locks_logged && !is_moving {
            self.ext.are_locks_logged = false;
            self.context.locks.open(self.region.id);
        }
    }
}

impl<E: Engine> Router<E> {
    /// The locks that only leaders of this store have.
    pub fn locks(&self) -> &InMemoryLocks {
        &self.ext().locks
    }
}

/// Proposes the region's in-memory locks. New ones go to the log from now on.
pub(crate) fn propose_all<E: Engine>(peer: &mut Peer<E>) {
    peer.ext.are_locks_logged = true;
    let locks = peer.context.locks.close(peer.region.id, peer.leadership.term);
    if !locks.is_empty() {
        peer.context.metrics.locks_handed_over.add(locks.len() as u64);
        peer.propose(Write::Changes(locks).into(), Vec::new());
    }
}

/// The keys whose in-memory locks these changes replace.
pub(crate) fn replaced_by<E: Engine>(peer: &Peer<E>, changes: &[Modify]) -> Vec<Bytes> {
    peer.context.locks.replaced_by(peer.region.id, changes)
}

/// Drops the in-memory locks of these keys, after Raft has accepted their replacements.
pub(crate) fn forget<E: Engine>(peer: &Peer<E>, replaced: &[Bytes]) {
    peer.context.locks.forget(peer.region.id, replaced);
}
