//! What clients ask of a region, and how they get their answer.
//!
//! An answer comes through a callback that is called exactly once (invariant S-CB-ONCE), on a stage's thread: it must hand the
//! value on and return, not work with it. A command that is dropped with its callback uncalled (the store stops) has an unknown
//! outcome; whoever waits sees its channel close.

use std::sync::Arc;

use proto::{kvrpcpb, metapb, raft_cmdpb};
use storage::{CasOutcome, CompareAndSwap, Modify};

use crate::{error::Result, refusal::Refusal, region};

/// Whom a request is for, as its sender believes. Checked before anything else is done with the request.
#[derive(Clone, Debug, Default)]
pub struct RequestHeader {
    /// The region.
    pub region_id: u64,
    /// The region's epoch as the client knows it.
    pub epoch: metapb::RegionEpoch,
    /// The peer that the client takes for the leader; a store id of 0 leaves it unchecked.
    pub peer: metapb::Peer,
    /// The term the request was made for; 0 leaves it unchecked.
    pub term: u64,
    /// The start timestamp of the flashback that it belongs to; 0 if it belongs to none.
    pub flashback: u64,
}

impl From<&kvrpcpb::Context> for RequestHeader {
    fn from(context: &kvrpcpb::Context) -> Self {
        RequestHeader {
            region_id: context.region_id,
            epoch: context.region_epoch.unwrap_or_default(),
            peer: context.peer.unwrap_or_default(),
            term: context.term,
            flashback: 0,
        }
    }
}

/// What a client wants written.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Write {
    /// These changes, in order; all of them or none.
    Changes(Vec<Modify>),
    /// One that depends on what is there.
    CompareAndSwap(CompareAndSwap),
}

impl Write {
    /// Bytes of an entry that it takes, about.
    pub fn size_bytes(&self) -> usize {
        // A name of a column family, and the framing.
        const OVERHEAD: usize = 24;
        match self {
            Write::Changes(changes) => changes.iter().map(|change| change.size_bytes() + OVERHEAD).sum(),
            Write::CompareAndSwap(swap) => {
                let previous = swap.previous.as_ref().map_or(0, |previous| previous.len());
                swap.key.len() + swap.value.len() + previous + 2 * OVERHEAD
            }
        }
    }

    /// Whether it stores new user values; see [`storage::space`].
    pub(crate) fn adds_data(&self, ctx: &kvrpcpb::Context) -> bool {
        match self {
            Write::Changes(changes) => storage::space::adds_data(ctx, changes),
            Write::CompareAndSwap(_) => true,
        }
    }

    /// Checks that all its keys lie in the region. Asked when it comes in and, again, when it is applied (invariant S-KEY-APPLY).
    ///
    /// # Errors
    /// [`Refusal::KeyNotInRegion`] for the first key outside.
    pub fn check_keys(&self, region: &metapb::Region) -> Result<(), Refusal> {
        let changes = match self {
            Write::Changes(changes) => changes,
            Write::CompareAndSwap(swap) => return region::check_key(region, &swap.key),
        };
        changes.iter().try_for_each(|change| match change {
            Modify::Put { key, .. } | Modify::Delete { key, .. } => region::check_key(region, key),
            Modify::DeleteRange { start, end, .. } => region::check_range(region, start, end),
        })
    }
}

/// Answer to a write: what a compare-and-swap has found, or the reason why nothing took effect.
pub type WriteCallback = Box<dyn FnOnce(Result<Option<CasOutcome>, Refusal>) + Send>;

/// Something to write, and who waits for it.
pub struct WriteCommand {
    /// Whom it is for.
    pub header: RequestHeader,
    /// What to write.
    pub write: Write,
    /// Where the answer goes.
    pub callback: WriteCallback,
}

/// Answer to an admin command: what came of it, or the reason why it changed nothing.
pub type AdminCallback = Box<dyn FnOnce(Result<raft_cmdpb::AdminResponse, Refusal>) + Send>;

/// A change of the region itself, or of its log.
pub struct AdminCommand {
    /// Whom it is for.
    pub header: RequestHeader,
    /// What to do.
    pub request: raft_cmdpb::AdminRequest,
    /// Where the answer goes.
    pub callback: AdminCallback,
}

/// Answer to a read: a view of the region that holds every write acknowledged before the read was made.
pub type ReadCallback<S> = Box<dyn FnOnce(Result<RegionSnapshot<S>, Refusal>) + Send>;

/// A linearizable read. It is answered with a snapshot and makes no log entry.
pub struct ReadCommand<S> {
    /// Whom it is for.
    pub header: RequestHeader,
    /// Where the answer goes.
    pub callback: ReadCallback<S>,
}

/// A view of one region.
#[derive(Clone, Debug)]
pub struct RegionSnapshot<S> {
    /// The engine as it was at one point in time.
    pub snapshot: S,
    /// The region as it was at that point, read from the snapshot itself (invariant S-READ-REGION).
    pub region: Arc<metapb::Region>,
    /// The term of the leader that answered. A write that depends on what was read is proposed for this term, or not at all.
    pub term: u64,
}
