//! Snapshots, with which a replica catches up when the entries that it needs are compacted.
//!
//! ```text
//! leader    raft-core     requests a snapshot
//!           apply worker  takes an engine snapshot, after all queued entries
//!           worker        writes one file per column family
//!           transport     sends MsgSnapshot and the files
//! follower  transport     verifies the pairs and writes them to SST files
//!           peer          accepts the snapshot and reserves its range
//!           log writer    syncs the state Applying and a copy of the Raft state, then deletes the log and syncs
//!           worker        replaces the data, and returns the state to Normal
//! ```
//!
//! Invariants: a peer restores one snapshot at a time (R-SNAP-ONE), and only if the snapshot's region contains this
//! peer and overlaps no other region of the store (S-SNAP-RANGE).
//!
//! | File | Responsibility |
//! |---|---|
//! | `dir.rs`, `mem.rs` | The interface of a snapshot directory, and one in memory that can crash |
//! | `files.rs` | Ownership and deletion of files |
//! | `store.rs` | A store's generated and incoming snapshots |
//! | `write.rs`, `read.rs` | Writing generated and received snapshots, and reading one for sending |
//! | `received.rs` | A completely received snapshot |
//! | `tables.rs` | The engine's SST files, for any engine |
//! | `restore.rs` | Replacing a region's data |
//! | `ticket.rs` | Cancelling a generation |
//! | `recover.rs` | Finishing an interrupted restore at startup |

mod dir;
pub(crate) mod files;
mod mem;
mod read;
mod received;
mod recover;
mod restore;
mod store;
mod tables;
#[cfg(test)]
mod tests;
mod ticket;
mod write;

use proto::{
    eraftpb::Snapshot,
    metapb::Region,
    raft_serverpb::{RaftSnapshotData, SnapshotMeta},
};

use crate::{
    error::{Error, Result},
    region::has_keys,
};

pub use dir::{DurableFile, SnapshotDir};
pub use files::Garbage;
pub use mem::MemDir;
pub use read::SnapshotSource;
pub use received::{ReceivedSnapshot, ReceivedTables};
pub(crate) use recover::abandon_restore;
pub(crate) use recover::recover;
pub use restore::RestoreTask;
pub(crate) use restore::restore;
pub use store::SnapshotStore;
pub use ticket::Ticket;
pub use write::{SnapshotBuilder, SnapshotSink};

#[cfg(not(without_compat))]
#[doc(no_inline)]
pub use crate::compat::Origin;

/// Which snapshot: the state of a region with everything up to an entry applied.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct SnapshotId {
    /// The region.
    pub region_id: u64,
    /// Term of the last entry in it.
    pub term: u64,
    /// Index of the last entry in it.
    pub index: u64,
}

impl std::fmt::Display for SnapshotId {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{}_{}_{}", self.region_id, self.term, self.index)
    }
}

impl SnapshotId {
    /// The snapshot that a message speaks of.
    pub fn of(region_id: u64, snapshot: &Snapshot) -> Self {
        let metadata = snapshot.metadata.as_ref();
        SnapshotId { region_id, term: metadata.map_or(0, |m| m.term), index: metadata.map_or(0, |m| m.index) }
    }
}

/// What a snapshot says about itself: its region and its files.
///
/// # Errors
/// [`Error::Snapshot`] if it does not decode, names no region or files, or its region can have no keys.
pub fn decode_data(snapshot: &Snapshot) -> Result<(Region, SnapshotMeta)> {
    let data = <RaftSnapshotData as prost::Message>::decode(snapshot.data.clone())
        .map_err(|e| Error::Snapshot(format!("cannot decode its metadata: {e}")))?;
    let meta = data.meta.ok_or_else(|| Error::Snapshot("its metadata has no file list".to_owned()))?;
    let region = data.region.ok_or_else(|| Error::Snapshot("its metadata has no region".to_owned()))?;
    if !has_keys(&region.start_key, &region.end_key) {
        return Err(Error::Snapshot("its region has an empty or reversed key range".to_owned()));
    }
    Ok((region, meta))
}
