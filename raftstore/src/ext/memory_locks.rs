//! The peer's part in [in-memory pessimistic locks](storage::ext::in_memory_locks), which last only while it leads.
//!
//! Before a transfer or a version change can give their keys another leader, the locks are proposed, and new ones go to
//! the log until that is over. A concurrent write to a lock follows them in the log, or is rejected.

use storage::{Engine, ext::in_memory_locks::InMemoryLocks};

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

    /// Puts the locks into the log. From now on that is where they belong.
    pub(in crate::ext) fn log_locks(&mut self) {
        self.ext.are_locks_logged = true;
        let locks = self.context.locks.close(self.region.id, self.leadership.term);
        if !locks.is_empty() {
            self.context.metrics.locks_handed_over.add(locks.len() as u64);
            self.propose(Write::Changes(locks), Vec::new());
        }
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
