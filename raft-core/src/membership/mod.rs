//! Conf changes: adding and removing members (project 3A; Raft paper, section 6; Raft thesis, chapter 4).
//!
//! # Overlapping quorums
//!
//! Raft is safe because any two majorities intersect. During a conf change, nodes use different configurations. If a
//! majority of the old one and a majority of the new one are disjoint, two leaders can be elected in one term, and two
//! entries committed at one index. This module implements both known solutions:
//!
//! - **Single-server change.** If two configurations differ by one voter, their majorities intersect. Adding, removing,
//!   promoting or demoting one node takes one log entry.
//! - **Joint consensus.** Any change takes two entries. The first enters a *joint* configuration, in which elections
//!   and commits need a majority of the old voters *and* a majority of the new voters. The second leaves it. With
//!   auto-leave, the leader proposes the second once the first is applied. Otherwise the node's owner proposes an empty
//!   [`ConfChangeV2`].
//!
//! # When a change takes effect
//!
//! A change takes effect when its entry is *applied*, not when it is appended as in the paper, so it never has to be
//! undone. The owner decodes the committed entry with [`decode`] and calls [`crate::RawNode::apply_conf_change`]
//! **before** it reports that index as applied. Three rules make this work:
//!
//! - **One change at a time** (R-CONF-ONE). A leader proposes no change while an earlier one may be unapplied. A new
//!   leader assumes that any entry it has inherited may be one.
//! - **No election with an unapplied change** (R-CONF-CAMPAIGN). A node that has not applied a committed change would
//!   count votes in an outdated configuration.
//! - **Nothing that a change makes possible waits** for the next message or tick.
//!
//! # Removed nodes
//!
//! A leader that applies its own removal or demotion steps down. One last message tells its followers the commit index.
//! Transferring the leadership first is safer: if a group of two removes its leader and that message is lost, the other
//! node waits forever for the removed node's vote. A removed node does not campaign. Responses from non-members are
//! rejected, but their requests are handled, because the receiver's configuration may be the outdated one. For the same
//! reason, learners respond to RequestVote.
//!
//! # Files
//!
//! `configuration.rs` defines the configuration, `changer.rs` computes the next one, and `parse.rs` encodes and decodes
//! log entries. This file updates the node. Owner: [`Raft`]. Invariants: R-CONF (a configuration is consistent),
//! R-CONF-ONE.

mod changer;
mod configuration;
mod parse;

pub use changer::Changer;
pub use configuration::Configuration;
pub use parse::{Change, decode, is_conf_change};

use bytes::Bytes;
use eraftpb::{ConfChangeV2, ConfState};
use slog::{debug, info};

use crate::invariant::invariant;
use crate::raft::Raft;
use crate::{Error, Result, Storage};
use changer::Kind;

/// How many bytes of the log are read at once when it is scanned for conf changes.
const PAGE: u64 = 64 << 10;

impl<S: Storage> Raft<S> {
    /// Proposes a conf change. Returns the index and term of its entry.
    pub(crate) fn propose_conf_change(&mut self, context: Bytes, change: Change) -> Result<(u64, u64)> {
        self.check_leader()?;
        self.check_conf_change(&change.clone().into_v2())?;
        let (entry_type, data) = change.encode();
        // lab:begin 3A membership::propose_conf_change  hint="on success the change is in the log like any proposal, and counts as pending until it is applied; on an error nothing changes"
        let (index, term) = self.propose(entry_type, context, data)?;
        self.pending_conf_index = index;
        Ok((index, term))
        // lab:end
    }

    /// True while the log may contain a conf change that this node has not applied.
    pub(crate) fn is_conf_change_pending(&self) -> bool {
        // lab:begin 3A membership::is_conf_change_pending  hint="true if and only if the last index that may hold a conf change is not applied yet"
        self.pending_conf_index > self.log.applied()
        // lab:end
    }

    /// Checks that a change can be proposed now. Only one change is pending at a time, so it will be applied to the
    /// current configuration, and this check predicts whether applying it succeeds.
    fn check_conf_change(&self, change: &ConfChangeV2) -> Result<()> {
        let reject = |reason| Err(Error::ConfChangeRefused { reason });
        if self.is_conf_change_pending() {
            return reject("an earlier conf change may still be unapplied");
        }
        if self.transfer_target().is_some() {
            return reject("leadership is being transferred");
        }
        if self.tracker.configuration().is_joint() && Kind::of(change)? != Kind::Leave {
            return reject("the group is still in a joint configuration");
        }
        Changer::new(self.tracker.configuration()).apply(change).map(|_| ())
    }

    /// Applies a conf change. An error depends only on the configuration and the change, so all nodes get the same one.
    ///
    /// A pending snapshot covers every change that an earlier Ready returned, and its configuration is already active.
    pub(crate) fn apply_conf_change(&mut self, change: Change) -> Result<ConfState> {
        if self.log.unstable().snapshot().is_some() {
            debug!(self.logger, "ignored a conf change: a snapshot covers it");
            return Ok(self.tracker.conf_state());
        }
        let next = Changer::new(self.tracker.configuration()).apply(&change.into_v2())?;
        self.switch_to(next);
        Ok(self.tracker.conf_state())
    }

    /// Activates the configuration `next`. Members that remain keep their progress.
    fn switch_to(&mut self, next: Configuration) {
        invariant!("R-CONF", self.id, next.is_consistent(), "inconsistent configuration: {next}");
        info!(self.logger, "applied a conf change"; "old" => %self.tracker.configuration(), "new" => %next);
        let (old, new) = (self.tracker.configuration().members(), next.members());
        self.tracker.set_configuration(next);
        old.difference(&new).for_each(|id| self.remove_node(*id));
        new.difference(&old).for_each(|id| self.add_node(*id));
        self.after_conf_change();
        self.release_reads();
        self.maybe_leave_joint();
    }

    /// Starts tracking a new member. Called on every node, whatever its role.
    pub(crate) fn add_node(&mut self, id: u64) {
        // lab:begin 3A membership::add_node  hint="afterwards the member has a progress that assumes about its log what a new leader would, and check-quorum leaves it time to respond"
        let mut progress = self.tracker.new_progress(self.log.last_index().max(1));
        progress.recent_active = true;
        self.tracker.insert(id, progress);
        // lab:end
    }

    /// Stops tracking a removed member. Called on every node, whatever its role; `id` may be this node.
    pub(crate) fn remove_node(&mut self, id: u64) {
        // lab:begin 3A membership::remove_node  hint="afterwards the member has no progress, so it is sent nothing and its responses are ignored"
        self.tracker.remove(id);
        // lab:end
    }

    /// Adapts a leader to the configuration that has just become active.
    pub(crate) fn after_conf_change(&mut self) {
        if !self.is_leader() {
            return;
        }
        // lab:begin 3A membership::after_conf_change  hint="no commit or replication that the change makes possible waits for a message or a tick; a leader that is no voter steps down, and its followers still get its commitIndex; a transfer to a non-voter is aborted"
        // A smaller quorum may already have an entry, and no further acknowledgement may arrive to trigger its commit.
        self.maybe_commit();
        self.appends_due = true;
        if !self.tracker.voters().contains(self.id) {
            info!(self.logger, "stepping down: no longer a voter"; "term" => self.term);
            self.broadcast_append();
            self.become_follower(self.term, 0);
        } else if self.transfer_target().is_some_and(|to| !self.tracker.voters().contains(to)) {
            self.abort_transfer();
        }
        // lab:end
    }

    /// Records that the state machine has applied all entries up to `index`.
    pub(crate) fn on_applied(&mut self, index: u64) {
        self.log.applied_to(index);
        self.advance_visible(index);
        self.maybe_leave_joint();
    }

    /// Proposes to leave a joint configuration with auto-leave, once it is applied. During a transfer, this is left to
    /// the next leader.
    pub(crate) fn maybe_leave_joint(&mut self) {
        // The proposal is rejected unless this node leads, and neither a change nor a transfer is pending.
        if self.tracker.configuration().auto_leave
            && let Ok((index, _)) = self.propose_conf_change(Bytes::new(), Change::V2(ConfChangeV2::default()))
        {
            debug!(self.logger, "leaving the joint configuration"; "index" => index);
        }
    }

    /// True if a committed change waits to be applied, or if the log cannot be read to find out.
    pub(crate) fn has_unapplied_conf_change(&self) -> bool {
        let (mut low, high) = (self.log.applied() + 1, self.log.committed() + 1);
        while low < high {
            match self.log.slice(low, high, PAGE) {
                Ok(page) if page.is_empty() || page.iter().any(is_conf_change) => return true,
                Ok(page) => low += page.len() as u64,
                Err(error) => {
                    debug!(self.logger, "cannot scan the log for conf changes"; "from" => low, "error" => %error);
                    return true;
                }
            }
        }
        false
    }
}
