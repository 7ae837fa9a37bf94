//! What a store has of snapshots: files of those that are made here, tables of the kv engine of those that were
//! received.
//!
//! ```text
//! file gen_REGION_TERM_INDEX_NUMBER.CF.data    made here
//! tables rev_REGION_TERM_INDEX_NUMBER          received
//! file rev_REGION_TERM_INDEX_NUMBER.meta       complete and verified
//! ```
//!
//! A snapshot that was made here is *offered* until one transfer has read it, however that went, or nobody has fetched
//! it for a while. So one whose files are damaged is offered once. A received one belongs to whoever has the
//! [`ReceivedSnapshot`](super::ReceivedSnapshot), from the network to the restore.
//!
//! Offers are not remembered over a restart: they were made for a leader that is no more.

use std::{
    collections::BTreeMap,
    io::{self, Read},
    sync::{Arc, Mutex, MutexGuard},
};

use prost::Message;
use proto::raft_serverpb::{RaftMessage, SnapshotCfFile, SnapshotMeta};
use storage::{Cf, Engine};

use super::{
    Garbage, ReceivedTables, SnapshotBuilder, SnapshotDir, SnapshotId, SnapshotSink, SnapshotSource,
    files::{GENERATED, OwnedFiles, Place, RECEIVED},
};
use crate::error::{Error, Result};

/// A snapshot that was made here.
pub(super) struct Made {
    pub(super) files: OwnedFiles,
    pub(super) meta: SnapshotMeta,
}

/// Lets transfers read a snapshot.
struct Offer {
    made: Arc<Made>,
    /// Collections since it was made.
    age: u32,
}

/// See the module. Clones are handles to the same files.
#[derive(Clone)]
pub struct SnapshotStore {
    pub(crate) place: Arc<Place>,
    offers: Arc<Mutex<BTreeMap<SnapshotId, Offer>>>,
}

impl SnapshotStore {
    /// The snapshots in `dir`, which holds nothing else, and in the tables of the kv engine. There may be one such
    /// value at a time.
    pub fn new(dir: Arc<dyn SnapshotDir>, kv: impl Engine) -> Self {
        SnapshotStore { place: Place::new(dir, Arc::new(kv)), offers: Arc::default() }
    }

    fn offers(&self) -> MutexGuard<'_, BTreeMap<SnapshotId, Offer>> {
        self.offers.lock().expect("invariant: the lock is not poisoned")
    }

    /// Begins a snapshot that is made here.
    pub fn build(&self, id: SnapshotId) -> SnapshotBuilder {
        SnapshotBuilder::new(self.clone(), id, self.place.claim(GENERATED, id))
    }

    /// Offers a snapshot, instead of another one with the same content.
    pub(super) fn offer(&self, id: SnapshotId, made: Made) {
        self.offers().insert(id, Offer { made: Arc::new(made), age: 0 });
    }

    /// What the files of an offered snapshot are.
    pub fn offered(&self, id: SnapshotId) -> Option<SnapshotMeta> {
        self.offers().get(&id).map(|offer| offer.made.meta.clone())
    }

    /// The bytes of an offered snapshot, for one transfer. They stay as long as the returned value.
    ///
    /// # Errors
    /// [`Error::Snapshot`] if it is not offered.
    pub fn source(&self, id: SnapshotId) -> Result<SnapshotSource> {
        let made = self.offers().get(&id).map(|offer| offer.made.clone());
        let made = made.ok_or_else(|| Error::Snapshot(format!("{id} is no longer available")))?;
        Ok(SnapshotSource::new(self.clone(), id, made))
    }

    pub(crate) fn open(&self, file: &str) -> Result<Box<dyn Read + Send>> {
        Ok(self.place.dir.open(file)?)
    }

    /// A transfer has read a snapshot. Its files go as soon as no other one reads them: what is not on the disk yet
    /// need not get there.
    pub(super) fn withdraw(&self, id: SnapshotId, made: Arc<Made>) {
        let mut offers = self.offers();
        if offers.get(&id).is_some_and(|offer| Arc::ptr_eq(&offer.made, &made)) {
            offers.remove(&id);
        }
        drop(offers);
        drop(made);
        // What cannot be removed now is collected later.
        let _ = self.place.garbage().remove();
    }

    /// Begins to receive the snapshot that a message speaks of.
    ///
    /// # Errors
    /// [`Error::Snapshot`] if the message makes no sense.
    pub fn receive(&self, message: RaftMessage) -> Result<SnapshotSink> {
        SnapshotSink::new(message, &self.place)
    }

    /// A received snapshot that an earlier life of the store has left, if all of it is here.
    ///
    /// # Errors
    /// [`Error::SnapshotIo`] and those of the engine if that cannot be found out now.
    pub(crate) fn find(&self, id: SnapshotId) -> Result<Option<ReceivedTables>> {
        let wanted = format!("{RECEIVED}_{id}");
        for file in self.place.dir.list()? {
            let Some(name) = file.strip_suffix(".meta") else { continue };
            let number = name.strip_prefix(&wanted).filter(|number| number.is_empty() || number.starts_with('_'));
            if number.is_some()
                && let Some(cfs) = self.whole_tables(name, &file)?
            {
                return Ok(Some(ReceivedTables::new(self.place.own(name.to_owned()), cfs)));
            }
        }
        Ok(None)
    }

    /// The column families of finished tables, if the meta file and all the tables that it names are in order.
    pub(crate) fn whole_tables(&self, name: &str, file: &str) -> Result<Option<Vec<Cf>>> {
        let mut bytes = Vec::new();
        let read = self.place.dir.open(file).and_then(|mut file| file.read_to_end(&mut bytes));
        read.map_err(|error| {
            let remedy = "if the error persists, delete the file; this replica must then be replaced";
            io::Error::new(error.kind(), format!("cannot read {file}: {error}; {remedy}"))
        })?;
        let encoded = bytes.split_at_checked(4).filter(|(sum, encoded)| *sum == crc32fast::hash(encoded).to_le_bytes());
        let Some(meta) = encoded.and_then(|(_, encoded)| SnapshotMeta::decode(encoded).ok()) else { return Ok(None) };
        let mut cfs = Vec::new();
        for file in &meta.cf_files {
            let cf = data_cf(file)?;
            match self.place.tables.check(name, cf) {
                Err(storage::Error::Corrupted { .. }) => return Ok(None),
                other => other?,
            }
            cfs.push(cf);
        }
        Ok(Some(cfs))
    }

    /// What nobody needs any more, with offers that nobody has fetched for `max_age` collections.
    pub fn garbage(&self, max_age: u32) -> Garbage {
        self.offers().retain(|_, offer| {
            offer.age += 1;
            offer.age <= max_age
        });
        self.place.garbage()
    }

    /// Removes that. Returns how many files and tables went.
    ///
    /// # Errors
    /// [`Error::SnapshotIo`], those of the engine.
    pub fn collect(&self, max_age: u32) -> Result<usize> {
        self.garbage(max_age).remove()
    }

    /// Removes what earlier runs have left, except the received snapshots of the regions in `keep`. Call it before
    /// anything is generated or received.
    ///
    /// # Errors
    /// [`Error::SnapshotIo`], those of the engine.
    pub(crate) fn clear(&self, keep: &[u64]) -> Result<usize> {
        let mut garbage = self.place.everything()?;
        garbage.names.retain(|name| !keep.iter().any(|id| name.starts_with(&format!("{RECEIVED}_{id}_"))));
        garbage.remove()
    }
}

/// The column family that a file of a snapshot belongs to.
pub(super) fn data_cf(file: &SnapshotCfFile) -> Result<Cf> {
    let cf = Cf::DATA.into_iter().find(|cf| cf.name() == file.cf);
    cf.ok_or_else(|| Error::Snapshot(format!("unknown column family {}", file.cf)))
}

impl std::fmt::Debug for SnapshotStore {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("SnapshotStore").finish_non_exhaustive()
    }
}
