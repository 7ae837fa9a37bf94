//! A peer's part in disk admission ([`crate::ext::disk`]): which entries a full follower gets, and which commands wait.
//!
//! Owner: the peer.

use std::sync::Arc;

use bytes::Bytes;
use proto::{eraftpb, extpb::Envelope, raft_cmdpb::ChangePeerRequest, raft_serverpb::RaftMessage};
use raft_core::Role;
use storage::Engine;

use super::{DiskState, LocalDisk};
use crate::{
    batch::Router,
    command::RequestHeader,
    membership::region_after,
    peer::{Peer, PeerStatus},
    refusal::Refusal,
};

/// The entries that the receiver writes to its log. Those of a ReadIndex message only identify a read.
fn log_entries(message: &eraftpb::Message) -> &[eraftpb::Entry] {
    if message.msg_type() == eraftpb::MessageType::MsgAppend { &message.entries } else { &[] }
}

impl<E: Engine> Peer<E> {
    /// The envelope that marks a message's entries as required, or an empty one.
    pub(in crate::ext) fn disk_envelope(&self, message: &eraftpb::Message) -> Bytes {
        let (disks, raft) = (&self.context.meta.ext.disks, &self.node.raft);
        let is_required = !log_entries(message).is_empty()
            && disks.is_any_short()
            && disks.needs_full_except(&self.region, &self.peer, |id| self.has_replicated(id, raft.last_index()));
        if !is_required {
            return Bytes::new();
        }
        let mut envelope = Envelope::default();
        envelope.is_required = true;
        envelope.to_bytes()
    }

    fn has_replicated(&self, peer_id: u64, index: u64) -> bool {
        self.node.raft.tracker().get(peer_id).is_some_and(|progress| progress.matched >= index)
    }

    /// Publishes the followers that have not responded for two election timeouts, such as a corrupted replica on a
    /// running store. Called at every tick.
    pub(in crate::ext) fn track_silent_followers(&mut self) {
        let (disks, before) = (&self.context.meta.ext.disks, std::mem::take(&mut self.ext.silent_ticks));
        if self.is_leader() && disks.is_any_short() && disks.has_full_replica(&self.region) {
            let ticks_of = |id| before.iter().find(|(other, _)| *other == id).map_or(0, |(_, ticks)| *ticks);
            let inactive = self.node.raft.tracker().iter().filter(|(_, progress)| !progress.recent_active);
            self.ext.silent_ticks = inactive.map(|(id, _)| (id, ticks_of(id) + 1)).collect();
        } else if before.is_empty() && self.ticks.now() > 1 {
            // The first tick removes what an earlier peer of the region has published.
            return;
        }
        let timeout = 2 * self.context.config.election_ticks as u64;
        let silent = self.ext.silent_ticks.iter().filter(|(_, ticks)| *ticks >= timeout);
        disks.set_silent(self.region.id, silent.map(|(id, _)| *id).collect());
    }

    /// Whether the disk has space for a received message. Raft treats any other as lost, and sends it again.
    pub(in crate::ext) fn admit_message(&self, message: &RaftMessage) -> bool {
        let disk = &self.context.meta.ext.disks.local;
        let Some(inner) = message.message.as_ref().filter(|_| disk.state() == DiskState::Full) else { return true };
        let bytes: u64 = log_entries(inner).iter().map(|entry| entry.data.len() as u64).sum();
        let fits = inner.snapshot.is_none() && (bytes == 0 || (Envelope::of(message).is_required && disk.spend(bytes)));
        if !fits {
            disk.count_dropped();
        }
        fits
    }

    /// Admits one admin command at a time while the quorum needs a full follower, which may accept none of them.
    pub(in crate::ext) fn check_space_for_admin(&self) -> Result<(), Refusal> {
        let is_pending = !self.proposals.proposed.is_empty();
        if is_pending && self.context.meta.ext.disks.needs_full_follower(&self.region, &self.peer) {
            return Err(self.must_wait_for_space("take another command"));
        }
        Ok(())
    }

    /// Rejects a conf change after which the quorum needs a full follower. If it needs one already, a follower that has
    /// caught up still counts, so that full replicas can be replaced.
    pub(in crate::ext) fn check_space_for_conf_change(&self, changes: &[ChangePeerRequest]) -> Result<(), Refusal> {
        let (disks, raft) = (&self.context.meta.ext.disks, &self.node.raft);
        // After a majority loss every survivor is needed anyway, and only conf changes end that.
        if !disks.is_any_short() || changes.is_empty() || raft.tracker().needs_all() {
            return Ok(());
        }
        let is_needed = disks.needs_full_follower(&self.region, &self.peer);
        let is_exempt = |id| is_needed && self.has_replicated(id, raft.committed());
        if disks.needs_full_except(&region_after(&self.region, changes)?, &self.peer, is_exempt) {
            return Err(self.must_wait_for_space("change its voters"));
        }
        Ok(())
    }

    /// A merge needs every replica. With a full one, the source would stay frozen until the merge times out.
    pub(in crate::ext) fn check_space_for_merge(&self) -> Result<(), Refusal> {
        if self.context.meta.ext.disks.has_full_replica(&self.region) {
            return Err(self.must_wait_for_space("merge"));
        }
        Ok(())
    }

    fn must_wait_for_space(&self, action: &str) -> Refusal {
        let id = self.region.id;
        let reason = format!("region {id} cannot {action} yet: a replica's disk is full; free disk space");
        Refusal::ServerIsBusy { reason }
    }
}

impl<E: Engine> Router<E> {
    /// This store's disk, to which the driver reports the free space.
    pub fn disk(&self) -> &Arc<LocalDisk> {
        &self.meta().ext.disks.local
    }
}

/// Checks that a region has disk space for a write. A request that is not for the leader of the region's current
/// version passes, so that the peer redirects it.
pub(crate) fn check_space<E: Engine>(
    router: &Router<E>,
    header: &RequestHeader,
    adds_data: impl FnOnce() -> bool,
) -> storage::Result<()> {
    let disks = &router.meta().ext.disks;
    if !disks.is_any_short() {
        return Ok(());
    }
    let is_addressee = |status: &&PeerStatus| {
        status.role == Role::Leader && status.region.region_epoch.unwrap_or_default().version <= header.epoch.version
    };
    let leader = router.statuses_mut().get(&header.region_id).filter(is_addressee).cloned();
    leader.map_or(Ok(()), |leader| disks.check_write(&leader.region, &leader.peer, adds_data()))
}
