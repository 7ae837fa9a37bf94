//! Messages between the stages: those for mailboxes here, those for the other stages in a file for each stage.

mod apply;
mod background;
mod persist;

use std::sync::Arc;

use proto::{eraftpb::Snapshot, metapb::Region, raft_serverpb::RaftMessage};

use crate::{
    command::{AdminCommand, ReadCommand, WriteCommand},
    env::{KnownRegion, SplitIds},
    event::Interest,
    refusal::Refusal,
    snapshot::{ReceivedSnapshot, SnapshotId, Ticket},
    split::{Checked, CutPolicy},
};

pub(crate) use apply::ApplyReport;
pub use apply::{ApplyTask, ApplyWork, DestroyTask, Proposal, SnapshotRequest, Waiting};
pub use background::{GenerateTask, LogGcTask, SplitCheckTask, Task};
pub use persist::PersistTask;

#[cfg(not(without_compat))]
#[allow(deprecated)]
#[doc(no_inline)]
pub use crate::compat::Applied;

/// Called when a peer has handed over its leadership; dropped without a call if the peer is gone.
pub type HandedOver = Box<dyn FnOnce() + Send>;

/// What comes into the mailbox of a peer.
pub enum PeerMessage<S> {
    /// From a peer of the same region on another store.
    Raft(Box<RaftMessage>),
    /// The same, with a snapshot.
    Snapshot(Box<ReceivedSnapshot>),
    /// From a client.
    Write(WriteCommand),
    /// From a client.
    Read(ReadCommand<S>),
    /// From a client who takes any replica.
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
    /// From a background worker: the size of the region, and where to cut it.
    SplitChecked(SplitChecked),
    /// From the scheduler: ids for a split.
    SplitIds {
        /// Number of the question that this answers.
        question: u64,
        /// The answer.
        ids: SplitIds,
    },
    /// From the scheduler: the region as it knows it.
    RegionKnown(Box<KnownRegion>),
    /// From whoever wants to know of the data that is written.
    Follow(Interest),
    /// From whoever is about to stop the store: somebody else has to lead.
    HandOver(HandedOver),
    /// From whoever has read data of the region, or tried to: some of it is damaged.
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
        /// False if its tables are damaged; the data is neither the old nor the new one then.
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
    /// From the store: another one is not heard any more, or has been started again; or it is back.
    Neighbour {
        /// The other store.
        store_id: u64,
        /// Whether it is heard.
        lives: bool,
    },
}

impl<S> PeerMessage<S> {
    /// Ends a message that nobody will handle. A client learns why; from everyone else it is as if the network had lost it.
    pub fn refuse(self, reason: Refusal) {
        match self {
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

/// What comes into the mailbox of the store itself.
pub enum StoreMessage {
    /// A raft message for a region of which the store has no peer.
    Raft(Box<RaftMessage>),
    /// From the scheduler: a region as it knows it, whose replica here is out of order.
    RegionKnown(Box<Region>),
}

/// What a walk over a region came to.
#[derive(Clone, Debug)]
pub struct SplitChecked {
    /// Its number among those of the peer.
    pub walk: u64,
    /// What it was for.
    pub policy: CutPolicy,
    /// What it found.
    pub found: Checked,
}
