//! Keeps a member that cannot read its state or its log from leading.
//!
//! It still votes and appends: it has forgotten nothing, and corruption usually shows when a member takes over from a
//! failed leader, so the group needs it for a quorum.
//!
//! Owner: the [`Member`]. Invariant: once marked, a member begins no session until it restarts.

#[cfg(any(feature = "shell", test))]
use std::collections::BTreeSet;

use raft_core::eraftpb::{Message, MessageType};
use storage::Engine;

use super::{ELECTION_TICKS, Member};

/// The `priority` of a corrupted member's heartbeat responses. Earlier releases read it as "no store reaches me".
pub(super) const CORRUPTED: i64 = -1;
/// After so long without a leader, a corrupted member may have the only complete log. It campaigns to pass that on.
const LAST_RESORT_TICKS: usize = 3 * ELECTION_TICKS;

/// For how long a corrupted member has known the same leader, or none.
#[derive(Clone, Copy, Default)]
pub(super) struct Tenure {
    leader_id: u64,
    ticks: usize,
}

impl<E: Engine> Member<E> {
    /// Records that a read has found corruption. A leader resigns in the next [`Member::work`].
    #[cfg(any(feature = "shell", test))]
    pub(crate) fn mark_corrupted(&mut self, error: &storage::Error) {
        self.node.store().mark_corrupted(error);
    }

    /// The first corruption that was found.
    pub(crate) fn corruption(&self) -> Option<&storage::Error> {
        self.node.store().corruption()
    }

    /// The followers that cannot read their state. Only the leader's knowledge is current.
    #[cfg(any(feature = "shell", test))]
    pub(crate) fn corrupted_members(&self) -> BTreeSet<u64> {
        self.corrupted_followers.iter().copied().filter(|id| self.members.contains_key(id)).collect()
    }

    /// Ends the session, and begins a leadership transfer.
    pub(super) fn resign_if_corrupted(&mut self) {
        if self.corruption().is_none() {
            return;
        }
        let leader_id = self.node.raft.leader_id();
        if self.tenure.leader_id != leader_id {
            self.tenure = Tenure { leader_id, ticks: 0 };
        }
        if self.handed_over_in != self.node.raft.term() && self.node.raft.is_leader() {
            self.handed_over_in = self.node.raft.term();
            self.end_session();
            self.hand_over();
        }
    }

    /// Repeats the transfer, because a new leader does not know at first which followers respond.
    pub(super) fn tick_corrupted(&mut self) {
        self.tenure.ticks += 1;
        if self.tenure.ticks < ELECTION_TICKS {
            self.hand_over();
        }
    }

    /// Whether a message must be dropped, because it would make or keep this corrupted member the leader.
    pub(super) fn withholds(&self, message: &Message) -> bool {
        let Tenure { leader_id, ticks } = self.tenure;
        self.corruption().is_some()
            && match message.msg_type() {
                MessageType::MsgRequestPreVote | MessageType::MsgRequestVote => {
                    leader_id != 0 || ticks < LAST_RESORT_TICKS
                }
                // The transfer has failed. Silence makes the others elect a leader.
                MessageType::MsgHeartbeat | MessageType::MsgAppend => ticks >= ELECTION_TICKS,
                _ => false,
            }
    }
}
