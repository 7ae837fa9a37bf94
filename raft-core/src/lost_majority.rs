//! Recovery of a group that has permanently lost most of its voters.
//!
//! Raft cannot recover safely, because committed entries may have existed only on the lost nodes. If an administrator
//! accepts that loss, the owner tells each survivor which members to exclude.
//!
//! A committed entry may survive on a single node, even a learner. So learners vote and lead like voters, and an
//! election needs **every survivor's vote**, which elects the most up-to-date log. A commit needs **every survivor's
//! acknowledgement**, so that a restarted node, which counts votes normally, misses nothing. A survivor that stays down
//! must be excluded too. This mode ends once conf changes have made the survivors a majority.
//!
//! The owner's obligations:
//!
//! - **No lost node returns.** The lost nodes could elect their own leader, and both sides would commit at the same
//!   index. The survivors skip to a much later term, so that even then no term has two leaders.
//! - **The first conf changes remove the lost nodes**, and promote a learner before the last of them is removed. Until
//!   then the configuration lists them, and a node forgets their exclusion when it restarts.
//! - **A sole survivor does not commit its own removal.** The owner rewrites such an entry before the election.

use eraftpb::{
    Entry,
    term::{TERMS_AHEAD, losses_before},
};
use slog::warn;

use crate::{RawNode, Storage};

impl<S: Storage> RawNode<S> {
    /// Excludes the `lost` members from elections and commit decisions, until the node restarts. Only for a group that
    /// has permanently lost its majority; `lost_majority.rs` lists the owner's obligations.
    ///
    /// `losses` may exceed this group's own count, if the owner includes those of a group that it was split from.
    pub fn exclude_lost_members(&mut self, lost: &[u64], losses: u64) {
        let raft = &mut self.raft;
        if raft.tracker.lost() == lost {
            return;
        }
        warn!(raft.logger, "continuing without the lost members"; "lost" => ?lost, "term" => raft.term);
        raft.tracker.set_lost(lost);
        raft.become_follower(raft.term.max(losses * TERMS_AHEAD) + TERMS_AHEAD, 0);
    }

    /// Replaces the end of a sole survivor's log, right after it has excluded all other members. The `entries` keep
    /// their indexes, and get the current term.
    ///
    /// # Panics
    /// If that would replace a committed entry or leave a gap.
    pub fn rewrite_uncommitted(&mut self, entries: Vec<Entry>) {
        let term = self.raft.term;
        self.raft.log.append(entries.into_iter().map(|entry| Entry { term, ..entry }).collect());
    }

    /// Sets the members to exclude in the next configuration, before a conf change. Does nothing if no member was lost
    /// before.
    pub fn update_lost_members(&mut self, lost: &[u64]) {
        if !self.raft.tracker.lost().is_empty() {
            self.raft.tracker.set_lost(lost);
        }
    }

    /// True if the group has ever continued without a majority of its voters. The term encodes this.
    pub fn has_lost_majority(&self) -> bool {
        losses_before(self.raft.term()) > 0
    }
}
