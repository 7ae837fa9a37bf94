//! A group most of whose voters are lost for good, with their disks.
//!
//! Raft has no answer to that: what the lost ones have acknowledged may be nowhere else, so those that are left can elect nobody and commit nothing.
//! People may decide to go on with what is left all the same. Then the owner tells each node that is left whom to count no longer.
//!
//! What was committed may be on only one of those that are left, and that one may be a learner. So learners vote and lead like the others, and a leader needs
//! **the vote of every one of them**: nobody votes for a shorter log than its own, and the leader has what any of them has. It commits **what all of them
//! have**, so that nothing is missed by one that has started anew and counts as usual. Who does not come back either has to be counted as lost, too.
//!
//! That ends by itself, as soon as changes of membership have made those that are left a majority again.
//!
//! What the owner has to see to:
//!
//! - **None of the lost ones comes back.** They might still elect a leader of their own, and both halves would commit at the same index. So that at least no
//!   term has two leaders then, the others go on in a much later one.
//! - **The lost ones are removed** by changes of membership, first of all, and a learner becomes a voter before the last of them goes. The configuration keeps
//!   them until then, and a node forgets with its next start that it was not to count them.

use slog::warn;

use crate::Storage;
use crate::raft::Raft;

/// More than the terms in which the lost ones could elect leaders before anybody notices.
const TERMS_AHEAD: u64 = 1 << 20;

/// How often a group had gone on without most of its voters when this term began.
pub fn losses_before(term: u64) -> u64 {
    term / TERMS_AHEAD
}

impl<S: Storage> Raft<S> {
    /// Counts these members no longer. `losses`: how often that has happened, as far as the owner knows.
    pub(crate) fn go_on_without(&mut self, lost: &[u64], losses: u64) {
        if self.tracker.lost() == lost {
            return;
        }
        warn!(self.logger, "continuing without the lost members"; "lost" => ?lost, "term" => self.term);
        self.tracker.set_lost(lost);
        self.become_follower(self.term.max(losses * TERMS_AHEAD) + TERMS_AHEAD, 0);
    }

    /// The same for a group that goes on already, when its members are about to change: somebody leads.
    pub(crate) fn go_on_without_these(&mut self, lost: &[u64]) {
        if !self.tracker.lost().is_empty() {
            self.tracker.set_lost(lost);
        }
    }
}
