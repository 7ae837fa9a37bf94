//! Decides whether schedulers can stop now: the other voters must be a quorum that responds, keeps up and can lead.
//!
//! Owner: the leading [`Member`]. Invariant: a follower counts only with a response to a recent heartbeat.

use raft_core::quorum::VoteResult;
use storage::Engine;

use super::Member;
use super::joining::CAUGHT_UP;
use super::status::DiskFault;
use crate::state::error::counted;

impl<E: Engine> Member<E> {
    /// Why `members` cannot stop together now, or if that is empty, why some member cannot stop. `None` if they can.
    ///
    /// # Errors
    /// This member does not lead.
    pub(crate) fn stop_obstacle(&self, members: &[u64]) -> storage::Result<Option<String>> {
        self.current_session().ok_or_else(super::not_leading)?;
        let voters = self.node.raft.tracker().voters();
        let can_spare = |stopped: &[u64]| {
            let counts = |id| !stopped.contains(&id) && self.defect_of(id).is_none();
            // A corrupted member votes, but cannot lead.
            voters.vote_result(|id| Some(counts(id))) == VoteResult::Won
                && voters.ids().any(|id| counts(id) && !self.corrupted_followers.contains(&id))
        };
        if can_spare(members) && (!members.is_empty() || voters.ids().all(|id| can_spare(&[id]))) {
            return Ok(None);
        }
        let defects = self.members.iter().filter_map(|(id, member)| {
            let corrupted = self.corrupted_followers.contains(id).then_some("cannot read its state");
            Some(format!(", and scheduler {} {}", member.name, self.defect_of(*id).or(corrupted)?))
        });
        let (voters, defects) = (counted(voters.ids().count(), "voter"), String::from_iter(defects));
        Ok(Some(format!("the remaining schedulers could not serve. The group has {voters}{defects}")))
    }

    /// Why a quorum cannot rely on a member, as the end of a sentence.
    fn defect_of(&self, id: u64) -> Option<&'static str> {
        let (raft, status) = (&self.node.raft, self.status_of(id));
        let matched = raft.tracker().get(id).map_or(0, |progress| progress.matched);
        Some(match id {
            _ if status.is_outdated => "has an outdated data directory",
            _ if status.process().is_stopping => "is shutting down",
            _ if status.disk_fault() > Some(DiskFault::Slow) || !status.can_append() => "cannot write its log",
            _ if id == raft.id() => return None,
            _ if !self.reach.has_report(id) => "does not respond",
            _ if matched == 0 || matched + CAUGHT_UP < raft.committed() => "has not caught up",
            _ if !raft.tracker().voters().contains(id) => "has no vote yet",
            _ => return None,
        })
    }
}
