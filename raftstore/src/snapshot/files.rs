//! Who owns what a snapshot has on the disk.
//!
//! Each attempt to make or to receive a snapshot has a name of its own, which no other attempt ever has, not even one
//! for the same snapshot. Its files and tables begin with that name and belong to one value, [`OwnedFiles`], from the
//! first byte to the end of their use. Nobody else writes them, and nobody removes them before their owner gives them
//! up, which is what dropping it means (invariant SNAP-OWNER).
//!
//! Removal comes later, because an owner may be dropped by a thread that must not wait for the disk: what was given up
//! is [`Garbage`].

use std::sync::{
    Arc, Mutex, MutexGuard,
    atomic::{AtomicU64, Ordering},
};

use super::{SnapshotDir, SnapshotId, tables::Tables};
use crate::error::Result;

/// What the names of snapshots that are made here begin with.
pub(super) const GENERATED: &str = "gen";
/// What the names of received snapshots begin with.
pub(crate) const RECEIVED: &str = "rev";

/// Where the files and the tables of a store's snapshots are.
pub(crate) struct Place {
    pub(crate) dir: Arc<dyn SnapshotDir>,
    pub(super) tables: Arc<dyn Tables>,
    /// Number of the next attempt.
    next: AtomicU64,
    /// Names without an owner.
    given_up: Mutex<Vec<String>>,
}

impl Place {
    pub(super) fn new(dir: Arc<dyn SnapshotDir>, tables: Arc<dyn Tables>) -> Arc<Self> {
        Arc::new(Place { dir, tables, next: AtomicU64::new(1), given_up: Mutex::default() })
    }

    /// A name for a new attempt.
    pub(super) fn claim(self: &Arc<Self>, origin: &str, id: SnapshotId) -> OwnedFiles {
        let number = self.next.fetch_add(1, Ordering::Relaxed);
        self.own(format!("{origin}_{id}_{number}"))
    }

    /// Takes over what an earlier life of the store has left under a name.
    pub(super) fn own(self: &Arc<Self>, name: String) -> OwnedFiles {
        OwnedFiles { place: self.clone(), name, is_kept: false }
    }

    fn given_up(&self) -> MutexGuard<'_, Vec<String>> {
        self.given_up.lock().expect("invariant: the lock is not poisoned")
    }

    /// What was given up so far.
    pub(super) fn garbage(self: &Arc<Self>) -> Garbage {
        Garbage { place: self.clone(), names: std::mem::take(&mut self.given_up()) }
    }

    /// Whatever has a name of ours. Nobody may own anything yet: this is for the start of a store. Later attempts have
    /// higher numbers, because a crash may bring back what is removed now.
    pub(crate) fn everything(self: &Arc<Self>) -> Result<Garbage> {
        let files = self.dir.list()?.into_iter().map(|file| stem(&file).to_owned());
        let mut names: Vec<String> = files.chain(self.tables.names()?).filter(|name| is_ours(name)).collect();
        names.sort();
        names.dedup();
        let numbers = names.iter().filter_map(|name| name.rsplit('_').next()?.parse::<u64>().ok());
        self.next.fetch_max(numbers.max().unwrap_or_default() + 1, Ordering::Relaxed);
        Ok(Garbage { place: self.clone(), names })
    }

    /// Removes all files and tables of a name; returns how many there were. The meta file first: what is left without
    /// it is no snapshot.
    fn remove(&self, name: &str) -> Result<usize> {
        let mut files = self.dir.list()?;
        files.retain(|file| stem(file) == name);
        files.sort_by_key(|file| !file.ends_with(".meta"));
        files.iter().try_for_each(|file| self.dir.remove(file))?;
        let has_tables = self.tables.names()?.iter().any(|tables| tables == name);
        if has_tables {
            self.tables.remove(name)?;
        }
        Ok(files.len() + usize::from(has_tables))
    }
}

/// The name to which a file belongs.
pub(crate) fn stem(file: &str) -> &str {
    file.split_once('.').map_or(file, |(stem, _)| stem)
}

/// The tables of the kv engine are not only those of snapshots.
fn is_ours(name: &str) -> bool {
    name.split_once('_').is_some_and(|(origin, _)| origin == GENERATED || origin == RECEIVED)
}

/// The files and tables of one attempt; see the module.
pub(super) struct OwnedFiles {
    pub(super) place: Arc<Place>,
    name: String,
    /// Dropping it leaves the files for the next start of the store.
    pub(super) is_kept: bool,
}

impl OwnedFiles {
    /// What the tables are called.
    pub(super) fn name(&self) -> &str {
        &self.name
    }

    /// What the file with the pairs of a column family is called.
    pub(super) fn data_file(&self, cf: &str) -> String {
        format!("{}.{cf}.data", self.name)
    }

    /// What the file that says what there is is called, and what while it is being written.
    pub(super) fn meta_file(&self) -> (String, String) {
        (format!("{}.meta", self.name), format!("{}.tmp", self.name))
    }
}

impl Drop for OwnedFiles {
    fn drop(&mut self) {
        if !self.is_kept {
            self.place.given_up().push(std::mem::take(&mut self.name));
        }
    }
}

/// Files and tables without an owner, for somebody who has the time to remove them.
pub struct Garbage {
    place: Arc<Place>,
    pub(crate) names: Vec<String>,
}

impl Garbage {
    /// Removes them. Returns how many files and tables went. What cannot be removed now is garbage again.
    ///
    /// # Errors
    /// [`Error::SnapshotIo`](crate::Error::SnapshotIo), those of the engine.
    pub fn remove(mut self) -> Result<usize> {
        let mut count = 0;
        while let Some(name) = self.names.last() {
            count += self.place.remove(name)?;
            self.names.pop();
        }
        Ok(count)
    }
}

impl Drop for Garbage {
    fn drop(&mut self) {
        self.place.given_up().append(&mut self.names);
    }
}
