//! Acts on raft-core's evidence that a disk was restored to an older state.
//!
//! - If it is this store's disk, the replica has lost acknowledged entries. It neither votes nor campaigns, because it
//!   could elect a leader that lacks committed entries. The scheduler replaces it as a corrupted replica.
//! - If it is the others' disks, the replica has diverged. It accepts no snapshot, because it may hold the only copy of
//!   acknowledged writes. Health reports it. The leader cannot tell, and sends snapshots until the operator has acted.
//!
//! Owner: the peer. Invariant: both marks survive a restart, because the evidence may never come again. A mark names an
//! index, and so ends without a write when the log passes it.

use std::sync::Arc;

use prost::Message as _;
use proto::{
    eraftpb::{Message, MessageType},
    raft_serverpb::{PeerState, RaftMessage, RegionLocalState},
};
use slog::error;
use storage::{Cf, Durability, Engine, WriteBatch};

use crate::{
    batch::Router,
    error::Result,
    keys,
    peer::{Peer, PeerContext},
    records::{read, region_state},
};

/// The record of a region in the Raft engine. It is deleted with the log.
#[derive(Clone, Copy, PartialEq, prost::Message)]
struct Marks {
    /// The highest index that the peer has acknowledged and then turned out not to have.
    #[prost(uint64, tag = "1")]
    lost: u64,
    /// The peer's commit index when a leader turned out to lack committed entries.
    #[prost(uint64, tag = "2")]
    diverged_at: u64,
    /// A crash can leave the record of an uninitialised peer behind, which its successor ignores.
    #[prost(uint64, tag = "3")]
    peer_id: u64,
}

/// A peer's marks, and the term in which it has last seen a conflict since its start.
#[derive(Default)]
pub(in crate::ext) struct LostState {
    marks: Marks,
    conflict_term: Option<u64>,
}

/// Gives a new peer the marks that it had before a restart.
pub(crate) fn with_marks<E: Engine>(mut peer: Peer<E>) -> Result<Peer<E>> {
    let stored: Option<Marks> = read(&peer.context.engines.raft, Cf::Default, &keys::lost_state(peer.region.id))?;
    let peer_id = peer.peer.id;
    peer.ext.lost_state.marks =
        stored.filter(|it| it.peer_id == peer_id).unwrap_or(Marks { peer_id, ..Marks::default() });
    // The store's first report may precede the first tick.
    if peer.has_lost_entries() {
        peer.report_outdated();
    }
    Ok(peer)
}

/// Creates an uninitialised peer for a replica of which the disk has no trace, although its leader counts on its
/// entries. That leader would never send an initial message again. The heartbeat then marks the peer.
pub(in crate::ext) fn create_forgotten_peer<E: Engine>(
    message: &RaftMessage,
    router: &Router<E>,
    context: &Arc<PeerContext<E>>,
) -> Result<()> {
    let is_proof =
        message.message.as_ref().is_some_and(|it| it.msg_type() == MessageType::MsgHeartbeat && it.commit > 0);
    let Some(to) = message.to_peer.filter(|to| is_proof && to.store_id == context.store_id && to.id != 0) else {
        return Ok(());
    };
    let is_of_predecessor = |record: RegionLocalState| {
        record.state() == PeerState::Tombstone && record.removed_records.last().is_some_and(|old| old.id < to.id)
    };
    let (id, mut meta) = (message.region_id, context.meta.lock());
    if !router.has_peer(id)
        && meta.region(id).is_none()
        && meta.uninitialized_count() < context.config.max_uninitialized_peers
        && region_state(&context.engines.kv, id)?.is_none_or(is_of_predecessor)
    {
        router.register(Box::new(Peer::uninitialized(context.clone(), id, to)?));
        meta.put_uninitialized(id, to.id);
    }
    Ok(())
}

impl<E: Engine> Peer<E> {
    /// Compares what the leader knows of this replica's log with the log.
    pub(in crate::ext) fn check_lost_entries(&mut self, message: &mut Message) {
        if let Some(index) = self.node.raft.lost_entries(message) {
            // A log that is long enough may end with entries that the leader has replaced.
            let lost = self.ext.lost_state.marks.lost.max(index).max(self.node.raft.last_index() + 1);
            self.set_marks(Marks { lost, ..self.ext.lost_state.marks });
            self.report_lost_entries();
        }
        // Nothing here can be committed by that.
        if message.msg_type() == MessageType::MsgHeartbeat && self.has_lost_entries() {
            message.commit = 0;
        }
    }

    /// Whether the log lacks entries that the peer has acknowledged. A new leader may restore them.
    pub(in crate::ext) fn has_lost_entries(&self) -> bool {
        self.ext.lost_state.marks.lost > self.node.raft.last_index()
    }

    /// Marks the new regions of a split that this store has forgotten. Their replicas may have acknowledged any index,
    /// so only a replacement ends the mark.
    pub(in crate::ext) fn pass_lost_entries_on(&self, split_index: u64, parts: &mut [Box<Self>]) {
        if split_index <= self.ext.lost_state.marks.lost {
            for part in parts {
                part.set_marks(Marks { lost: u64::MAX, ..part.ext.lost_state.marks });
            }
        }
    }

    /// Lets the peer vote again, although it has lost entries.
    pub(super) fn accept_lost_entries(&mut self) {
        self.set_marks(Marks { lost: 0, ..self.ext.lost_state.marks });
    }

    pub(in crate::ext) fn report_lost_entries(&mut self) {
        if !self.has_lost_entries() {
            return;
        }
        self.report_outdated();
        if !self.ext.is_corrupted {
            self.mark_corrupted("the log lacks acknowledged entries: the disk has an older state");
        }
    }

    /// Keeps raft-core's evidence of a conflict beyond its term, unless raft-core withdraws it in that term.
    pub(in crate::ext) fn check_divergence(&mut self) {
        let (raft, marks) = (&self.node.raft, self.ext.lost_state.marks);
        if raft.conflicts_with_leader() && !raft.is_leader() {
            self.ext.lost_state.conflict_term = Some(raft.term());
            self.set_marks(Marks { diverged_at: raft.committed(), ..marks });
        } else if self.ext.lost_state.conflict_term.take() == Some(raft.term()) {
            self.set_marks(Marks { diverged_at: 0, ..marks });
        }
    }

    /// Whether a leader has lacked entries that are committed here, and none has continued them since.
    pub(in crate::ext) fn has_diverged(&self) -> bool {
        self.ext.lost_state.marks.diverged_at >= self.node.raft.committed().max(1)
    }

    /// Whether the replica must ignore this message because of a mark, or because it is corrupted.
    pub(in crate::ext) fn abstains_from(&self, message: &Message) -> bool {
        match message.msg_type() {
            MessageType::MsgTimeoutNow => self.ext.is_corrupted,
            MessageType::MsgRequestVote | MessageType::MsgRequestPreVote => self.has_lost_entries(),
            MessageType::MsgSnapshot => self.has_diverged(),
            _ => false,
        }
    }

    /// Syncs on the poller's thread: a mark is rare, and the next message may already depend on it.
    fn set_marks(&mut self, marks: Marks) {
        if std::mem::replace(&mut self.ext.lost_state.marks, marks) == marks {
            return;
        }
        let mut batch = WriteBatch::new();
        batch.put(Cf::Default, keys::lost_state(self.region.id), marks.encode_to_vec());
        if let Err(error) = self.context.engines.raft.write(batch, Durability::Sync) {
            // The mark holds until the store exits, which the log writer's next failure causes.
            error!(self.logger, "cannot record that a disk has an older state"; "error" => %error);
        }
    }
}
