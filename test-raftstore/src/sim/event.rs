//! The events of a run.

use proto::metapb::Region;
use proto::pdpb::RegionHeartbeatResponse;
use proto::raft_serverpb::RaftMessage;

use super::client::Reply;
use super::client::reads::ReadStep;
use super::store::threads::Stage;
use super::world::{CallId, SchedulerMail};
use crate::faults::Fault;
use crate::history::OperationId;
use crate::trace::EventId;

/// An event for a store carries the store's incarnation, and is ignored if the store has restarted since.
pub(crate) enum Event {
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
    /// The poller has written that peer's state, and releases it.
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
    /// The next chunk of a snapshot arrives.
    Transfer {
        transfer: u64,
    },
    /// A store lists its obsolete snapshot files, or deletes those that it has listed.
    Collect {
        store: u64,
        incarnation: u64,
    },
    /// The sender of a snapshot learns whether the transfer succeeded.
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
    /// A lease read continues after a pause.
    Read(Box<ReadStep>),
    /// A store's mail reaches the scheduler.
    Mail {
        store: u64,
        mail: SchedulerMail,
    },
    /// The administrator sends an admin command, usually a split.
    AdminRequest,
    /// The administrator requests a conf change or a leader transfer.
    MemberRequest,
    /// An operator step reaches the leader's store.
    OperatorStep {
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
    /// The store crashes, and restarts before any other store notices.
    Replace {
        store: u64,
        incarnation: u64,
    },
    Heal,
    Progress,
    #[cfg(not(core_only))]
    Ext(crate::ext::ExtEvent),
}

impl Event {
    /// The store and the stage that this event runs. Delivering a message may poll its peer at once.
    pub(crate) fn stage(&self) -> Option<(u64, Stage)> {
        match *self {
            Event::Poll { store, .. }
            | Event::EndPoll { store, .. }
            | Event::Deliver { to: store, .. }
            | Event::Arrive { store, .. } => Some((store, Stage::Raft)),
            Event::Persist { store, .. } => Some((store, Stage::LogWriter)),
            Event::Apply { store, .. } => Some((store, Stage::Apply)),
            Event::Work { store, .. } => Some((store, Stage::Worker)),
            _ => None,
        }
    }
}

/// An event that waits for its time, and what caused it.
pub(crate) struct Queued {
    pub cause: EventId,
    pub event: Event,
}
