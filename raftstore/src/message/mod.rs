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

/// A message in a peer's mailbox.
pub enum PeerMessage<S> {
    /// A Raft message from a peer of the same region on another store.
    Raft(Box<RaftMessage>),
    /// A Raft message with a snapshot and its files.
    Snapshot(Box<ReceivedSnapshot>),
    /// A write in its released form. The router sends its writes with their ids.
    #[cfg(not(without_compat))]
    Write(WriteCommand),
    /// A client's linearizable read.
    Read(ReadCommand<S>),
    /// A client's read that any replica may serve.
    ReplicaRead {
        /// The read.
        command: ReadCommand<S>,
        /// The timestamp at which a transaction reads, or 0.
        ts: u64,
    },
    /// An admin command, from an administrator or the scheduler.
    Admin(Box<AdminCommand>),
    /// From the log writer: all `Ready`s up to this number are on disk.
    Persisted {
        /// The number of the last durable `Ready`.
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
    /// From the scheduler: its record of the region.
    RegionKnown(Box<KnownRegion>),
    /// From a subscriber to the region's writes: the events that it needs.
    Follow(Interest),
    /// From the driver, before a shutdown: transfer leadership.
    HandOver(HandedOver),
    /// From a reader of the region's data: some of it is corrupted.
    Damaged {
        /// The peer whose data it is; 0 if that is not known.
        peer_id: u64,
        /// The engine's error message.
        reason: String,
    },
    /// From the peer of a region that was split: the new region for this uninitialised peer.
    SplitOff {
        /// The region.
        region: Arc<Region>,
        /// Whether to start an election at once.
        campaign: bool,
    },
    /// From a background worker: the snapshot requested with this ticket, or `None` if it could not be generated.
    SnapshotGenerated {
        /// The ticket.
        ticket: Ticket,
        /// The snapshot.
        snapshot: Option<Box<Snapshot>>,
    },
    /// From a background worker: the result of replacing the region's data with the snapshot's.
    SnapshotRestored {
        /// The snapshot.
        id: SnapshotId,
        /// False if its SST files are corrupted, which leaves neither the old data nor the new.
        ok: bool,
    },
    /// From the transport: the result of sending a snapshot.
    SnapshotStatus {
        /// The receiving peer.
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
        /// False if it is unresponsive, has restarted, or is another store that cannot reach the scheduler.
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
    /// Discards the mail. A client's callback gets `reason`.
    pub(crate) fn refuse(self, reason: Refusal) {
        match self {
            Mail::Message(message) => message.refuse(reason),
            Mail::Write(write) => (write.command.callback)(Err(reason)),
            Mail::Applied(_) | Mail::Lookup(_) => {}
        }
    }
}

/// A write that the router has accepted, and that is not yet proposed.
pub(crate) struct QueuedWrite {
    pub command: WriteCommand,
    /// The size of the request.
    pub bytes: usize,
    /// The client's id for the write, by which the apply worker detects a duplicate.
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

/// A message in the store's own mailbox.
pub enum StoreMessage {
    /// A Raft message for a region that has no peer on this store.
    Raft(Box<RaftMessage>),
    /// From the scheduler: its record of a region whose replica here is unavailable.
    RegionKnown(Box<Region>),
}

/// The result of a split check.
#[derive(Clone, Debug)]
pub struct SplitChecked {
    /// The peer's sequence number of the scan.
    pub walk: u64,
    /// The policy that chose the split keys.
    pub policy: CutPolicy,
    /// The region's size and split keys.
    pub found: Checked,
}
