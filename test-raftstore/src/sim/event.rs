//! What can happen in a run.

use proto::metapb::Region;
use proto::pdpb::RegionHeartbeatResponse;
use proto::raft_serverpb::{RaftMessage, StoreIdent};

use super::client::Reply;
use super::local_reads::ReadStep;
use super::threads::Failed;
use super::transactions::TransactionEvent;
use super::world::{CallId, SchedulerMail};
use crate::faults::Fault;
use crate::history::OperationId;
use crate::trace::EventId;

/// What can happen. Events for a store carry its incarnation: those for an earlier life are void.
pub(super) enum Event {
    Tick {
        store: u64,
        incarnation: u64,
    },
    /// A poller handles a peer.
    Poll {
        store: u64,
        incarnation: u64,
        poller: usize,
    },
    /// It has written what that peer wanted, and lets go of it.
    EndPoll {
        store: u64,
        incarnation: u64,
        poller: usize,
    },
    Persist {
        store: u64,
        incarnation: u64,
    },
    Apply {
        store: u64,
        incarnation: u64,
        worker: usize,
    },
    Work {
        store: u64,
        incarnation: u64,
        worker: usize,
    },
    Deliver {
        from: u64,
        to: u64,
        message: Box<RaftMessage>,
    },
    /// A snapshot moves on by a piece.
    Transfer {
        transfer: u64,
    },
    /// A store begins to remove what it does not need of snapshots, or does it.
    Collect {
        store: u64,
        incarnation: u64,
    },
    /// The sender of a snapshot hears how it went.
    SnapshotStatus {
        store: u64,
        incarnation: u64,
        region: u64,
        to_peer: u64,
        ok: bool,
    },
    ClientNext {
        client: u64,
    },
    ClientCall {
        client: u64,
        operation: OperationId,
    },
    Arrive {
        call: CallId,
        store: u64,
        region: Box<Region>,
    },
    Reply {
        call: CallId,
        store: u64,
        reply: Reply,
    },
    Deadline {
        client: u64,
        operation: OperationId,
    },
    /// A thread that reads under a lease goes on.
    Read(Box<ReadStep>),
    /// Something happens to a transaction.
    Transaction(TransactionEvent),
    /// A store's mail reaches the scheduler.
    Mail {
        store: u64,
        mail: SchedulerMail,
    },
    /// Somebody wants a region split.
    Operator,
    /// Somebody wants other members, or another leader.
    MemberWish,
    /// The scheduler's answer to a heartbeat reaches the store.
    Order {
        store: u64,
        answer: Box<RegionHeartbeatResponse>,
    },
    /// A fault of the plan, and its number there.
    Fault {
        number: u64,
        fault: Fault,
    },
    Restart {
        store: u64,
        incarnation: u64,
    },
    Die {
        store: u64,
        incarnation: u64,
    },
    /// Another process takes the place of the store's, before anybody notices.
    Replace {
        store: u64,
        incarnation: u64,
    },
    /// A process that should not run goes on.
    Outsider {
        number: u64,
    },
    /// What it says reaches a store.
    FromOutside {
        sender: StoreIdent,
        message: Box<RaftMessage>,
    },
    /// A scheduler that was set back starts.
    SchedulerStarts,
    /// What is left on a store that was given up is moved away.
    Exodus,
    /// A store that is lost for good is given up.
    GiveUp {
        store: u64,
    },
    Heal,
    Progress,
    /// The requests that test a partial partition advance.
    Trial,
    /// The workloads and checkers of `extension.rs` get their turn.
    Extensions,
}

impl Event {
    /// The store and the stage that it lets work. A message may let a peer work at once.
    pub(super) fn stage(&self) -> Option<(u64, Failed)> {
        match *self {
            Event::Poll { store, .. }
            | Event::EndPoll { store, .. }
            | Event::Deliver { to: store, .. }
            | Event::Arrive { store, .. } => Some((store, Failed::Raft)),
            Event::Persist { store, .. } => Some((store, Failed::LogWriter)),
            Event::Apply { store, .. } => Some((store, Failed::Apply)),
            Event::Work { store, .. } => Some((store, Failed::Worker)),
            _ => None,
        }
    }
}

/// An event that waits for its time, and what caused it.
pub(super) struct Queued {
    pub cause: EventId,
    pub event: Event,
}
