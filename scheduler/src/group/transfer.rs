//! Transfers the group's leadership to the member that an operator names.
//!
//! Owner: the [`Member`]. Invariant: a rejected transfer changes nothing. That matters because a leader stops serving
//! when a transfer begins, and does not resume in the same term.

use storage::Engine;

use super::Member;
use super::joining::CAUGHT_UP;

/// Why a transfer does not begin.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum Obstacle {
    #[error("not leader")]
    NotLeading,
    #[error("there is no scheduler {0}: `tinykv-ctl scheduler member list` lists the members")]
    Unknown(u64),
    #[error(
        "scheduler {0} has no vote, so it cannot lead: a scheduler votes once it has caught up and the number of \
         voters stays odd; choose another one, or add one more"
    )]
    Learner(u64),
    #[error("scheduler {0} cannot read its data, so it cannot lead: see `tinykv-ctl health`")]
    Corrupted(u64),
    #[error("scheduler {0} cannot lead, because its data directory is an outdated copy: see `tinykv-ctl health`")]
    Outdated(u64),
    #[error("scheduler {0} cannot lead, because its disk is slow, hung or full: see `tinykv-ctl health`")]
    Disk(u64),
    #[error("scheduler {0} does not respond to the leader: start it, or choose another one")]
    Unresponsive(u64),
    #[error("scheduler {0} is still catching up with the leader: try again later")]
    Lagging(u64),
}

impl<E: Engine> Member<E> {
    /// Begins to transfer the leadership to the member `to`, unless that is this one. If `to` then fails to take over,
    /// another member does.
    pub(crate) fn transfer_leadership(&mut self, to: u64) -> Result<(), Obstacle> {
        self.current_session().ok_or(Obstacle::NotLeading)?;
        let raft = &self.node.raft;
        if to == raft.id() {
            return Ok(());
        }
        let progress = raft.tracker().get(to).ok_or(Obstacle::Unknown(to))?;
        if !raft.tracker().voters().contains(to) {
            return Err(Obstacle::Learner(to));
        }
        if self.corrupted_followers.contains(&to) {
            return Err(Obstacle::Corrupted(to));
        }
        if self.peers.get(to).is_outdated {
            return Err(Obstacle::Outdated(to));
        }
        if self.peers.get(to).disk_fault() > self.status().disk_fault() {
            return Err(Obstacle::Disk(to));
        }
        if !self.reach.has_report(to) {
            return Err(Obstacle::Unresponsive(to));
        }
        if progress.matched + CAUGHT_UP < raft.last_index() {
            return Err(Obstacle::Lagging(to));
        }
        if self.hand_over_to(to) { Ok(()) } else { Err(Obstacle::NotLeading) }
    }
}
