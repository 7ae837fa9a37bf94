//! Handing the leadership to another peer.
//!
//! A transfer is no entry: raft-core is called at once, and whoever asked learns whether the transfer has begun. It has succeeded when the
//! other peer leads, and is given up after an election timeout. Meanwhile nothing is proposed (R-XFER-QUIET), and writes wait for its end. If their
//! clients were sent to the peer that is about to lead, it would send them back until it does, and some of them give up after a few tries.
//! So a peer that would have to catch up first is not told to lead. What the leader has only in memory goes into the log before (`locks.rs`).
//!
//! The scheduler repeats an order when the region or its store has reported again. So a leader reports as soon as it has given a transfer up. It does not
//! try the same peer again before that has said something: one that is dead would hold up the writes again and again.

use proto::raft_cmdpb::{AdminCmdType, AdminResponse, TransferLeaderRequest, TransferLeaderResponse};
use raft_core::{Role, progress::ProgressState};
use slog::info;
use storage::Engine;

use super::{Effects, Peer};
use crate::{command::AdminCallback, error::Result, event::What, refusal::Refusal};

/// Entries that a peer may lack when it is told to lead.
const MAX_TRANSFER_LAG: u64 = 128;

impl<E: Engine> Peer<E> {
    /// Somebody wants another peer to lead. The answer says whether that has begun.
    pub(super) fn on_transfer_request(&mut self, request: &TransferLeaderRequest, callback: AdminCallback) {
        let target = request.peer.map_or(0, |peer| peer.id);
        callback(self.check_reachable(target).and_then(|()| self.begin_transfer(target)).map(|()| AdminResponse {
            cmd_type: AdminCmdType::TransferLeader as i32,
            transfer_leader: Some(TransferLeaderResponse {}),
            ..Default::default()
        }));
    }

    /// Begins to hand the leadership to a peer of the region. To this peer itself: nothing is to be done.
    ///
    /// # Errors
    /// [`Refusal::ServerIsBusy`] while a transfer to another peer runs, and for a peer that cannot lead soon; [`Refusal::AdminRefused`]
    /// for one that may not lead.
    pub(super) fn begin_transfer(&mut self, target: u64) -> Result<(), Refusal> {
        self.log_locks();
        // lab:begin 3B transfer::begin_transfer  hint="not an entry: raft does it by itself. Which peers may be told to lead, which of them now, and may two transfers run? Subscribers hear that the leader hands over"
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
        self.context.subscribers.tell(&self.happened(What::HandsOver { to: target }));
        Ok(())
        // lab:end
    }

    /// Has a transfer begun of which nothing has come yet?
    pub(super) fn is_handing_over(&self) -> bool {
        self.node.raft.transfer_target().is_some()
    }

    /// One tick of raft's clock, with which a transfer may end.
    pub(super) fn tick_raft(&mut self, effects: &mut Effects<E>) {
        let target = self.node.raft.transfer_target();
        self.node.tick();
        let raft = &self.node.raft;
        if target.is_some() && raft.transfer_target().is_none() && raft.role() == Role::Leader {
            info!(self.logger, "leader transfer timed out"; "to" => target);
            self.silent_successor = target;
            effects.heartbeats.push(self.heartbeat());
        }
    }

    /// Can a peer lead soon? Not if it lacks what only a snapshot can bring, or many entries, or may be dead.
    fn check_up_to_date(&self, target: u64) -> Result<(), Refusal> {
        if self.silent_successor == Some(target) {
            let reason = format!("region {}: peer {target} has not responded since a failed transfer", self.region.id);
            return Err(Refusal::ServerIsBusy { reason });
        }
        let Some(progress) = self.node.raft.tracker().get(target) else { return Ok(()) }; // raft refuses a stranger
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
