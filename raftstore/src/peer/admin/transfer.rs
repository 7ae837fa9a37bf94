//! Leader transfer.
//!
//! A transfer is not a log entry: the peer calls raft-core directly, and the response says only whether the transfer
//! has begun. It succeeds when the target becomes leader, and is aborted after an election timeout, which
//! raft-core extends while commits are slow.
//!
//! Meanwhile nothing is proposed (R-XFER-QUIET). Writes wait instead of being redirected, because the target would send
//! them back until it leads, and some clients give up after a few attempts. A target that lags far behind is therefore
//! rejected.
//!
//! After an aborted transfer the leader sends a region heartbeat, so that the scheduler can repeat its request. It
//! rejects the same target until that peer has sent a message: a dead target would block writes again and again.

use proto::raft_cmdpb::{AdminCmdType, AdminResponse, TransferLeaderRequest, TransferLeaderResponse};
use raft_core::{Role, progress::ProgressState};
use slog::info;
use storage::Engine;

use crate::{
    command::AdminCallback,
    error::Result,
    event::EventKind,
    ext,
    peer::{Effects, Peer},
    refusal::Refusal,
};

/// How many entries the target of a transfer may lack.
const MAX_TRANSFER_LAG: u64 = 128;

impl<E: Engine> Peer<E> {
    /// Handles a transfer request. The response says whether the transfer has begun.
    pub(crate) fn on_transfer_request(&mut self, request: &TransferLeaderRequest, callback: AdminCallback) {
        let target = request.peer.map_or(0, |peer| peer.id);
        let checked = ext::leadership::check_requested_successor(self, target);
        callback(checked.and_then(|()| self.begin_transfer(target)).map(|()| AdminResponse {
            cmd_type: AdminCmdType::TransferLeader as i32,
            transfer_leader: Some(TransferLeaderResponse {}),
            ..Default::default()
        }));
    }

    /// Begins a leader transfer to a peer of the region. A transfer to this peer itself does nothing.
    ///
    /// # Errors
    /// [`Refusal::ServerIsBusy`] during a transfer to another peer, or if the target cannot lead soon;
    /// [`Refusal::AdminRefused`] if the target is not a voter.
    pub(crate) fn begin_transfer(&mut self, target: u64) -> Result<(), Refusal> {
        ext::memory_locks::propose_all(self);
        // lab:begin 3B transfer::begin_transfer  hint="Ok if Raft is transferring to the target or the target is this peer; a competing transfer or a lagging target is ServerIsBusy, a non-voter AdminRefused; subscribers get TransferStarted"
        if let Some(running) = self.node.raft.transfer_target().filter(|running| *running != target) {
            let reason = format!("region {} is transferring leadership to peer {running}", self.region.id);
            return Err(Refusal::ServerIsBusy { reason });
        }
        if target == self.peer.id {
            return Ok(());
        }
        self.check_up_to_date(target)?;
        self.node.transfer_leader(target).map_err(|error| match error {
            raft_core::Error::TransferRefused { reason } => self.admin_refused(reason.to_owned()),
            other => self.proposal_error(&other),
        })?;
        info!(self.logger, "transferring leadership"; "to" => target);
        self.context.metrics.transfers_begun.inc();
        self.context.subscribers.notify(&self.local_event(EventKind::TransferStarted { to: target }));
        Ok(())
        // lab:end
    }

    /// Whether a transfer is in progress.
    pub(crate) fn is_transferring(&self) -> bool {
        self.node.raft.transfer_target().is_some()
    }

    /// Ticks Raft, and handles a transfer that times out.
    pub(crate) fn tick_raft(&mut self, effects: &mut Effects<E>) {
        let target = self.node.raft.transfer_target();
        self.node.tick();
        let raft = &self.node.raft;
        if target.is_some() && raft.transfer_target().is_none() && raft.role() == Role::Leader {
            info!(self.logger, "leader transfer timed out"; "to" => target);
            self.silent_successor = target;
            effects.heartbeats.push(self.heartbeat());
        }
    }

    /// Checks that a peer can lead soon: it needs no snapshot, lacks few entries and is not suspected to be dead.
    fn check_up_to_date(&self, target: u64) -> Result<(), Refusal> {
        if self.silent_successor == Some(target) {
            let reason = format!("region {}: peer {target} has not responded since a failed transfer", self.region.id);
            return Err(Refusal::ServerIsBusy { reason });
        }
        let Some(progress) = self.node.raft.tracker().get(target) else { return Ok(()) }; // Raft rejects non-members
        let (last, truncated) = (self.node.raft.last_index(), self.node.store().truncated().index);
        if progress.state != ProgressState::Snapshot
            && progress.matched >= truncated
            && last - progress.matched <= MAX_TRANSFER_LAG
        {
            return Ok(());
        }
        let (id, matched) = (self.region.id, progress.matched);
        let reason =
            format!("region {id}: peer {target} must catch up first: match index {matched}, last index {last}");
        Err(Refusal::ServerIsBusy { reason })
    }
}
