//! The commands that clients send to a region, and their callbacks.
//!
//! A callback is called exactly once (invariant S-CB-ONCE), on a stage's thread, so it must only pass the result on. If
//! the store stops, the callback is dropped and the result is undetermined.

use std::sync::Arc;

use proto::{kvrpcpb, metapb, raft_cmdpb};
use storage::{CasOutcome, CompareAndSwap, Modify};

use crate::{error::Result, refusal::Refusal, region};

/// The region and peer that a request addresses. It is checked first.
#[derive(Clone, Debug, Default)]
pub struct RequestHeader {
    /// The region.
    pub region_id: u64,
    /// The region's epoch as the client knows it.
    pub epoch: metapb::RegionEpoch,
    /// The peer that the client believes to be the leader; a store id of 0 leaves it unchecked.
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

/// The content of a client's write.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Write {
    /// Changes that are applied atomically, in order.
    Changes(Vec<Modify>),
    /// A write that is conditional on the key's current value.
    CompareAndSwap(CompareAndSwap),
}

impl Write {
    /// The approximate size of the write in a log entry.
    pub fn size_bytes(&self) -> usize {
        // The column family's name, and the framing.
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

    /// Checks that all keys are in the region, before the proposal and again at apply (invariant S-KEY-APPLY).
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

/// Receives the result of a write, which for a compare-and-swap includes its outcome. In a server, it wakes
/// `RaftStorage::propose`.
pub type WriteCallback = Box<dyn FnOnce(Result<Option<CasOutcome>, Refusal>) + Send>;

/// A write and its callback.
pub struct WriteCommand {
    /// The target region and peer.
    pub header: RequestHeader,
    /// What to write.
    pub write: Write,
    /// Receives the result.
    pub callback: WriteCallback,
}

/// Receives the result of an admin command.
pub type AdminCallback = Box<dyn FnOnce(Result<raft_cmdpb::AdminResponse, Refusal>) + Send>;

/// A change of the region itself, or of its log.
pub struct AdminCommand {
    /// The target region and peer.
    pub header: RequestHeader,
    /// What to do.
    pub request: raft_cmdpb::AdminRequest,
    /// Receives the result.
    pub callback: AdminCallback,
}

/// Receives the result of a read: a snapshot with every write that was acknowledged before the read began. In a
/// server, it wakes `RaftStorage::reader`.
pub type ReadCallback<S> = Box<dyn FnOnce(Result<RegionSnapshot<S>, Refusal>) + Send>;

/// A linearizable read. It returns a snapshot and appends no log entry.
pub struct ReadCommand<S> {
    /// The target region and peer.
    pub header: RequestHeader,
    /// Receives the result.
    pub callback: ReadCallback<S>,
}

/// A view of one region.
#[derive(Clone, Debug)]
pub struct RegionSnapshot<S> {
    /// The engine as it was at one point in time.
    pub snapshot: S,
    /// The region as it was at that point, read from the snapshot itself (invariant S-READ-REGION).
    pub region: Arc<metapb::Region>,
    /// The leader's term. A write that depends on this read is proposed only in that term.
    pub term: u64,
}
