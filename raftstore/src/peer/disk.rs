//! A peer's part in disk admission ([`crate::disk`]): which entries a full follower gets, and when a merge must wait.
//!
//! Owner: the peer.

use bytes::Bytes;
use proto::{eraftpb, raft_serverpb::RaftMessage};
use storage::Engine;

use super::Peer;
use crate::{disk::DiskState, envelope::Envelope, refusal::Refusal};

impl<E: Engine> Peer<E> {
    /// The envelope that marks a message's entries as required, or an empty one.
    pub(super) fn disk_envelope(&self, message: &eraftpb::Message) -> Bytes {
        let (disks, raft) = (&self.context.meta.disks, &self.node.raft);
        let is_required = !message.entries.is_empty()
            && disks.is_any_short()
            && raft.committed() < raft.last_index()
            && disks.needs_full_follower(&self.region, &self.peer);
        if is_required { Envelope { is_required, ..Envelope::default() }.to_bytes() } else { Bytes::new() }
    }

    /// Whether the disk has space for a received message. Raft treats any other as lost, and sends it again.
    pub(super) fn admit_message(&self, message: &RaftMessage) -> bool {
        let disk = &self.context.meta.disks.local;
        let Some(inner) = message.message.as_ref().filter(|_| disk.state() == DiskState::Full) else { return true };
        let bytes: u64 = inner.entries.iter().map(|entry| entry.data.len() as u64).sum();
        let fits = inner.snapshot.is_none() && (bytes == 0 || (Envelope::of(message).is_required && disk.spend(bytes)));
        if !fits {
            disk.count_dropped();
        }
        fits
    }

    /// A merge needs every replica. With a full one, the source would stay frozen until the merge times out.
    pub(super) fn check_space_for_merge(&self) -> Result<(), Refusal> {
        if !self.context.meta.disks.has_full_replica(&self.region) {
            return Ok(());
        }
        let reason = format!("region {} cannot merge yet: a replica's disk is full; free disk space", self.region.id);
        Err(Refusal::ServerIsBusy { reason })
    }
}
