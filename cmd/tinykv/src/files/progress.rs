//! The records from which an interrupted import or export resumes.
//!
//! A record names everything that its progress depends on, and is used only if all of that is unchanged.

use std::fs;
use std::io::{self, Write};
use std::path::{Path, PathBuf};

use client::Client;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

/// The data that a transfer reads or writes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Dataset {
    pub cluster_id: u64,
    pub keyspace_id: Option<u32>,
    pub is_raw: bool,
}

impl Dataset {
    pub fn of(client: &Client, is_raw: bool) -> Self {
        Self { cluster_id: client.scheduler().cluster_id(), keyspace_id: client.keyspace_id(), is_raw }
    }

    /// The file for the progress of an import of the pairs with this checksum. It is in the user's state directory,
    /// because the input's directory may be read-only, and a pipe has none.
    pub fn import_record(self, checksum: u64) -> Option<PathBuf> {
        let variable = |name| std::env::var_os(name).map(PathBuf::from).filter(|path| path.is_absolute());
        let directory = variable("XDG_STATE_HOME").or_else(|| Some(variable("HOME")?.join(".local/state")))?;
        let keyspace = self.keyspace_id.map(|id| format!("-keyspace-{id}")).unwrap_or_default();
        let kind = if self.is_raw { "raw" } else { "txn" };
        Some(directory.join(format!("tinykv/import-{}{keyspace}-{kind}-{checksum:016x}.json", self.cluster_id)))
    }
}

/// The record in `path`. A missing or damaged one means that the transfer starts from the beginning.
pub fn load<T: DeserializeOwned>(path: &Path) -> Option<T> {
    serde_json::from_slice(&fs::read(path).ok()?).ok()
}

/// Replaces the record in `path` atomically.
pub fn save(path: &Path, record: &impl Serialize) -> io::Result<()> {
    let directory = directory_of(path);
    fs::create_dir_all(directory)?;
    let mut file = tempfile::NamedTempFile::new_in(directory)?;
    file.write_all(&serde_json::to_vec(record)?)?;
    file.persist(path)?;
    Ok(())
}

/// Removes the record in `path`, if there is one.
pub fn remove(path: &Path) -> io::Result<()> {
    if path.exists() { fs::remove_file(path) } else { Ok(()) }
}

pub fn directory_of(path: &Path) -> &Path {
    path.parent().filter(|parent| !parent.as_os_str().is_empty()).unwrap_or(Path::new("."))
}
