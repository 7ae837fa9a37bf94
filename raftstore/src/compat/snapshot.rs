//! The methods with which release 97be2a8 addressed a snapshot by its id. Nothing in this crate uses them.
//!
//! Invariant: none of them takes files from their owner (SNAP-OWNER).

use std::io::{self, Read};

use prost::Message;
use proto::raft_serverpb::SnapshotMeta;
use storage::Cf;

use crate::{
    error::{Error, Result},
    snapshot::{
        SnapshotId, SnapshotStore,
        files::{RECEIVED, stem},
    },
};

/// Where a snapshot's files come from.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Origin {
    /// This store generated them.
    Generated,
    /// This store received them.
    Received,
}

impl SnapshotStore {
    /// The file list of a snapshot.
    ///
    /// # Errors
    /// [`Error::SnapshotIo`] if there is no such snapshot, and [`Error::Snapshot`] if its meta file is corrupted.
    #[deprecated(note = "use `SnapshotStore::offered`, or `decode_data` for a received snapshot")]
    pub fn meta(&self, origin: Origin, id: SnapshotId) -> Result<SnapshotMeta> {
        if origin == Origin::Generated {
            return self.offered(id).ok_or_else(|| not_found(id));
        }
        let mut bytes = Vec::new();
        self.open(&self.meta_file(id)?)?.read_to_end(&mut bytes)?;
        let checked = bytes.split_at_checked(4).filter(|(sum, rest)| *sum == crc32fast::hash(rest).to_le_bytes());
        checked.and_then(|(_, encoded)| SnapshotMeta::decode(encoded).ok()).ok_or_else(|| corrupted(id))
    }

    /// The name and column families of a received snapshot's SST files.
    ///
    /// # Errors
    /// [`Error::SnapshotIo`] if there is no such snapshot, and [`Error::Snapshot`] if it is corrupted.
    #[deprecated(note = "a `ReceivedSnapshot` is already verified")]
    pub fn verify(&self, id: SnapshotId) -> Result<(String, Vec<Cf>)> {
        let file = self.meta_file(id)?;
        let cfs = self.whole_tables(stem(&file), &file)?.ok_or_else(|| corrupted(id))?;
        Ok((stem(&file).to_owned(), cfs))
    }

    /// Removes all but the received snapshots that `keep` selects, and returns the number of files removed. Call it
    /// before anything is generated or received.
    ///
    /// # Errors
    /// [`Error::SnapshotIo`], and those of the engine.
    #[deprecated(note = "a store removes leftover snapshots when it starts")]
    pub fn collect_at_start(&self, keep: impl Fn(SnapshotId) -> bool) -> Result<usize> {
        let mut garbage = self.place.everything()?;
        garbage.names.retain(|name| !received_id(name).is_some_and(&keep));
        garbage.remove()
    }

    fn meta_file(&self, id: SnapshotId) -> Result<String> {
        let mut files = self.place.dir.list()?.into_iter();
        files.find(|file| file.strip_suffix(".meta").and_then(received_id) == Some(id)).ok_or_else(|| not_found(id))
    }
}

fn received_id(name: &str) -> Option<SnapshotId> {
    let mut numbers = name.strip_prefix(RECEIVED)?.split('_').skip(1).map_while(|number| number.parse().ok());
    Some(SnapshotId { region_id: numbers.next()?, term: numbers.next()?, index: numbers.next()? })
}

fn not_found(id: SnapshotId) -> Error {
    io::Error::new(io::ErrorKind::NotFound, format!("there is no snapshot {id}")).into()
}

fn corrupted(id: SnapshotId) -> Error {
    Error::Snapshot(format!("the files of {id} are corrupted"))
}
