//! Snapshots: how a replica catches up when the log does not reach back far enough.
//!
//! ```text
//! leader                                                            follower
//! raft-core asks ─→ apply stage: engine snapshot, after all
//!                   that waits to be applied
//!               ─→ worker: one file a column family
//! MsgSnapshot   ─→ transport: the message and the files        ─→  pairs verified and in tables beside the engine
//!                                                                  peer: gets message and tables, accepts them, reserves the range
//!                                                                  log writer: kv {Applying, copy of the raft state} synced,
//!                                                                              then the raft log is cleared, synced
//!                                                                  worker: old data out, tables in, then kv {Normal, copy removed} synced
//! ```
//!
//! Keeps R-SNAP-ONE: a peer restores one snapshot at a time, and it is over exactly once; S-SNAP-RANGE: a snapshot is accepted
//! only if its region has this peer as a member and overlaps no other region of the store.
//!
//! | file | what it holds |
//! |---|---|
//! | `dir.rs` | what is asked of a folder and its files; `mem.rs` one in memory that can crash |
//! | `files.rs` | who owns which files and tables, and when they go |
//! | `store.rs` | the snapshots of a store: those that are offered to others, those that come |
//! | `write.rs`, `read.rs` | writing a snapshot (into files, or from the network into tables), reading its bytes |
//! | `received.rs` | one that has come |
//! | `tables.rs` | the engine's tables, whatever the engine |
//! | `restore.rs` | how it takes the place of a region's data |
//! | `ticket.rs` | whether anybody still wants one that is being made |
//! | `recover.rs` | what a start makes of a snapshot that was being restored |

mod dir;
mod files;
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

pub use dir::{DurableFile, SnapshotDir};
pub use files::Garbage;
pub use mem::MemDir;
pub use read::SnapshotSource;
pub use received::{ReceivedSnapshot, ReceivedTables};
pub(crate) use recover::recover;
pub use restore::RestoreTask;
pub(crate) use restore::restore;
pub use store::SnapshotStore;
pub use ticket::Ticket;
pub use write::{SnapshotBuilder, SnapshotSink};

use crate::{
    error::{Error, Result},
    region::has_keys,
};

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
