//! Leadership transfer (project 3A; Raft thesis, 3.10): a chosen voter becomes leader without waiting for an election
//! timeout.
//!
//! ```text
//! leader                                        target
//!   | rejects new proposals                        |
//!   |------ missing entries ---------------------->|   may need a snapshot or several round trips
//!   |<----- acknowledges the last index -----------|
//!   |------ MsgTimeoutNow ------------------------>|   starts an election at once
//!   |<----- MsgRequestVote, next term, forced -----|   no pre-vote; voters respond although the leader is alive
//! ```
//!
//! The target campaigns only with a log that no voter can reject. The leader rejects proposals with an error in the
//! meantime, because each would make the target lag again. It aborts a transfer that does not finish within one
//! election timeout. Any node may be asked for a transfer.
//!
//! Owner: [`Raft`]. Invariants: R-XFER-QUIET (no proposal is appended during a transfer), R-XFER-BOUND (no transfer
//! lasts longer than one election timeout).

use eraftpb::{Message, MessageType};
use slog::{debug, info};

use crate::raft::{Raft, Role};
use crate::{Error, Result, Storage};

/// The context of a RequestVote that a transfer caused. A voter handles such a request even if its leader is active.
pub(crate) const CAMPAIGN_TRANSFER: &[u8] = b"CampaignTransfer";

/// A transfer in progress.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Transfer {
    to: u64,
    /// Ticks since it began.
    elapsed: usize,
}

impl<S: Storage> Raft<S> {
    /// The target of the transfer in progress, if there is one.
    pub fn transfer_target(&self) -> Option<u64> {
        self.transfer.map(|transfer| transfer.to)
    }

    /// Ticks since the transfer in progress began; 0 if there is none.
    pub fn transfer_elapsed(&self) -> usize {
        self.transfer.map_or(0, |transfer| transfer.elapsed)
    }

    /// Starts a transfer to the voter `to`, replacing a transfer to any other target. If `to` is this node, aborts the
    /// transfer in progress.
    pub(crate) fn transfer_leader(&mut self, to: u64) -> Result<()> {
        self.check_leader()?;
        if to == self.id {
            self.abort_transfer();
            return Ok(());
        }
        if self.tracker.get(to).is_none() {
            return Err(Error::TransferRefused { reason: "the target is not in the group" });
        }
        if !self.tracker.voters().contains(to) {
            return Err(Error::TransferRefused { reason: "the target is a learner" });
        }
        if self.tracker.needs_all() {
            // The target may not know which voters are lost, and then could not win.
            return Err(Error::TransferRefused { reason: "a majority of voters is lost; remove them first" });
        }
        // lab:begin 3A transfer::transfer_leader  hint="afterwards a transfer to this target is in progress, and proceeds at once as far as flow control allows; a repeated request does not extend the deadline"
        if self.transfer_target() == Some(to) {
            return Ok(());
        }
        info!(self.logger, "started a leader transfer"; "to" => to, "previous_target" => self.transfer_target().unwrap_or(0));
        self.transfer = Some(Transfer { to, elapsed: 0 });
        if !self.continue_transfer(to) {
            self.send_append(to, true);
        }
        Ok(())
        // lab:end
    }

    /// Continues the transfer if `id` is its target. Called after every response from `id`, because MsgTimeoutNow may
    /// be lost. Returns true if MsgTimeoutNow was sent.
    pub(crate) fn continue_transfer(&mut self, id: u64) -> bool {
        if self.transfer_target() != Some(id) {
            return false;
        }
        // lab:begin 3A transfer::continue_transfer  hint="the target is sent MsgTimeoutNow, and the result is true, if and only if the leader knows that no voter could reject its log; the transfer stays in progress"
        // The target needs the whole log first, or the voters could reject it.
        let complete = self.tracker.get(id).is_some_and(|p| p.matched == self.log.last_index());
        if complete {
            let timeout_now = self.message(MessageType::MsgTimeoutNow, id);
            self.msgs.push(timeout_now);
        }
        complete
        // lab:end
    }

    /// Advances the timer of the transfer in progress by one tick.
    pub(crate) fn tick_transfer(&mut self) {
        let limit = self.config.election_tick;
        let Some(transfer) = &mut self.transfer else { return };
        // lab:begin 3A transfer::tick_transfer  hint="a transfer is aborted on its election_tick-th tick, so that the leader accepts proposals again"
        transfer.elapsed += 1;
        if transfer.elapsed >= limit {
            self.abort_transfer();
        }
        // lab:end
    }

    /// Aborts the transfer in progress, if any. A target that was already sent MsgTimeoutNow may still campaign and
    /// win.
    pub(crate) fn abort_transfer(&mut self) {
        if let Some(transfer) = self.transfer.take() {
            info!(self.logger, "aborted the leader transfer"; "to" => transfer.to, "ticks" => transfer.elapsed);
            // Leaving a joint configuration was deferred during the transfer.
            self.maybe_leave_joint();
        }
    }

    /// Fails while a transfer is in progress.
    pub(crate) fn check_no_transfer(&self) -> Result<()> {
        match self.transfer_target() {
            Some(to) => Err(Error::TransferInProgress { to }),
            None => Ok(()),
        }
    }

    /// Handles a request to transfer the leadership to `request.from`. It comes from this node's owner or from a
    /// follower that forwards it.
    pub(crate) fn handle_transfer_leader(&mut self, request: Message) {
        // lab:begin 3A transfer::handle_transfer_leader  hint="a leader starts the transfer if it can; a request to another node takes effect on the leader, for the same target; a request that cannot be delivered is dropped"
        if self.is_leader() {
            if let Err(error) = self.transfer_leader(request.from) {
                debug!(self.logger, "rejected a leader transfer"; "to" => request.from, "error" => %error);
            }
        } else if self.leader_id != 0 && self.leader_id != self.id {
            let forward = self.message(MessageType::MsgTransferLeader, self.leader_id);
            self.msgs.push(Message { from: request.from, ..forward });
        }
        // lab:end
    }

    /// Handles MsgTimeoutNow, the leader's request to start an election at once.
    pub(crate) fn handle_timeout_now(&mut self, timeout_now: Message) {
        // lab:begin 3A transfer::handle_timeout_now  hint="a follower that may campaign starts a forced election at once; any other node changes nothing and sends nothing"
        if self.role != Role::Follower || !self.may_campaign() {
            debug!(self.logger, "ignored MsgTimeoutNow"; "from" => timeout_now.from, "role" => ?self.role);
            return;
        }
        info!(self.logger, "starting an election on MsgTimeoutNow"; "from" => timeout_now.from, "term" => self.term);
        self.start_forced_election();
        // lab:end
    }

    /// Starts an election without a pre-vote, and marks its requests so that voters with an active leader do not ignore
    /// them.
    fn start_forced_election(&mut self) {
        let before = self.msgs.len();
        self.start_election();
        for request in &mut self.msgs[before..] {
            if request.msg_type() == MessageType::MsgRequestVote {
                request.context = CAMPAIGN_TRANSFER.into();
            }
        }
    }
}

#[cfg(test)]
impl Transfer {
    /// A new transfer, for a test that must not depend on [`Raft::transfer_leader`].
    pub(crate) fn with_target(to: u64) -> Self {
        Transfer { to, elapsed: 0 }
    }
}
