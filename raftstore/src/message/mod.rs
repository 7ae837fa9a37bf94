//! Messages between the stages: those for mailboxes here, those for the other stages in a file for each stage.

mod apply;
mod background;
mod persist;

use std::sync::Arc;

use proto::{eraftpb::Snapshot, extpb::WriteId, metapb::Region, raft_serverpb::RaftMessage};

use crate::{
    batch::Mail,
    command::{AdminCommand, ReadCommand, WriteCommand},
    env::{KnownRegion, SplitIds},
    event::Interest,
    ext,
    refusal::Refusal,
    snapshot::{ReceivedSnapshot, SnapshotId, Ticket},
    split::{Checked, CutPolicy},
};

pub use crate::ext::recovery::lookup::Lookup;
pub(crate) use apply::ApplyReport;
pub use apply::{ApplyTask, ApplyWork, DestroyTask, Proposal, SnapshotRequest, Waiting};
pub use background::{GenerateTask, LogGcTask, SplitCheckTask, Task};
pub use persist::PersistTask;

#[cfg(not(without_compat))]
#[allow(deprecated)]
#[doc(no_inline)]
pub use crate::compat::Applied;

/// Called when a peer has transferred its leadership; dropped if the peer is destroyed.
pub type HandedOver = Box<dyn FnOnce() + Send>;

/// What comes into the mailbox of a peer.
pub enum PeerMessage<S> {
    /// From a peer of the same region on another store.
    Raft(Box<RaftMessage>),
    /// A Raft message with a snapshot and its files.
    Snapshot(Box<ReceivedSnapshot>),
    /// A write in its released form. The router sends its writes with their ids.
    #[cfg(not(without_compat))]
    Write(WriteCommand),
    /// From a client.
    Read(ReadCommand<S>),
    /// From a client that accepts any replica.
    ReplicaRead {
        /// The read.
        command: ReadCommand<S>,
        /// The timestamp at which a transaction reads, or 0.
        ts: u64,
    },
    /// From an operator, or from the scheduler.
    Admin(Box<AdminCommand>),
    /// From the log writer: all `Ready`s up to this number are on disk.
    Persisted {
        /// Number of the last of them.
        ready: u64,
    },
    /// A report of the apply worker in its released form.
    #[cfg(not(without_compat))]
    #[allow(deprecated)]
    Applied(Applied),
    /// From a background worker: the log entries before this index are deleted.
    LogDeleted {
        /// The index.
        to: u64,
    },
    /// From a background worker: the region's size and split keys.
    SplitChecked(SplitChecked),
    /// From the scheduler: ids for a split.
    SplitIds {
        /// The sequence number of the request.
        question: u64,
        /// The response.
        ids: SplitIds,
    },
    /// From the scheduler: the region as it knows it.
    RegionKnown(Box<KnownRegion>),
    /// From a subscriber to the region's writes.
    Follow(Interest),
    /// From the driver, before a shutdown: transfer leadership.
    HandOver(HandedOver),
    /// From a reader of the region's data: some of it is corrupted.
    Damaged {
        /// The peer whose data it is; 0 if that is not known.
        peer_id: u64,
        /// What the engine said.
        reason: String,
    },
    /// From the peer of a region that was split: this is its part.
    SplitOff {
        /// The region.
        region: Arc<Region>,
        /// Whether to stand for election at once.
        campaign: bool,
    },
    /// From a background worker: the snapshot that this ticket asked for, or nothing if it could not be made.
    SnapshotGenerated {
        /// The ticket.
        ticket: Ticket,
        /// The snapshot.
        snapshot: Option<Box<Snapshot>>,
    },
    /// From a background worker: the data of the region is that of the snapshot.
    SnapshotRestored {
        /// The snapshot.
        id: SnapshotId,
        /// False if its SST files are corrupted, which leaves neither the old data nor the new.
        ok: bool,
    },
    /// From the transport: how sending a snapshot went.
    SnapshotStatus {
        /// The peer it was for.
        to_peer: u64,
        /// Whether it has arrived.
        ok: bool,
    },
    /// From the transport: messages to this store were lost.
    Unreachable {
        /// The store.
        store_id: u64,
    },
    /// From the store: the liveness, scheduler contact or disk of a store has changed, which may end hibernation.
    Neighbour {
        /// That store.
        store_id: u64,
        /// False if it is silent, has restarted, or is another store that has lost the scheduler.
        lives: bool,
    },
}

impl<S> PeerMessage<S> {
    /// Discards the message. A client's callback gets `reason`.
    pub fn refuse(self, reason: Refusal) {
        match self {
            #[cfg(not(without_compat))]
            PeerMessage::Write(command) => (command.callback)(Err(reason)),
            PeerMessage::Read(command) | PeerMessage::ReplicaRead { command, .. } => (command.callback)(Err(reason)),
            PeerMessage::Admin(command) => (command.callback)(Err(reason)),
            #[cfg(not(without_compat))]
            PeerMessage::Applied(_) => {}
            PeerMessage::Raft(_)
            | PeerMessage::Snapshot(_)
            | PeerMessage::Persisted { .. }
            | PeerMessage::LogDeleted { .. }
            | PeerMessage::SplitChecked(_)
            | PeerMessage::SplitIds { .. }
            | PeerMessage::RegionKnown(_)
            | PeerMessage::Follow(_)
            | PeerMessage::HandOver(_)
            | PeerMessage::Damaged { .. }
            | PeerMessage::SplitOff { .. }
            | PeerMessage::SnapshotGenerated { .. }
            | PeerMessage::SnapshotRestored { .. }
            | PeerMessage::SnapshotStatus { .. }
            | PeerMessage::Unreachable { .. }
            | PeerMessage::Neighbour { .. } => {}
        }
    }
}

impl<S> Mail<PeerMessage<S>> {
    /// See [`PeerMessage::refuse`].
    pub(crate) fn refuse(self, reason: Refusal) {
        match self {
            Mail::Message(message) => message.refuse(reason),
            Mail::Write(write) => (write.command.callback)(Err(reason)),
            Mail::Applied(_) | Mail::Lookup(_) => {}
        }
    }
}

/// A write on its way from the router to its proposal.
pub(crate) struct QueuedWrite {
    pub command: WriteCommand,
    /// The size of the request.
    pub bytes: usize,
    /// The id that the client gave it, by which the apply worker recognises a repetition.
    pub id: Option<WriteId>,
    /// Only for the store's own deletion of expired keys: the condition under which they may be deleted.
    pub expiry: Option<ext::expiry::Condition>,
}

impl QueuedWrite {
    pub(crate) fn new(mut command: WriteCommand, id: Option<WriteId>) -> Self {
        let bytes = command.write.size_bytes();
        let expiry = ext::expiry::take_condition(&mut command.write);
        Self { command, bytes, id, expiry }
    }
}

/// What comes into the mailbox of the store itself.
pub enum StoreMessage {
    /// A raft message for a region of which the store has no peer.
    Raft(Box<RaftMessage>),
    /// From the scheduler: its record of a region whose replica here is unavailable.
    RegionKnown(Box<Region>),
}

/// The result of a split check.
#[derive(Clone, Debug)]
pub struct SplitChecked {
    /// Its number among those of the peer.
    pub walk: u64,
    /// What it was for.
    pub policy: CutPolicy,
    /// What it found.
    pub found: Checked,
}
