//! Keeps a corrupted replica from leading until the scheduler replaces it.
//!
//! The reader that finds an unreadable SST file notifies the peer, and the store heartbeat notifies the scheduler.
//!
//! - A corrupted leader transfers leadership, and serves what is readable until then, unless it cannot apply an entry.
//! - The replica ignores `MsgTimeoutNow`. Healthy voters elect it only if no other log is as up to date.
//! - It still votes and appends, because its log is intact and the quorum may need it.
//!
//! Owner: the peer. None of this is persisted; after a restart, the next read finds the corruption again.

use std::collections::BTreeSet;

use slog::{error, info};
use storage::Engine;

use crate::{
    batch::Router,
    error::{Error, Result},
    message::PeerMessage,
    meta::StoreMeta,
    peer::Peer,
    store::StoreMachine,
};

/// Less than that of healthy members.
pub(crate) const LOW_PRIORITY: i64 = -1;

impl<E: Engine> Peer<E> {
    /// Gives up the leadership, and asks the scheduler for a replacement.
    pub(super) fn mark_corrupted(&mut self, reason: &str) {
        error!(self.logger, "replica is corrupted; it avoids leadership until it is replaced"; "error" => reason);
        self.ext.is_corrupted = true;
        self.context.metrics.replicas_damaged.inc();
        self.context.meta.lock().put_damaged(self.region.id);
        self.node.set_priority(LOW_PRIORITY);
        self.refuse_splits(&self.not_leader());
        self.continue_drain();
    }

    /// A snapshot has replaced all data.
    pub(in crate::ext) fn clear_corruption(&mut self) {
        if std::mem::take(&mut self.ext.is_corrupted) {
            info!(self.logger, "a snapshot replaced the corrupted data");
            self.node.set_priority(0);
        }
    }

    /// Logs that a corrupted replica still leads.
    pub(in crate::ext) fn log_corrupted_leader(&self) {
        if self.ext.is_corrupted {
            error!(
                self.logger,
                "corrupted replica is still the leader: no other peer can take over; some data cannot be read"
            );
        }
    }
}

impl<E: Engine> Router<E> {
    /// Reports corrupted data of a region's peer `peer_id`; 0 stands for the current one.
    pub fn damaged(&self, region_id: u64, peer_id: u64, reason: String) {
        // A region that is gone meanwhile no longer cares.
        let _ = self.deliver(region_id, PeerMessage::Damaged { peer_id, reason });
    }
}

impl StoreMeta {
    /// Marks a replica as unusable until it is replaced: its data is corrupted, or a snapshot could not be restored.
    pub fn put_damaged(&mut self, region_id: u64) {
        self.ext.corrupted.insert(region_id);
    }

    /// The regions whose replica here has to be replaced, by id.
    pub fn damaged(&self) -> &BTreeSet<u64> {
        &self.ext.corrupted
    }
}

impl StoreMachine {
    /// Updates the list of corrupted replicas, and returns whether to report it now. A change is reported at once and
    /// then repeated, because the scheduler replaces no replica until it knows the region's new leader.
    pub(in crate::ext) fn refresh_corrupted<E: Engine>(&mut self, router: &Router<E>) -> bool {
        let corrupted: Vec<u64> = router.meta().lock().damaged().iter().copied().collect();
        if corrupted != self.ext.corrupted {
            (self.ext.corrupted, self.ext.corrupted_since) = (corrupted, self.ticks);
            return true;
        }
        let (since, pause) = (self.ticks - self.ext.corrupted_since, (self.heartbeat_ticks / 10).max(1));
        !corrupted.is_empty() && since < self.heartbeat_ticks && since.is_multiple_of(pause)
    }
}

/// A reader has found corrupted data of the peer `peer_id`; 0 stands for the current one.
pub(crate) fn on_corruption<E: Engine>(peer: &mut Peer<E>, peer_id: u64, reason: &str) {
    if !peer.ext.is_corrupted && peer.is_initialized() && (peer_id == 0 || peer_id == peer.peer.id) {
        peer.mark_corrupted(reason);
    }
}

/// Reports the corruption that a background scan has found in a replica. Returns any other error.
pub(crate) fn on_scan_error<E: Engine>(router: &Router<E>, region_id: u64, error: Error) -> Result<()> {
    match Error::from_data_of(region_id, error) {
        Error::Damaged { reason, .. } => router.damaged(region_id, 0, reason),
        other => return Err(other),
    }
    Ok(())
}
