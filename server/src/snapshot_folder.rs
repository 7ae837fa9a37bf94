//! The folder of a store's snapshot files, on a real disk.
//!
//! What has to be synced when is raftstore's business ([`raftstore::snapshot`]); the syncs that this module adds only pace the writes.

use std::fs::{self, File};
use std::io::{self, ErrorKind, Read, Write};
use std::path::{Path, PathBuf};

use raftstore::snapshot::{DurableFile, SnapshotDir};
use storage::engine::durable;

use crate::{Error, Result};

/// A folder with nothing but snapshot files in it.
#[derive(Debug)]
pub struct SnapshotFolder {
    path: PathBuf,
}

impl SnapshotFolder {
    /// Opens the folder, making it if it is missing.
    ///
    /// # Errors
    /// [`Error::Io`] if it cannot be made.
    pub fn open(path: PathBuf) -> Result<Self> {
        durable::create_dir_all(&path).map_err(Error::io("create the snapshot directory", &path))?;
        Ok(Self { path })
    }

    fn at(&self, name: &str) -> PathBuf {
        self.path.join(Path::new(name).file_name().unwrap_or_default())
    }
}

/// A file is synced in steps of this size. Otherwise the kernel may write hundreds of megabytes at once, and the Raft
/// log's syncs wait behind them.
const SYNC_BYTES: usize = 2 << 20;

struct DiskFile {
    file: File,
    unsynced: usize,
}

impl Write for DiskFile {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        if self.unsynced >= SYNC_BYTES {
            self.file.sync_data()?;
            self.unsynced = 0;
        }
        self.file.write(bytes).inspect(|written| self.unsynced += written)
    }

    fn flush(&mut self) -> io::Result<()> {
        self.file.flush()
    }
}

impl DurableFile for DiskFile {
    fn sync(&mut self) -> io::Result<()> {
        self.file.sync_all()
    }
}

impl SnapshotDir for SnapshotFolder {
    fn create(&self, name: &str) -> io::Result<Box<dyn DurableFile>> {
        Ok(Box::new(DiskFile { file: File::create(self.at(name))?, unsynced: 0 }))
    }

    fn open(&self, name: &str) -> io::Result<Box<dyn Read + Send>> {
        Ok(Box::new(File::open(self.at(name))?))
    }

    fn rename(&self, from: &str, to: &str) -> io::Result<()> {
        fs::rename(self.at(from), self.at(to))
    }

    fn remove(&self, name: &str) -> io::Result<()> {
        match fs::remove_file(self.at(name)) {
            Err(error) if error.kind() == ErrorKind::NotFound => Ok(()),
            other => other,
        }
    }

    fn sync(&self) -> io::Result<()> {
        durable::sync_dir(&self.path)
    }

    fn list(&self) -> io::Result<Vec<String>> {
        let names = fs::read_dir(&self.path)?.map(|entry| Ok(entry?.file_name().to_string_lossy().into_owned()));
        let mut names = names.collect::<io::Result<Vec<_>>>()?;
        names.sort();
        Ok(names)
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use prost::Message as _;
    use proto::eraftpb::{Message, Snapshot, SnapshotMetadata};
    use proto::metapb::Region;
    use proto::raft_serverpb::{RaftMessage, RaftSnapshotData};
    use raftstore::snapshot::{SnapshotId, SnapshotStore};
    use storage::{Cf, MemEngine};

    use super::*;

    #[test]
    fn a_snapshot_is_written_read_and_collected_on_a_real_disk() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("snap");
        let id = SnapshotId { region_id: 1, term: 2, index: 3 };
        let store = SnapshotStore::new(Arc::new(SnapshotFolder::open(path.clone()).unwrap()), MemEngine::new());
        let mut builder = store.build(id);
        builder.add(Cf::Raw, b"k", b"v").unwrap();
        let meta = builder.finish().unwrap();
        let names = || SnapshotFolder::open(path.clone()).unwrap().list().unwrap();
        assert_eq!(names(), ["gen_1_2_3_1.raw.data"]);
        let data = RaftSnapshotData { region: Some(Region::default()), meta: Some(meta), ..Default::default() };
        let metadata = Some(SnapshotMetadata { index: id.index, term: id.term, ..Default::default() });
        let snapshot = Some(Box::new(Snapshot { data: data.encode_to_vec().into(), metadata }));
        let message = Some(Message { snapshot, ..Default::default() });
        let mut sink = store.receive(RaftMessage { region_id: id.region_id, message, ..Default::default() }).unwrap();
        let mut source = store.source(id).unwrap();
        while let Some(chunk) = source.next_chunk(3).unwrap() {
            sink.write(&chunk).unwrap();
        }
        drop(source);
        let received = sink.finish().unwrap();
        assert_eq!(names(), ["rev_1_2_3_2.meta"]);
        drop(received);
        assert_eq!(store.collect(100).unwrap(), 2);
        assert!(names().is_empty());
    }
}
