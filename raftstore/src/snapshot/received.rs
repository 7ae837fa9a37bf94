//! A received and verified snapshot that awaits its restore.
//!
//! Dropping it marks its SST files for deletion, unless the restore has begun.

use proto::raft_serverpb::RaftMessage;
use storage::Cf;

use super::files::OwnedFiles;
use crate::error::Result;

/// A message with a snapshot, and the tables with its pairs.
pub struct ReceivedSnapshot {
    /// The message.
    pub message: RaftMessage,
    /// The tables. They are durable.
    pub tables: ReceivedTables,
}

/// Tables that wait to become part of the engine. They outlive the store's process; see `snapshot::recover`.
pub struct ReceivedTables {
    files: OwnedFiles,
    cfs: Vec<Cf>,
}

impl ReceivedTables {
    pub(super) fn new(files: OwnedFiles, cfs: Vec<Cf>) -> Self {
        ReceivedTables { files, cfs }
    }

    /// What the engine calls them.
    pub fn name(&self) -> &str {
        self.files.name()
    }

    /// The column families that have pairs.
    pub fn cfs(&self) -> &[Cf] {
        &self.cfs
    }

    /// From now on only [`remove`](Self::remove) gives them up, because the next start may need them.
    pub(crate) fn keep(&mut self) {
        self.files.is_kept = true;
    }

    /// Removes them now, because they are part of the engine. It has links of its own to them, so this frees nothing and takes no time. Later, when
    /// it has merged them into others, all their bytes would go at once, and the disk would be busy with that.
    ///
    /// # Errors
    /// [`Error::SnapshotIo`](crate::Error::SnapshotIo), those of the engine; they are collected later then.
    pub fn remove(mut self) -> Result<()> {
        self.files.is_kept = false;
        let place = self.files.place.clone();
        drop(self);
        place.garbage().remove().map(drop)
    }
}
