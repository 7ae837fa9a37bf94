//! Who belongs to the group. Members come as learners, get a vote once they have caught up, and go for good.
//!
//! All changes are asked for again and again until they are done: a leader makes one at a time, and may lose its office over one.
//! A member's record, with its addresses, comes and goes with the member itself, in the same entry.

use prost::Message;
use proto::pdpb;
use raft_core::eraftpb::{ConfChangeSingle, ConfChangeType, ConfChangeV2};
use slog::info;
use storage::{Cf, Engine, WriteBatch};

use super::member::Member;
use crate::state::records::{MEMBERS, key_of, put_message};

/// A learner that lacks no more entries than this gets a vote.
pub(super) const CAUGHT_UP: u64 = 64;

/// How far a change of the members is.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Progress {
    /// It is done.
    Done,
    /// It is under way: ask again.
    Pending,
}

/// Why the members do not change.
#[derive(Clone, Debug, PartialEq, thiserror::Error)]
pub enum Refused {
    /// Ask the member that leads.
    #[error("not leader")]
    NotLeading,
    /// The member was removed, and would come back.
    #[error(
        "scheduler {0} is not a member of the cluster, or was removed: to add it as a new member, start it with \
         --join on an empty data directory"
    )]
    Removed(u64),
    /// There is nobody with this id.
    #[error("there is no scheduler {0}: `tinykv-ctl scheduler member list` lists the members")]
    Unknown(u64),
    /// The last voter, or one without which there would be no majority.
    #[error(
        "removing scheduler {0} would leave the running schedulers without a quorum: start the others, or add one first"
    )]
    Needed(u64),
}

impl<E: Engine> Member<E> {
    /// Makes sure that a scheduler is a member, with the addresses that it tells. `is_new`: it has an empty disk, and was none before. Then it takes
    /// the place of whoever was at its address, who has lost his disk.
    ///
    /// # Errors
    /// [`Refused::NotLeading`], [`Refused::Removed`].
    pub fn register(&mut self, member: &pdpb::Member, is_new: bool) -> Result<Progress, Refused> {
        let session = self.current_session().ok_or(Refused::NotLeading)?;
        let members = self.members.clone();
        match members.get(&member.member_id) {
            Some(known) if known == member => return Ok(Progress::Done),
            Some(_) => {
                let mut batch = WriteBatch::new();
                put_message(&mut batch, key_of(MEMBERS, member.member_id), member);
                self.propose(session, batch).map_err(|_| Refused::NotLeading)?;
            }
            None if !is_new => return Err(Refused::Removed(member.member_id)),
            None => match members.values().find(|other| other.client_urls == member.client_urls) {
                Some(predecessor) => return self.remove(predecessor.member_id),
                None => self.change(ConfChangeType::AddLearnerNode, &[member.member_id], member.encode_to_vec()),
            },
        }
        Ok(Progress::Pending)
    }

    /// Takes a member out for good. If it is this one, somebody else has to lead first.
    ///
    /// # Errors
    /// [`Refused`] says why not.
    pub fn remove(&mut self, member_id: u64) -> Result<Progress, Refused> {
        self.current_session().ok_or(Refused::NotLeading)?;
        let raft = &self.node.raft;
        let (own, tracker) = (raft.id(), raft.tracker());
        if tracker.get(member_id).is_none() {
            let is_being_written = self.members.contains_key(&member_id);
            return if is_being_written { Ok(Progress::Pending) } else { Err(Refused::Unknown(member_id)) };
        }
        let rest = || tracker.iter().filter(|(id, _)| *id != member_id && tracker.voters().contains(*id));
        let can_commit = |id: u64| self.peers.get(id).can_append() && !self.peers.get(id).process().is_stopping;
        let running = rest().filter(|(id, progress)| *id == own || (progress.recent_active && can_commit(*id))).count();
        if 2 * running <= rest().count() {
            return Err(Refused::Needed(member_id));
        }
        if member_id == own {
            self.hand_over();
            return Err(Refused::NotLeading);
        }
        self.change(ConfChangeType::RemoveNode, &[member_id], Vec::new());
        Ok(Progress::Pending)
    }

    /// Gives learners a vote that have caught up, as many as make the number of voters odd: two voters would bear no loss at all, so a second scheduler
    /// waits for a third.
    pub(super) fn promote_learners(&mut self) {
        let raft = &self.node.raft;
        let (tracker, last) = (raft.tracker(), raft.last_index());
        let has_caught_up = |id: &u64| {
            let progress = tracker.get(*id).filter(|progress| progress.recent_active && progress.matched > 0);
            progress.is_some_and(|progress| progress.matched + CAUGHT_UP >= last)
        };
        let wanted = 1 + tracker.voters().ids().count() % 2;
        let ready: Vec<u64> =
            tracker.configuration().learners.iter().copied().filter(has_caught_up).take(wanted).collect();
        if ready.len() == wanted && self.current_session().is_some() {
            self.change(ConfChangeType::AddNode, &ready, Vec::new());
        }
    }

    /// Proposes a change, unless another one is under way.
    fn change(&mut self, kind: ConfChangeType, members: &[u64], record: Vec<u8>) {
        let single = |node_id: &u64| ConfChangeSingle { change_type: kind as i32, node_id: *node_id };
        let changes = members.iter().map(single).collect();
        let change = ConfChangeV2 { changes, context: record.into(), ..ConfChangeV2::default() };
        if self.node.propose_conf_change(Default::default(), change).is_ok() {
            info!(self.logger, "proposed a membership change"; "members" => ?members, "change" => kind.as_str_name());
        }
    }
}

/// Writes or removes the records of those whom a change concerns.
pub(super) fn keep_record(change: &ConfChangeV2, state: &mut WriteBatch) {
    for single in &change.changes {
        let key = key_of(MEMBERS, single.node_id);
        match single.change_type() {
            ConfChangeType::RemoveNode => state.delete(Cf::Default, key),
            _ if change.context.is_empty() => {}
            _ => state.put(Cf::Default, key, change.context.clone()),
        }
    }
}
